"""What users import: the embedded exchange, clients, strategies and simulated traders."""

DISTRIBUTION = "replicated-exchange"  # see exchange/installation.py
