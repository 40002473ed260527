"""Candles and bars: their aggregation from trades, their storage and their retention."""
