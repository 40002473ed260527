"""The gateways for FIX sessions that reach all partitions (docs/internals/partitions.md)."""
