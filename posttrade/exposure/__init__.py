"""Exposure and historical value at risk. See docs/risk-report.md."""
