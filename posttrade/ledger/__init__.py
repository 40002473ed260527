"""The ledger of clearing in the store: its tables, its writer and its readers."""
