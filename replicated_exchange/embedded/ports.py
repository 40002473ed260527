"""Ports of 127.0.0.1 for exchanges that run at the same time on one machine.

A port that is free now may be taken before its process binds it, or while that process is killed.
Two rules prevent this. All ports are below 32768, where the kernel assigns none to outgoing
connections. And each port is reserved by a lock on the byte at its number in one shared, empty
file. The kernel releases the locks when their process ends.
"""

from __future__ import annotations

import dataclasses
import fcntl
import functools
import os
import random
import socket
import tempfile
import threading
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config.sections import Addresses
from replicated_exchange.marketdata.settings import ITCH

LOWEST_SHIFT, HIGHEST_SHIFT = 6_000, 23_500
"""Default ports shifted by these stay below 32768."""
WEB_PORTS: Final = (8080, 8082, 8090, 8091, 8092)
"""The usual ports of two web gateways and the operations page, which have no defaults."""
FIX_MARKET_DATA_PORTS: Final = (9003, 9204)
WITNESS_PORTS: Final = (7300, 7301)
ROUTER_PORT: Final = 9206
POST_TRADE_PORT: Final = 8095
POST_TRADE_WEB_PORT: Final = 8096
LAST_NODE: Final = 8
"""Nodes that are added while the exchange runs continue the ports of the first three."""
LOCK_PATH: Final = Path(tempfile.gettempdir()) / f"exchange-ports-{os.getuid()}"
"""Chosen on import, because a test may name another temporary folder."""
RESERVED_MAX: Final = 500
"""A process keeps only its latest reservations, so that a long run does not use up all ports.
Eight partitions need about 400. Scattered reservations block many more shifts than they use."""
_STEP: Final = 25_423
"""A prime above the number of shifts, so that its multiples visit each of them. Few shifts fit the
ports of several partitions."""
_FIRST_OF_KERNEL: Final = 32_768
_SHIFTS_MIN: Final = 1_000

_ONE_THREAD: Final = threading.Lock()
_reserved: dict[int, int] = {}
"""The ports of this process with their shifts, oldest first. Its own locks do not conflict with
each other."""


class NoFreePorts(OSError):
    """All ports that were tried are in use or reserved."""


def free_base_port(more: Iterable[int] = ()) -> int:
    """Reserve the usual ports of an exchange and `more`, and return its base_port."""
    return _reserve_shifted(sorted({*usual_ports(), *more}))


def free_port() -> int:
    """Reserve one port for TCP and UDP, and return it."""
    port = usual_ports()[0]
    return port + _reserve_shifted([port])


def usual_ports() -> list[int]:
    """The ports of an exchange with base_port 0."""
    ports = {*WEB_PORTS, *FIX_MARKET_DATA_PORTS, *WITNESS_PORTS}
    ports |= {ITCH.port, POST_TRADE_PORT, ROUTER_PORT}
    ports.add(POST_TRADE_WEB_PORT)
    for item in dataclasses.fields(Addresses):
        value = item.default
        if isinstance(value, Address):
            ports.add(value.port)
        elif isinstance(value, tuple):
            ports.update(address.port for address in value)
    usual = Addresses()
    for first, *_ in (usual.node_raft, usual.node_client, usual.node_http):
        ports.update(range(first.port, first.port + LAST_NODE))
    return sorted(ports)


def reserve(ports: Sequence[int], shift: int = 0) -> bool:
    """Reserve all of these ports, or none if one of them is in use or reserved."""
    locked: list[int] = []
    for port in ports:
        if port in _reserved or not _lock(port, fcntl.LOCK_EX | fcntl.LOCK_NB):
            break
        locked.append(port)
    # The probe binds, so it must not touch a port that another process has reserved.
    is_reserved = len(locked) == len(ports) and all(map(_is_free, ports))
    if is_reserved:
        _reserved.update(dict.fromkeys(locked, shift))
    _unlock([*_reserved][:-RESERVED_MAX] if is_reserved else locked)
    return is_reserved


def release(base_port: int) -> None:
    """Give back the ports that free_base_port() has reserved."""
    with _ONE_THREAD:
        _unlock([port for port, shift in _reserved.items() if shift == base_port])


def _unlock(ports: Iterable[int]) -> None:
    for port in ports:
        _reserved.pop(port, None)
        _lock(port, fcntl.LOCK_UN)


def _reserve_shifted(ports: Sequence[int]) -> int:
    count = min(HIGHEST_SHIFT, _FIRST_OF_KERNEL - max(ports)) - LOWEST_SHIFT
    if count < _SHIFTS_MIN:  # the settings name a port that is too high for the first rule
        count = HIGHEST_SHIFT - LOWEST_SHIFT
    first = random.SystemRandom().randrange(count)
    for place in range(count):
        shift = LOWEST_SHIFT + (first + place * _STEP) % count
        with _ONE_THREAD:
            if reserve([port + shift for port in ports], shift):
                return shift
    raise NoFreePorts("found no free ports on 127.0.0.1; stop other exchanges")


@functools.cache
def _lock_file() -> int | None:
    """The descriptor of the shared file; None if the file belongs to another user."""
    try:
        return os.open(LOCK_PATH, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    except OSError:
        return None


def _lock(port: int, operation: int) -> bool:
    descriptor = _lock_file()
    try:
        if descriptor is not None:
            fcntl.lockf(descriptor, operation, 1, port)
    except OSError:
        return False
    return True


def _is_free(port: int) -> bool:
    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
        with socket.socket(socket.AF_INET, kind) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                return False
    return True
