"""The web gateway of an exchange with partitions: one login for all instruments."""
