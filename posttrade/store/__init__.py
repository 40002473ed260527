"""The reporting store: orders, trades, bookings and balances in SQL tables
(docs/reference/store.md)."""
