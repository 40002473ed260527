"""The declarations of [risk] and [operators] in exchange.toml and of the CSV files of positions and
securities, and the command that starts to count."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Annotated

from msgspec import Meta

from replicated_exchange.cluster.settings import Text
from replicated_exchange.exchange.config.csv_file import AVERAGE_PRICE
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.keys import AMOUNT, PRICE_OR_ZERO, SYMBOL, units_of
from replicated_exchange.exchange.config.members import AccountSection
from replicated_exchange.gateway.settings import ACCOUNT
from replicated_exchange.oms.accounts.margin import (
    HIGHEST_RATE_BPS,
    ONE_RATE,
    US_RULES,
    MarginRules,
    rule_problems,
)
from replicated_exchange.oms.commands.accounts import StartLedger
from replicated_exchange.oms.commands.kinds import CommandKind
from replicated_exchange.oms.commands.margin import SetMarginRules

_SECOND_NS = 1_000_000_000
_UNIT = 10_000


@dataclass(frozen=True, slots=True)
class Risk:
    """Cash, positions and limits of accounts."""

    enabled: bool = False
    """Whether a new exchange tracks cash and positions, and checks orders against them. On an
    existing exchange, `exchange risk start` turns this on."""
    revalue_s: Annotated[int, Meta(ge=0, le=3_600)] = 1
    """How often positions may be valued again at a new mark."""
    initial_bps: Annotated[int, Meta(ge=0, le=HIGHEST_RATE_BPS, examples=[5_000])] = 0
    """Initial margin for orders and withdrawals, in 1/100 percent; 0: the rate of the instrument.
    This key and the next seven are read when an exchange starts to track balances; `exchange risk
    margin` changes them later."""
    short_bps: Annotated[int, Meta(ge=0, le=HIGHEST_RATE_BPS, examples=[3_000])] = 0
    """Maintenance margin of a short position, in 1/100 percent; 0: the rate of the instrument."""
    short_minimum: Annotated[int, PRICE_OR_ZERO] = 0
    """Minimum margin per share sold short."""
    low_price_minimum: Annotated[int, PRICE_OR_ZERO] = 0
    """Minimum margin per share sold short whose price is below `short_minimum`."""
    min_equity: Annotated[int | Decimal, AMOUNT] = 0
    """Minimum equity of an account that borrows cash or shares."""
    liquidate: bool = False
    """Whether the exchange closes positions of accounts that do not meet their margin call."""
    call_deadline_s: Annotated[int, Meta(ge=0, le=30 * 86_400)] = ONE_RATE.call_deadline_s
    """Time from a margin call to the liquidation."""
    collar_bps: Annotated[int, Meta(ge=0, le=5_000)] = ONE_RATE.collar_bps
    """Distance of a liquidation's limit from the mark, in 1/100 percent."""
    payment_limit: Annotated[int | Decimal, AMOUNT] = 0
    """A deposit, withdrawal or transfer of a higher value needs --force; 0: no limit. A new
    exchange starts with it, and `exchange accounts payment-limit` changes it."""


@dataclass(frozen=True, slots=True)
class Operators:
    """Operators of the exchange."""

    approvals: Annotated[int, Meta(ge=1, le=2, examples=[2])] = 1
    """How many operators a change needs, unless it only lowers the risk; 2 turns on four-eyes
    approval. A new exchange starts with it, and `exchange config apply` raises it. Only `exchange
    compliance approvals require 1` lowers it."""


@dataclass(frozen=True, slots=True)
class PositionRow:
    """A line of a file of positions."""

    account: Annotated[str, ACCOUNT] = ""
    symbol: Annotated[str, SYMBOL] = ""
    quantity: Annotated[int, Meta(ge=-(10**12), le=10**12, examples=[100])] = 0
    """Shares; below 0 for shares that are owed."""
    price: Annotated[Decimal, AVERAGE_PRICE] = Decimal(0)
    """Average cost of a share."""

    @property
    def cost(self) -> int:
        """Cost of all shares, in 1/10,000."""
        return round(self.quantity * self.price * _UNIT)


@dataclass(frozen=True, slots=True)
class SecurityRow:
    """A line of a file of securities: what risk control needs to know."""

    symbol: Annotated[str, SYMBOL] = ""
    sector: Annotated[str, Text(32, "Energy", may_be_empty=True)] = ""
    margin_bps: Annotated[int, Meta(ge=0, le=1_000_000, examples=[2_500])] = 2_500
    """Margin that a long position must keep, in 1/100 percent of its value."""
    initial_bps: Annotated[int, Meta(ge=0, le=HIGHEST_RATE_BPS, examples=[5_000])] = 0
    """Margin of orders and withdrawals; 0: that of the exchange."""
    short_bps: Annotated[int, Meta(ge=0, le=HIGHEST_RATE_BPS, examples=[3_000])] = 0
    """Margin that a short position must keep; 0: that of the exchange."""
    average_volume: Annotated[int, Meta(ge=0, le=10**15, examples=[1_000_000])] = 0
    """Average daily volume; 0: unknown."""
    hard_to_borrow: bool = False
    """Whether short sales need a locate."""
    restricted: bool = False
    """Whether it is on everybody's restricted list."""


def ledger_command(section: Risk, accounts: Sequence[AccountSection]) -> StartLedger:
    """The command that begins to count."""
    rows = tuple((each.account, int(each.type), units_of(each.cash)) for each in accounts)
    return StartLedger(CommandKind.START_LEDGER, section.revalue_s * _SECOND_NS, rows)


def with_us_margin(section: Risk) -> Risk:
    """The section with the margin rules of a new exchange."""
    values = US_RULES._asdict()
    values["min_equity"] //= _UNIT
    values["liquidate"] = bool(values.pop("liquidates"))
    return replace(section, **values)


def margin_commands(section: Risk) -> list[SetMarginRules]:
    """The command that follows `ledger_command`, unless all margin rules have their defaults."""
    rules = _margin_rules(section)
    return [] if rules == ONE_RATE else [SetMarginRules(CommandKind.SET_MARGIN_RULES, *rules)]


def check_margin(section: Risk) -> None:
    """Raise ConfigError for margin rules that contradict each other."""
    for problem in rule_problems(_margin_rules(section)):
        raise ConfigError("risk", problem, 'short_minimum = "5.00", low_price_minimum = "2.50"')


def _margin_rules(section: Risk) -> MarginRules:
    return MarginRules(
        section.initial_bps,
        section.short_bps,
        section.short_minimum,
        section.low_price_minimum,
        units_of(section.min_equity),
        int(section.liquidate),
        section.call_deadline_s,
        section.collar_bps,
    )
