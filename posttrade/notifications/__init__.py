"""Notifications of fills, margin calls and price alerts (docs/reference/notifications.md)."""
