"""Everything that reads the reporting store: reports, searches, statements
(docs/records/reports.md)."""
