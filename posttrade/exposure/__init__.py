"""Exposure and historical value at risk. See docs/rules/margin.md."""
