"""The commands for accounts, their statements and fees, and competitions."""
