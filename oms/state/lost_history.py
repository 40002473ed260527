"""What waits because the end of a history is lost. oms/trading/lost_history.py has the rule."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

CONFIRM: Final = "`exchange recovery confirm-restore`"
RECORD: Final = "`exchange recovery record-payment`"
_TABLES: Final = ("gaps", "halted", "calls", "set_states", "uncompared", "elsewhere", "unlisted")


class LostHistory:
    """It has no rows once everything has continued."""

    __slots__ = ("cause", "is_released", "since_ns", *_TABLES)

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start without a loss, or continue from the result of `rows`."""
        self.cause, self.since_ns = "", 0  # of the latest loss
        self.is_released = False
        """An operator has given up the earlier log, and the leader has yet to record that."""
        self.gaps: dict[int, int] = {}
        """The unconfirmed losses: the last event that each has kept, by the first one after it."""
        self.halted: dict[str, None] = {}  # the instruments that may not open
        self.calls: dict[str, int] = {}  # the reopened ones, with the earliest time of a trade
        self.set_states: dict[str, int] = {}
        """The trading states outside the schedule to which halted instruments return."""
        self.uncompared: dict[int, None] = {}
        """The partitions that may have cash which this one still counts. A release leaves them."""
        self.elsewhere: dict[int, None] = {}  # the partitions with an unconfirmed loss
        self.unlisted: dict[str, None] = {}
        """The sessions with open orders that a new history of home has not named so far."""
        for name, *values in rows:
            if name == "head":
                self.cause, self.since_ns, self.is_released = values
            else:
                getattr(self, name)[values[0]] = values[1]

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.gaps or self.halted or self.calls:
            yield "head", self.cause, self.since_ns, self.is_released
        elif self.is_released:
            yield "head", "", 0, True
        for name in _TABLES:
            yield from ((name, *row) for row in getattr(self, name).items())

    @property
    def waits(self) -> bool:
        """Whether balances may be wrong, so that nothing irreversible may start from them."""
        return bool(self.gaps or self.elsewhere or self.uncompared)

    def refusal(self) -> str:
        """Why nothing is paid out, settled or closed out; "" if nothing waits."""
        what = "payouts, settlement and liquidations wait"
        if self.gaps or self.elsewhere:
            loser = f"a {self.cause}" if self.gaps else _named(self.elsewhere)
            return (
                f"{what}, because {loser} has lost events that may include payments: {CONFIRM} "
                "shows them, and ends the wait"
            )
        if self.uncompared:
            return (
                f"{what}, because a restored partition has yet to compare its cash with that of "
                f"{_named(self.uncompared)}: start all nodes and relays"
            )
        return ""


def _named(partitions: Iterable[int]) -> str:
    return f"partition {' or '.join(map(str, partitions))}"
