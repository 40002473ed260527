"""The state as the parts of a snapshot, the way back, and the invariants that a loaded one has."""
