"""The process of a node: its disk, its ports, its HTTP pages and its metrics."""
