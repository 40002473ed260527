"""The folder of an exchange: its creation, its id, its certificates and its personal data."""
