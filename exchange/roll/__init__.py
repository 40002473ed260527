"""`exchange cluster roll`: restarts the processes of a running exchange one at a time."""
