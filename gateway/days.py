"""The number of the trading day, and the events with which the last days have started.

A process that needs the events of today and the previous day starts reading there, so it never
needs the first event of the log, which an old exchange has deleted.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, NamedTuple, TypedDict

from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.reader import EventReader, Position
from replicated_exchange.oms import wire
from replicated_exchange.oms.events import EventKind, SystemEvent, SystemEventCode
from replicated_exchange.oms.events.table import Category
from replicated_exchange.oms.queries import catalog


class _Filter(TypedDict):
    """Keyword arguments of EventReader."""

    categories: tuple[Category, ...]
    kinds: tuple[EventKind, ...]


DAY_EVENTS: Final[_Filter] = {
    "categories": (Category.MARKET,),
    "kinds": (EventKind.SYSTEM_EVENT,),
}
"""The filter of the reader that the functions below take. Every role may read these events."""
_FIRST_STEP_EVENTS: Final = 20_000
_STEP_EVENTS_MAX: Final = 1_000_000


class Today(NamedTuple):
    """The exchange after event `last`, when the oldest event that a node keeps is `first`.

    `day` is the number of the trading day, from 1. `holders` has those of the requested sessions
    that were ever used, each with the gateway at which it is open ("": none).
    """

    day: int
    first: int
    last: int
    holders: dict[str, str]


async def find_today(reader: EventReader, sessions: Collection[str] = ()) -> Today:
    """Ask the nodes for the day. Raises as EventReader.ask."""
    first = (await reader.extent()).first
    end, (day, holders) = await catalog.TRADING_DAY.read(reader.ask, *sessions)
    return Today(day, first, end.number, dict(holders))


async def find_day_starts(reader: EventReader, today: Today, back: int = 1) -> dict[int, int]:
    """Return day -> the event from which to read it, for today and `back` earlier days. One whose
    start is deleted is left out. A follower searches backwards, so the cost is that of these days'
    events. Raises as EventReader.batches."""
    starts = {1: 1} if today.day <= back + 1 and today.first == 1 else {}
    missing = [day for day in range(today.day, today.day - back - 1, -1) if day > 1]
    last, step, gaps = today.last, _FIRST_STEP_EVENTS, await reader.gaps()
    while missing and last >= today.first:
        before = max(gaps.at_or_before(last - step), today.first - 1)
        try:
            found = await _starts_between(reader, before, last)
        except ClientRefused as refused:
            if refused.code is not Refusal.NOT_KEPT:
                raise
            break  # the nodes have deleted a file meanwhile
        starts.update(zip(missing, reversed(found), strict=False))
        del missing[: len(found)]
        last, step = before, min(2 * step, _STEP_EVENTS_MAX)
    return starts


async def start_of_day(reader: EventReader, back: int) -> Position | None:
    """Return the position before the trading day so many days `back`; None if that is before the
    oldest event that the nodes keep. Raises as EventReader.ask."""
    today = await find_today(reader)
    start = (await find_day_starts(reader, today, back)).get(today.day - back)
    return None if start is None else Position(number=start - 1)


async def _starts_between(reader: EventReader, before: int, last: int) -> list[int]:
    return [
        event_seq
        async for batch in reader.batches(Position(number=before), Position(number=last))
        for event_seq, event in batch.events
        if wire.read(SystemEvent, event).code == SystemEventCode.START_OF_SYSTEM_HOURS
    ]
