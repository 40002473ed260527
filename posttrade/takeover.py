"""A destination that has events which the nodes lack stays as it is until an operator confirms.

There are two such cases, and no process can know which of the two histories is the real one:

* This exchange was restored or rescued, and the destination has events of the lost part.
* A restored copy of this exchange has continued in the destination, as in a rehearsal.

Each case is named by the gap of its restore, so a confirmation holds for no other restore. A
promotion needs none: it has fenced the old site, which can never continue its history.
"""

from __future__ import annotations

from collections.abc import Coroutine, Iterable
from contextlib import aclosing, suppress
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple, TypeVar

from cluster import system
from cluster.errors import ClientRefused, NoQuorum, Unreachable
from cluster.gaps import Gap
from cluster.reader import EventReader, Position
from oms.operators.confirmations import CONFIRMING
from posttrade.consumer import Unavailable
from posttrade.same_history import is_foreign

_LOOKED_AT: Final = 200
"""A reader does not get every event, so the search for a time looks at several."""

_Answer = TypeVar("_Answer")


class LaterEvents(NamedTuple):
    """What a destination would lose: so many `events` after event `after`."""

    destination: str
    gap: Gap
    after: int
    events: int
    """0: the destination cannot be asked, and `detail` says what it would be told."""
    last_time_ns: int = 0
    detail: str = ""
    is_of_copy: bool = False
    after_time_ns: int = 0

    def describe(self) -> str:
        after = f"event {self.after}{_at(' of ', self.after_time_ns)}"
        if not self.events:
            return f"{self.destination} would be told that {self.detail} after {after} are void"
        events = f"{self.events:,} event{'s' * (self.events != 1)}"
        events += self.detail and f" ({self.detail})"
        found = f"{self.destination} has {events} after {after}{_at(', up to ', self.last_time_ns)}"
        if self.is_of_copy:
            return f"{found}, from a restored copy of this exchange, such as a rehearsal"
        return f"{found}, which the restore or rescue of this exchange has lost"

    def sentence(self) -> str:
        otherwise = "If this is a rehearsal, stop it, and restore with --as-copy"
        if self.is_of_copy:
            otherwise = "If that copy is the real one, stop these nodes: they have an old history"
        return (
            f"{self.describe()}. Nothing is written there. If this is the real exchange, run "
            f"`exchange confirm-restore`. {otherwise}"
        )


class Takeover:
    """The parts of one process share it. `nodes` needs a `patience_s`. Methods that ask the nodes
    block, and raise Unavailable."""

    def __init__(self, nodes: EventReader) -> None:
        self._nodes = nodes
        self._confirmed: set[Gap] = set()
        self._found: dict[str, LaterEvents] = {}

    def behind(self, problem: str) -> LaterEvents | None:
        """The events for which a part with this problem waits. This does not block."""
        return next((one for one in [*self._found.values()] if one.sentence() == problem), None)

    def require(self, later: LaterEvents) -> None:
        """Return if the destination may lose these events."""
        promoted_after = _run(self._learn())
        if later.gap in self._confirmed:
            return
        if not later.is_of_copy and later.gap.kept in promoted_after:
            return
        later = later._replace(after_time_ns=_run(self._time_of(later.after)))
        self._found[later.destination] = later
        raise Unavailable(later.sentence())

    def copy_among(self, gaps: Iterable[Gap], last: int, last_time_ns: int) -> Gap | None:
        """The gap at which a restored copy has left the history of the nodes. `gaps` are those of a
        destination that ends with event `last`. None: the cause is another, such as a reset."""
        return _run(self._copy_among(list(gaps), last, last_time_ns))

    async def _copy_among(self, gaps: list[Gap], last: int, last_time_ns: int) -> Gap | None:
        own = set(await self._nodes.gaps())
        if strange := [gap for gap in gaps if gap not in own]:
            gap = min(strange)
            return None if await is_foreign(self._nodes, gap.kept, last_time_ns) else gap
        await self._learn()  # the store may have removed the gaps that its ledger still needs
        passed = (gap for gap in self._confirmed - own if gap.resumed <= last)
        return max(passed, key=lambda gap: gap.resumed, default=None)

    async def _learn(self) -> list[int]:
        """Note the confirmations, and return the last event that each promotion has kept."""
        try:
            _, (promoted_after, confirmed) = await self._nodes.ask("losses")
        except ValueError as error:
            raise Unavailable(f"the nodes list no confirmations ({error}): upgrade them") from None
        self._confirmed |= {Gap(*gap) for gap, command in confirmed if command == CONFIRMING}
        return list(promoted_after)

    async def _time_of(self, event_seq: int) -> int:
        """0 if the nodes have deleted the event."""
        gaps, (first, _), time_ns = await self._nodes.gaps(), await self._nodes.extent(), 0
        after = max(first - 1, gaps.at_or_before(max(event_seq - _LOOKED_AT, 0)))
        with suppress(ClientRefused):
            batches = self._nodes.batches(Position(number=after), Position(number=event_seq))
            async with aclosing(batches):
                async for batch in batches:
                    time_ns = batch.time_ns if batch.events else time_ns
        return time_ns


def _at(words: str, time_ns: int) -> str:
    time = datetime.fromtimestamp(time_ns // 10**9, UTC)
    return f"{words}{time:%Y-%m-%d %H:%M:%S} UTC" if time_ns else ""


def _run(question: Coroutine[Any, Any, _Answer]) -> _Answer:
    try:
        return system.run(question)
    except (Unreachable, NoQuorum, ClientRefused) as error:
        raise Unavailable(str(error)) from None
