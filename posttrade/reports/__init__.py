"""Everything that reads the reporting store: reports, searches, statements
(docs/reference/reports.md)."""
