"""Order books: strict price-time priority, pure and deterministic."""

DISTRIBUTION = "replicated-exchange"  # see exchange/installation.py
