"""A node finds damage in its files and its state, and repairs it from the other nodes."""
