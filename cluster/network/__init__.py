"""The connections between the nodes, and those on which other processes reach them."""
