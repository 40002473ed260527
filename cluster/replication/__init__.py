"""The replica that each node keeps, and what the log records beside the commands."""
