"""A FIX session that survives its machine (docs/operate/spares.md)."""
