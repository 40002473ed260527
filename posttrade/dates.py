"""How a reader of events keeps its calendar (oms/calendar.py) up to date."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final, TypeAlias

from replicated_exchange.cluster.reader import EventReader, ReadBatch
from replicated_exchange.native.events import batches_with, of_kinds
from replicated_exchange.oms.calendar import Calendar, TradeDateFacts
from replicated_exchange.oms.events import EventKind, TradeDateStarted
from replicated_exchange.oms.queries import catalog
from replicated_exchange.posttrade.consumer import Unavailable

ZoneChanges: TypeAlias = Sequence[Sequence[Any]]

DATE_STARTED: Final = int(EventKind.TRADE_DATE_STARTED)
_STATING: Final = frozenset({DATE_STARTED})


async def changes_at(nodes: EventReader) -> ZoneChanges:
    """All changes of the zone up to now. The nodes of an earlier release have none."""
    try:
        return TradeDateFacts(*(await catalog.CALENDAR.read(nodes.ask))[1]).changes
    except ValueError:
        return ()


def with_changes(calendar: Calendar, changes: ZoneChanges | None) -> Calendar:
    """None changes nothing. Raises Unavailable for a zone that this machine does not know."""
    try:
        return calendar if changes is None else calendar.following(changes)
    except ValueError as error:
        raise Unavailable(str(error)) from error


def changes_in(batches: Iterable[ReadBatch]) -> ZoneChanges | None:
    """The changes that these events state last, which are right for all of the events."""
    stating = batches_with(batches, _STATING)
    stated = [event for batch in stating for _, event in of_kinds(batch.events, _STATING)]
    return TradeDateStarted(*stated[-1]).changes if stated else None
