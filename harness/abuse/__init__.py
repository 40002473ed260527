"""Abusive traders in the simulated market, and how well surveillance finds them."""
