"""clearing: the group, and the verbs that read the ledger. Other modules add their own verbs."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import date
from functools import partial
from itertools import islice
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final, NotRequired, TypedDict, Unpack

import click

from replicated_exchange.cluster.errors import Unreachable
from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands.clearing_reader import LedgerReader, ledgers_of
from replicated_exchange.exchange.commands.dates import DATE, local_calendar
from replicated_exchange.exchange.commands.nodes import ask_all, concerned
from replicated_exchange.exchange.commands.options import (
    Failed,
    Function,
    cli,
    config_verb,
    confirm,
    reraised,
)
from replicated_exchange.exchange.commands.partition_turns import in_each_partition, in_turn
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import (
    Cells,
    Table,
    counted,
    first_lines,
    report,
    say,
    tell,
    wants_json,
    warn,
)
from replicated_exchange.oms.price import asset_text, format_exactly
from replicated_exchange.oms.queries import catalog
from replicated_exchange.posttrade.missed_events import Missed

if TYPE_CHECKING:
    from replicated_exchange.cluster.reader import EventReader
    from replicated_exchange.posttrade.ledger.answers import LedgerStatus, RunFacts

TABLE_ROWS: Final = 100
ACCOUNTS_COMPARED_NOW: Final = 1_000
"""Each costs one question to the nodes. The comparison at the close covers all."""
_FAILOVER_S: Final = 3.0
_MOVED: Final = "cash from other partitions"
"""It is compared like an asset. No symbol has spaces."""


@cli.group(epilog="Example: exchange clearing status")
def clearing() -> None:
    """Settle trades, and manage fails and the ledger."""


def _date(number: int) -> date | None:
    return date(number // 10_000, number // 100 % 100, number % 100) if number else None


def _percent(share: float | None) -> str:
    return "" if share is None else f"{share:.1%}"


@config_verb(clearing, "status", "exchange clearing status")
@in_each_partition
def status(config: Config) -> None:
    """Show what is due, the last runs, and what netting saved."""
    reader = LedgerReader(config)
    facts: LedgerStatus = reader.one("clearing_status")
    cycles, netting, compared = facts["cycles"], facts["netting"], facts["comparison"]
    others = f"; {counted(len(cycles) - 1, 'instrument', 'has', 'have')} another cycle" * (
        len(cycles) > 1
    )
    shown = {
        "last event": facts["event_seq"],
        "last trade date": _date(facts["last_trade_date"]) or "no day has ended",
        "cycle": f"T+{cycles['']}{others}",
        "next settlement": _date(facts["next_date"]) or "nothing is due",
        "open fails": f"{facts['fails']:,}",
        "debts from settlement": format_exactly(facts.get("debts", 0)),
        "penalties to collect": format_exactly(facts["penalties"]),
    }
    if netting["saved"] is not None:
        counts = f"{netting['deliveries']:,} in place of {2 * netting['trades']:,}"
        shown["netting saved"] = f"{_percent(netting['saved'])} of the deliveries: {counts}"
    if compared:
        found = counted(compared["differences"], "difference")
        accounts = counted(compared["accounts"], "account")
        shown["last comparison"] = f"{_date(compared['date'])}: {accounts}, {found}"
    due = [{**row, "date": _date(row["date"])} for row in facts["due"]]
    parts: list[str | Table] = [Table.of_values("Clearing", shown), Table("Not yet netted", due)]
    parts.append(Table("Last runs", map(_run_row, facts["runs"])))
    parts += [
        f"the dividend of {each['symbol']} has the record date {_date(each['record_date'])}, and "
        f"is paid on {_date(each['payment_date'])}"
        for each in facts["dividends"]
        if each["cash"]
    ]
    parts += [
        f"the next dividend of {each['symbol']} will have the record date "
        f"{_date(each['record_date'])} and the payment date {_date(each['payment_date'])}"
        for each in facts.get("announcements", ())
    ]
    parts += [
        f"WARNING: the ledger has refused event {each['event_seq']}: {each['refusal']}"
        for each in facts["refused"]
    ]
    if facts.get("debtors"):
        debtors = counted(facts["debtors"], "account", "has", "have")
        parts.append(f"WARNING: {debtors} a debt without cover: see `exchange clearing debts`")
    zone = local_calendar(config).zone
    parts += [Missed(**gap).sentence("the ledger is", zone) for gap in facts.get("gaps", ())]
    if facts["differences"]:
        found = counted(facts["differences"], "balance", "differs", "differ")
        parts.append(f"WARNING: {found} from the accounts: run `exchange clearing check`")
    if not facts["is_started"]:
        parts.append("the ledger starts when the exchange first reports cash and positions")
    report({**facts, "warnings": reader.warnings}, *parts)


def _run_row(run: RunFacts) -> Cells:
    return {
        "date": _date(run["date"]),
        "stage": run["stage"],
        "trades": f"{run['trades']:,}",
        "deliveries": f"{run['netted']:,}",
        "saved": _percent(run["netting_saved"]),
        "shares delivered": f"{run['delivered']:,}",
        "shares failed": f"{run['failed']:,}",
    }


# --- lists ----------------------------------------------------------------------------------------

_account_option = click.option("--account", default="", metavar="NAME", help="Only this account.")
_symbol_option = click.option("--symbol", default="", help="Only this instrument.")


def _date_option(*names: str, about: str) -> Callable[[Function], Function]:
    return click.option(*names, type=DATE, help=about)


def _list_options(function: Function) -> Function:
    about = f"At most N rows.  [default: {TABLE_ROWS} in a table, else all]"
    for option in (
        click.option("--csv", "as_csv", is_flag=True, help="Print CSV for a spreadsheet."),
        click.option("--all", "wants_all", is_flag=True, help="All rows, also in a table."),
        click.option("--limit", type=click.IntRange(1, 10**15), metavar="N", help=about),
    ):
        function = option(function)
    return function


class _ListOptions(TypedDict):
    as_csv: bool
    limit: int | None
    wants_all: bool


def _list(
    config: Config,
    name: str,
    columns: str,
    options: _ListOptions,
    complete: Callable[[Iterator[Any]], Iterator[Any]] | None = None,
    **values: Any,
) -> None:
    """Print a list. `columns` are words such as `price:money`, with a Kind of posttrade.tables. For
    people, a row's `amount` is split into `shares` and `cash` by its asset. `complete` adds to the
    ledger's whole answer."""
    from replicated_exchange.posttrade import tables

    as_csv, limit = options["as_csv"], options["limit"]
    if as_csv and wants_json():
        raise click.UsageError("choose --csv or --json")
    if limit and options["wants_all"]:
        raise click.UsageError("choose --limit or --all")
    limit = limit or (None if as_csv or wants_json() or options["wants_all"] else TABLE_ROWS)
    reader = ledgers_of(config)
    items = reader.ask(
        f"clearing_{name}", limit=None if complete else limit and limit + 1, **values
    )
    items = complete(items) if complete else items
    head, out = next(items), streams.stdout().buffer
    reader.note_removed(head, name)
    first = list(islice(items, 1))
    rows = (row for part in (first, islice(items, limit and limit - 1)) for row in part)
    if wants_json():

        def facts() -> dict[str, object]:
            is_complete = next(items, None) is None and not reader.warnings
            return dict(head, is_complete=is_complete, warnings=reader.warnings)

        keys = [tables.Column(key) for row in first for key in row]
        tables.write_json(out, keys, ([*row.values()] for row in rows), name, facts)
        return
    pairs = (word.partition(":")[::2] for word in columns.split())
    shown = [tables.Column(key, tables.Kind[kind.upper() or "TEXT"]) for key, kind in pairs]
    if not (first or as_csv):
        tell(f"{name}: none")
    write = tables.write_csv if as_csv else tables.write_text
    count = write(out, shown, _cells(rows, shown), local_calendar(config).zone)
    out.flush()
    if next(items, None) is not None:
        of_all = f" of {head['total']:,}" if head["total"] else ""
        say(f"these are the first {count:,}{of_all} rows; --all lists all")


def _cells(rows: Iterable[dict[str, Any]], columns: Sequence[Any]) -> Iterator[list[Any]]:
    for row in rows:
        cells = dict(row)
        if "asset" in row:
            asset, amount = row["asset"], row["amount"]
            cells |= {"shares": amount if asset else None, "cash": None if asset else amount}
        if "debit_kind" in row:
            cells |= {"debit": row["debit_kind"], "credit": row["credit_kind"]}
            cells |= {"time": row["time_ns"], "reference": row["reference"] or None}
            cells["symbol"] = row["asset"] or row["debit_symbol"] or row["credit_symbol"]
        elif "kind" in row:
            cells |= {"book": row["kind"], "symbol": row["asset"] or row["symbol"]}
            cells["serial"] = row["serial"] or None
        yield [
            _date(cells[name]) if kind.name == "DAY" else cells.get(name) for name, kind in columns
        ]


@config_verb(clearing, "obligations", "exchange clearing obligations --account ACC1")
@_account_option
@_symbol_option
@_date_option("--date", "day", about="Only this settlement date, as YYYY-MM-DD.")
@_list_options
def obligations(
    config: Config, account: str, symbol: str, day: int | None, **options: Unpack[_ListOptions]
) -> None:
    """List the net shares and money that are not yet due or settled.

    An account receives positive amounts, and delivers or pays negative ones. `exchange clearing
    fails` lists what a run has left open.
    """
    columns = "date:day symbol account quantity:count amount:money"
    _list(config, "obligations", columns, options, account=account, symbol=symbol, date=day or 0)


@config_verb(clearing, "fails", "exchange clearing fails --symbol AAPL")
@_account_option
@_symbol_option
@_list_options
def fails(config: Config, account: str, symbol: str, **options: Unpack[_ListOptions]) -> None:
    """List the deliveries that are late, the oldest first.

    An account must deliver a negative quantity, and is owed a positive one. `lacking` are the
    shares that it does not have, or cannot pay for. `under_way` are those of them that it has
    bought or sold since, in trades that are not yet due.
    """
    columns = (
        "symbol account quantity:count lacking:count price:money since:day age:count "
        "close_out_date:day under_way:count"
    )
    _list(config, "fails", columns, options, account=account, symbol=symbol)


@config_verb(clearing, "debts", "exchange clearing debts")
@_account_option
@_list_options
def debts(config: Config, account: str, **options: Unpack[_ListOptions]) -> None:
    """List the accounts that owe more than they can pay, the oldest first.

    These are the debts from settlement, and those of accounts that have no position left. `amount`
    is the deposit or the write-off that ends the debt. `exchange clearing balances ACCOUNT` shows
    what it is owed for.
    """
    columns = "account amount:money since:day close_out_date:day"
    complete = partial(_with_deficits, config, account)
    _list(config, "debts", columns, options, complete, account=account)


def _with_deficits(config: Config, account: str, items: Iterator[Any]) -> Iterator[Any]:
    """Add the accounts that owe money without a position. To the ledger that is a margin loan,
    because only the nodes know the positions in all partitions."""
    head, rows = next(items), {row["account"]: row for row in items}
    try:
        calls = ask_all(config, catalog.CALLS)["calls"]
    except Unreachable:
        warn("the nodes do not answer, so the list lacks margin accounts without positions")
        calls = []
    calendar = local_calendar(config)
    for call in calls:
        name, owed = call["account"], -call["equity"]
        if call["reason"] == "debt" and owed > 0 and account in ("", name):
            since = calendar.date_of(call["since_ns"])
            new = {"account": name, "amount": 0, "since": since, "close_out_date": 0}
            row = rows.setdefault(name, new)
            row["amount"] = max(row["amount"], owed)
    yield {**head, "total": len(rows), "amount": sum(row["amount"] for row in rows.values())}
    yield from sorted(rows.values(), key=itemgetter("since"))


@config_verb(clearing, "balances", "exchange clearing balances ACC1")
@click.argument("account")
@_list_options
def balances(config: Config, account: str, **options: Unpack[_ListOptions]) -> None:
    """List an account's cash and shares: settled, due and open."""
    columns = "book symbol serial:number shares:count cash:money"
    _list(config, "balances", columns, options, account=account)


@config_verb(clearing, "transfers", "exchange clearing transfers ACC1 --from 2030-01-31")
@click.argument("account")
@_date_option("--from", "first", about="The first day, as YYYY-MM-DD.")
@_date_option("--to", "last", about="The last day.")
@_list_options
def transfers(
    config: Config,
    account: str,
    first: int | None,
    last: int | None,
    **options: Unpack[_ListOptions],
) -> None:
    """List an account's transfers in the ledger, the oldest first."""
    if first and last and last < first:
        raise click.UsageError("--to is before --from: swap them")
    columns = (
        "time:time event_seq:number code debit credit symbol shares:count cash:money "
        "reference:number"
    )
    days = {"first_day": first or 0, "last_day": last or 9999_12_31}
    _list(config, "transfers", columns, options, complete=None, account=account, **days)


# --- check and rebuild ----------------------------------------------------------------------------


@config_verb(clearing, "check", "exchange clearing check")
@click.option("--account", "names", multiple=True, metavar="NAME", help="Compare this account now.")
@click.option("--quick", is_flag=True, help="Do not sum all transfers again.")
def check(config: Config, names: Sequence[str], quick: bool) -> int:
    """Check the ledger, and compare it with the accounts.

    It checks the invariants, sums all transfers again, reports the differences of the last close,
    and compares the cash and the positions that the nodes have now. Exit 1 if anything differs, or
    if the ledger is behind the exchange.
    """
    if len(concerned(config)) == 1:
        return _check_ledger(config, names, quick)
    rows, code = in_turn(config, lambda each: _check_ledger(each, names, quick))
    books = ledgers_of(config).one("cash_books")
    cash = {
        "in_accounts": books.get("accounts", 0),
        "under_way": -books["moved"],
        "from_banks": -books.get("bank", 0),
        "from_issuers": -books.get("issuer", 0),
        "fees": books.get("fees", 0),
    }
    if written_off := books.get("written_off", 0):
        cash["written_off"] = -written_off
    shown = {name.replace("_", " "): format_exactly(amount) for name, amount in cash.items()}
    problems = books["problems"]
    facts = {
        "partitions": rows,
        "cash": cash,
        "problems": problems,
        "is_ok": not (code or problems),
    }
    report(facts, Table.of_values("Cash of all partitions", shown), *problems)
    return 1 if problems else code


def _check_ledger(config: Config, names: Sequence[str], quick: bool) -> int:
    from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable

    reader, stated, known = LedgerReader(config), None, 0
    try:
        known, stated = system.run(_balances_now(reader.nodes(_FAILOVER_S), names))
    except (ClientRefused, NoQuorum, Unreachable, ValueError) as error:
        warn(f"the accounts are not compared as they are now: {error}")
    is_current = reader.catch_up(max((at for at, _ in (stated or {}).values()), default=0))
    now = _compare(reader, stated) if stated and is_current else (0, [])
    facts = reader.one("clearing_check", sums_transfers=not quick)
    _, *at_close = reader.ask("clearing_differences")
    is_behind = stated is not None and not is_current
    is_ok = not (facts["problems"] or at_close or now[1] or is_behind)
    facts |= {"differences": at_close, "accounts_compared": now[0], "differences_now": now[1]}
    lines = [*facts["problems"], *map(_difference_line, (*at_close, *now[1]))]
    done = [counted(facts["balances"], "balance")]
    done += [] if quick else [counted(facts["transfers"], "transfer")]
    done += [f"{counted(now[0], 'account')} as the nodes have them now"] * bool(now[0])
    summary = f"checked {', '.join(done)}: {counted(len(lines), 'difference')}"
    if not names and known > ACCOUNTS_COMPARED_NOW:
        say(f"the nodes have {known:,} accounts: each close compares all, and --account any one")
    report(facts | {"is_ok": is_ok, "warnings": reader.warnings}, *first_lines(lines), summary)
    if lines:
        raise Failed(
            "the ledger has differences: see docs/operate/runbooks-records.md, The ledger differs"
        )
    if is_behind:
        raise Failed(
            "the ledger is not up to date, so the accounts were not compared: try again, "
            "unless `exchange status` says that clearing waits"
        )
    return 0


async def _balances_now(
    nodes: EventReader, names: Sequence[str]
) -> tuple[int, dict[str, tuple[int, dict[str, int]]]]:
    """The number of accounts, and of some an event with their balances after it."""
    wanted, total, found = list(names), len(names), {}
    while not names and len(wanted) < ACCOUNTS_COMPARED_NOW:
        _, page = await catalog.ACCOUNTS.read(nodes.ask, len(wanted))
        wanted += [row["account"] for row in page["accounts"]]
        if not page["accounts"] or len(wanted) >= (total := page["total"]):
            break
    for name in names or wanted[:ACCOUNTS_COMPARED_NOW]:
        position, facts = await catalog.BALANCES.read(nodes.ask, name)
        if facts is None:
            raise Failed(f"there is no account {name!r}: `exchange accounts list` shows them")
        if facts["is_counted"]:
            moved = {_MOVED: facts["moved"]} if "moved" in facts else {}
            found[name] = position.number, {"": facts["cash"], **facts["positions"], **moved}
    return total, found


class _Difference(TypedDict):
    """A balance in which the ledger differs from the nodes: now, or at the close of `date`."""

    account: str
    asset: str
    date: NotRequired[int]
    event_seq: int
    in_ledger: int
    stated: int


def _compare(
    reader: LedgerReader, stated: dict[str, tuple[int, dict[str, int]]]
) -> tuple[int, list[_Difference]]:
    moments = {name: event_seq for name, (event_seq, _) in stated.items()}
    ledger: dict[str, dict[str, int]] = reader.one("clearing_as_traded", moments=moments)
    found: list[_Difference] = []
    has_moves = any(_MOVED in theirs for _, theirs in stated.values())
    moved = reader.one("moved_at", moments=moments) if has_moves else {}
    for name, ours in sorted(ledger.items()):
        event_seq, theirs = stated[name]
        if _MOVED in theirs:  # a store that lacks the first moves cannot be compared
            ours[_MOVED] = moved.get(name, theirs[_MOVED])
        for asset in sorted(ours.keys() | theirs.keys()):
            difference = _Difference(
                account=name,
                asset=asset,
                event_seq=event_seq,
                in_ledger=ours.get(asset, 0),
                stated=theirs.get(asset, 0),
            )
            if difference["in_ledger"] != difference["stated"]:
                found.append(difference)
    return len(ledger), found


def _difference_line(row: _Difference) -> str:
    unit = "" if row["asset"] == _MOVED else row["asset"]
    ours = asset_text(unit, row["in_ledger"])
    theirs = asset_text(unit, row["stated"])
    when = f"at the close of {_date(row['date'])}" if "date" in row else "now"
    what = f"{row['account']}, {row['asset'] or 'cash'}, {when}"
    return f"{what}: {ours} in the ledger, {theirs} in the account"


@config_verb(clearing, "rebuild", "exchange clearing rebuild")
@click.option("--force", is_flag=True, help="Proceed even if some rows cannot be rebuilt.")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
def rebuild(config: Config, force: bool, yes: bool) -> None:
    """Set the ledger aside, so that it is computed again.

    Its rows move into tables named aside_..., and the rest of the store stays. Run it where the
    store is. Exit 1 if neither the archive nor the nodes have the ledger's first event.
    """
    from replicated_exchange.exchange.commands.records.store import announce_loss
    from replicated_exchange.exchange.connections.serving_records import of_serving
    from replicated_exchange.exchange.records.store_location import store_location
    from replicated_exchange.posttrade.consumer import Unavailable
    from replicated_exchange.posttrade.store.connect import read_store
    from replicated_exchange.posttrade.store_aside import set_ledger_aside

    LedgerReader(config)
    location = store_location(of_serving(config))
    with reraised(Unavailable, Failed):
        with read_store(location):
            announce_loss(config, location, force=force, of_ledger=True)
        confirm(yes, f"Set the ledger in {location} aside?", "nothing was changed")
        place = f"the tables {set_ledger_aside(location)}*"
    sentence = "the ledger is empty, and the post-trade process computes it again"
    lines = f"{sentence}; `exchange status` shows how far it is behind", f"its rows are in {place}"
    report({"emptied": True, "aside": place}, *lines)
