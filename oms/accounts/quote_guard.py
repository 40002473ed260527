"""Market maker protection: quotes are canceled when too much trades within a time window.

Trades are counted in tenths of the window: the current tenth and the nine before it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple

from replicated_exchange.oms.accounts.limits import stored

_PARTS: Final = 10


class QuoteRules(NamedTuple):
    """At most `max_quantity` and `max_value` (0: unlimited) may trade within `window_ns`. Beyond
    that, order entry is blocked for `frozen_ns`, or with 0 until an operator reinstates the
    account."""

    window_ns: int
    max_quantity: int
    max_value: int
    frozen_ns: int


class QuoteGuard:
    """The recent trades of one account, in one instrument or in all."""

    __slots__ = ("_parts", "_quantity", "_value", "rules")

    def __init__(self, rules: Sequence[int], parts: Iterable[Sequence[Any]] = ()) -> None:
        self.rules = QuoteRules(*rules)
        self._quantity = self._value = 0
        self._parts = deque((number, quantity, int(value)) for number, quantity, value in parts)

    def count(self, quantity: int, value: int) -> None:
        """Count a trade. `is_exceeded` must follow within the same command."""
        self._quantity += quantity
        self._value += value

    def is_exceeded(self, now_ns: int) -> bool:
        """Whether this command's trades exceed the window's limits. If so, the window is
        cleared."""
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
        """The arguments of __init__."""
        parts = tuple((number, quantity, stored(value)) for number, quantity, value in self._parts)
        return tuple(self.rules), parts


def quote_problems(values: Sequence[int]) -> str:
    """Return a sentence that describes the error in the rules, or ""."""
    rules = QuoteRules(*values)
    if not 0 < rules.window_ns <= 3_600 * 10**9 or not 0 <= rules.frozen_ns <= 86_400 * 10**9:
        return "the window is above 0 and at most an hour, the pause at most a day"
    if min(rules.max_quantity, rules.max_value) < 0 or not any(rules[1:3]):
        return "max_quantity or max_value must be above 0"
    return ""
