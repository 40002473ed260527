"""Finds orders and trades for operators: see README.md."""
