"""Exposure and historical value at risk. See docs/reference/risk-report.md."""
