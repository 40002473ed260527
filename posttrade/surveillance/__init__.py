"""Alerts about market abuse and money laundering (docs/reference/surveillance.md)."""
