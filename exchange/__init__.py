"""The program: command line, configuration, wiring, demo, bench, simulation."""

VERSION = "0.5.0"
