"""Public wire formats, bytes <-> typed messages, sans-I/O."""

DISTRIBUTION = "replicated-exchange"  # see exchange/installation.py
