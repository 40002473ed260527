"""The router: a FIX initiator at other venues. See README.md."""
