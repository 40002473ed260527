"""From the configuration to the service of each process."""
