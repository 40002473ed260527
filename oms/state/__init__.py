"""The replicated state of the exchange and its snapshot format."""
