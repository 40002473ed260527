"""The latest actions of the firms' risk users, for the audit list.

They are kept apart from those of operators, so that no member can push an operator's action out of
the list. The event files have all of them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from replicated_exchange.oms.commands import Command, as_tuples

FIRM_ACTIONS_MAX = 1_000
REASON_LENGTH_MAX: Final = 200


class FirmAction(NamedTuple):
    """`command` is the operator command that has the same effect."""

    time_ns: int
    user: str
    reason: str
    command: Command
    firm: str

    @property
    def authority(self) -> str:
        """The text that the audit list has in place of a certificate."""
        return f"risk user of {self.firm}"


class FirmActions:
    """The actions of all firms, oldest first."""

    __slots__ = ("_actions",)

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from `rows`. Lists are accepted for tuples."""
        self._actions = [FirmAction(*as_tuples(row)) for row in rows]

    def __iter__(self) -> Iterator[FirmAction]:
        return iter(self._actions)

    def rows(self) -> Iterator[tuple[Any, ...]]:
        return map(tuple, self._actions)

    def add(self, action: FirmAction) -> None:
        """Keep an action. In a full list it replaces the oldest of the firm that has the most."""
        actions = self._actions
        actions.append(action)
        if len(actions) > FIRM_ACTIONS_MAX:
            [(busiest, _)] = Counter(each.firm for each in actions).most_common(1)
            actions.remove(next(each for each in actions if each.firm == busiest))
