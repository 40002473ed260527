"""The remedy for a log entry that no node can apply."""
