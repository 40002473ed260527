"""Simulated traders, and the market in which they trade offline (docs/simulated-market.md)."""
