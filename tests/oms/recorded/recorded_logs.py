"""Logs with the digests that a release has computed of them: their files, and their replay.

The recorder runs this module with the code of each release, so it uses only what they all have.
"""

from __future__ import annotations

import lzma
from collections.abc import Iterator, Sequence
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

import msgpack

from replicated_exchange.cluster.codec import BATCH_VERSION, pack, unpack
from replicated_exchange.marketdata.feed import ItchFeed

try:
    from replicated_exchange.cluster.replication.replica import Replica
except ModuleNotFoundError:  # the releases up to 1652e47a
    from replicated_exchange.cluster.replica import Replica

try:
    from replicated_exchange.exchange.service.replicated import ExchangeService
except ModuleNotFoundError:
    try:
        from replicated_exchange.exchange.service import (
            ExchangeService,  # releases d73f73d and 21407493
        )
    except ModuleNotFoundError:
        ExchangeService = None  # release 4fe7170

FOLDER = Path(__file__).parent
FORMAT = 1
ENTRIES_PER_DIGEST = 100
DIGEST_BYTES = 8
GRANT, OPERATE, RENUMBER = -2, -3, -4

Entry = tuple[int, Sequence[bytes]]
"""The time, and the packed commands of each frame."""


class Digests(NamedTuple):
    """Of the events and feed messages of a hundred entries, and of the state after them."""

    events: bytes
    feed: bytes
    state: bytes


class Log(NamedTuple):
    """The entries of an exchange from its first one on."""

    entries: Sequence[Entry]
    digests: Sequence[Digests]

    def script(self) -> list[tuple[int, list[tuple]]]:
        """The time and the commands of each entry."""
        return [(ns, [c for one in frames for c in unpack(one)]) for ns, frames in self.entries]

    def kinds(self) -> set[int]:
        commands = (each for _, of_entry in self.script() for each in of_entry)
        return {each[3][0] if each[0] == OPERATE else each[0] for each in commands}


class Recording(NamedTuple):
    """The logs of one release."""

    rules: int
    kinds: dict[str, int]
    """All kinds of command that the release has, by name."""
    logs: dict[str, Log]


def path_of(rules: int) -> Path:
    return FOLDER / f"rules-{rules}.logs.xz"


def write(path: Path, recording: Recording) -> None:
    """The file is xz of (FORMAT, SHA-256 of the content, content), both in msgpack."""
    content = msgpack.packb(recording)
    whole = msgpack.packb((FORMAT, sha256(content).digest(), content))
    path.write_bytes(lzma.compress(whole))


def read(path: Path) -> Recording:
    version, checksum, content = msgpack.unpackb(lzma.decompress(path.read_bytes()))
    if version != FORMAT:
        raise ValueError(f"{path.name} has format {version}; this program reads {FORMAT}")
    if sha256(content).digest() != checksum:
        raise ValueError(f"{path.name} does not match its checksum: restore it from git")
    rules, kinds, rows = msgpack.unpackb(content, use_list=False)
    logs = {name: Log(log, [*map(Digests._make, sums)]) for name, (log, sums) in rows.items()}
    return Recording(rules, kinds, logs)


class Node:
    """A replica and its feed, as every node has them."""

    def __init__(self, rules: int) -> None:
        if ExchangeService is None:
            self.replica = Replica()
            self.service = self.replica.state_machine
        else:
            self.service = ExchangeService()
            self.replica = Replica(self.service)
        self._rules, self._feed, self._index = rules, ItchFeed(), 0
        self._events, self._messages = sha256(), sha256()

    def apply(self, entry: Entry) -> Sequence[tuple]:
        """Return the events of the entry. The digests include its number, so an event or a message
        that moves to another entry changes them."""
        time_ns, frames = entry
        self._index += 1
        payload = pack((BATCH_VERSION, self._rules, time_ns, [("", 0, 0, one) for one in frames]))
        batch = self.replica.apply(self._index, 1, payload)
        events = batch.events
        packed = pack(events) if isinstance(events, list) else events.packed(0, len(events))
        self._events.update(pack((self._index, batch.first_event_seq, packed)))
        self._messages.update(pack((self._index, list(self._feed.messages(batch)))))
        return events

    def digests(self) -> Digests:
        """Of the entries since the last call."""
        state = bytes.fromhex(self.service.state_hash())
        whole = self._events.digest(), self._messages.digest(), state
        self._events, self._messages = sha256(), sha256()
        return Digests(*(each[:DIGEST_BYTES] for each in whole))


def digests_of(entries: Sequence[Entry], node: Node) -> Iterator[Digests]:
    for first in range(0, len(entries), ENTRIES_PER_DIGEST):
        for entry in entries[first : first + ENTRIES_PER_DIGEST]:
            node.apply(entry)
        yield node.digests()


def first_difference(log: Log, node: Node) -> str:
    """Replay a log up to the first hundred entries that differ, and name them; "" if none does."""
    pairs = zip(digests_of(log.entries, node), log.digests, strict=True)
    for hundred, (ours, theirs) in enumerate(pairs):
        if ours != theirs:
            what = [name for name in ours._fields if getattr(ours, name) != getattr(theirs, name)]
            first = hundred * ENTRIES_PER_DIGEST
            last = min(first + ENTRIES_PER_DIGEST, len(log.entries))
            return f"entries {first + 1} to {last} differ in {', '.join(what)}"
    return ""
