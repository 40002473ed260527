"""The configured rules that protect against runaway prices.

See docs/rules/price-bands.md, "Circuit breakers and volatility halts". Times are in ns, and
distances in 1/100 of a percent (bps). The defaults follow the United States' Plan to Address
Extraordinary Market Volatility (limit-up-limit-down) and its market-wide circuit breakers.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from replicated_exchange.oms.price import BASIS_POINTS

SECOND_NS: Final = 1_000_000_000
_DAY_NS: Final = 86_400 * SECOND_NS
_HIGHEST_WEIGHT: Final = 1_000_000_000


class ProtectionRules(NamedTuple):
    """The rules for all instruments.

    `window_ns` is the period of trades that counts for reference prices and price moves. An
    instrument pauses for `pause_ns` after `limit_state_ns` in a limit state, or after moving too
    far. It then collects orders for `call_ns` and reopens with an auction.

    Limit-up-limit-down bands have double width in the first `wide_until_ns` of market hours, and
    from `wide_from_ns` after their start (0: never).

    The breaker levels are declines of the index (0: no breakers). Levels 1 and 2 halt all
    instruments for `breaker_halt_ns`, but only in the first `breaker_until_ns` of market hours.
    Level 3 ends trading for the day.

    `short_sale_decline` is the decline from the previous close that restricts short sales (0:
    never). Rules 3 do not have it.
    """

    window_ns: int = 300 * SECOND_NS
    limit_state_ns: int = 15 * SECOND_NS
    pause_ns: int = 300 * SECOND_NS
    call_ns: int = 60 * SECOND_NS
    wide_until_ns: int = 0
    wide_from_ns: int = 0
    breaker_level_1: int = 0
    breaker_level_2: int = 0
    breaker_level_3: int = 0
    breaker_halt_ns: int = 900 * SECOND_NS
    breaker_until_ns: int = 21_300 * SECOND_NS
    short_sale_decline: int = 0


NO_PROTECTION: Final = ProtectionRules()


class InstrumentProtection(NamedTuple):
    """The rules for one instrument: the distance of its limit-up-limit-down bands from the
    reference price, the move within the window that halts it, and its weight in the circuit breaker
    index. 0 disables each of them."""

    symbol: str
    luld_bps: int
    volatility_bps: int
    index_weight: int


def protection_problems(rules: Sequence[Any], instruments: Sequence[Sequence[Any]]) -> list[str]:
    """Return one sentence per error in the rules and the instrument rows.

    A configuration with errors must be refused; the state machine ignores a command with errors.
    Symbols are not looked up.
    """
    wanted = len(ProtectionRules._fields)
    if isinstance(rules, tuple) and len(rules) == wanted - 1:
        rules = (*rules, NO_PROTECTION.short_sale_decline)
    if not isinstance(rules, tuple) or not isinstance(instruments, tuple) or len(rules) != wanted:
        return [f"protection is not {wanted} numbers and the rows of instruments"]
    problems: list[str] = []
    for name, value in zip(ProtectionRules._fields, rules, strict=True):
        lowest = 1 if name in ("window_ns", "pause_ns", "call_ns", "breaker_halt_ns") else 0
        highest = _DAY_NS if name.endswith("_ns") else BASIS_POINTS - 1
        problems += _range_problems(f"protection: {name}", value, lowest, highest)
    if not problems:
        values = ProtectionRules(*rules)
        levels = values.breaker_level_1, values.breaker_level_2, values.breaker_level_3
        if any(levels) and not 0 < levels[0] < levels[1] < levels[2]:
            problems.append(f"protection: the breaker levels {levels} do not rise from above 0")
    for row in instruments:
        problems += _row_problems(row)
    if not problems and len({row[0] for row in instruments}) < len(instruments):
        problems.append("protection: an instrument is named more than once")
    return problems


def _row_problems(row: Sequence[Any]) -> list[str]:
    is_row = isinstance(row, tuple) and len(row) == len(InstrumentProtection._fields)
    if not is_row or type(row[0]) is not str:
        return [f"protection of an instrument: {_describe(row)} is not (symbol, three numbers)"]
    problems: list[str] = []
    for name, value in zip(InstrumentProtection._fields[1:], row[1:], strict=True):
        highest = BASIS_POINTS - 1 if name.endswith("_bps") else _HIGHEST_WEIGHT
        problems += _range_problems(f"instrument {row[0]}: {name}", value, 0, highest)
    return problems


def _range_problems(what: str, value: Any, lowest: int, highest: int) -> list[str]:
    is_valid = type(value) is int and lowest <= value <= highest
    return [] if is_valid else [f"{what} {_describe(value)} is not in {lowest}..{highest}"]


def _describe(value: Any) -> str:
    """Format a value for a message. Avoids repr, which raises on very deeply nested tuples."""
    return str(value) if isinstance(value, int | str) else f"a {type(value).__name__}"
