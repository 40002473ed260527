"""Tools that test, measure and show an exchange from outside: load, faults, simulation, demo."""

DISTRIBUTION = "replicated-exchange"  # see exchange/installation.py
