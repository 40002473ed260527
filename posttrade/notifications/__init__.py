"""Notifications of fills, margin calls and price alerts (docs/connect/notifications.md)."""
