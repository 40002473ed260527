"""Commands that wait for a second operator."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    Command,
    CommandKind,
    ConvertShares,
    SplitShares,
    as_tuples,
)

PROPOSALS_MAX: Final = 1_000
LIFETIME_NS: Final = 86_400 * 1_000_000_000
OPERATOR_ROLE: Final = "operator"
"""The role of an operator's certificate."""

_ACTIONS_OF_RULES_4: Final = (CommandKind.SPLIT_SHARES, CommandKind.CONVERT_SHARES)


class Proposal(NamedTuple):
    """A command that waits. A proposal of rules 4 has only the first three fields."""

    operator: str
    time_ns: int
    command: Command
    persons: tuple[str, ...] = ()
    """Everybody who can act under the name `operator`."""
    certificate: str = ""
    reason: str = ""
    before: tuple[tuple[str, str, Any], ...] = ()
    """(subject, name, value at the time of the proposal) of each value that it replaces."""
    symbols: tuple[str, ...] = ()
    """The instruments that stay closed meanwhile. Such a proposal does not expire, because they
    would then open without their corporate action."""
    effects: tuple[str, ...] = ()
    """Sentences about the consequences that it had at the time of the proposal."""

    @property
    def is_of_rules_4(self) -> bool:
        return not self.persons

    @property
    def kept_closed(self) -> tuple[str, ...]:
        """`symbols`, also of a proposal of rules 4."""
        if self.symbols or self.command[0] not in _ACTIONS_OF_RULES_4:
            return self.symbols
        action = wire.read_command(self.command)
        assert isinstance(action, SplitShares | ConvertShares), action
        return (action.symbol,)


class Proposals:
    """`approvals` is the number of operators that a change takes. `holders` has, for operators of
    the page, the operator who added each and has seen its password."""

    __slots__ = ("_last", "approvals", "holders", "waiting")

    def __init__(
        self,
        approvals: int = 1,
        last: int = 0,
        waiting: Iterable[Any] = (),
        holders: Iterable[Any] = (),
    ) -> None:
        self.approvals, self._last = approvals, last
        self.waiting = {number: Proposal(*fields) for number, *fields in map(as_tuples, waiting)}
        self.holders: dict[str, str] = dict(holders)

    def values(self) -> tuple[Any, ...]:
        """The arguments of __init__, without trailing ones that have their defaults."""
        if self.approvals == 1 and not self._last and not self.holders:
            return ()
        waiting = tuple(
            (number, *(each[:3] if each.is_of_rules_4 else each))
            for number, each in self.waiting.items()
        )
        values = self.approvals, self._last, waiting
        return (*values, tuple(self.holders.items())) if self.holders else values

    def add(self, proposal: Proposal) -> int:
        """Keep a proposal. Return its number, or 0 if too many are pending."""
        self.waiting = dict(self.pending(proposal.time_ns))
        if len(self.waiting) >= PROPOSALS_MAX:
            return 0
        self._last += 1
        self.waiting[self._last] = proposal
        return self._last

    def skip_numbers(self, last: int) -> None:
        """Give no later proposal a number up to `last`."""
        self._last = max(self._last, last)

    def find(self, number: int, now_ns: int) -> Proposal | None:
        """Return a proposal unless it has expired."""
        proposal = self.waiting.get(number)
        if proposal is None or (now_ns - proposal.time_ns >= LIFETIME_NS and not proposal.symbols):
            return None
        return proposal

    def pending(self, now_ns: int) -> list[tuple[int, Proposal]]:
        """Return the proposals that have not expired, with their numbers, oldest first."""
        return [item for item in self.waiting.items() if self.find(item[0], now_ns) is not None]

    def number_of(self, proposal: Proposal) -> int:
        """Return the number of an equal proposal of the same author, or 0."""
        wanted = proposal.persons, proposal.command, proposal.before
        for number, each in self.pending(proposal.time_ns):
            if (each.persons, each.command, each.before) == wanted:
                return number
        return 0

    def keeping_closed(self, now_ns: int) -> dict[str, int]:
        """Return the instruments that must not open, each with the number of a proposal."""
        pending = reversed(self.pending(now_ns))
        return {symbol: number for number, each in pending for symbol in each.kept_closed}
