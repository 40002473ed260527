"""Market data: events in, a numbered ITCH feed and books out."""

DISTRIBUTION = "replicated-exchange"  # see exchange/installation.py
