"""accounts: the statement of an account, transfers, reversals and blocks on payouts."""

from __future__ import annotations

import csv
from contextlib import closing
from datetime import tzinfo
from typing import Any, Final

import click

from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.plain_text import no_formula
from replicated_exchange.exchange.commands.accounts.accounts import accounts
from replicated_exchange.exchange.commands.amounts import amount_of
from replicated_exchange.exchange.commands.dates import DATE, LOCAL_DATE, local_calendar
from replicated_exchange.exchange.commands.nodes import act_or_fail, concerned, partition_with
from replicated_exchange.exchange.commands.options import (
    COUNT,
    ExitWith,
    Failed,
    acting_verb,
    config_verb,
    reraised,
)
from replicated_exchange.exchange.commands.payments import pay, payment_options
from replicated_exchange.exchange.commands.records.events import event_reader
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.records.statements import Excerpt, joined, read_excerpt
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import (
    Cells,
    Table,
    report,
    say,
    time_text,
    wants_json,
    warn,
)
from replicated_exchange.oms import commands, wire
from replicated_exchange.oms.accounts.statement import CASH, KINDS, UNEXPLAINED, Line, Statement
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import AccountBooked, BookingReason, Event, EventKind
from replicated_exchange.oms.handlers.accounts import NOT_COUNTED, no_such
from replicated_exchange.oms.price import PAYMENT_DECIMALS, format_exactly, money_text
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.oms.trading.payments import note_problem
from replicated_exchange.posttrade.consumer import Unavailable

TABLE_LINES: Final = 1_000
"""The table shows the last so many lines. --csv and --json have all."""
_NEVER_NS: Final = 2**63 - 1
_COLUMNS: Final = (
    *("time", "event", "booking", "reason", "symbol", "quantity", "price", "amount", "cash"),
    *("position", "reference", "note"),
)

_note_option = click.option("--note", default="", help="A text that the accounts' clients see.")


@config_verb(accounts, "statement", "exchange accounts statement ACC1 --from 2030-01-01 --csv")
@click.argument("account")
@click.option("--from", "first", type=LOCAL_DATE, help="The first day.")
@click.option("--to", "last", type=LOCAL_DATE, help="The last day.")
@click.option("--day", type=DATE, help="The daily statement: 2030-01-31, today, yesterday.")
@click.option("--month", metavar="MONTH", help="The monthly statement: 2030-01, this, last.")
@click.option("--csv", "as_csv", is_flag=True, help="Print CSV for a spreadsheet.")
@click.option("--html", "as_html", is_flag=True, help="Print a page, with --day or --month.")
def statement(
    config: Config,
    account: str,
    first: int | None,
    last: int | None,
    day: int | None,
    month: str | None,
    as_csv: bool,
    as_html: bool,
) -> None:
    """List the trades, fees, busts and bookings of an account.

    Each line has the cash and the position after it. The statement is made of the events that the
    reporting store or the nodes keep, and says how far back they reach. Dates are those of
    the exchange's time zone.

    With --day or --month it also has the settled and unsettled balances, settlement dates, fails
    and penalties. That needs the store.
    """
    if as_csv + as_html + wants_json() > 1:
        raise click.UsageError(f"choose --csv{', --html' * as_html} or --json")
    if (day is not None) + (month is not None) + bool(first or last) > 1:
        raise click.UsageError("choose --day, --month, or --from and --to")
    if day is not None or month is not None:
        from replicated_exchange.exchange.commands.clearing.confirmations import (
            period_named,
            print_period_statement,
        )

        period = period_named(config, day, month)
        print_period_statement(config, account, period, "html" * as_html + "csv" * as_csv)
        return
    if as_html:
        raise click.UsageError("--html needs --day or --month")
    if first and last and last < first:
        raise click.UsageError(f"--to {date_text(last)} is before --from {date_text(first)}")
    calendar = local_calendar(config)
    zone = calendar.zone
    start_ns = calendar.bounds(first)[0] if first else 0
    stop_ns = calendar.bounds(last)[1] if last else _NEVER_NS
    if concerned(config)[1:]:
        excerpt = _of_all_parts(config, account, range(start_ns, stop_ns))
    else:
        excerpt = _excerpt(config, account, range(start_ns, stop_ns))
    lines = excerpt.lines()
    remarks = [f"the statement reaches back to {time_text(excerpt.since_ns, zone)}"]
    remarks += (gap.sentence("the statement is", zone) for gap in excerpt.gaps)
    if any(line.reason == UNEXPLAINED for line in lines):
        remarks.append("the lines marked unexplained stand for changes that no kept event explains")
    if as_csv:
        _print_csv(lines, zone)
        for remark in remarks:
            say(remark)
        return
    if len(lines) > TABLE_LINES:
        remarks.append(f"these are the last {TABLE_LINES:,} of {len(lines):,} lines: see --csv")
    held = {line.symbol: line.position for line in lines if line.symbol != CASH}
    positions = {symbol: held[symbol] for symbol in sorted(held) if held[symbol]}
    cash = lines[-1].cash if lines else 0
    shares = "".join(f", {quantity:,} {symbol}" for symbol, quantity in positions.items())
    if lines:
        remarks.insert(0, f"balance at the end: {format_exactly(cash)} in cash{shares}")
    if lines and excerpt.total_value is not None:
        is_past = last and stop_ns <= system.time_ns()
        prices = f"closing prices of {date_text(last or 0)}" if is_past else "present marks"
        remarks.insert(1, f"total value at the {prices}: {format_exactly(excerpt.total_value)}")
    facts = {
        "account": account,
        "since_ns": excerpt.since_ns,
        "cash": cash,
        "positions": positions,
        "total_value": excerpt.total_value,
        "lines": [line._asdict() for line in lines] if wants_json() else [],
    }
    rows = (_table_row(line, zone) for line in lines[-TABLE_LINES:])
    report(facts, Table(f"statement of {account}; times in {zone}", rows), *remarks)


def _of_all_parts(config: Config, account: str, period: range) -> Excerpt:
    from replicated_exchange.exchange.commands.clearing_reader import ledgers_of

    parts = [_excerpt(each, account, period, is_part=True) for each in concerned(config)]
    excerpt, values = joined(parts), [each.total_value for each in parts]
    if None not in values:
        excerpt.total_value = sum((each.total_value or 0) - (each.moved or 0) for each in parts)
    elif config.has_store and period.stop <= system.time_ns():
        try:
            found = ledgers_of(config).one("closing_value", account=account, to_ns=period.stop)
            excerpt.total_value = found["total_value"]
        except ExitWith as error:
            warn(str(error))
    return excerpt


def _excerpt(config: Config, account: str, period: range, *, is_part: bool = False) -> Excerpt:
    def read(*, uses_store: bool) -> Excerpt:
        excerpt = Excerpt(Statement(account), period, moved=0 if is_part else None)
        try:
            system.run(_read(config, excerpt, uses_store=uses_store))
        except (NoQuorum, Unreachable) as error:
            raise type(error)(config.labelled(str(error))) from error
        return excerpt

    with reraised(ClientRefused, Failed), reraised(ValueError, Failed):
        try:
            return read(uses_store=config.has_store)
        except Unavailable as error:
            warn(config.labelled(f"only the events of the nodes are read: {error}"))
            return read(uses_store=False)


async def _read(config: Config, excerpt: Excerpt, *, uses_store: bool) -> None:
    from replicated_exchange.exchange.records.store_reader import StoreReader

    name, of_all = excerpt.statement.account, event_reader(config, None)
    end, balances = await catalog.BALANCES.read(of_all.ask, name)
    if balances is None:
        raise Failed(no_such("account", name))
    if not balances["is_counted"]:
        raise Failed(NOT_COUNTED)
    if is_part := excerpt.moved is not None:
        excerpt.moved = balances["moved"]
    if system.time_ns() in excerpt.period:
        excerpt.total_value = balances.get("equity")  # the previous release does not send it
    elif uses_store and not is_part and excerpt.period.stop <= system.time_ns():
        ending = {"account": name, "to_ns": excerpt.period.stop}
        found = await StoreReader(config, on_away=warn).ask("closing_value", ending)
        excerpt.total_value = found[1]["total_value"] if found else None
    reader = event_reader(config, None, ("", *balances["sessions"]), kinds=KINDS)
    asked = {"account": name, "from_ns": excerpt.period.start}
    with closing(StoreReader(config).answer("account_events", asked)) as stored:
        held = balances["cash"], balances["positions"]
        await read_excerpt((reader, of_all), excerpt, end, *held, stored if uses_store else None)


def _cells(line: Line, zone: tzinfo) -> dict[str, str | int]:
    values: tuple[str | int, ...] = (
        *(time_text(line.time_ns, zone), line.event_seq or "", line.booking or "", line.reason),
        *(line.symbol, line.quantity or "", money_text(line.price) if line.price else ""),
        *(money_text(line.amount), money_text(line.cash), line.position if line.symbol else ""),
        *(line.reference or "", line.note),
    )
    return dict(zip(_COLUMNS, values, strict=True))


def _table_row(line: Line, zone: tzinfo) -> Cells:
    row = _cells(line, zone)
    del row["event"]
    return row | {
        "time": time_text(line.time_ns, zone)[:19].replace("T", " "),
        "reason": line.reason.replace("_", " "),
        "amount": format_exactly(line.amount) if line.amount else "",
        "cash": format_exactly(line.cash),
    }


def _print_csv(lines: list[Line], zone: tzinfo) -> None:
    writer = csv.DictWriter(streams.stdout(), _COLUMNS, lineterminator="\n")
    writer.writeheader()
    for line in lines:
        texts = {"symbol": no_formula(line.symbol), "note": no_formula(line.note)}
        writer.writerow(_cells(line, zone) | texts)


@acting_verb(accounts, "transfer", "exchange accounts transfer ACC1 ACC2 --cash 2500.00")
@click.argument("source")
@click.argument("target")
@click.option("--cash", metavar="AMOUNT", help="Move cash.")
@click.option("--shares", type=(COUNT, str), metavar="COUNT SYMBOL", help="Move shares.")
@_note_option
@payment_options
def transfer(
    config: Config,
    source: str,
    target: str,
    cash: str | None,
    shares: tuple[int, str] | None,
    note: str,
    **guards: Any,
) -> None:
    """Move cash or shares from one account to another.

    SOURCE can give only what it could withdraw. Shares take their average cost with them.
    """
    if (cash is None) == (shares is None):
        raise click.UsageError("name either --cash or --shares")
    quantity, symbol = shares or (0, "")
    amount = 0 if cash is None else amount_of(cash, decimals=PAYMENT_DECIMALS)
    payment = commands.FullTransferAssets(
        CommandKind.TRANSFER_ASSETS, source, target, amount, symbol, quantity, _checked(note)
    )
    events = pay(config, payment, **guards)
    reference = guards["reference"]
    facts = {"reference": reference, "is_repeated": not events} if reference else {}
    _report_bookings(partition_with(config, symbol) if symbol else config, events, **facts)


@acting_verb(accounts, "reverse", "exchange accounts reverse 4711")
@click.argument("booking", type=COUNT)
@click.option(
    "--force", is_flag=True, help="Reverse it even if the account has used the cash or the shares."
)
def reverse(config: Config, booking: int, force: bool) -> None:
    """Reverse a deposit, a withdrawal, a delivery, a transfer or a correction.

    `exchange accounts statement` shows the number of each booking. A booking can be reversed once.
    """
    command = commands.ReverseBooking(CommandKind.REVERSE_BOOKING, booking, force)
    _report_bookings(config, act_or_fail(config, command))


@acting_verb(accounts, "block-payouts", "exchange accounts block-payouts ACC1 --note 'case 17'")
@click.argument("account")
@click.option("--note", default="", help="A text that each refusal repeats to the operator.")
def block_payouts(config: Config, account: str, note: str) -> None:
    """Block all payouts of cash and shares from an account.

    The account can still trade and receive bookings.
    """
    kind = CommandKind.BLOCK_PAYOUTS
    act_or_fail(config, commands.BlockPayouts(kind, account, True, _checked(note)))
    report({"account": account, "payouts": "blocked"}, f"payouts of {account} are blocked")


@acting_verb(accounts, "allow-payouts", "exchange accounts allow-payouts ACC1")
@click.argument("account")
def allow_payouts(config: Config, account: str) -> None:
    """Lift the block on the payouts of an account."""
    act_or_fail(config, commands.BlockPayouts(CommandKind.BLOCK_PAYOUTS, account, False, ""))
    report({"account": account, "payouts": "allowed"}, f"payouts of {account} are allowed")


def _checked(note: str) -> str:
    if problem := note_problem(note):
        raise click.BadParameter(problem, param_hint="--note")
    return note


def _report_bookings(config: Config, events: list[Event], **facts: Any) -> None:
    """The balances and the numbers are those of one partition."""
    partition = config.partition if config.partitions else None
    facts |= {} if partition is None else {"partition": partition}
    booked = [
        wire.read(AccountBooked, each) for each in events if each[0] == EventKind.ACCOUNT_BOOKED
    ]
    booked = [each for each in booked if each.reason != BookingReason.PARTITION_MOVE]
    names = "number", "account", "amount", "symbol", "quantity", "cash", "position", "reference"
    sentences = (
        f"booking {each.number}: {each.account} has "
        + (
            f"{each.position:,} {each.symbol}"
            if each.symbol
            else f"{format_exactly(each.cash)} in cash"
        )
        + (f" in partition {partition}" if partition is not None else "")
        for each in booked
    )
    rows = [{name: getattr(each, name) for name in names} for each in booked]
    report({"bookings": rows, **facts}, *sentences)
