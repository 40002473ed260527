"""The simulation of the whole exchange (docs/internals/simulations.md)."""
