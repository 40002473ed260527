"""Tools that test, measure and show an exchange from outside: load, faults, simulation, demo."""
