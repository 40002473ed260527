"""The clocks of a process, and its periodic work."""
