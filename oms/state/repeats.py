"""The last names of a trading day, for the few minutes in which their requests may be repeated on
the next one. See "Client order IDs" in docs/reference/partition-interfaces.md."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from replicated_exchange.oms.commands import as_tuples
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.state.names import NAMES_FREED

REPEAT_NS: Final = 5 * 60 * 1_000_000_000
NAMES_KEPT = 1_000
"""Per session."""


class KeptName(NamedTuple):
    ended_ns: int  # the end of its day
    content: tuple[Any, ...] = ()  # the fields of its order from the symbol on, as far as known
    answer: Event = ()  # the report of its order or list, if the session remembered that


class Repeats:
    __slots__ = ("ended_ns", "sessions")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        self.ended_ns = 0  # the end of the last day; 0 when its names are forgotten
        self.sessions: dict[str, dict[str, KeptName]] = {}
        for row in rows:
            if len(row) == 1:
                (self.ended_ns,) = row
            else:
                self.sessions.setdefault(row[0], {})[row[1]] = KeptName(*as_tuples(row[2:]))

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.ended_ns:
            yield (self.ended_ns,)
        for session, names in self.sessions.items():
            yield from ((session, name, *kept) for name, kept in names.items())

    def keep(self, session: str, names: dict[str, KeptName]) -> None:
        """Add names. Those of earlier days stay, because a day can be shorter than REPEAT_NS."""
        earlier = (each for each in self.sessions.get(session, {}).items() if each[0] not in names)
        self.sessions[session] = dict([*earlier, *names.items()][-NAMES_KEPT:])

    def find(self, session: str, name: str, now_ns: int) -> KeptName | None:
        kept = self.sessions.get(session, {}).get(name)
        return kept if kept is not None and now_ns < kept.ended_ns + REPEAT_NS else None

    def forget_some(self) -> None:
        """Call it in each entry after REPEAT_NS, until `ended_ns` is 0."""
        freed = 0
        while self.sessions and freed < NAMES_FREED:
            freed += len(self.sessions.popitem()[1])
        if not self.sessions:
            self.ended_ns = 0

    def check_invariants(self) -> None:
        for session, names in self.sessions.items():
            assert 0 < len(names) <= NAMES_KEPT, f"{session} has kept {len(names)} names"
            assert self.ended_ns, f"the names of {session} would never be forgotten"
