"""What commands print and read: streams, tables, JSON and typed numbers."""
