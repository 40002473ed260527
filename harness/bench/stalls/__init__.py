"""`exchange dev bench stalls`: how long expensive commands make another client wait."""
