"""Garbage collection in a node: small and frequent collections, and never a full one.

Orders and events form no cycles (a test checks this). Objects that do, such as connections, are
young when they are dropped. A gateway has many old ones, and uses ConnectionGc.
"""

from __future__ import annotations

import asyncio
import gc
import sys
from collections.abc import Iterator, Sized
from contextlib import contextmanager
from typing import Final

from replicated_exchange.cluster.machine import system

_YOUNG_ONLY: Final = (50_000, 10, 1 << 30)
"""Thresholds. Python's first threshold, 700, scans the events of every batch several times,
although all are released with the batch. A full collection scans every order: half a second for a
million, during which nothing is matched and the other nodes elect a new leader."""
EVENTS_PER_COLLECTION: Final = 2_000
"""Each pause then stays near 0.5 ms."""
CONSUMERS_YOUNG_OBJECTS: Final = 50_000
"""The first threshold of the post-trade process: more than the batches of all its consumers'
writes. With Python's threshold, the collector would visit each batch several times."""
_FEW_CONNECTIONS: Final = 250
_STEP_S: Final = 0.1
_STEPS_PER_COUNT: Final = 50
"""Counting the allocated blocks takes longer than a step."""
_BLOCKS_PER_CONNECTION: Final = 300
_BUFFER_BYTES_MAX: Final = 4 << 20


def keep_buffers() -> None:
    """Let the heap keep the memory of large buffers between their uses.

    glibc returns memory to the kernel above thresholds that follow the largest block freed so far
    (mallopt(3)). A drop copy would get new pages for the reports of nearly each batch, and a node
    would return a huge page and take a new one many times a second."""
    bytes(_BUFFER_BYTES_MAX)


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


class ConnectionGc:
    """Keeps the collections of a server with many connections short. With 15,000, a full one takes
    most of a second, and a young one 0.2 s, because each ping renews the timers of a connection.

    So whatever survives a frequent collection is frozen. A connection that has ended leaves no
    cycle (a test checks this), and is freed nevertheless. If other frozen garbage doubles the
    memory, all objects are scanned."""

    def __init__(self, connections: Sized) -> None:
        self._connections = connections
        self._is_running = False
        self._steps = 0
        self._blocks = 0
        """Allocated after the last scan of all objects, or at the first freeze."""

    def on_connection(self) -> None:
        """Start to collect if the connections have become many."""
        if not self._is_running:
            self._step()

    def _step(self) -> None:
        count = len(self._connections)
        self._is_running = count >= _FEW_CONNECTIONS and gc.isenabled() and system.owns_process()
        if not self._is_running:
            return
        asyncio.get_running_loop().call_later(_STEP_S, self._step)
        self._steps += 1
        explained = 2 * self._blocks + _BLOCKS_PER_CONNECTION * count
        if self._steps % _STEPS_PER_COUNT == 0 and sys.getallocatedblocks() > explained:
            gc.unfreeze()
            self._blocks = 0
        gc.collect()
        gc.freeze()
        self._blocks = self._blocks or sys.getallocatedblocks()
