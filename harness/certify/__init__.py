"""`exchange sim certify`: leads a FIX client through faults, and judges it by its messages."""
