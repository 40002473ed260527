"""The relay, which brings a partition the messages of the others."""
