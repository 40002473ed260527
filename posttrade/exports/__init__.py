"""Order records for regulators, and the report on execution quality."""
