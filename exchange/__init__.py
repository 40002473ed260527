"""The program: command line, configuration, wiring, demo, bench, simulation."""

DISTRIBUTION = "replicated-exchange"  # see exchange/installation.py
VERSION = "0.5.0"
