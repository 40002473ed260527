"""Fee schedules: rates by tier and liquidity, the fee of one execution, and the check that no trade
costs the exchange money. See docs/rules/fees.md."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.oms.events.codes import Liquidity
from replicated_exchange.oms.price import HIGHEST_PRICE, decimal_text, format_price

STANDARD: Final = "standard"
"""The tier of every account that has no other. The other tiers inherit the rates that they omit."""
MILLION: Final = 1_000_000
ONE: Final = 10_000
"""The price 1.00. Executions below it may have rates of their own."""
HIGHEST_PER_SHARE: Final = MILLION
HIGHEST_PER_VALUE: Final = MILLION // 20
ACCOUNTS_TOGETHER: Final = 1_000
"""Most accounts in one SetFees."""
MOST_TIERS: Final = 32
TIER_NAME: Final = re.compile("[a-z][a-z0-9_-]{0,15}")

LIQUIDITIES: Final = {
    "add": Liquidity.ADDED,
    "add_hidden": Liquidity.ADDED_HIDDEN,
    "add_reserve": Liquidity.ADDED_RESERVE,
    "add_midpoint": Liquidity.ADDED_AT_MIDPOINT,
    "remove": Liquidity.REMOVED,
    "remove_midpoint": Liquidity.REMOVED_AT_MIDPOINT,
    "auction": Liquidity.AUCTION,
    "opening_auction": Liquidity.OPENING_AUCTION,
    "closing_auction": Liquidity.CLOSING_AUCTION,
}
"""The names by which operators set rates."""
NAME_OF: Final = {int(liquidity): name for name, liquidity in LIQUIDITIES.items()}
NAME_IN_REPORTS: Final = NAME_OF | {
    int(Liquidity.ADDED_IN_MIDPOINT_BOOK): "add_midpoint_book",
    int(Liquidity.REMOVED_IN_MIDPOINT_BOOK): "remove_midpoint_book",
}
"""The midpoint book has no rates of its own."""

_MORE_GENERAL: Final[dict[int, int]] = {
    Liquidity.ADDED_HIDDEN: Liquidity.ADDED,
    Liquidity.ADDED_RESERVE: Liquidity.ADDED_HIDDEN,
    Liquidity.ADDED_AT_MIDPOINT: Liquidity.ADDED_HIDDEN,
    Liquidity.REMOVED_AT_MIDPOINT: Liquidity.REMOVED,
    Liquidity.ADDED_IN_MIDPOINT_BOOK: Liquidity.ADDED_AT_MIDPOINT,
    Liquidity.REMOVED_IN_MIDPOINT_BOOK: Liquidity.REMOVED_AT_MIDPOINT,
    Liquidity.OPENING_AUCTION: Liquidity.AUCTION,
    Liquidity.CLOSING_AUCTION: Liquidity.AUCTION,
}
"""A liquidity without a rate has the rate of this one."""

SIDES_OF_A_TRADE: Final = (
    (Liquidity.ADDED, Liquidity.REMOVED),
    (Liquidity.ADDED_HIDDEN, Liquidity.REMOVED),
    (Liquidity.ADDED_RESERVE, Liquidity.REMOVED),
    (Liquidity.ADDED_AT_MIDPOINT, Liquidity.REMOVED_AT_MIDPOINT),
    (Liquidity.AUCTION, Liquidity.AUCTION),
    (Liquidity.OPENING_AUCTION, Liquidity.OPENING_AUCTION),
    (Liquidity.CLOSING_AUCTION, Liquidity.CLOSING_AUCTION),
)
"""All pairs of rates that the two executions of a trade can have."""

_RATE: Final = re.compile(r"([+-]?)([0-9]{1,4})(?:\.([0-9]{1,6}))?(%?)")
_TWO_RATES: Final = re.compile(r"([+-]?[0-9.]+)([+-][0-9.]+%)")


class Rate(NamedTuple):
    """The price of trading. Both parts are below 0 for a rebate."""

    per_share: int = 0  # in millionths of the currency
    per_value: int = 0  # in millionths of the value

    def of_a_share(self, price: int) -> int:
        """The exact fee of one share, in millionths of 1/10,000."""
        return self.per_share * ONE + self.per_value * price

    def __str__(self) -> str:
        """The text that `parse_rate` reads."""
        share, value = decimal_text(self.per_share, 6, 4), decimal_text(self.per_value, 4, 2)
        if not self.per_value:
            return share if self.per_share else "0"
        if not self.per_share:
            return f"{value}%"
        return f"{share}{'+' if self.per_value > 0 else ''}{value}%"


def parse_rate(text: str) -> Rate | None:
    """Read an amount per share, a percentage of the value, or their sum. None for any other text.

    >>> parse_rate("-0.00305"), parse_rate("0.0010+0.30%")
    (Rate(per_share=-3050, per_value=0), Rate(per_share=1000, per_value=3000))
    """
    both = _TWO_RATES.fullmatch(text)
    rate = Rate()
    for part in both.groups() if both else (text,):
        found = _RATE.fullmatch(part)
        if found is None:
            return None
        sign, whole, decimals, percent = found.groups("")
        places = 4 if percent else 6
        if len(decimals) > places:
            return None
        number = int(sign + whole + decimals.ljust(places, "0"))
        rate = rate._replace(per_value=number) if percent else rate._replace(per_share=number)
    return rate


Case: TypeAlias = tuple[int, bool]
"""A Liquidity, and whether the price is below 1.00."""
CASES: Final = tuple((each, is_low) for is_low in (False, True) for each in NAME_OF)

RateRow: TypeAlias = tuple[str, int, bool, int, int]
"""Tier, Case and Rate."""


def rounded_fee(of_a_share: int, quantity: int, price: int) -> int:
    """The fee of an execution in 1/10,000, from that of one share in millionths of this unit.

    It is rounded up, in favour of whoever charges it. Neither a fee nor a rebate exceeds the value,
    so a sale never lowers the cash. native/src/rules/fees.c has a copy.
    """
    fee = -(-quantity * of_a_share // MILLION)
    value = quantity * price
    if fee > value:
        return value
    return fee if fee >= -value else -value


class Tariff:
    """The rate of each Case in one tier, in the form that orders and executions need."""

    __slots__ = ("held_per_share", "held_per_value", "low_rates", "rates")

    def __init__(self, given: Mapping[Case, Rate]) -> None:
        def rate_of(liquidity: int, is_low: bool) -> Rate:
            known = liquidity
            while (known, is_low) not in given and known in _MORE_GENERAL:
                known = _MORE_GENERAL[known]
            if (known, is_low) in given:
                return given[known, is_low]
            return rate_of(liquidity, False) if is_low else Rate()

        places = range(max(Liquidity) + 1)
        self.rates = tuple(rate_of(liquidity, False) for liquidity in places)
        self.low_rates = tuple(rate_of(liquidity, True) for liquidity in places)
        # Each share may be an execution of its own, whose fee is rounded up.
        self.held_per_value = max(0, *(rate.per_value for rate in self.rates))
        most = max(0, *(rate.per_share * ONE for rate in self.rates))
        for rate in self.low_rates:
            beyond = max(rate.per_value - self.held_per_value, 0)
            most = max(most, rate.per_share * ONE + beyond * (ONE - 1))
        self.held_per_share = -(-most // MILLION) + (self.held_per_value > 0)

    def become(self, other: Tariff) -> Tariff:
        """Take the rates of another tariff, and return this one."""
        self.rates, self.low_rates = other.rates, other.low_rates
        self.held_per_share, self.held_per_value = other.held_per_share, other.held_per_value
        return self

    def rate(self, liquidity: int, price: int) -> Rate:
        return (self.low_rates if price < ONE else self.rates)[liquidity]

    def fee(self, liquidity: int, quantity: int, price: int) -> int:
        """The fee of an execution in 1/10,000."""
        per_share, per_value = (self.low_rates if price < ONE else self.rates)[liquidity]
        return rounded_fee(per_share * ONE + per_value * price, quantity, price)

    def highest_fees(self, shares: int, value: int) -> int:
        """An upper bound of the fees of so many shares, in any executions that are worth `value` at
        most. It falls with each execution by no less than the fee of that execution."""
        return shares * self.held_per_share - (-value * self.held_per_value // MILLION)

    @property
    def is_free(self) -> bool:
        return not any(map(any, self.rates + self.low_rates))

    def rows(self) -> tuple[tuple[int, bool, int, int], ...]:
        """Each Case with its Rate."""
        return tuple(
            (liquidity, is_low, *(self.low_rates if is_low else self.rates)[liquidity])
            for liquidity, is_low in CASES
        )


@dataclass(frozen=True, slots=True)
class Schedule:
    """The rates that operators have set, and the tiers of the accounts."""

    rates: Mapping[str, Mapping[Case, Rate]] = field(default_factory=dict)  # by tier
    tiers: Mapping[str, str] = field(default_factory=dict)  # by account, unless it is STANDARD

    def changed(
        self, cleared: Iterable[str], rates: Iterable[RateRow], tiers: Iterable[tuple[str, str]]
    ) -> Schedule:
        """Return it without the rates of the `cleared` tiers, then with these rates and tiers."""
        gone = set(cleared)
        new_rates = {tier: dict(given) for tier, given in self.rates.items() if tier not in gone}
        for tier, liquidity, is_low, per_share, per_value in rates:
            case = int(liquidity), bool(is_low)
            new_rates.setdefault(tier, {})[case] = Rate(per_share, per_value)
        new_tiers = dict(self.tiers)
        for account, tier in tiers:
            new_tiers[account] = tier
            if tier == STANDARD:
                del new_tiers[account]
        return Schedule(new_rates, new_tiers)

    def tier_of(self, account: str) -> str:
        return self.tiers.get(account, STANDARD)

    def tariff(self, tier: str) -> Tariff:
        return Tariff({**self.rates.get(STANDARD, {}), **self.rates.get(tier, {})})

    def tariffs(self) -> dict[str, Tariff]:
        """The tariff of each tier, STANDARD first."""
        return {tier: self.tariff(tier) for tier in dict.fromkeys((STANDARD, *self.rates))}

    def rate_rows(self) -> tuple[RateRow, ...]:
        return tuple(
            (tier, *case, *rate)
            for tier, given in self.rates.items()
            for case, rate in given.items()
        )

    def problem(self) -> str:
        """Why this schedule cannot be used, or ""."""
        if len(self.rates.keys() | {STANDARD}) > MOST_TIERS:
            return f"a schedule has at most {MOST_TIERS} tiers: remove one first"
        if unknown := set(self.tiers.values()) - self.rates.keys():
            account = next(name for name, tier in self.tiers.items() if tier in unknown)
            return (
                f"{account} would be in tier {self.tiers[account]}, which would not exist: a tier "
                "exists while it has a rate. Set its rates, or put the account into another tier"
            )
        return next(_losses(self.tariffs()), "")


def row_problem(row: RateRow) -> str:
    """Why a rate cannot be set, or ""."""
    tier, liquidity, _, per_share, per_value = row
    if not TIER_NAME.fullmatch(tier):
        return (
            f"{tier!r} is not the name of a tier: use up to 16 small letters, digits, '-' and '_', "
            "starting with a letter, as in maker-1"
        )
    if liquidity not in NAME_OF:
        return f"{liquidity} is no kind of liquidity"
    if abs(per_share) > HIGHEST_PER_SHARE or abs(per_value) > HIGHEST_PER_VALUE:
        return (
            f"the rate {Rate(per_share, per_value)} for {NAME_OF[liquidity]} is out of range: at "
            f"most {Rate(HIGHEST_PER_SHARE)} a share and {Rate(0, HIGHEST_PER_VALUE)} of the value"
        )
    return ""


def _losses(tariffs: Mapping[str, Tariff]) -> Iterator[str]:
    """Describe each trade whose rebates exceed its fees. Two accounts could repeat such a trade
    with each other, and the exchange would pay them for it.

    The sum of two rates is linear in the price, so the ends of both ranges of prices decide.
    Rounding up and the bound at the value cannot take a sum below 0.
    """
    for price in (ONE, HIGHEST_PRICE, 1, ONE - 1):
        for sides in SIDES_OF_A_TRADE:
            total, facts = 0, []
            for liquidity in sides:
                rates = {tier: tariff.rate(liquidity, price) for tier, tariff in tariffs.items()}
                fees = {tier: rate.of_a_share(price) for tier, rate in rates.items()}
                tier = min(fees, key=fees.__getitem__)
                total += fees[tier]
                facts.append(f"{NAME_OF[liquidity]} at {rates[tier]} in tier {tier}")
            if total < 0:
                yield (
                    f"a trade at {format_price(price)} between {' and '.join(facts)} would cost "
                    "the exchange money, which two accounts could earn by trading with each "
                    "other: lower the rebate or raise the fee"
                )
