"""Who belongs to a cluster, and what each name may do. Pure."""
