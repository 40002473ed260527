"""A node's end of the connections of gateways and tools. cluster/client.py is the other end."""
