"""The simulation of the whole with operators who make mistakes."""
