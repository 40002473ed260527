"""Recorded order flow, played into a running exchange."""
