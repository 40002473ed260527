"""The commands for limits, the kill switch, margin and marks."""
