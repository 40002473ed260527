"""The operator's side of a cluster: status, verification of journals, and rescue."""
