"""`/v1/stream` over all partitions. A reader has a position in each, and follows each on its own,
so a partition that is away holds up no other."""

from __future__ import annotations

import asyncio
from typing import Annotated, Any, Final

import msgspec
from msgspec import Meta

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.web.partitions.links import PartitionEntry
from replicated_exchange.gateway.web.v1.calls import MarginCall
from replicated_exchange.gateway.web.v1.stream import (
    NOT_KEPT,
    Follower,
    From,
    Heartbeat,
    Stream,
    Subscriber,
    Subscription,
    UpdateFeed,
)
from replicated_exchange.protocols.event_positions import (
    PATTERN,
    Position,
    numbers_in,
    start_of,
    text_of,
)

_PAUSE_S: Final = 0.5


class _From(From, forbid_unknown_fields=True):
    after: Annotated[int, Meta(ge=0)] | Annotated[str, Meta(pattern=PATTERN)] | None = None  # type: ignore[assignment]


class _Subscription(Subscription, forbid_unknown_fields=True):
    orders: _From | None = None


_decode: Final = msgspec.json.Decoder(_Subscription).decode


class PartitionedStream(Stream):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._calls: dict[str, dict[UpdateFeed, MarginCall]] = {}
        """The calls that have started since the gateway has, by account."""

    def _decoded(self, text: str) -> Subscription:
        try:
            return _decode(text)
        except msgspec.ValidationError as error:
            if "$.orders.after" not in str(error):
                raise
            raise ValueError('after must be a position, such as "120,1000000000000045"') from None

    async def _start_updates(self, reader: Subscriber, after: Position | None) -> None:
        """One number cannot say which updates of the other partitions a reader has."""
        ends = numbers_in(self._lookup.position() if after is None else after)
        if (after and isinstance(after, int)) or max(ends) >= len(self._feeds):
            text = "`after` needs a position for each partition: read all lists again"
            reader.close(NOT_KEPT, text)
            return
        followers = [Follower(reader, ends.get(n, start_of(n))) for n in range(len(self._feeds))]
        pairs = list(zip(self._feeds, followers, strict=True))
        late = [each for feed, each in pairs if not _can_judge(feed, each)]
        for feed, follower in pairs:
            if follower not in late and not await feed.admits(follower):
                for other, admitted in pairs:
                    other.remove(admitted)
                return
        for feed, each in pairs:
            reader.follow_orders(
                each, _resume_later(feed, each) if each in late else feed.resume(each)
            )

    def _position(self, reader: Subscriber) -> Position:
        return text_of(each.after for each in reader.followers)

    def _heartbeat(self, reader: Subscriber, shared: bytes) -> bytes:
        if all(each.is_live for each in reader.followers):
            return shared
        pairs = zip(self._feeds, reader.followers, strict=True)
        position = text_of(feed.entry.last_seq if x.is_live else x.after for feed, x in pairs)
        return msgspec.json.encode(Heartbeat(position, system.time_ns() // 1_000_000))

    def _send_call(self, feed: UpdateFeed, account: str, call: MarginCall | None) -> None:
        """The account has a call until that of its last part has ended."""
        calls = self._calls.pop(account, {})
        calls.pop(feed, None)
        if calls := calls | ({feed: call} if call else {}):
            self._calls[account] = calls
        super()._send_call(self._feeds[0], account, next(reversed(calls.values()), None))


def _can_judge(feed: UpdateFeed, follower: Follower) -> bool:
    entry = feed.entry
    assert isinstance(entry, PartitionEntry), "each feed is that of a partition"
    return entry.is_current or (entry.is_open and follower.after <= entry.last_seq)


async def _resume_later(feed: UpdateFeed, follower: Follower) -> None:
    while not _can_judge(feed, follower):
        await asyncio.tasks.sleep(_PAUSE_S)
    if await feed.admits(follower):
        await feed.resume(follower)
