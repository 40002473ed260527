"""The program: command line, configuration, wiring, demo, bench, simulation."""

VERSION = "0.6.0"
