"""The patterns. Each rule takes facts and parameters, and returns a finding or None."""
