"""A process on its machine: its log, cores, pid file and volumes."""
