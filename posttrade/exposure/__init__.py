"""Exposure and historical value at risk. See docs/rules/value-at-risk.md."""
