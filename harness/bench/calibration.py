"""Measures the machine itself, so that figures of two machines can be compared as ratios."""

from __future__ import annotations

import os
import socket
import tempfile
import time
from multiprocessing.connection import Connection
from pathlib import Path
from statistics import median
from typing import Final

from replicated_exchange.harness.bench.child import child
from replicated_exchange.harness.bench.floor import MESSAGE, round_trips_ns

ROUNDS: Final = 400
_LOOP: Final = 100_000
_LOOPS: Final = 5
_CACHED_BYTES: Final = 1 << 12
_MEMORY_BYTES: Final = 1 << 26
_READS: Final = 100_000


def calibrate(folder: Path) -> dict[str, float]:
    """Measure for about a second.

    `loopback_hop_us`: median half round trip of 180 bytes between two processes over loopback TCP.
    `fdatasync_us`: median write and fdatasync of 180 bytes to a preallocated file in `folder`.
    `python_loop_ms`: CPU time of a fixed loop, best of five. `memory_read_ns`: extra time of a
    random read in 64 MiB over one in 4 KiB, best of five; old orders are in no cache.
    """
    memory = bytes(range(256)) * (_MEMORY_BYTES // 256)
    far_s = min(_reads_s(memory, _MEMORY_BYTES) for _ in range(_LOOPS))
    near_s = min(_reads_s(memory, _CACHED_BYTES) for _ in range(_LOOPS))
    with child(_echo) as echo:
        round_trip_ns = median(round_trips_ns(echo.greeting, ROUNDS))
    return {
        "loopback_hop_us": round(round_trip_ns / 2e3, 2),
        "fdatasync_us": round(median(_syncs_s(folder)) * 1e6, 1),
        "python_loop_ms": round(min(_loop_s() for _ in range(_LOOPS)) * 1e3, 3),
        "memory_read_ns": round((far_s - near_s) / _READS * 1e9, 1),
    }


def _echo(pipe: Connection) -> None:
    """The other process: sends back what comes."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        pipe.send(server.getsockname()[1])
        client, _ = server.accept()
    with client:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while message := client.recv(len(MESSAGE), socket.MSG_WAITALL):
            client.sendall(message)


def _syncs_s(folder: Path) -> list[float]:
    with tempfile.NamedTemporaryFile(dir=folder) as file:
        descriptor = file.fileno()
        os.posix_fallocate(descriptor, 0, len(MESSAGE) * ROUNDS)
        os.fsync(descriptor)
        times_s = []
        for _ in range(ROUNDS):
            begun_s = time.perf_counter()
            os.write(descriptor, MESSAGE)
            os.fdatasync(descriptor)
            times_s.append(time.perf_counter() - begun_s)
        return times_s


def _loop_s() -> float:
    """A typical mix of integer, dictionary, list and call operations."""
    begun_s = time.process_time()
    counts: dict[int, int] = {}
    latest: list[tuple[int, int]] = []
    for number in range(_LOOP):
        key = (number * 7_919) % 1_000
        counts[key] = counts.get(key, 0) + 1
        latest.append((number, key))
        if len(latest) > 100:
            latest.clear()
    return time.process_time() - begun_s


def _reads_s(memory: bytes, size: int) -> float:
    """Read scattered bytes among the first `size`, a power of two. Each position depends on the
    previous byte, which defeats prefetching."""
    begun_s = time.process_time()
    place = 0
    for number in range(_READS):
        place = (place * 13 + memory[place] + number) % size
    return time.process_time() - begun_s
