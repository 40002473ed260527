"""Each file here adds one feature to the simulation. harness/whole/registry.py finds them."""
