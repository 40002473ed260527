"""clearing: the verbs that settle, and that move cash or shares because of a fail."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict
from typing import TYPE_CHECKING, Any, Final, NotRequired, TypedDict

import click

from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands import options
from replicated_exchange.exchange.commands.amounts import price_of
from replicated_exchange.exchange.commands.clearing.clearing import clearing
from replicated_exchange.exchange.commands.clearing_reader import (
    LedgerReader,
    refusal_by_the_ledger,
)
from replicated_exchange.exchange.commands.dates import DATE_OF_RULES, local_calendar
from replicated_exchange.exchange.commands.nodes import (
    act_in_parts,
    act_or_fail,
    ask,
    ask_all,
    concerned,
    end_if_waiting,
    partition_with,
)
from replicated_exchange.exchange.commands.options import ExitWith, Failed, Function, acting_verb
from replicated_exchange.exchange.commands.partition_scope import current_scope
from replicated_exchange.exchange.commands.payments import (
    ask_about,
    await_confirmation,
    is_terminal,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.keys import Kind
from replicated_exchange.exchange.terminal.output import Table, counted, report, say, warn
from replicated_exchange.oms import commands, wire
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind, SettlementOrdered
from replicated_exchange.oms.price import format_exactly, format_price
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.oms.trading.dividends import PLAUSIBLE_DAYS, doubts_about_dates
from replicated_exchange.oms.trading.payments import note_problem

if TYPE_CHECKING:
    from replicated_exchange.oms import answers
    from replicated_exchange.posttrade.clearing.inputs import CloseOut, Input
    from replicated_exchange.posttrade.ledger.answers import LedgerStatus, RunFacts

_SHARES: Final = click.IntRange(1, 10**12)
_ACCOUNTS_TOGETHER: Final = 200


class _Penalty(TypedDict):
    account: str
    amount: int
    partition: NotRequired[int]


def read_as(kind: Kind) -> Callable[[click.Context, click.Parameter, Any], Any]:
    """A callback that reads a parameter, or each of several, as exchange.toml has such a value."""

    def read(said: str) -> Any:
        try:
            return kind.read(said)
        except ValueError as error:
            example = kind.example.strip('"')
            raise click.BadParameter(
                f"{said!r} is not {kind.allowed}, such as {example}"
            ) from error

    def callback(_: click.Context, __: click.Parameter, said: Any) -> Any:
        if isinstance(said, tuple):
            return tuple(map(read, said))
        return None if said is None else read(said)

    return callback


def _checked_reference(_: click.Context, __: click.Parameter, said: str) -> str:
    if problem := note_problem(said):
        raise click.BadParameter(problem.replace("note", "reference"))
    return said


def _reference_option(function: Function) -> Function:
    about = (
        "Your reference for this booking. Without one, identical bookings are made only once per "
        "trading day."
    )
    option = click.option("--reference", default="", callback=_checked_reference, help=about)
    return option(function)


def _ask_ledger_first(config: Config, given: Input, force: bool) -> LedgerReader | None:
    """Raise Failed with the ledger's objection. Return None if it cannot be asked now; the nodes
    then decide alone."""
    try:
        reader = LedgerReader(config) if config.has_store else None
        objection = reader.objection_to(given, force) if reader and reader.catch_up() else None
    except ExitWith as error:
        warn(f"the ledger cannot be asked: {error}")
        return None
    if objection:
        raise Failed(objection)
    return None if objection is None else reader


def doubt_about_run(date: int, rules: answers.Clearing, today: int = 0) -> str:
    """Why a run of this date needs --force, or "". `rules` are the nodes' facts of clearing, whose
    date stands still between two trading days."""
    following = min((each for each in rules["due_dates"] if each > rules["last_run"]), default=0)
    latest = max(rules["today"], rules["next_run"], following)
    if not rules.get("may_run_ahead", not rules["has_schedule"]):  # older nodes do not say it
        latest = max(rules["today"], rules["last_run"], today)
    if date <= latest or not rules["next_run"]:  # the nodes refuse a run before the first close
        return ""
    return (
        f"{date_text(date)} is in the future, and no later run can settle an earlier date. "
        f"Fails would be charged up to that date: name {date_text(latest)} or an earlier date, "
        "or add --force"
    )


@acting_verb(clearing, "settle", "exchange clearing settle 2027-01-05")
@click.argument("date", required=False, type=DATE_OF_RULES)
@click.option("--no-wait", is_flag=True, help="Do not wait for the result of the run.")
@click.option("--force", is_flag=True, help="Accept a future date.")
def settle(config: Config, date: int | None, no_wait: bool, force: bool) -> None:
    """Settle everything that is due on DATE or earlier.

    Without DATE it is the date that is due next. Until another trading day ends, that stays the
    same date, and a repeated run moves only what has become possible since.
    """
    today = local_calendar(config).date_of(system.time_ns())
    if (
        date
        and not force
        and (doubt := doubt_about_run(date, ask(config, catalog.CLEARING), today))
    ):
        raise Failed(doubt)
    events = act_or_fail(config, commands.Settle(CommandKind.SETTLE, date or 0))
    ordered = next(each for each in events if each[0] == EventKind.SETTLEMENT_ORDERED)
    date = wire.read(SettlementOrdered, ordered).date
    if no_wait or not config.has_store:
        report({"date": date, "run": None}, f"the settlement of {date_text(date)} is ordered")
        return
    reached = (
        each for each in concerned(config) if each.partition not in current_scope().unreached
    )
    runs = {each.partition: _run_of(each, date) for each in reached}
    sums = {
        "trades": sum(each["trades"] for each in runs.values()),
        "netted": sum(each["netted"] for each in runs.values()),
        "delivered": sum(each["delivered"] for each in runs.values()),
        "failed": sum(each["failed"] for each in runs.values()),
    }
    run: Mapping[str, object]
    if config.partitions:
        of_each = [{**each, "partition": number} for number, each in runs.items()]
        run = {"date": date, **sums, "partitions": of_each}
    else:
        (run,) = runs.values()
    await_confirmation(config)
    netting = (
        f"{counted(sums['trades'], 'trade')} with {2 * sums['trades']:,} deliveries, "
        f"{sums['netted']:,} after netting"
    )
    lines = [
        f"settled {date_text(date)}: {netting if sums['trades'] else 'no new trade was due'}",
        f"{counted(sums['delivered'], 'share')} delivered, {sums['failed']:,} failed",
    ]
    if sums["failed"]:
        lines[-1] += ": see `exchange clearing fails`"
    if later := [
        date_text(each) for each in ask(config, catalog.CLEARING)["due_dates"] if each > date
    ]:
        lines.append(f"further trades are due on {', '.join(later)}")
    report({"date": date, "run": run}, *lines)


def _run_of(config: Config, date: int) -> RunFacts:
    """The latest run of a date in the ledger of one partition. Raises ExitWith."""
    reader = LedgerReader(config)
    outcome = reader.outcome()
    run = outcome["run"]
    if run is None or run["date"] != date:  # another input has followed
        status: LedgerStatus = reader.one("clearing_status")
        runs = [each for each in status["runs"] if each["date"] == date]
        if not runs:
            problem = outcome["refusal"] or "see `exchange clearing status`"
            whose = f" of partition {config.partition}" if config.partitions else ""
            raise Failed(f"the ledger{whose} has not settled {date_text(date)}: {problem}")
        run = max(runs, key=lambda each: each["event_seq"])
    return run


@acting_verb(clearing, "accept-gap", "exchange clearing accept-gap")
@options.yes_option
def accept_gap(config: Config, yes: bool) -> None:
    """Continue with a ledger that lacks events.

    The balances that the ledger has found after its gap then count as settled, and the nodes
    release the money and the shares that they withhold for earlier fails and loans. The command
    lists these first. With four-eyes approval, it waits for a second operator. Read "The ledger
    lacks events" in docs/operate/runbooks-records.md.
    """
    from replicated_exchange.oms.operators.clearing import GAP_WAITS_SINCE
    from replicated_exchange.posttrade.ledger.fail_statements import releases, withheld
    from replicated_exchange.posttrade.ledger.gaps import acceptance

    reader = LedgerReader(config)
    if not reader.catch_up():
        raise Failed(
            "the ledger is not up to date, so nothing was changed: try again, "
            "unless `exchange status` says that clearing waits"
        )
    ledger = reader.one("clearing_status")
    if not (gap := ledger.get("open_gap")):
        report({"gap": 0, "released": []}, "the ledger has no gap that needs to be accepted")
        return
    is_old = ask(config, catalog.STATUS).get("active_rules", 0) < GAP_WAITS_SINCE
    if is_old and ask(config, catalog.PROPOSALS)["approvals"] > 1:
        raise Failed(
            "this takes two operators, which the active rules cannot ensure: run `exchange "
            "cluster upgrade --finish` first. Nothing was changed"
        )
    with options.reraised(ClientRefused, Failed), options.reraised(ValueError, Failed):
        theirs = system.run(withheld(reader.nodes(patience_s=3).ask))
    if theirs is not None and not ledger["is_started"]:
        raise Failed("the ledger gets its opening balances at the next close: accept them then")
    released = releases(reader.ask("clearing_stated"), theirs or ())
    lines = [
        f"{account} in {symbol}: {format_exactly(proceeds)} withheld, {owed:,} shares owed, "
        f"{absent:,} shares awaited or lent"
        for account, symbol, proceeds, owed, absent in released
    ]
    for line in lines:
        say(line)
    total = format_exactly(sum(each.proceeds for each in released))
    question = (
        f"Release {counted(len(released), 'item')} with proceeds of {total}, and count all trades "
        f"up to event {gap} as delivered?"
    )
    options.confirm(yes, question, "nothing was changed")
    subject = f"accept the ledger's gap up to event {gap}, and release {total}"
    act_or_fail(
        config, commands.NoteClearing(CommandKind.NOTE_CLEARING, subject, (acceptance(gap),))
    )
    done = f"accepted: the nodes release {counted(len(released), 'item')} with proceeds of {total}"
    report({"gap": gap, "released": [each._asdict() for each in released]}, done)


def _close_out_options(function: Function) -> Function:
    about = "Accept a price below half or above twice the mark, and shares that are under way."
    for option in (
        _reference_option,
        click.option("--force", is_flag=True, help=about),
        click.option("--price", required=True, callback=_read_price, help="The price of a share."),
        click.argument("quantity", type=_SHARES),
        click.argument("symbol"),
        click.argument("account"),
    ):
        function = option(function)
    return function


def _read_price(_: click.Context, __: click.Parameter, said: str) -> int:
    return price_of(said)


def _close_out(config: Config, given: CloseOut, kind: int, force: bool, reference: str) -> None:
    _ask_ledger_first(partition_with(config, given.symbol), given, force)
    command_class = commands.BuyIn if kind == CommandKind.BUY_IN else commands.SellOut
    command = command_class(
        kind, given.account, given.symbol, given.quantity, given.price, reference
    )
    act_or_fail(config, command)
    done, does = ("bought in", "pays") if kind == CommandKind.BUY_IN else ("sold out", "gets")
    amount, shares = given.quantity * given.price, f"{given.quantity:,} {given.symbol}"
    report(
        asdict(given) | {"amount": amount},
        f"{done} {shares} at {format_price(given.price)} for {given.account}, which {does} "
        f"{format_exactly(amount)}",
    )


@acting_verb(clearing, "buy-in", "exchange clearing buy-in ACC1 AAPL 40 --price 100.25")
@_close_out_options
def buy_in(config: Config, force: bool, reference: str, **terms: Any) -> None:
    """Book shares that were bought for an account that fails.

    The account gets the shares and pays the price, and the ledger delivers them at once.
    `exchange clearing fails` shows how many it lacks, and how many it has bought itself.
    """
    from replicated_exchange.posttrade.clearing import inputs

    _close_out(config, inputs.BuyIn(**terms), CommandKind.BUY_IN, force, reference)


@acting_verb(clearing, "sell-out", "exchange clearing sell-out ACC1 AAPL 40 --price 99.75")
@_close_out_options
def sell_out(config: Config, force: bool, reference: str, **terms: Any) -> None:
    """Book the sale of shares for a buyer that does not pay.

    The central counterparty has kept the shares. The account bears the loss of their sale.
    `exchange clearing fails` shows how many it cannot pay for, and how many it has sold itself.
    """
    from replicated_exchange.posttrade.clearing import inputs

    _close_out(config, inputs.SellOut(**terms), CommandKind.SELL_OUT, force, reference)


@acting_verb(clearing, "lend", "exchange clearing lend ACC2 ACC1 AAPL 40")
@click.argument("lender")
@click.argument("borrower")
@click.argument("symbol")
@click.argument("quantity", type=_SHARES)
@click.option("--force", is_flag=True, help="Also lend shares that the lender has sold.")
@_reference_option
def lend(
    config: Config,
    lender: str,
    borrower: str,
    symbol: str,
    quantity: int,
    force: bool,
    reference: str,
) -> None:
    """Lend settled shares, which the next run can deliver.

    Neither position changes. A loan in the other direction returns the shares.
    """
    from replicated_exchange.posttrade.clearing import inputs

    loan, config = (lender, borrower, symbol, quantity), partition_with(config, symbol)
    reader = _ask_ledger_first(config, inputs.Lend(*loan), force)
    events = act_or_fail(config, commands.LendShares(CommandKind.LEND_SHARES, *loan, reference))
    line = f"{lender} has lent {quantity:,} {symbol} to {borrower}"
    if reader is None:
        line = f"the loan is in the log: the ledger books it if {lender} has the shares"
    elif refusal := refusal_by_the_ledger(config, events):
        raise Failed(refusal)
    report(dict(zip(("lender", "borrower", "symbol", "quantity"), loan, strict=True)), line)


@acting_verb(clearing, "collect", "exchange clearing collect --reference 2027-01")
@click.option("--account", "names", multiple=True, metavar="NAME", help="Only this account.")
@click.option("--dry-run", is_flag=True, help="List the amounts, and book nothing.")
@_reference_option
def collect(config: Config, names: Sequence[str], dry_run: bool, reference: str) -> None:
    """Turn the accrued penalties into cash, as at the end of a month.

    An account pays an amount below 0, and receives one above.
    """
    accrued = [(each, _penalties(each)) for each in concerned(config)]
    for name in names:
        if ask(config, catalog.ACCOUNT, name) is None:
            raise Failed(f"there is no account {name!r}: `exchange accounts list` shows them")
    chosen, waiting = list[_Penalty](), list[int]()
    for partition, found in accrued:
        own = [each for each in found if not names or each["account"] in names]
        chosen += own
        waiting += [] if dry_run else _collect(partition, own, reference)
    end_if_waiting(waiting)
    title = "Penalties to collect" if dry_run else "Collected penalties"
    shown = [{**each, "amount": format_exactly(each["amount"])} for each in chosen]
    table = Table(
        title, shown, ["account", "amount", *(["partition"] if config.partitions else [])]
    )
    facts = {"penalties": chosen, "is_booked": bool(chosen) and not dry_run}
    report(facts, table if chosen else "no penalties have accrued")


def _penalties(config: Config) -> list[_Penalty]:
    """Those that have accrued in one partition. Raises ExitWith."""
    reader = LedgerReader(config)
    if not reader.catch_up():
        raise Failed(
            "the ledger is not up to date, so the amounts are unknown: try again, "
            "unless `exchange status` says that clearing waits"
        )
    accrued: list[_Penalty]
    _, *accrued = reader.ask("clearing_penalties")
    if config.partitions:
        return [{**each, "partition": config.partition} for each in accrued]
    return accrued


def _collect(config: Config, penalties: list[_Penalty], reference: str) -> list[int]:
    """Return the numbers of the changes that wait. Raises ExitWith."""
    rows = [(each["account"], each["amount"]) for each in penalties]

    def command(part: tuple[tuple[str, int], ...]) -> commands.CollectPenalties:
        own = f"{reference} {part[0][0]}"[-80:] if len(rows) > len(part) else reference
        return commands.CollectPenalties(CommandKind.COLLECT_PENALTIES, part, reference and own)

    return act_in_parts(config, rows, _ACCOUNTS_TOGETHER, command)


@acting_verb(
    clearing,
    "announce",
    "exchange clearing announce AAPL --record-date 2027-02-08 --payment-date 2027-02-11",
)
@click.argument("symbol")
@click.option("--record-date", type=DATE_OF_RULES)
@click.option("--payment-date", type=DATE_OF_RULES)
@click.option("--withdraw", is_flag=True, help="Drop the dates that wait for the next dividend.")
@click.option("--force", is_flag=True, help=f"Accept a date over {PLAUSIBLE_DAYS} days ahead.")
def announce(
    config: Config,
    symbol: str,
    record_date: int | None,
    payment_date: int | None,
    withdraw: bool,
    force: bool,
) -> None:
    """Set the record and payment dates of the next dividend.

    Give them before the dividend itself. Without them it is settled on its ex-date. Afterwards
    `exchange instruments correct-dividend` changes them.
    """
    if withdraw and not (record_date or payment_date):
        act_or_fail(
            config, commands.WithdrawAnnouncement(CommandKind.WITHDRAW_ANNOUNCEMENT, symbol)
        )
        facts = {"symbol": symbol, "record_date": 0, "payment_date": 0}
        report(facts, f"the next dividend of {symbol} has no dates, and is paid on its ex-date")
        return
    if withdraw or not (record_date and payment_date):
        raise click.UsageError("give --record-date and --payment-date, or else --withdraw")
    dates, rules = (record_date, payment_date), ask(config, catalog.CLEARING)
    if not force and (doubts := doubts_about_dates(rules["today"], *dates)):
        refusal = "nothing was announced: check the dates, and add --force if they are right"
        if not is_terminal():
            raise Failed(f"{'; '.join(doubts)}, so {refusal}")
        ask_about(doubts, "Announce these dates?", refusal, yes=False)
    # The nodes of release 0.3 list neither announcements nor dividends.
    applied = (
        ask_all(config, catalog.DIVIDENDS, symbol)["dividends"] if "announcements" in rules else []
    )
    if applied and applied[-1]["payment_date"] and applied[-1]["cash"]:
        warn(
            f"the last dividend of {symbol} keeps its payment date "
            f"{date_text(applied[-1]['payment_date'])}: `exchange instruments correct-dividend` "
            "changes that"
        )
    act_or_fail(config, commands.AnnounceDividend(CommandKind.ANNOUNCE_DIVIDEND, symbol, *dates))
    report(
        {"symbol": symbol, "record_date": record_date, "payment_date": payment_date},
        f"the next dividend of {symbol} has the record date {date_text(record_date)}, and is paid "
        f"on {date_text(payment_date)}",
    )
