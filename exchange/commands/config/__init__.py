"""The commands for creating and applying a configuration."""
