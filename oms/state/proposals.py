"""Commands that wait for a second operator."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from oms.commands import Command, as_tuples

PROPOSALS_MAX: Final = 1_000
LIFETIME_NS: Final = 86_400 * 1_000_000_000


class Proposal(NamedTuple):
    operator: str
    time_ns: int
    command: Command


class Proposals:
    """`approvals` is the number of operators required for a command that adds risk."""

    __slots__ = ("_last", "approvals", "waiting")

    def __init__(self, approvals: int = 1, last: int = 0, waiting: Iterable[Any] = ()) -> None:
        self.approvals, self._last = approvals, last
        self.waiting = {number: Proposal(*fields) for number, *fields in map(as_tuples, waiting)}

    def values(self) -> tuple[Any, ...]:
        """The arguments of __init__; () if one operator suffices and nothing is pending."""
        if self.approvals == 1 and not self._last:
            return ()
        waiting = tuple((number, *proposal) for number, proposal in self.waiting.items())
        return self.approvals, self._last, waiting

    def add(self, operator: str, now_ns: int, command: Command) -> int:
        """Keep a command for a day. Return its number, or 0 if too many are pending."""
        for number in [each for each in self.waiting if self.find(each, now_ns) is None]:
            del self.waiting[number]
        if len(self.waiting) >= PROPOSALS_MAX:
            return 0
        self._last += 1
        self.waiting[self._last] = Proposal(operator, now_ns, tuple(command))
        return self._last

    def find(self, number: int, now_ns: int) -> Proposal | None:
        """Return a pending command that is at most a day old."""
        proposal = self.waiting.get(number)
        return proposal if proposal and now_ns - proposal.time_ns < LIFETIME_NS else None
