"""The comparison of the ledger with the records of others. See docs/records/reconciliation.md."""
