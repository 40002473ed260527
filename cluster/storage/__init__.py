"""A node's files: journal, events, and the disk interface."""
