"""The simulated traders on a running exchange (docs/reference/traders.md)."""
