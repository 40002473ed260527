"""What the nodes keep for the archive, the store and the ledger, and how the archive gets it."""
