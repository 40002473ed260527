"""A Merkle tree over the events, checkpoints that the nodes sign, and proofs
(docs/records/proofs.md)."""
