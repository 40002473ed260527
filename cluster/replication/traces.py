"""Time stamps of sampled commands, taken in clients and nodes (docs/operate/tracing.md).

Every process selects the same commands from the client's incarnation and the command's number,
which travel with each frame already. The loop only reads a clock and appends to a bounded ring.
Spans are made later, by the tool that reads the rings.
"""

from __future__ import annotations

import asyncio
import socket
import sys
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from hashlib import blake2b
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from replicated_exchange import native
from replicated_exchange.cluster.codec import (
    TOOL_PREFIX,
    ClientFrame,
    array_length,
    split_array,
    unpack,
)
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.service import Command

if TYPE_CHECKING:
    from replicated_exchange.cluster.replication.replica import ClientRecord

TRACES_QUERY: Final = "traces"
"""Asks a node for NodeTrace.page. It is for operators; a node without traces answers None."""
FIRST_SAMPLED: Final = 100
"""All commands of a client up to this number are sampled, so that a quiet exchange has traces."""
SAMPLES_KEPT: Final = 2_048
NODE_PAGE: Final = 128
"""Samples in one answer of a node."""
_ARRIVALS_KEPT: Final = 8_192
_INCARNATIONS_KEPT: Final = 1_024
_NEVER: Final = 1 << 62
_MASK: Final = (1 << 64) - 1
_LAST_DATA_RECV: Final = slice(52, 56)
"""Of Linux's struct tcp_info, in ms."""
_CLOCK_MONOTONIC_COARSE: Final = 6


def next_sampled(incarnation: int, number: int, one_in: int) -> int:
    """Return the first sampled number from `number` on.

    Each block of `one_in` numbers has one sample. Its place differs from block to block, so a
    client that alternates orders and cancels has samples of both."""
    if not one_in:
        return _NEVER
    if number <= FIRST_SAMPLED:
        return number
    block = number // one_in
    while True:
        mixed = (incarnation + block) * 0x9E3779B97F4A7C15 & _MASK
        mixed = (mixed ^ mixed >> 31) * 0xBF58476D1CE4E5B9 & _MASK
        if (sampled := block * one_in + (mixed >> 32) % one_in) >= number:
            return sampled
        block += 1


def trace_id(client_id: str, incarnation: int, number: int) -> str:
    """The 32 hexadecimal digits that identify a command in all processes."""
    return blake2b(f"{client_id} {incarnation} {number}".encode(), digest_size=16).hexdigest()


def _wall_ns(*times_s: float) -> list[int]:
    """Convert recent readings of the monotonic clock to ns since 1970. 0 stays 0: not measured."""
    offset_ns = system.time_ns() - system.monotonic_ns()
    return [offset_ns + int(time_s * 1e9) if time_s else 0 for time_s in times_s]


# --- in a client ----------------------------------------------------------------------------------


def _least_age_s(transport: asyncio.BaseTransport | None) -> float:
    """A request is at least as old as the newest bytes of its connection. The kernel notes their
    time also while this process stalls, but only in whole ticks, so one is taken off."""
    if sys.platform == "linux" and transport is not None and system.owns_process():
        with suppress(OSError, ValueError):  # uvloop raises the latter for a closed socket
            if (raw := transport.get_extra_info("socket")) is not None:
                info = raw.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _LAST_DATA_RECV.stop)
                age_ms = int.from_bytes(info[_LAST_DATA_RECV], sys.byteorder)
                return age_ms / 1e3 - time.clock_getres(_CLOCK_MONOTONIC_COARSE)
    return 0.0


class ClientSample(NamedTuple):
    """A command's way through a gateway, in ns since 1970."""

    trace_id: str
    received_ns: int
    submitted_ns: int
    sent_ns: int
    resent_ns: int
    """The last time that it was sent again to a new leader; 0: it was sent once."""
    answered_ns: int
    reported_ns: int


@dataclass(slots=True)
class _UnderWay:
    number: int
    received_s: float
    submitted_s: float
    sent_s: float = 0.0
    resent_s: float = 0.0


class ClientTrace:
    """The samples of one incarnation of a client. `one_in` 0 samples nothing."""

    __slots__ = ("__dict__", "next_number", "under_way")

    def __init__(self, client_id: str = "", incarnation: int = 0, one_in: int = 0) -> None:
        self.next_number = next_sampled(incarnation, 1, one_in)
        """The owner calls `submitted` when a command's number has reached this one."""
        self.under_way: deque[_UnderWay] = deque(maxlen=SAMPLES_KEPT)
        """The client calls `sent` and `answered` only while this is not empty."""
        self.samples: deque[ClientSample] = deque(maxlen=SAMPLES_KEPT)
        self.after_reports: Callable[[Callable[[], None]], object] = lambda finish: finish()
        """An owner that writes its answers in the next turn of the loop sets `call_soon`."""
        self._client_id, self._incarnation, self._one_in = client_id, incarnation, one_in

    def submitted(
        self,
        last_number: int,
        count: int,
        age_s: float,
        transport: asyncio.BaseTransport | None = None,
    ) -> None:
        """Note the last `count` commands, whose requests were read from `transport` `age_s` ago."""
        now_s, age_s = system.monotonic(), max(age_s, _least_age_s(transport), 0.0)
        number = next_sampled(self._incarnation, last_number - count + 1, self._one_in)
        while number <= last_number:
            self.under_way.append(_UnderWay(number, now_s - age_s, now_s))
            number = next_sampled(self._incarnation, number + 1, self._one_in)
        self.next_number = number

    def sent(self, first_number: int, time_s: float) -> None:
        """Note that all commands from this number on were written to a leader."""
        for command in reversed(self.under_way):
            if command.number < first_number:
                return
            if command.sent_s:
                command.resent_s = time_s
            else:
                command.sent_s = time_s

    def answered(self, number: int, time_s: float) -> None:
        """Note that the owner has handled the batch that arrived at `time_s`, and that answers the
        commands up to `number`."""
        under_way, done = self.under_way, []
        while under_way and under_way[0].number <= number:
            done.append(under_way.popleft())
        if done:
            self.after_reports(lambda: self._finish(done, time_s))

    def _finish(self, done: list[_UnderWay], answered_s: float) -> None:
        now_s = system.monotonic()
        for each in done:
            before = each.received_s, each.submitted_s, each.sent_s, each.resent_s
            name = trace_id(self._client_id, self._incarnation, each.number)
            self.samples.append(ClientSample(name, *_wall_ns(*before, answered_s, now_s)))


# --- in a node ------------------------------------------------------------------------------------


class NodeSample(NamedTuple):
    """A command's way through a node, in ns since 1970. The times before `applying_ns` are 0 unless
    this node has proposed the entry. All but `arrived_ns` are those of the whole log entry."""

    serial: int
    trace_id: str
    client_id: str
    description: Sequence[Any]
    log_index: int
    term: int
    commands: int
    first_message: int
    next_message: int
    """The entry's messages on the feed are those from `first_message` to before this one."""
    arrived_ns: int
    proposed_ns: int
    committed_ns: int
    applying_ns: int
    applied_ns: int
    published_ns: int


class Selected(NamedTuple):
    """The sampled commands of an entry that has just been applied."""

    commands: list[tuple[ClientFrame, int, Sequence[Any]]]
    """Frame, number and description."""
    total: int
    """All commands of clients in the entry."""
    first_message: int
    applied_s: float


class NodeTrace:
    """The samples of one node.

    `describe(command)` returns the values that identify a command for people, or None if it is not
    to be traced. Nothing else of a command is kept. `next_message()` is the feed's position."""

    __slots__ = native.slots_of("NodeTrace")

    def __init__(
        self,
        one_in: int,
        describe: Callable[[Command], Sequence[Any] | None],
        next_message: Callable[[], int],
    ) -> None:
        self.arrivals: deque[tuple[int, int, float]] = deque(maxlen=_ARRIVALS_KEPT)
        """The leader appends incarnation, first number and time of each frame that it queues."""
        self._one_in, self._describe, self._next_message = one_in, describe, next_message
        self._due: dict[int, int] = {}
        """The next sampled number of each incarnation."""
        self._samples: deque[NodeSample] = deque(maxlen=SAMPLES_KEPT)
        self._serial = 0
        self._started_ns = system.time_ns()

    def select(
        self, frames: Sequence[ClientFrame], clients: Mapping[str, ClientRecord], time_ns: int
    ) -> Selected | None:
        """Find the sampled commands that took effect in the entry with these frames."""
        due = self._due
        for frame in frames:
            record = clients.get(frame.client_id)
            if record is not None and record.last_number >= due.get(frame.incarnation, 0):
                # The times of an entry that is replayed after a start say nothing about its orders.
                return self._select(frames, clients) if time_ns >= self._started_ns else None
        return None

    def _select(
        self, frames: Sequence[ClientFrame], clients: Mapping[str, ClientRecord]
    ) -> Selected | None:
        applied_s, commands, total = system.monotonic(), [], 0
        if len(self._due) > _INCARNATIONS_KEPT:
            self._due.clear()
        for frame in frames:
            client_id, incarnation, first, packed = frame
            record = clients.get(client_id)
            if record is None or record.incarnation != incarnation or not first:
                continue
            total += (count := array_length(packed))
            last = min(first + count - 1, record.last_number)
            one_in = 0 if client_id.startswith(TOOL_PREFIX) else self._one_in
            number = self._due.get(incarnation, 0)
            if first > last or number > last:
                continue
            number = next_sampled(incarnation, max(number, first), one_in)
            items = split_array(packed) if number <= last else []
            while number <= last:
                described = self._describe(unpack(memoryview(items[number - first])))
                if described is not None:
                    commands.append((frame, number, described))
                number = next_sampled(incarnation, number + 1, one_in)
            self._due[incarnation] = number
        return Selected(commands, total, self._next_message(), applied_s) if commands else None

    def published(
        self,
        selected: Selected,
        entry: tuple[int, int],
        proposed_s: float,
        committed_s: float,
        applying_s: float,
    ) -> None:
        """Keep the samples of the entry with this index and term, whose messages have been sent.
        `committed_s` is 0 unless this node has proposed it."""
        after = applying_s, selected.applied_s, system.monotonic()
        feed = selected.first_message, self._next_message()
        for (client_id, incarnation, _, _), number, described in selected.commands:
            before = (0.0, 0.0, 0.0)
            if committed_s:
                before = self._arrival_s(incarnation, number, proposed_s), proposed_s, committed_s
            self._serial += 1
            name = trace_id(client_id, incarnation, number)
            facts = name, client_id, described, *entry, selected.total, *feed
            self._samples.append(NodeSample(self._serial, *facts, *_wall_ns(*before, *after)))

    def _arrival_s(self, incarnation: int, number: int, proposed_s: float) -> float:
        """A client's frames arrive in order, so the last one that starts in time has the number."""
        for sender, first_number, time_s in reversed(self.arrivals):
            if sender == incarnation and 0 < first_number <= number and time_s <= proposed_s:
                return time_s
        return 0.0

    def page(self, after: int) -> list[tuple[Any, ...]]:
        """The next samples behind the one with this serial number."""
        if type(after) is not int:
            raise ValueError("the query for traces takes the serial number of the last known one")
        known = min(max(after - self._serial + len(self._samples), 0), len(self._samples))
        return [tuple(each) for each in islice(self._samples, known, known + NODE_PAGE)]
