"""The commands for the market and its instruments."""
