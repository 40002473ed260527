"""Everything that reads the reporting store: reports, searches, statements (docs/reports.md)."""
