"""risk margin and risk calls: the margin rules, and the accounts that break them."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any, Final

import click

from exchange.commands.accounts import amount_of
from exchange.commands.breaches import reporting_calls
from exchange.commands.instruments import price_of
from exchange.commands.nodes import act, ask, ask_all, end_if_waiting, proposals_in
from exchange.commands.options import Failed, acting_verb, config_verb
from exchange.commands.risk import risk
from exchange.config.file import Config
from exchange.output import Table, report
from oms.accounts.margin import HIGHEST_RATE_BPS, US_RULES, MarginRules, rule_text
from oms.commands import CommandKind, SetMarginRules
from oms.handlers.accounts import NOT_COUNTED
from oms.price import format_cents, format_due

_RATE: Final = click.IntRange(0, HIGHEST_RATE_BPS)
_US_RATES: Final = MarginRules._fields[: MarginRules._fields.index("liquidates")]


@acting_verb(risk, "margin", "exchange risk margin --initial-bps 5000 --short-bps 3000")
@click.option("--us", is_flag=True, help="The rates and minimums of Regulation T and FINRA.")
@click.option("--initial-bps", type=_RATE, help="For orders and withdrawals, in 1/100 percent.")
@click.option("--short-bps", type=_RATE, help="To keep a short position, in 1/100 percent.")
@click.option("--short-minimum", help="Least margin of a share sold short.")
@click.option("--low-price-minimum", help="The same for a share whose price is below that.")
@click.option("--min-equity", help="Least equity of an account that borrows.")
@click.option(
    "--liquidate",
    type=click.Choice(["yes", "no"]),
    help="Whether the exchange closes positions of called accounts.",
)
@click.option("--call-deadline-s", type=click.IntRange(0), help="Time from a call to liquidation.")
@click.option("--collar-bps", type=_RATE, help="Distance of a liquidation's limit from the mark.")
def margin(config: Config, us: bool, liquidate: str | None, **said: Any) -> None:
    """Show the margin rules, or change those that are named.

    No rate of an instrument is below its own --margin-bps, so 0 leaves that one rate. For the
    rates of one instrument see `exchange instruments change`.
    """
    changes: dict[str, Any] = {name: getattr(US_RULES, name) for name in _US_RATES if us}
    changes |= {name: _units(name, value) for name, value in said.items() if value is not None}
    if liquidate is not None:
        changes["liquidates"] = int(liquidate == "yes")
    if changes:
        command = SetMarginRules(CommandKind.SET_MARGIN_RULES, **changes)
        with reporting_calls(config) as waiting:
            waiting.extend(proposals_in(act(config, command)))
        end_if_waiting(waiting)
    facts = ask(config, "margin_rules")
    if not facts.pop("is_counted"):
        raise Failed(NOT_COUNTED)
    facts["liquidate"] = bool(facts.pop("liquidates"))
    shown = {name: rule_text(name, value) for name, value in facts.items()}
    shown["liquidate"] = "yes" if facts["liquidate"] else "no"
    report(facts, Table.of_values("margin rules", shown))


def _units(name: str, said: Any) -> Any:
    if name == "min_equity":
        return amount_of(said, may_be_zero=True)
    return price_of(said, may_be_zero=True) if name.endswith("minimum") else said


@config_verb(risk, "calls", "exchange risk calls")
def calls(config: Config) -> None:
    """List the accounts that have a call, the oldest call first.

    Such an account can only reduce its positions. `due` is the deposit that ends its call. The
    reason `debt` means that no position is left to close.
    """
    facts = ask_all(config, "calls")
    if not facts["is_counted"]:
        raise Failed(NOT_COUNTED)
    # A round of liquidation reorders the calls, so one may stand on two pages.
    found = {each["account"]: each for each in facts["calls"]}.values()
    facts["calls"] = sorted(found, key=lambda each: (each["since_ns"], each["account"]))
    rows = [
        {name: each[name] for name in ("account", "firm", "reason")}
        | {"equity": format_cents(each["equity"]), "maintenance": format_due(each["maintenance"])}
        | {"due": format_due(each["amount"]), "since (UTC)": _time(each["since_ns"])}
        | {"liquidation from": _time(each["deadline_ns"])}
        for each in facts["calls"]
    ]
    report(facts, Table("calls", rows) if rows else "no account has a call")


def _time(time_ns: int) -> str:
    return f"{datetime.fromtimestamp(time_ns // 10**9, UTC):%Y-%m-%d %H:%M:%S}" if time_ns else "-"
