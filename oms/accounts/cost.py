"""The average cost of a position, and its history, from which a bust computes the cost again.

An average cannot be reversed: after a sale, nothing shows at which prices the shares were bought.
A position therefore keeps its latest changes as rows of four little-endian 64-bit integers, which
the compiled core also writes:

    match number (0 for a transfer), shares, value, cost before     shares and value are signed

The row of an allocation has minus the last match number before it, and is kept like that trade.
"""

from __future__ import annotations

import sys
from array import array
from dataclasses import dataclass, field
from typing import Final

ROWS_KEPT: Final = 256
"""A history has at least the last so many changes of a position, and at most twice as many."""

_FIELDS: Final = 4
_ROW_BYTES: Final = 8 * _FIELDS
_SWAPS: Final = sys.byteorder == "big"
_KEPT_BYTES: Final = ROWS_KEPT * _ROW_BYTES


def share(value: int, part: int, whole: int) -> int:
    """Return value * part / whole, rounded towards 0. `part` and `whole` are not negative."""
    return value * part // whole if value >= 0 else -(-value * part // whole)


def cost_after(held: int, cost: int, quantity: int, value: int) -> int:
    """The cost of a position after `quantity` shares are bought for `value`. Both are negative for
    a sale."""
    if held == 0 or (held > 0) == (quantity > 0):
        return cost + value
    if abs(quantity) <= abs(held):
        return cost - share(cost, abs(quantity), abs(held))
    return share(value, abs(held + quantity), abs(quantity))  # the rest opens the other side


def note_change(
    history: bytearray, match_number: int, quantity: int, value: int, cost_before: int
) -> None:
    """Append a row. A sum beyond 64 bits makes the history start again."""
    if len(history) >= 2 * _KEPT_BYTES:
        del history[:_KEPT_BYTES]
    try:
        row = array("q", (match_number, quantity, value, cost_before))
    except OverflowError:
        history.clear()
        return
    if _SWAPS:
        row.byteswap()
    history += row


def _rows(history: bytearray) -> list[tuple[int, ...]]:
    numbers = array("q", history)
    if _SWAPS:
        numbers.byteswap()
    return list(zip(*[iter(numbers)] * _FIELDS, strict=True))


def trades_after(history: bytearray, match_number: int) -> list[tuple[int, int]]:
    """The signed shares and value of the later trades that a history still has."""
    return [(row[1], row[2]) for row in _rows(history) if row[0] > match_number]


def forget_changes(history: bytearray, last_match_number: int) -> None:
    """Drop the rows before the first trade that has a higher number. O(rows dropped)."""
    while history and abs(int.from_bytes(history[:8], "little", signed=True)) <= last_match_number:
        del history[:_ROW_BYTES]


@dataclass(slots=True)
class Holding:
    """Shares and cost at the end of a period without a corporate action, and the period's history.
    The methods revise the period as if its past had been different, in O(rows)."""

    quantity: int = 0
    cost: int = 0
    history: bytearray = field(default_factory=bytearray)

    def start_with(self, more_quantity: int, more_cost: int) -> None:
        """Let the period start with so many more shares, and so much more cost."""
        held, cost, rows = self._start()
        self._replay(held + more_quantity, cost + more_cost, rows)

    def remove_trade(self, match_number: int, quantity: int, value: int) -> None:
        """Take a trade out of the period. The result is exact if the history still has it."""
        held, cost, rows = self._start()
        others = [row for row in rows if row[0] != match_number or row[1] != quantity]
        if len(others) == len(rows):
            held, cost = held - quantity, _cost_without(held, cost, quantity, value)
        self._replay(held, cost, others)

    def replace_change(self, number: int, old: tuple[int, int], new: tuple[int, int]) -> None:
        """Give a change other shares and another value. The result is exact if the history still
        has its row."""
        held, cost, rows = self._start()
        places = [at for at, row in enumerate(rows) if row[:3] == (number, *old)]
        if places:
            rows[places[-1] : places[-1] + 1] = [(number, *new, 0)] if new[0] else []
        else:
            held, cost = held - old[0], _cost_without(held, cost, *old)
            held, cost = held + new[0], cost_after(held, cost, *new) if new[0] else cost
        self._replay(held, cost, rows)

    def _start(self) -> tuple[int, int, list[tuple[int, ...]]]:
        rows = _rows(self.history)
        held = self.quantity - sum(quantity for _, quantity, _, _ in rows)
        return held, rows[0][-1] if rows else self.cost, rows

    def _replay(self, held: int, cost: int, rows: list[tuple[int, ...]]) -> None:
        cost = cost if held else 0
        numbers: list[int] = []
        for match_number, quantity, value, _ in rows:
            numbers += match_number, quantity, value, cost
            held, cost = held + quantity, cost_after(held, cost, quantity, value)
        self.quantity, self.cost, self.history = held, cost, _history_of(numbers)


def _history_of(numbers: list[int]) -> bytearray:
    """What `note_change` makes of the rows of one history, with one conversion for all of them."""
    try:
        rows = array("q", numbers)
    except OverflowError:
        history = bytearray()
        for at in range(0, len(numbers), _FIELDS):
            note_change(history, *numbers[at : at + _FIELDS])
        return history
    if _SWAPS:
        rows.byteswap()
    return bytearray(rows)


def _cost_without(held: int, cost: int, quantity: int, value: int) -> int:
    """Estimate the cost without a trade that is older than the history. Shares that the trade added
    leave at its price, and shares that it closed return at the average cost."""
    if held * quantity < 0:
        return share(cost, abs(held - quantity), abs(held))
    if abs(quantity) < abs(held) and abs(value) < abs(cost):
        return cost - value
    return cost_after(held, cost, -quantity, -value)
