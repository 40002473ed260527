"""A FIX acceptor that stores nothing, for market data."""
