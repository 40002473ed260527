"""The archive: every day, write-once, with all that replays it (docs/records/archive.md)."""
