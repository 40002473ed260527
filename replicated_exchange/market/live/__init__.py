"""The simulated traders on a running exchange (docs/traders.md)."""
