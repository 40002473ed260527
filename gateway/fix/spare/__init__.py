"""A FIX session that survives its machine (docs/internals/spares.md)."""
