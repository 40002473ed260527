"""Processes that wait to take over: spares, and those of the site that takes no orders."""
