"""The simulation of the whole exchange (docs/testing.md)."""
