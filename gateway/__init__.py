"""Order entry: public protocols in, commands out."""

DISTRIBUTION = "replicated-exchange"  # see exchange/installation.py
