"""`exchange top`: the exchange on one screen of a terminal."""
