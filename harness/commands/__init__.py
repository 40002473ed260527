"""The verbs of `exchange` that test an exchange from outside."""
