"""A second site: leases, the witness, promotion, and the list of what a promotion has lost."""
