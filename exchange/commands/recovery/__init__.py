"""The commands for backups, restores and repairs."""
