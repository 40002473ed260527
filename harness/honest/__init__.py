"""Months of a market whose members never cheat. See docs/internals/testing.md."""
