"""Compares a reporting store with the events, and with another store."""

from __future__ import annotations

import hashlib
from collections import defaultdict
from itertools import zip_longest
from zoneinfo import ZoneInfo

from replicated_exchange.harness.whole.store_rows import QUERIES, contents, expected_rows
from replicated_exchange.posttrade.store.connect import read_store


def assert_equals_events(location, events):
    """Fails with the first row that differs. Returns the number of rows of each query."""
    with read_store(location) as store:
        expected = expected_rows(events, ZoneInfo(store.state().time_zone))
        for name, sql in QUERIES.items():
            for seen, wanted in zip_longest(store.rows(sql), expected[name]):
                assert seen == wanted, f"{name} has {seen}, and should have {wanted}"
    return {name: len(expected[name]) for name in QUERIES}


def digests(location):
    """Table -> (number of rows, SHA-256). Equal for equal stores, in SQLite or PostgreSQL."""
    counts, hashes = defaultdict(int), defaultdict(hashlib.sha256)
    for row in contents(location):
        counts[row[0]] += 1
        hashes[row[0]].update(ascii(row).encode())
    return {name: (count, hashes[name].hexdigest()) for name, count in counts.items()}


def assert_equal_stores(one, other):
    for first, second in zip_longest(contents(one), contents(other)):
        assert first == second, f"one store has {first}, and the other {second}"
