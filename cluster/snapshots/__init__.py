"""Snapshots of the state after one log entry: creation, storage and transfer."""
