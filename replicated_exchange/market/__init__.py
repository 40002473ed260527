"""Simulated traders, and the market in which they trade offline
(docs/reference/simulated-market.md)."""
