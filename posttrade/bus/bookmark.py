"""The record of the position topic: how far the topics reach, and who writes them. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec
from crc32c import crc32c
from msgspec.structs import replace

from cluster.codec import SHARD, pack, unpack
from cluster.reader import Position, ReadBatch
from oms.events import EventKind
from posttrade.bus.records import FirstSide

SPANS_KEPT: Final = 24
_VERSION: Final = 1


class Span(msgspec.Struct, frozen=True, array_like=True):
    """The first and the last position that the bridge has passed in one epoch."""

    epoch: int
    first: int
    last: int


class Bookmark(msgspec.Struct, frozen=True):
    """All that a bridge needs to continue where another has committed."""

    exchange_id: str
    bridge: str = ""
    """The process that has written this record."""
    spans: tuple[Span, ...] = ()
    """The latest parts of the history that the topics have, oldest first."""
    witness: tuple[int, int] | None = None
    """The number and the time of the last event. An exchange that was reset has other times."""
    first_event: int = 0
    """The value of kafka.first_event that was applied last."""
    packed_side: bytes = b""
    """A FirstSide in msgpack, if the position is between the executions of one trade."""
    dead_letters: int = 0

    @property
    def position(self) -> Position | None:
        """None before the first event."""
        return Position(SHARD, self.spans[-1].epoch, self.spans[-1].last) if self.spans else None

    @property
    def first_side(self) -> FirstSide | None:
        return FirstSide(*unpack(self.packed_side)) if self.packed_side else None

    def advanced(
        self, batches: Iterable[ReadBatch], first_side: FirstSide | None, dead_letters: int
    ) -> Bookmark:
        """The bookmark after these batches, which have made so many further dead letters."""
        spans, witness = list(self.spans), self.witness
        for _, time_ns, events, (_, epoch, number), _ in batches:
            is_restored = bool(events) and events[0][1][0] == EventKind.EXCHANGE_RESTORED
            if spans and spans[-1].epoch == epoch and not is_restored:
                spans[-1] = Span(epoch, spans[-1].first, number)
            else:
                spans.append(Span(epoch, number, number))
            if events:
                witness = events[-1][0], time_ns
        return replace(
            self,
            spans=tuple(spans[-SPANS_KEPT:]),
            witness=witness,
            packed_side=pack(first_side) if first_side else b"",
            dead_letters=self.dead_letters + dead_letters,
        )

    def rewound(self, kept: int) -> Bookmark:
        """The bookmark after a restore that has kept the events up to `kept`. The topics may end
        before that event, if an earlier restore had lost it."""
        spans = [Span(s.epoch, s.first, min(s.last, kept)) for s in self.spans if s.first <= kept]
        return self._at(spans or [Span(0, kept, kept)])

    def moved(self, first_event: int) -> Bookmark:
        """The bookmark before the event at which an operator lets the bridge continue."""
        moved = self._at([*self.spans, Span(0, first_event - 1, first_event - 1)])
        return replace(moved, first_event=first_event)

    def _at(self, spans: list[Span]) -> Bookmark:
        return replace(self, spans=tuple(spans[-SPANS_KEPT:]), witness=None, packed_side=b"")


class _Stored(msgspec.Struct):
    version: int
    crc32c: int
    bookmark: msgspec.Raw


def encode(bookmark: Bookmark) -> bytes:
    """JSON with a version and a checksum."""
    data = msgspec.json.encode(bookmark)
    return msgspec.json.encode(_Stored(_VERSION, crc32c(data), msgspec.Raw(data)))


def decode(data: bytes) -> Bookmark:
    """Raises ValueError, whose text continues "the record ..."."""
    try:
        stored = msgspec.json.decode(data, type=_Stored)
        if stored.version > _VERSION:
            raise ValueError(f"has version {stored.version}, which needs a later release")
        if stored.crc32c != crc32c(bytes(stored.bookmark)):
            raise ValueError("has a wrong checksum")
        return msgspec.json.decode(stored.bookmark, type=Bookmark)
    except (msgspec.DecodeError, UnicodeError):
        raise ValueError("is not one of a bridge") from None
