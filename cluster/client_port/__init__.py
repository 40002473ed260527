"""The node's side of connections from gateways and tools. cluster/client.py is the client side."""
