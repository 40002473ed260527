"""fees: the schedule of fees and rebates, the tiers of accounts, and the fee account."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

import click

from replicated_exchange.exchange.commands.nodes import act_or_fail, ask, ask_all
from replicated_exchange.exchange.commands.options import (
    Failed,
    Function,
    acting_verb,
    cli,
    config_verb,
)
from replicated_exchange.exchange.commands.parameters import selection_argument
from replicated_exchange.exchange.config.fees import FeeSection, fees_command
from replicated_exchange.exchange.config.file import FILE_NAME, Config
from replicated_exchange.exchange.terminal.output import LONGEST_LIST, Table, report
from replicated_exchange.oms.accounts.fee_rates import LIQUIDITIES, STANDARD, Rate, parse_rate
from replicated_exchange.oms.commands import SetFees
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.handlers.accounts import no_such
from replicated_exchange.oms.price import decimal_text
from replicated_exchange.oms.queries import catalog

if TYPE_CHECKING:
    from replicated_exchange.oms import answers


_HELP: Final = {
    "add": "Displayed shares that rested in the book.",
    "add_hidden": "Hidden orders.  [default: --add]",
    "add_reserve": "The reserve of icebergs.  [default: --add-hidden]",
    "add_midpoint": "Midpoint pegs, and the older order in the midpoint book.  "
    "[default: --add-hidden]",
    "remove": "Shares that traded on arrival.",
    "remove_midpoint": "Shares that traded on arrival against a midpoint peg, or in the midpoint "
    "book.  [default: --remove]",
    "auction": "Both sides in an auction.",
    "opening_auction": "[default: --auction]",
    "closing_auction": "[default: --auction]",
}


@cli.group(epilog="Example: exchange fees set --add -0.0020 --remove 0.0030 --now")
def fees() -> None:
    """Show and set fees, rebates and the tiers of accounts."""


@config_verb(fees, "show", "exchange fees show ACC1")
@selection_argument("account", default="")
def show(config: Config, account: str) -> None:
    """Show the rates, and the fees that accounts have paid.

    With ACCOUNT, show only its rates and fees.
    """
    found = ask(config, catalog.FEES, account)
    one = found["account"]
    facts = _without_account(found)
    if not found["is_counted"]:
        report(facts | {"accounts": []}, "no fees: this exchange does not track balances")
        return
    if account and one is None:
        raise Failed(no_such("account", account))
    accounts = [one] if one else ask_all(config, catalog.FEE_ACCOUNTS)["fee_accounts"]
    tiers = {one["tier"], one["next_tier"]} if one else set()
    parts: list[str | Table] = [*_rate_tables(found, tiers)]
    shown = [
        each
        for each in accounts
        if account or each["total"] or {each["tier"], each["next_tier"]} != {STANDARD}
    ]
    if shown:
        parts.append(Table("accounts: fees less rebates", map(_account_row, shown[:LONGEST_LIST])))
    if len(shown) > LONGEST_LIST:
        parts.append(f"and {len(shown) - LONGEST_LIST:,} more; see --json")
    today, total = _money(found["fee_account"]["today"]), _money(found["fee_account"]["total"])
    parts.append(f"the exchange's fee account has {total}, of which {today} today")
    if config.fees and _given(found) != set(fees_command(config.fees).rates):
        parts.append(f"{FILE_NAME} has other rates: `exchange fees set --from-file` applies them")
    report(facts | {"accounts": accounts}, *parts)


def _without_account(found: answers.Fees) -> dict[str, object]:
    return {key: value for key, value in found.items() if key != "account"}


def _read_rate(ctx: click.Context, param: click.Parameter, text: str | None) -> Rate | None:
    rate = None if text is None else parse_rate(text)
    if text is not None and rate is None:
        raise click.BadParameter(
            f"{text!r} is not a rate: write 0.0030 for an amount a share (up to six decimals), "
            "0.30% for a part of the value (up to four), 0.0010+0.01% for both, and a minus sign "
            "for a rebate"
        )
    return rate


def _rate_options(function: Function) -> Function:
    for name in reversed(LIQUIDITIES):
        option = f"--{name.replace('_', '-')}"
        add = click.option(option, metavar="RATE", callback=_read_rate, help=_HELP[name])
        function = add(function)
    return function


@acting_verb(fees, "set", "exchange fees set --tier maker --add -0.0029 --account ACC1")
@click.option("--tier", help=f"The tier to change or create.  [default: {STANDARD}]")
@_rate_options
@click.option("--below-one", is_flag=True, help="These rates are for prices below 1.00.")
@click.option(
    "--account", "accounts", multiple=True, help="Put this account into the tier; repeatable."
)
@click.option("--clear", is_flag=True, help="Remove all rates of the tier first.")
@click.option("--from-file", is_flag=True, help=f"Replace everything by [[fees]] of {FILE_NAME}.")
@click.option(
    "--now", is_flag=True, help="Apply the change at once instead of on the next trading day."
)
def set_fees(
    config: Config,
    tier: str | None,
    below_one: bool,
    accounts: tuple[str, ...],
    clear: bool,
    from_file: bool,
    now: bool,
    **rates: Rate | None,
) -> None:
    """Set rates, or put accounts into a tier.

    A RATE is an amount a share (0.0030), a part of the value (0.30%) or both (0.0010+0.01%). A
    rebate is below 0. Rates that you do not name stay. A tier has the rates of "standard" where it
    has none of its own.
    """
    given = tuple((name, rate) for name in LIQUIDITIES if (rate := rates[name]) is not None)
    if from_file:
        if given or accounts or clear or below_one or tier:
            raise click.UsageError("--from-file sets everything: name no tier, rate or account")
        command = _whole_file(config)
    elif below_one and not given:
        raise click.UsageError("--below-one needs a rate, such as --remove 0.30%")
    elif not (given or accounts or clear):
        raise click.UsageError("name a rate, such as --remove 0.0030, or --account or --clear")
    elif accounts and tier is None:
        raise click.UsageError(f"--account needs its tier, such as --tier {STANDARD}")
    else:
        tier = STANDARD if tier is None else tier
        section = FeeSection(tier, () if below_one else given, given if below_one else (), accounts)
        command = fees_command([section])._replace(cleared=(tier,) if clear else ())
    events = act_or_fail(config, command._replace(at_once=now))
    kinds = [event[0] for event in events]
    is_changed = EventKind.FEE_RATES_SET in kinds or EventKind.FEE_TIERS_SET in kinds
    canceled = kinds.count(EventKind.ORDER_CANCELED)
    found = ask(config, catalog.FEES, "")
    facts = _without_account(found)
    lines = ["the fees are already as you have set them"]
    if is_changed:
        later = "the start of the next trading day; --now applies it at once"
        lines = [f"the change applies from {'now on' if now else later}"]
    if canceled:
        lines.append(f"purchases canceled because their cash does not cover the fees: {canceled:,}")
    tables = _rate_tables(found, set() if tier is None else {tier})
    report(facts | {"is_changed": is_changed, "canceled": canceled}, *tables, *lines)


def _whole_file(config: Config) -> SetFees:
    """The command that replaces the whole schedule by that of the file."""
    if not config.fees:
        raise click.UsageError(
            f"{FILE_NAME} has no [[fees]]; `exchange config keys fees` shows them"
        )
    command, facts = fees_command(config.fees), ask(config, catalog.FEES, "")
    named = dict(command.tiers)
    others = tuple(
        (each["account"], STANDARD)
        for each in ask_all(config, catalog.FEE_ACCOUNTS)["fee_accounts"]
        if each["account"] not in named and {each["tier"], each["next_tier"]} != {STANDARD}
    )
    tiers = dict.fromkeys(row["tier"] for row in (*facts["rates"], *(facts["next_rates"] or ())))
    return command._replace(cleared=tuple(tiers), tiers=command.tiers + others)


def _given(facts: answers.Fees) -> set[tuple[Any, ...]]:
    """The rates that are set for the next trading day, as rows of SetFees."""
    return {
        (row["tier"], LIQUIDITIES[row["liquidity"]], row["below_one"], *_rate(row))
        for row in facts["next_rates"] or facts["rates"]
        if row["is_set"]
    }


def _rate(row: answers.FeeRate) -> Rate:
    return Rate(row["per_share"], row["per_value"])


def _rate_tables(facts: answers.Fees, tiers: set[str]) -> Iterator[str | Table]:
    """A table for each of these tiers, or for all. A column that repeats another is left out."""
    days = facts["rates"], facts["next_rates"] or facts["rates"]
    if not any(row["is_set"] for rows in days for row in rows):
        yield "no fees are set: `exchange fees set --help` shows how"
        return
    for tier in dict.fromkeys(row["tier"] for rows in days for row in rows):
        if tiers and tier not in tiers:
            continue
        today, later = (_columns(rows, tier) for rows in days)
        columns = {"rate": today[0], "below 1.00": today[1]}
        if later != today:
            columns |= {"next day": later[0], "next day below 1.00": later[1]}
        if today[0] == today[1] and later[0] == later[1]:
            columns = {name: cells for name, cells in columns.items() if "below" not in name}
        yield Table(
            f"tier {tier}",
            [
                {"liquidity": liquidity} | {name: cells[place] for name, cells in columns.items()}
                for place, liquidity in enumerate(LIQUIDITIES)
            ],
        )


def _columns(rows: Sequence[answers.FeeRate], tier: str) -> list[list[str]]:
    """The rates of a tier from 1.00 on, and below; dashes if the tier does not exist."""
    found = {(r["liquidity"], r["below_one"]): str(_rate(r)) for r in rows if r["tier"] == tier}
    return [[found.get((name, is_low), "-") for name in LIQUIDITIES] for is_low in (False, True)]


def _account_row(facts: answers.FeeAccount) -> dict[str, str]:
    tier, later = facts["tier"], facts["next_tier"]
    return {
        "account": facts["account"],
        "tier": tier if later == tier else f"{tier}, next day {later}",
        "today": _money(facts["today"]),
        "total": _money(facts["total"]),
        "held": _money(facts["held"]),
    }


def _money(amount: int) -> str:
    return decimal_text(amount, 4, 4)
