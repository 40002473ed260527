"""Confirmations, and the daily and monthly statements of an account."""
