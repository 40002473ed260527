"""Garbage collection in a node: small and frequent collections, and never a full one.

Orders and events form no cycles (a test checks this). Objects that do, such as connections, are
young when they are dropped.
"""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from cluster import system

_YOUNG_ONLY: Final = (50_000, 10, 1 << 30)
"""Thresholds. Python's first threshold, 700, scans the events of every batch several times,
although all are released with the batch. A full collection scans every order: half a second for a
million, during which nothing is matched and the other nodes elect a new leader."""
EVENTS_PER_COLLECTION: Final = 2_000
"""Each pause then stays near 0.5 ms."""


@contextmanager
def no_collection() -> Iterator[None]:
    """Disable the collector, then freeze all objects created meanwhile: they are long-lived, and
    scanning them would take a quarter of a replay. Full collections stay off afterwards."""
    if not system.owns_process():
        yield
        return
    gc.collect()
    gc.disable()
    try:
        yield
        gc.freeze()
    finally:
        gc.set_threshold(*_YOUNG_ONLY)
        gc.enable()


class IncrementalGc:
    """Collects the young generation in small steps.

    Python collects when allocations exceed deallocations by a threshold. That hardly happens in a
    node where as many orders end as are entered: 200,000 young objects accumulate, and one
    collection takes 0.2 s, on all nodes at the same batch. The best moment is after the events are
    released, because they outnumber the orders that remain.

    Objects that survive a collection without garbage are orders and are frozen. After a collection
    that found garbage (such as a failed HTTP request), the next one scans the same objects again,
    since similar ones may still have been alive.
    """

    _found_some = False

    def collect(self) -> None:
        """Take one step, unless the collector is disabled or also serves others."""
        if gc.isenabled() and system.owns_process():
            self._found_some = gc.collect(1 if self._found_some else 0) > 0
            if not self._found_some:
                gc.freeze()
