"""Starts, restarts and stops the processes of an exchange: `exchange up` and `exchange down`."""
