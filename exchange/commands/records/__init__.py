"""The commands for orders, trades, reports, the store and the archive."""
