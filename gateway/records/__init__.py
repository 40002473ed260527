"""Finds orders and trades for operators, in the log or in the store."""
