"""`exchange cluster trace`: the time stamps of sampled orders, joined into spans."""
