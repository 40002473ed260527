"""One function per command: it changes the state and returns the resulting events."""
