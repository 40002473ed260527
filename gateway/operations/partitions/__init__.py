"""One operations page for all partitions of an exchange."""
