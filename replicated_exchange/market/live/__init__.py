"""The simulated traders on a running exchange (docs/use/simulated-market.md)."""
