"""Simulated traders, and the market in which they trade offline
(docs/use/simulated-market.md)."""
