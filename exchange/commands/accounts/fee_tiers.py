"""fees propose: the tiers that accounts have earned with their volume."""

from __future__ import annotations

import shlex
import time as clock
from collections import Counter
from collections.abc import Sequence
from typing import Final

import click

from replicated_exchange.exchange.commands.accounts.fees import fees
from replicated_exchange.exchange.commands.dates import local_calendar, month_option
from replicated_exchange.exchange.commands.nodes import ask, ask_all
from replicated_exchange.exchange.commands.options import Failed, config_verb, named_partition
from replicated_exchange.exchange.commands.records.report import Reading
from replicated_exchange.exchange.config.file import FILE_NAME, Config
from replicated_exchange.exchange.terminal.output import Table, config_words, program, report, warn
from replicated_exchange.exchange.terminal.typed_numbers import ungrouped
from replicated_exchange.oms.accounts.fee_rates import STANDARD
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.posttrade.reports import tiers
from replicated_exchange.posttrade.reports.selection import Selection
from replicated_exchange.posttrade.reports.sums import VOLUME_COLUMNS

_EXAMPLE: Final = "--tier maker=1000000"


def _thresholds(ctx: click.Context, param: click.Parameter, texts: Sequence[str]) -> dict[str, int]:
    found = {}
    for text in texts:
        tier, _, shares = text.partition("=")
        shares = ungrouped(shares)
        if not (shares.isascii() and shares.isdigit() and len(shares) < 19 and int(shares)):
            raise click.BadParameter(
                f"{text!r} is not a tier with its monthly volume, such as {_EXAMPLE}"
            )
        found[tier] = int(shares)
    return found


@config_verb(fees, "propose", f"exchange fees propose {_EXAMPLE}")
@click.option(
    "--tier",
    "given",
    multiple=True,
    metavar="NAME=SHARES",
    callback=_thresholds,
    help="Monthly volume, in shares, that qualifies for a tier; repeatable.  [default: "
    f"fees.monthly_shares of {FILE_NAME}]",
)
@click.option("--month", default="last", metavar="MONTH", help="2030-01, or this.  [default: last]")
@click.option("--added", is_flag=True, help="Count only shares that added liquidity.")
@click.option("--by-firm", is_flag=True, help="Give each account the volume of its whole firm.")
@click.option("--force", is_flag=True, help="Proceed even if the store lacks a part of the month.")
def propose(
    config: Config, given: dict[str, int], month: str, added: bool, by_firm: bool, force: bool
) -> None:
    """Propose tiers from the volume of the last month.

    The command changes nothing. It prints the accounts whose tier would change, and the commands
    that change them.
    """
    if config.partitions and named_partition() is not None:
        raise click.UsageError("a tier follows the volume in all partitions: leave out --partition")
    calendar, zone = local_calendar(config), config.trading_day.time_zone
    first, last = month_option(month, calendar)
    thresholds = given or {
        one.tier: one.monthly_shares for one in config.fees if one.monthly_shares
    }
    _check(config, thresholds)
    selection = Selection(calendar.bounds(first)[0], calendar.bounds(last)[1])
    reading = Reading(config, selection)
    rows = reading.open("volume", selection=selection, by=["account"], time_zone=str(zone))
    column = 1 + [each.name for each in VOLUME_COLUMNS].index("added" if added else "shares")
    shares = {row[0]: row[column] for row in rows}
    if (warnings := reading.gaps()) and not force:
        raise Failed(f"{'; '.join(warnings)}. --force proposes tiers from the incomplete month")
    if selection.to_ns > clock.time_ns():
        warnings.append(f"{date_text(first)[:7]} has not ended")
    if by_firm:
        firms = {
            one["account"]: one["firm"] for one in ask_all(config, catalog.ACCOUNTS)["accounts"]
        }
        of_firm = Counter[str]()
        for account, count in shares.items():
            of_firm[firms.get(account, "")] += count
        shares |= {account: of_firm[firm] for account, firm in firms.items()}
    accounts = ask_all(config, catalog.FEE_ACCOUNTS)["fee_accounts"]
    moves = tiers.propose(
        {one["account"]: one["next_tier"] for one in accounts}, shares, thresholds
    )
    commands = list(tiers.commands(moves))
    lines = [f"{program()} {shlex.join(words)}{config_words(config)}" for words in commands]
    counts = "shares that added liquidity" if added else "shares bought and sold"
    title = (
        f"changes of tiers, by the {counts} in {date_text(first)[:7]}{' by each firm' * by_firm}"
    )
    facts = {"month": date_text(first)[:7], "thresholds": thresholds, "warnings": warnings}
    report(
        facts | {"moves": [move._asdict() for move in moves], "commands": commands},
        Table(title, (move._asdict() | {"shares": f"{move.shares:,}"} for move in moves)),
        *(["these commands apply them from the next trading day on:", *lines] if lines else []),
    )
    for sentence in warnings:
        warn(sentence)


def _check(config: Config, thresholds: dict[str, int]) -> None:
    if not thresholds:
        raise click.UsageError(
            f"name the monthly volume of each tier, such as {_EXAMPLE}, or set fees.monthly_shares"
        )
    if STANDARD in thresholds or len(set(thresholds.values())) < len(thresholds):
        raise click.UsageError(f"give each tier a different volume, and none to {STANDARD}")
    facts = ask(config, catalog.FEES, "")
    known = {row["tier"] for row in facts["next_rates"] or facts["rates"]}
    if unknown := sorted(thresholds.keys() - known):
        raise Failed(f"there is no tier {unknown[0]}: `exchange fees set --tier` gives it rates")
