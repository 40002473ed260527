"""The simulation of the whole exchange (docs/internals/testing.md)."""
