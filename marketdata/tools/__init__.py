"""Tools that decode, validate and replay a feed."""
