"""partitions: list and compare them, keep cash in one, divide limits, and release one."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, TypedDict

import click

from replicated_exchange.exchange.commands.amounts import amount_of
from replicated_exchange.exchange.commands.nodes import act_or_fail, ask, on_partitions
from replicated_exchange.exchange.commands.options import (
    EXIT_OK,
    EXIT_PROBLEM,
    Failed,
    acting_verb,
    cli,
    config_verb,
    confirm,
    named_partition,
    yes_option,
)
from replicated_exchange.exchange.commands.partition_scope import current_scope
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import Table, counted, joined, listed, report
from replicated_exchange.oms.accounts.partition_limit_shares import HIGHEST_WEIGHT, Share
from replicated_exchange.oms.commands import (
    HOME,
    CommandKind,
    KeepCash,
    ReleasePartition,
    SetLimitShares,
)
from replicated_exchange.oms.handlers.accounts import no_such
from replicated_exchange.oms.price import BASIS_POINTS, format_exactly
from replicated_exchange.oms.queries import catalog

_ROWS_SHOWN: Final = 100


class _PartitionRow(TypedDict):
    partition: int
    instruments: Sequence[str]
    new_symbols: str
    tied_sessions: Sequence[str]


def _check_partitioned(config: Config) -> None:
    if not config.partitions:
        raise Failed("this exchange has one partition: `exchange partitions add` adds another")


@config_verb(cli, "partitions list", "exchange partitions list")
def list_partitions(config: Config) -> None:
    """Show each partition with its instruments.

    `new symbols` is the range in exchange.toml, which places instruments when they are added.
    """
    from replicated_exchange.gateway.all_partitions.comparison import listed_in

    tables = {each.number: each for each in config.partitions}
    rows: list[_PartitionRow] = [
        {
            "partition": number,
            "instruments": symbols,
            "new_symbols": tables[number].symbols if tables else "",
            "tied_sessions": tables[number].sessions if tables else (),
        }
        for number, symbols in on_partitions(config, listed_in).items()
    ]
    shown = (
        {
            "partition": row["partition"],
            "new symbols": row["new_symbols"] or ("others" if row["partition"] == HOME else "none"),
            "instruments": listed(row["instruments"]) or "none",
            "tied sessions": listed(row["tied_sessions"]) or "none",
        }
        for row in rows
    )
    report({"partitions": rows}, Table("partitions", shown))


@config_verb(cli, "partitions check", "exchange partitions check")
def check(config: Config) -> int:
    """Compare the common data and the cash of all partitions.

    It also lists the cash in transit, and finds an instrument that two partitions list. Trading
    continues meanwhile. Exit 1 if there is a difference, or if a partition does not answer.
    """
    from replicated_exchange.gateway.all_partitions.comparison import compare

    _check_partitioned(config)
    if named_partition() is not None:
        raise click.UsageError("this compares all partitions: leave out --partition")
    differences, in_transit = on_partitions(config, compare, str(config.trading_day.time_zone))
    is_equal = not (differences or current_scope().lacking)
    rows, moves = [e._asdict() for e in differences], [e._asdict() for e in in_transit]
    amounts = [each | {"amount": format_exactly(each["amount"])} for each in moves]
    verdict = f"{len(config.partitions)} partitions agree" if is_equal else "not all were compared"
    if differences:
        verdict = counted(len(differences), "difference")
    if max(len(rows), len(moves)) > _ROWS_SHOWN:
        verdict += f"; a table has at most {_ROWS_SHOWN} rows, and --json has all"
    report(
        {"equal": is_equal, "differences": rows, "in_transit": moves},
        Table("cash in transit", amounts[:_ROWS_SHOWN]),
        *([Table("differences", rows[:_ROWS_SHOWN])] if rows else []),
        verdict,
    )
    return EXIT_OK if is_equal else EXIT_PROBLEM


@acting_verb(cli, "partitions keep", "exchange partitions keep ACC1 50000 --partition 1")
@click.argument("account")
@click.argument("amount", required=False)
def keep(config: Config, account: str, amount: str | None) -> None:
    """Show or set the cash that an account keeps in a partition.

    The partition fetches AMOUNT from the others, and does not give it to their orders. Orders that
    it covers then never wait for cash. 0 ends that.
    """
    _check_partitioned(config)
    if amount is not None:
        units = amount_of(amount, may_be_zero=True)
        act_or_fail(config, KeepCash(CommandKind.KEEP_CASH, account, units))
    elif ask(config, catalog.ACCOUNT, account) is None:
        raise Failed(no_such("account", account))
    kept = ask(config, catalog.PART, account)["keeps"]
    report(
        {"account": account, "partition": config.partition, "amount": kept},
        f"{account} keeps {format_exactly(kept) if kept else 'no cash'} in partition "
        f"{config.partition}",
    )


@acting_verb(cli, "partitions shares", "exchange partitions shares 3 1")
@click.argument("weights", nargs=-1, type=click.IntRange(1, HIGHEST_WEIGHT), metavar="[WEIGHT]...")
def shares(config: Config, weights: tuple[int, ...]) -> None:
    """Show or set the shares of the partitions in limits.

    Each limit on the gross value or on the number of orders is divided among the partitions. Give
    one WEIGHT for each partition. The new proportions hold from the start of the next day.
    """
    _check_partitioned(config)
    if weights:
        act_or_fail(config, SetLimitShares(CommandKind.SET_LIMIT_SHARES, weights))
    facts = ask(config, catalog.LIMIT_SHARES)
    today, next_day = tuple(map(tuple, facts["in_force"])), (tuple(facts["next_day"]),)
    rows = [
        {
            "partition": number,
            "today_bps": Share(number, today).of(BASIS_POINTS),
            "next_day_bps": Share(number, next_day).of(BASIS_POINTS),
        }
        for number in range(len(config.partitions))
    ]
    shown = (
        {
            "partition": row["partition"],
            "today": f"{row['today_bps'] / 100:.2f}%",
            "next day": f"{row['next_day_bps'] / 100:.2f}%",
        }
        for row in rows
    )
    report({"shares": rows}, Table("shares", shown))


@acting_verb(cli, "partitions release", "exchange partitions release --partition 1")
@yes_option
def release(config: Config, yes: bool) -> None:
    """Let a partition take orders while another is away.

    After an outage, a partition first reads the halts of all others. This ends the wait, so repeat
    the kill switches and halts of that time before you give it.

    After a restore or a rescue, a partition first compares its cash with that of all others. This
    ends the wait. Cash may have moved to the other partition after the backup. Until that is back,
    cash and margin accounts can therefore only close positions, and nothing is paid out.

    It also lets a partition trade that has started with empty disks. Its earlier orders and
    positions stay lost, so prefer any backup. As after a restore, its numbers jump, and its market
    and all payouts wait for `exchange recovery confirm-restore`.
    """
    _check_partitioned(config)
    number, facts = config.partition, ask(config, catalog.PARTITION)
    others = facts["comparing"] or facts.get("unread", ())
    if not others:
        raise Failed(f"partition {number} takes orders already")
    question = f"Take orders without a comparison with partition {joined(others)}?"
    question += " Cash and margin accounts can only close positions meanwhile"
    if not facts["comparing"]:
        question = f"Match without the halts of partition {joined(others)}? An order may trade"
        question += " although a kill switch there has canceled it"
    if number in others:
        question = "Take orders without the earlier orders, trades and positions of this partition?"
    confirm(yes, question, "nothing was changed")
    act_or_fail(config, ReleasePartition(CommandKind.RELEASE_PARTITION))
    report(
        {"partition": number, "not_compared": others},
        f"partition {number} is released. If it has lost history, its market reopens with "
        "`exchange recovery confirm-restore`; `exchange status` shows what waits",
    )
