"""A FIX session that survives its machine: see README.md."""
