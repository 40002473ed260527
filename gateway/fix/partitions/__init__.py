"""The gateways for FIX sessions that reach all partitions (docs/operate/partitions.md)."""
