"""Whether this program, its configuration and its clock fit the exchange that exists."""
