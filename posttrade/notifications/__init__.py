"""Notifications of fills, margin calls and price alerts (docs/notifications.md)."""
