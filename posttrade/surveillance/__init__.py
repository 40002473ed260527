"""Alerts about market abuse and money laundering (docs/records/surveillance.md)."""
