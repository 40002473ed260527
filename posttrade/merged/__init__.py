"""The answers of the stores of all partitions as one (docs/operate/partitions.md)."""
