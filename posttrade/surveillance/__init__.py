"""Alerts about market abuse and money laundering (docs/surveillance.md)."""
