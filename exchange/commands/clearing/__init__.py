"""The commands for clearing and settlement."""
