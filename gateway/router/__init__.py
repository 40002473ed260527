"""The router: a FIX initiator at other venues."""
