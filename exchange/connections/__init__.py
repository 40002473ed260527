"""How a command reaches the nodes and the other processes."""
