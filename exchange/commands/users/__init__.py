"""The commands for users and client sessions."""
