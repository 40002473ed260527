"""Protection of market makers: too much traded in too short a time, and their quotes are out.

Trades are counted in tenths of the window: in the present tenth, and in the nine before it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

_PARTS: Final = 10


class QuoteRules(NamedTuple):
    """`max_quantity` and `max_value` (0: none) may be traded within `window_ns`. After more, entry
    is blocked for `frozen_ns`; 0: until an operator reinstates the account."""

    window_ns: int
    max_quantity: int
    max_value: int
    frozen_ns: int


class QuoteGuard:
    """The recent trades of one account, in one instrument or in all."""

    __slots__ = ("_parts", "_quantity", "_value", "rules")

    def __init__(self, rules: QuoteRules) -> None:
        self.rules = rules
        self._quantity = self._value = 0
        self._parts: deque[tuple[int, int, int]] = deque()

    def count(self, quantity: int, value: int) -> None:
        """Count a trade. `is_exceeded` must follow within the same command."""
        self._quantity += quantity
        self._value += value

    def is_exceeded(self, now_ns: int) -> bool:
        """Whether the trades of this command make the window too full; it is empty then."""
        quantity, value = self._quantity, self._value
        if not quantity:
            return False
        self._quantity = self._value = 0
        rules, parts = self.rules, self._parts
        number = now_ns // max(rules.window_ns // _PARTS, 1)
        if parts and parts[-1][0] == number:
            _, before_qty, before_value = parts.pop()
            quantity, value = quantity + before_qty, value + before_value
        parts.append((number, quantity, value))
        while parts[0][0] <= number - _PARTS:
            parts.popleft()
        quantity = sum(part[1] for part in parts)
        value = sum(part[2] for part in parts)
        exceeds = 0 < rules.max_quantity < quantity or 0 < rules.max_value < value
        if exceeds:
            parts.clear()
        return exceeds

    def values(self) -> tuple[Any, ...]:
        """What `restore` takes."""
        return tuple(self.rules), tuple(self._parts)

    @classmethod
    def restore(cls, values: Sequence[Any]) -> QuoteGuard:
        """Go on with what `values` gave; lists pass for tuples."""
        rules, parts = values
        guard = cls(QuoteRules(*rules))
        guard._parts.extend(
            (number, part_qty, part_value) for number, part_qty, part_value in parts
        )
        return guard


def quote_problems(values: Sequence[int]) -> str:
    """What is wrong with rules, as a sentence; "" for nothing."""
    rules = QuoteRules(*values)
    if not 0 < rules.window_ns <= 3_600 * 10**9 or not 0 <= rules.frozen_ns <= 86_400 * 10**9:
        return "the window is above 0 and at most an hour, the pause at most a day"
    if min(rules.max_quantity, rules.max_value) < 0 or not any(rules[1:3]):
        return "max_quantity or max_value must be above 0"
    return ""
