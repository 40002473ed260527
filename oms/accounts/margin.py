"""Margin rates, and the margin that they give for a position. See docs/rules/margin.md.

Rates are in 1/100 percent, amounts in 1/10,000. Every requirement is rounded up.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final, NamedTuple

from replicated_exchange.oms.price import BASIS_POINTS, HIGHEST_PRICE, format_amount

HIGHEST_RATE_BPS: Final = 1_000_000
DEFAULT_RATE_BPS: Final = 2_500
"""The default margin of an instrument: 25 % of its value (FINRA rule 4210)."""
OF_THE_EXCHANGE: Final = -1
"""In place of a value of OwnMargin: the account has none of its own."""


class MarginRules(NamedTuple):
    """The rules of the whole exchange. With the defaults, the one rate of each instrument applies
    to everything, and the exchange liquidates nothing."""

    initial_bps: int = 0
    short_bps: int = 0
    short_minimum: int = 0  # per share sold short
    low_price_minimum: int = 0  # per share sold short whose price is below `short_minimum`
    min_equity: int = 0  # of an account that borrows cash or shares
    liquidates: int = 0
    call_deadline_s: int = 3_600
    collar_bps: int = 500  # the distance of a liquidation's limit from the mark


ONE_RATE: Final = MarginRules()
US_RULES: Final = MarginRules(5_000, 3_000, 5_0000, 2_5000, 2_000_0000, liquidates=1)
"""Regulation T, and FINRA rule 4210(b) and (c)."""
AMOUNTS: Final = ("short_minimum", "low_price_minimum", "min_equity")
_HIGHEST: Final = MarginRules(
    HIGHEST_RATE_BPS, HIGHEST_RATE_BPS, HIGHEST_PRICE, HIGHEST_PRICE, 10**16, 1, 30 * 86_400, 5_000
)


def rule_text(name: str, value: int) -> str:
    """The value of one of the MarginRules as an operator types it."""
    return format_amount(value) if name in AMOUNTS else str(value)


def rule_problems(rules: MarginRules) -> list[str]:
    """Return one sentence per error in the rules."""
    problems = [
        f"{name} {rule_text(name, value)} is not in 0..{rule_text(name, most)}"
        for name, value, most in zip(MarginRules._fields, rules, _HIGHEST, strict=True)
        if not 0 <= value <= most
    ]
    if not problems and rules.low_price_minimum > rules.short_minimum:
        low, usual = format_amount(rules.low_price_minimum), format_amount(rules.short_minimum)
        problems.append(f"low_price_minimum {low} must not be above short_minimum {usual}")
    return problems


class OwnMargin(NamedTuple):
    """The values of one account that replace those of the exchange."""

    initial_bps: int = OF_THE_EXCHANGE
    maintenance_bps: int = OF_THE_EXCHANGE  # replaces DEFAULT_RATE_BPS
    short_bps: int = OF_THE_EXCHANGE
    min_equity: int = OF_THE_EXCHANGE

    def problems(self) -> list[str]:
        """Return one sentence per error."""
        ranges = *[(1, HIGHEST_RATE_BPS)] * 3, (0, _HIGHEST.min_equity)
        return [
            f"{name} {rule_text(name, value)} is not in {least}..{rule_text(name, most)}"
            for name, value, (least, most) in zip(self._fields, self, ranges, strict=True)
            if value != OF_THE_EXCHANGE and not least <= value <= most
        ]


PORTFOLIO_MARGIN: Final = OwnMargin(1_500, 1_500, 1_500, 100_000_0000)
"""FINRA rule 4210(g) for an account with shares only, whose worst case is a move of 15 %."""


@dataclass(frozen=True, slots=True)
class Rates:
    """The rates that apply to one instrument. `source` has the arguments of `of`."""

    long_bps: int
    short_bps: int
    initial_long_bps: int
    initial_short_bps: int
    short_minimum: int
    low_price_minimum: int
    min_equity: int
    source: tuple[MarginRules, int, int, int] = field(default=(ONE_RATE, 0, 0, 0), compare=False)

    @staticmethod
    @lru_cache(maxsize=4096)
    def of(rules: MarginRules, long_bps: int, initial_bps: int, short_bps: int) -> Rates:
        """Combine the rates of an instrument (0: none of its own) with those of the exchange. No
        rate is below the long one, and no initial rate below that of maintenance."""
        source = rules, long_bps, initial_bps, short_bps
        short_bps = max(short_bps or rules.short_bps, long_bps)
        initial_bps = initial_bps or rules.initial_bps
        initial = max(initial_bps, long_bps), max(initial_bps, short_bps)
        minimums = rules.short_minimum, rules.low_price_minimum, rules.min_equity
        return Rates(long_bps, short_bps, *initial, *minimums, source)

    def with_own(self, own: OwnMargin | None) -> Rates:
        """The rates for an account with these values. They replace those of the exchange, and do
        not lower a rate that the instrument has of its own, or the minimums per share."""
        if own is None:
            return self
        rules, long_bps, initial_bps, short_bps = self.source
        if own.maintenance_bps != OF_THE_EXCHANGE:
            long_bps = max(own.maintenance_bps, long_bps if long_bps > DEFAULT_RATE_BPS else 0)
        if own.min_equity != OF_THE_EXCHANGE:
            rules = rules._replace(min_equity=own.min_equity)
        others = max(own.initial_bps, initial_bps), max(own.short_bps, short_bps)
        return Rates.of(rules, long_bps, *others)

    @property
    def values(self) -> tuple[int, ...]:
        """The arguments of the constructor, without `source`."""
        initial = self.initial_long_bps, self.initial_short_bps
        minimums = self.short_minimum, self.low_price_minimum, self.min_equity
        return self.long_bps, self.short_bps, *initial, *minimums

    @property
    def of_account(self) -> OwnMargin:
        """The values that an account can have of its own, as they apply here."""
        return OwnMargin(self.initial_long_bps, self.long_bps, self.short_bps, self.min_equity)

    def maintenance(self, quantity: int, price: int) -> int:
        """The equity that an account must keep for a position."""
        if quantity >= 0:
            return -(-quantity * price * self.long_bps // BASIS_POINTS)
        return self._of_short(-quantity, -quantity * price, self.short_bps)

    def initial_long(self, value: int) -> int:
        return -(-value * self.initial_long_bps // BASIS_POINTS)

    def initial_short(self, shares: int, value: int) -> int:
        return self._of_short(shares, value, self.initial_short_bps)

    def _of_short(self, shares: int, value: int, rate_bps: int) -> int:
        """Below the minimum per share, a share needs its whole price or the lower minimum."""
        margin, least = -(-value * rate_bps // BASIS_POINTS), shares * self.short_minimum
        if margin >= least:
            return margin
        return max(margin, min(max(value, shares * self.low_price_minimum), least))
