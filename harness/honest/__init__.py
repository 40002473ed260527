"""Months of a market whose members never cheat. See docs/internals/simulation-testing.md."""
