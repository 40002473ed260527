"""Replication: commands in, one agreed order of them, numbered events out."""

DISTRIBUTION = "replicated-exchange"  # see exchange/installation.py
