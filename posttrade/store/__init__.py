"""The reporting store: orders, trades, bookings and balances in SQL tables
(docs/records/store.md)."""
