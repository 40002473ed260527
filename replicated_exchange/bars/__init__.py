"""Bars of real prices, and the market that they imply."""
