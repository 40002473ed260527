"""The commands for nodes, sites and partitions."""
