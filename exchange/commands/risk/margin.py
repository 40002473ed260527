"""risk margin, accounts margin and risk calls: the margin rules of the exchange and of one account,
and the accounts that break them."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final

import click

from replicated_exchange.exchange.commands.accounts.accounts import accounts
from replicated_exchange.exchange.commands.amounts import amount_of, price_of
from replicated_exchange.exchange.commands.breaches import reporting_calls
from replicated_exchange.exchange.commands.nodes import (
    act,
    ask,
    ask_all,
    end_if_waiting,
    proposals_in,
)
from replicated_exchange.exchange.commands.options import (
    Failed,
    acting_verb,
    config_verb,
    yes_option,
)
from replicated_exchange.exchange.commands.rates import (
    BasisPoints,
    ask_about_rates,
    doubts_about_rates,
)
from replicated_exchange.exchange.commands.risk.limits import risk
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import Table, report, say, time_text
from replicated_exchange.oms.accounts.margin import (
    AMOUNTS,
    HIGHEST_RATE_BPS,
    OF_THE_EXCHANGE,
    PORTFOLIO_MARGIN,
    US_RULES,
    OwnMargin,
    rule_text,
)
from replicated_exchange.oms.commands import CommandKind, SetAccountMargin, SetMarginRules
from replicated_exchange.oms.handlers.accounts import NOT_COUNTED, no_such
from replicated_exchange.oms.price import format_cents, format_due
from replicated_exchange.oms.queries import catalog

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

_RATE: Final = BasisPoints(0, HIGHEST_RATE_BPS)
_US_RATES: Final = "initial_bps", "short_bps", "short_minimum", "low_price_minimum", "min_equity"
"""The fields of MarginRules that --us sets. The rules of liquidation stay as they are."""


@acting_verb(risk, "margin", "exchange risk margin --initial-bps 5000 --short-bps 3000")
@click.option("--us", is_flag=True, help="The rates and minimums of Regulation T and FINRA.")
@click.option(
    "--initial-bps",
    type=_RATE,
    help="Initial margin, for orders and withdrawals, in 1/100 percent.",
)
@click.option(
    "--short-bps", type=_RATE, help="Maintenance margin of a short position, in 1/100 percent."
)
@click.option("--short-minimum", help="Minimum margin per share sold short.")
@click.option(
    "--low-price-minimum", help="The minimum for a share whose price is below that amount."
)
@click.option("--min-equity", help="Minimum equity of an account that borrows.")
@click.option(
    "--liquidate",
    type=click.Choice(["yes", "no"]),
    help="Whether the exchange liquidates accounts with a margin call.",
)
@click.option(
    "--call-deadline-s", type=click.IntRange(0), help="Time from a margin call to liquidation."
)
@click.option("--collar-bps", type=_RATE, help="Distance of a liquidation's limit from the mark.")
@yes_option
def margin(config: Config, us: bool, liquidate: str | None, yes: bool, **said: Any) -> None:
    """Show the margin rules, or change those that are named.

    An instrument's own --margin-bps is the minimum of all its rates, so with 0 only that rate
    applies. For the rates of one instrument see `exchange instruments change`, and for those of one
    account `exchange accounts margin`.
    """
    changes: dict[str, int] = {name: getattr(US_RULES, name) for name in _US_RATES if us}
    changes |= {name: _units(name, value) for name, value in said.items() if value is not None}
    if liquidate is not None:
        changes["liquidates"] = int(liquidate == "yes")
    ask_about_rates({"the exchange": changes}, yes=yes)
    if changes:
        command = SetMarginRules(CommandKind.SET_MARGIN_RULES, **changes)
        with reporting_calls(config) as waiting:
            waiting.extend(proposals_in(act(config, command)))
        end_if_waiting(waiting)
    rules = ask(config, catalog.MARGIN_RULES)
    if not rules["is_counted"]:
        raise Failed(NOT_COUNTED)
    facts = {key: value for key, value in rules.items() if key not in ("is_counted", "liquidates")}
    facts["liquidate"] = bool(rules["liquidates"])
    shown = {name: _cell(name, value) for name, value in facts.items()}
    shown["liquidate"] = "yes" if facts["liquidate"] else "no"
    report(facts, Table.of_values("margin rules", shown))


def _cell(name: str, value: object) -> object:
    return rule_text(name, value) if name in AMOUNTS and isinstance(value, int) else value


def _units(name: str, said: Any) -> Any:
    if name == "min_equity":
        return amount_of(said, may_be_zero=True)
    return price_of(said, may_be_zero=True) if name.endswith("minimum") else said


def _own_value(context: click.Context, option: click.Parameter, said: str | None) -> int | None:
    if said is None:
        return None
    if said == "exchange":
        return OF_THE_EXCHANGE
    if option.name == "min_equity":
        return amount_of(said, may_be_zero=True)
    rate_bps: int = BasisPoints(1, HIGHEST_RATE_BPS)(said, option, context)
    return rate_bps


_own_option = partial(click.option, callback=_own_value, metavar="N|exchange")


@acting_verb(accounts, "margin", "exchange accounts margin ACC1 --portfolio")
@click.argument("account")
@click.option("--portfolio", is_flag=True, help="All rates 15 %, and a minimum equity of 100,000.")
@click.option("--reset", is_flag=True, help="Return to the exchange's values.")
@_own_option("--initial-bps", help="Initial margin, for orders and withdrawals, in 1/100 percent.")
@_own_option("--maintenance-bps", help="Maintenance margin of a long position, in 1/100 percent.")
@_own_option("--short-bps", help="Maintenance margin of a short position, in 1/100 percent.")
@_own_option("--min-equity", help="Minimum equity with which the account can borrow.")
@click.option("--force", is_flag=True, help="Accept a rate below 5 %.")
def account_margin(
    config: Config, account: str, portfolio: bool, reset: bool, force: bool, **said: int | None
) -> None:
    """Show the margin rates of an account, or give it rates of its own.

    They replace those of `exchange risk margin`, and may be higher or lower. The word `exchange`
    returns to that value. The rates that an instrument has of its own, and the minimum margin per
    share sold short, still apply if they are higher. Values that you name override --portfolio.
    """
    if portfolio and reset:
        raise click.UsageError("choose --portfolio or --reset")
    changes = (
        (PORTFOLIO_MARGIN if portfolio else OwnMargin())._asdict() if portfolio or reset else {}
    )
    changes |= {name: value for name, value in said.items() if value is not None}
    if not force and (doubts := doubts_about_rates(changes, account)):
        raise Failed(f"{'. '.join(doubts)}. Nothing was changed: add --force if that is right")
    if changes:
        command = SetAccountMargin(CommandKind.SET_ACCOUNT_MARGIN, account, **changes)
        with reporting_calls(config) as waiting:
            waiting.extend(proposals_in(act(config, command)))
        end_if_waiting(waiting)
    if (found := ask(config, catalog.ACCOUNT, account)) is None:
        raise Failed(no_such("account", account))
    if "type" not in found:
        raise Failed(NOT_COUNTED)
    if "own_rates" not in found:
        report({"account": account}, f"{account} is a {found['type']} account, which has no margin")
        return
    rates = dict(found)
    rows = [
        {"name": name, "value": _cell(name, rates[name]), "of": _source_of(name, found)}
        for name in OwnMargin._fields
    ]
    facts = {
        name: rates[name] for name in ("account", *OwnMargin._fields, "own_rates", "raised_from")
    }
    report(facts, Table(f"margin of {account}", rows))
    if changes and found["equity"] < found["min_equity"]:
        say(
            f"{account} has {format_cents(found['equity'])} of equity, less than its minimum: it "
            "can buy only with its own cash, and cannot sell short"
        )


def _source_of(name: str, found: answers.Account) -> str:
    setter = "account" if name in found["own_rates"] else "exchange"
    if (lower := found["raised_from"].get(name)) is None:
        return setter
    return f"maintenance_bps; the {setter} has {lower}"


@config_verb(risk, "calls", "exchange risk calls")
def calls(config: Config) -> None:
    """List the accounts that have a margin call, the oldest first.

    Such an account can only reduce its positions. `due` is the deposit that ends its call. The
    reason `debt` means a debt from settlement, or that no position is left to close.
    """
    facts = ask_all(config, catalog.CALLS)
    if not facts["is_counted"]:
        raise Failed(NOT_COUNTED)
    # A round of liquidation reorders the calls, so one may stand on two pages.
    found = {each["account"]: each for each in facts["calls"]}.values()
    facts["calls"] = sorted(found, key=lambda each: (each["since_ns"], each["account"]))
    rows = [
        {name: each[name] for name in ("account", "firm", "reason")}
        | {"equity": format_cents(each["equity"]), "maintenance": format_due(each["maintenance"])}
        | {"due": format_due(each["amount"]), "since": _time(each["since_ns"])}
        | {"liquidation from": _time(each["deadline_ns"])}
        for each in facts["calls"]
    ]
    title = "calls, with the figures of the parts that have one" if config.partitions else "calls"
    report(facts, Table(title, rows) if rows else "no account has a margin call")


def _time(time_ns: int) -> str:
    return time_text(time_ns) if time_ns else "-"
