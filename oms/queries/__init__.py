"""Reads of the state that change nothing."""
