"""Fixtures, clients and waits that the tests of several folders share."""
