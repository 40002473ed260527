"""The simulation of the whole exchange (docs/internals/simulation-testing.md)."""
