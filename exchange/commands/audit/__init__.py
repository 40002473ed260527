"""The commands for the audit trail and its proofs."""
