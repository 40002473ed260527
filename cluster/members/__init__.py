"""The identity and the members of a cluster, and the roles of their names. Pure."""
