"""The replicated state of bookings: their numbers, those that can be reversed, and the blocks on
payouts."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from sys import intern
from typing import Any, Final, NamedTuple

from replicated_exchange.oms.state.big_dict import BigDict

REVERSIBLE_KEPT = 10_000
"""The latest bookings by operators that can be reversed."""

OF_A_WRITE_OFF: Final = b"write-off"

_HEAD: Final = (0, False, 0)
_BLOCK_FIELDS: Final = 2


class Reversible(NamedTuple):
    """A booking by an operator, with all that its reversal needs."""

    number: int
    account: str
    amount: int
    symbol: str = ""
    quantity: int = 0
    value: int = 0  # the shares at the cost with which they were booked
    cost_before: int = 0
    holding: tuple[int, int] = (0, 0)  # the shares and the cost of the position afterwards
    adjustments: int = 0  # the instrument's corporate actions until then
    other_half: int = 0  # of a transfer
    reversed_by: int = 0
    correction: bytes = b""  # its key in Clearing.references, or OF_A_WRITE_OFF


class Bookings:
    """`is_opened`: the events have the reference data and the opening balances, or get them now.
    `closing_date` is the trading date of the last day that has ended. `blocks` has the note of each
    account whose payouts are blocked."""

    __slots__ = ("blocks", "closing_date", "is_opened", "last_number", "reversible")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        rows = iter(rows)
        head: Sequence[Any] = next(rows, _HEAD)
        self.last_number: int = head[0]
        self.is_opened: bool = head[1]
        self.closing_date: int = head[2]
        blocks: dict[str, str] = {}
        self.reversible: dict[int, Reversible] = {}
        for row in rows:
            if len(row) == _BLOCK_FIELDS:
                blocks[row[0]] = intern(row[1])  # all customers have the same note
            else:
                booking = Reversible(*row)
                shares, cost = booking.holding
                self.reversible[booking.number] = booking._replace(holding=(shares, cost))
        self.blocks = BigDict(blocks.items())

    def remember(self, booking: Reversible) -> list[Reversible]:
        """Keep a booking. Forget the oldest one beyond the bound, and return its halves."""
        reversible = self.reversible
        reversible[booking.number] = booking
        if len(reversible) <= REVERSIBLE_KEPT:
            return []
        oldest = reversible.pop(next(iter(reversible)))
        other = reversible.pop(oldest.other_half, None)
        return [oldest] if other is None else [oldest, other]

    def rows(self) -> Iterator[tuple[Any, ...]]:
        head = self.last_number, self.is_opened, self.closing_date
        if head != _HEAD or self.blocks:
            yield head
            yield from self.blocks.items()
            for each in self.reversible.values():
                yield tuple(each) if each.correction else each[:-1]
