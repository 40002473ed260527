"""The commands of operators, from the archive, the nodes' events and the nodes' own list."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.reader import EventReader, Position
from replicated_exchange.cluster.replication.replica import Action
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.operators.records import Record
from replicated_exchange.posttrade.archive.actions import STARTING_KINDS, Actions, Numbered
from replicated_exchange.posttrade.archive.history import counting, history
from replicated_exchange.posttrade.archive.manifest import Manifest
from replicated_exchange.posttrade.archive.reading import Archive

KINDS = STARTING_KINDS | {
    EventKind.COMMAND_REFUSED,
    EventKind.CHANGE_PROPOSED,
    EventKind.CHANGE_ENDED,
    EventKind.OPENING_HELD,
    EventKind.BUST_REFUSED,
    EventKind.TRADE_BUSTED,
    EventKind.SHARES_LENT,
}
"""The events that decide the outcome of a command."""
_LOST = "a restore has lost this command"


class Selection(NamedTuple):
    """The latest `last` commands from `from_ns` on and before `to_ns`."""

    last: int
    from_ns: int
    to_ns: int

    def of(self, actions: Sequence[Action]) -> list[Action]:
        return [one for one in actions if self.from_ns <= one.time_ns < self.to_ns][-self.last :]


def archived_actions(archive: Archive, wanted: Selection, gaps: Gaps) -> list[Numbered]:
    """Read as few parts as the selection needs. Raises Unavailable and OSError."""
    parts = archive.segments()
    ends, found = counting(parts), dict[tuple[int, int, int], Numbered]()
    # After a second restore a part repeats older events. Their first copy has more details.
    for part in sorted(parts, key=lambda part: (part.last_time_ns, part.number), reverse=True):
        is_enough = len(found) >= wanted.last and part.last_time_ns < min(found)[0]
        if is_enough or part.last_time_ns < wanted.from_ns:
            break
        if part.actions and part.first_time_ns < wanted.to_ns:
            for place, one in enumerate(archive.actions(part)):
                key = one.action.time_ns, one.event_seq, 0 if one.event_seq else place
                has_details = key in found and Record(*found[key].action.record).text
                if one.action.time_ns < wanted.to_ns and not has_details:
                    found[key] = _marked(one, ends[part.number], gaps)
    return [found[key] for key in sorted(found)]


def _marked(one: Numbered, last_counting: int, gaps: Gaps) -> Numbered:
    if one.event_seq <= last_counting and gaps.around(one.event_seq) is None:
        return one
    record = Record(*one.action.record)
    record = record._replace(notes=(*record.notes, _LOST))
    return one._replace(action=one.action._replace(record=tuple(record)))


def end_of(parts: Sequence[Manifest], gaps: Gaps) -> int:
    """The last archived event that the nodes' history has."""
    return next((span.last_event for span in reversed(history(parts, gaps))), 0)


async def recent_actions(reader: EventReader, after: int) -> list[Numbered]:
    """The commands in the nodes' events after this one. `reader` selects KINDS."""
    (first, end), actions = await reader.extent(), Actions()
    async for batch in reader.batches(Position(number=max(after, first - 1)), end):
        actions.add(batch.time_ns, batch.events)
    return actions.found
