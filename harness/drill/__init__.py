"""Drills: faults while clients trade, and a reconciliation afterwards."""
