"""The declaration of [[fees]] in exchange.toml, and the command that sets them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Sequence
from dataclasses import dataclass
from typing import Annotated, Any, Final, TypeAlias

from msgspec import Meta

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.keys import NAMES, Kind, matching
from replicated_exchange.oms.accounts.fee_rates import (
    ACCOUNTS_TOGETHER,
    LIQUIDITIES,
    TIER_NAME,
    Rate,
    Schedule,
    parse_rate,
    row_problem,
)
from replicated_exchange.oms.commands.fees import SetFees
from replicated_exchange.oms.commands.kinds import CommandKind

Rates: TypeAlias = tuple[tuple[str, Rate], ...]
"""Names of LIQUIDITIES with their rates."""

_EXAMPLE: Final = '{ add = "-0.0020", remove = "0.0030" }'


def _read_rates(table: Any) -> Rates:
    if not isinstance(table, dict):
        raise ValueError
    rates = []
    for name, text in table.items():
        rate = parse_rate(text) if isinstance(text, str) else None
        if name not in LIQUIDITIES or rate is None:
            raise ValueError
        rates.append((name, rate))
    return tuple(rates)


def _rates_text(rates: Rates) -> str:
    pairs = ", ".join(f'{name} = "{rate}"' for name, rate in rates)
    return f"{{ {pairs} }}" if pairs else "{}"


_RATES: Final = Kind(
    _read_rates,
    f'a table of rates in quotes, such as "0.0030" a share or "0.30%" of the value, for '
    f"{', '.join(LIQUIDITIES)}",
    _EXAMPLE,
    _rates_text,
)
_TIER: Final = Kind(
    matching(TIER_NAME.pattern),
    "up to 16 lower-case letters, digits, '-' and '_', starting with a letter",
    '"standard"',
)


@dataclass(frozen=True, slots=True)
class FeeSection:
    """The tiers of the [fee schedule](../rules/fees.md) with which a new
    exchange starts. On an existing exchange, `exchange fees set --from-file` applies them."""

    tier: Annotated[str, _TIER] = ""
    """Name of the tier. Accounts that no tier names are in "standard"."""
    rates: Annotated[Rates, _RATES] = ()
    """The fee rates; a negative rate is a rebate. Rates that a tier omits are those of
    "standard"."""
    below_one: Annotated[Rates, _RATES] = ()
    """Other rates for prices below 1.00."""
    accounts: Annotated[tuple[str, ...], NAMES] = ()
    """Accounts in this tier."""
    monthly_shares: Annotated[int, Meta(ge=0, le=10**15)] = 0
    """Monthly volume, in shares, from which `exchange fees propose` proposes this tier; 0:
    never."""


def fees_command(sections: Sequence[FeeSection]) -> SetFees:
    """The command that gives an exchange without fees this schedule, at once."""
    rates = tuple(
        (section.tier, int(LIQUIDITIES[name]), is_low, *rate)
        for section in sections
        for is_low, given in ((False, section.rates), (True, section.below_one))
        for name, rate in given
    )
    tiers = tuple((name, section.tier) for section in sections for name in section.accounts)
    return SetFees(CommandKind.SET_FEES, (), rates, tiers, True)


def check_fees(sections: Sequence[FeeSection], accounts: Container[str], is_counted: bool) -> None:
    """Raise ConfigError for a schedule that the exchange would refuse."""
    if sections and not is_counted:
        raise ConfigError(
            "fees",
            "fees are charged to cash, but this exchange does not track balances",
            "risk.enabled = true",
        )
    _, _, rates, tiers, _ = fees_command(sections)
    for section in sections:
        if not (section.rates or section.below_one):
            raise ConfigError(f"fees.{section.tier}.rates", "is missing", _EXAMPLE)
    for row in rates:
        if problem := row_problem(row):
            raise ConfigError(f"fees.{row[0]}", problem, _EXAMPLE)
    if len(tiers) > ACCOUNTS_TOGETHER:
        problem = f"they name {len(tiers):,} accounts; at most {ACCOUNTS_TOGETHER:,} are allowed"
        raise ConfigError("fees", problem, "exchange fees set --tier gold --account ACC1")
    named = Counter(name for name, _ in tiers)
    for name, tier in tiers:
        if name not in accounts or named[name] > 1:
            problem = "appears twice" if name in accounts else "is not one of [[accounts]]"
            raise ConfigError(f"fees.{tier}.accounts", f"{name!r} {problem}", '["ACC1"]')
    if problem := Schedule().changed((), rates, tiers).problem():
        raise ConfigError("fees", problem, _EXAMPLE)
