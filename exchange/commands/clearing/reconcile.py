"""clearing reconcile, breaks, assign and correct: the ledger against custodians and banks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from decimal import Decimal
from functools import partial
from itertools import starmap
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands.clearing.clearing import clearing
from replicated_exchange.exchange.commands.clearing_reader import LedgerReader, ledgers_of
from replicated_exchange.exchange.commands.dates import DATE
from replicated_exchange.exchange.commands.nodes import (
    act,
    act_or_fail,
    ask,
    operator_name,
    proposals_in,
)
from replicated_exchange.exchange.commands.options import (
    EXIT_USAGE,
    FILE,
    ExitWith,
    Failed,
    Function,
    acting_verb,
    column_option,
    config_verb,
    named_partition,
    reraised,
)
from replicated_exchange.exchange.commands.payments import payment_facts
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.records.custodian_file import (
    read_account_names,
    read_asset_names,
    read_statement,
)
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import (
    Table,
    counted,
    listed,
    report,
    say,
    wants_json,
    warn,
)
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind, ActionTerms
from replicated_exchange.oms.commands import (
    AdjustPositions,
    CommandKind,
    FullAdjustCash,
    NoteClearing,
)
from replicated_exchange.oms.events import Event, EventKind
from replicated_exchange.oms.price import asset_text
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.settlement_dates import Calendar, date_text
from replicated_exchange.oms.state.identifiers import Identifiers
from replicated_exchange.posttrade import tables
from replicated_exchange.posttrade.clearing.ledger import CASH
from replicated_exchange.posttrade.reconciliation.breaks import Break, Breaks, Compared, describer
from replicated_exchange.posttrade.reconciliation.comparison import (
    Difference,
    Holding,
    Key,
    Statement,
    as_kept_there,
    compare,
)
from replicated_exchange.posttrade.reconciliation.notes import (
    break_text,
    digest_of,
    statement_texts,
)

if TYPE_CHECKING:
    from replicated_exchange.posttrade.reconciliation.breaks import BreakFacts

LONGEST_TEXT: Final = 200
MOST_DIFFERENCES: Final = 20_000
"""Of one statement. The log keeps each of them."""
TABLE_ROWS: Final = 100
_TRIES: Final = 10
"""Each waits a second for a store that is behind."""
_SHOWN: Final = ("source", "account", "asset", "ours", "theirs", "difference", "reason", "age")
_IN_FILES: Final = (*_SHOWN, "since", "owner", "note", "closed_on", "closed_by", "fraction")
_WrongFile: Final = partial(ExitWith, EXIT_USAGE)
_accounts_option = click.option(
    "--accounts", type=FILE, help="CSV with the columns account and their_account."
)


def _text(ctx: click.Context, param: click.Parameter, text: str) -> str:
    if not text.isprintable() or len(text) > LONGEST_TEXT:
        raise click.BadParameter(f"it must be one line of at most {LONGEST_TEXT} characters")
    return text.strip()


def _text_option(name: str, about: str, metavar: str = "NAME") -> Callable[[Function], Function]:
    return click.option(name, default="", metavar=metavar, callback=_text, help=about)


def _all_ledgers(config: Config) -> LedgerReader:
    if config.partitions and named_partition() is not None:
        raise click.UsageError("a custodian or a bank sees whole accounts: leave out --partition")
    return ledgers_of(config)


def _ask_store(ledger: LedgerReader, question: str, **values: Any) -> tuple[bool, list[Any]]:
    """Whether the store, which has the notes, is as far as the ledger; and its answer."""
    at_least = ledger.one("clearing_position")["event_seq"]
    for _ in range(_TRIES):
        items = list(ledger.ask(question, at_least=at_least, **values))
        if items[0]["event_seq"] >= at_least:
            return True, items
    warn("the store is behind the ledger: see `exchange status`")
    return False, items


class _Books:
    """The breaks, the calendar and the names, as the store has them. A verb that `writes` must
    not work on old facts, and raises ExitWith if the store is behind."""

    def __init__(self, config: Config, *, writes: bool = True) -> None:
        self.ledger = _all_ledgers(config)
        if not (is_current := self.ledger.catch_up()) and writes:
            system.run(self.ledger.nodes().extent())  # raises if the nodes are the cause
        has_notes, (state,) = _ask_store(self.ledger, "custody_state")
        if writes and not (is_current and has_notes):
            raise Failed("the store is behind the exchange, so nothing was changed: try again")
        self.symbols, self.accounts = state["symbols"], state["accounts"]
        self._first_day, self.today = state["first_day"], state["today"]
        self.breaks = Breaks(starmap(Break, state["breaks"]), map(Compared._make, state["latest"]))
        self.describe = describer(Calendar(*map(frozenset, state["calendar"])), state["today"])

    def source_named(self, name: str) -> str:
        """A name that differs from a known one only by case is that one."""
        known = {each.casefold(): each for each in self.breaks.latest}
        return known.get(name.casefold(), name)

    def their_names(self, file: Path | None) -> dict[str, str] | None:
        with reraised(ConfigError, _WrongFile):
            return read_account_names(file, self.accounts, warn) if file else None

    def isins_on(self, date: int) -> dict[str, str]:
        """The symbol of each ISIN of the reference data. One that instruments share names none."""
        known = Identifiers(self.ledger.ask("identifiers"))
        isins = {each: known.value("instrument", each, "isin", date) for each in self.symbols}
        counts = Counter(isins.values())
        return {isin: symbol for symbol, isin in isins.items() if isin and counts[isin] == 1}

    def holdings(self, date: int, names: Mapping[str, str] | None) -> dict[Key, Holding]:
        """The balances at the end of a date, under the other party's `names` if it has any."""
        if not self._first_day <= date <= self.today:
            known = f"from {date_text(self._first_day)} to {date_text(self.today)}"
            raise _WrongFile(
                f"the statement is of {date_text(date)}, and the ledger runs {known}: "
                "check the file and its date"
            )
        rows = (
            ((row[0], row[1]), Holding(row[2], row[3], tuple(row[4])))
            for row in self.ledger.ask("custody_holdings", date=date)
        )
        return as_kept_there(rows, names) if names else dict(rows)

    def open_break(self, source: str, account: str, asset: str) -> Break:
        """Raises ExitWith unless exactly one fits."""
        found = [
            each
            for each in self.breaks.open()
            if self.source_named(source) in ("", each.source) and each.account == account
        ]
        found = [each for each in found if _asset_name(each.asset) == asset] or [
            each for each in found if _asset_name(each.asset).upper() == asset.upper()
        ]
        if not found:
            raise Failed(
                f"{account} has no open break in {asset}: `exchange clearing breaks` lists all"
            )
        if len(found) > 1:
            sources = listed([each.source for each in found])
            raise Failed(f"{account} has such a break with {sources}: choose one with --source")
        return found[0]


@acting_verb(clearing, "reconcile", "exchange clearing reconcile holdings.csv --source custodian")
@click.argument("file", type=FILE)
@_text_option("--source", "The sender of the file.  [default: custodian; bank for cash alone]")
@click.option(
    "--date",
    type=DATE,
    help="The date of the statement.  [default: that in the file]",
)
@_text_option("--owner", "The owner of new breaks.  [default: you]")
@_text_option("--account", "The one account of the file. No other one is compared.", "ACCOUNT")
@_accounts_option
@click.option("--assets", type=FILE, help="CSV with the columns symbol and their_asset.")
@click.option("--only-listed", is_flag=True, help="Compare only the accounts that the file has.")
@column_option
@click.option(
    "--table",
    "numbers",
    type=click.IntRange(1),
    multiple=True,
    metavar="N",
    help="Read only this table of the file. It may be repeated.",
)
@click.option(
    "--add-lines", is_flag=True, help="Add up the lines of an asset even if one looks like a total."
)
@click.option("--dry-run", is_flag=True, help="Compare, and record nothing.")
def reconcile(
    config: Config,
    file: Path,
    source: str,
    date: int | None,
    owner: str,
    account: str,
    accounts: Path | None,
    assets: Path | None,
    only_listed: bool,
    columns: Sequence[str],
    numbers: Sequence[int],
    add_lines: bool,
    dry_run: bool,
) -> None:
    """Compare the ledger with a custodian's or a bank's statement.

    FILE is CSV with the columns date, account, asset and quantity, a broker's download of
    positions, or a bank's movements with a running balance. Each difference becomes a break, and
    breaks that the file no longer shows are closed. The exit code is 1 while the source has an open
    break. A file with a wrong or an ambiguous line changes nothing.
    """
    books = _Books(config, writes=not dry_run)
    names = books.their_names(accounts)
    if account and account not in (names or books.accounts):
        where = "the list of --accounts" if names else "the ledger"
        raise _WrongFile(f"{where} has no account {account!r}: check --account")
    with reraised(ConfigError, _WrongFile):
        statement = read_statement(
            file,
            books.symbols,
            accounts=names.values() if names else books.accounts,
            account=(names or {}).get(account, account),
            on_date=date or 0,
            today=books.today,
            names=read_asset_names(assets, books.symbols, warn) if assets else None,
            isins_on=books.isins_on,
            columns=columns,
            tables=numbers,
            adds_lines=add_lines,
            warn=warn,
        )
    source = books.source_named(source or ("custodian" if statement.has_shares else "bank"))
    if (latest := books.breaks.latest.get(source)) and statement.date < latest.date:
        if not dry_run:
            raise Failed(
                f"{source} is reconciled up to {date_text(latest.date)}, and this statement is of "
                f"{date_text(statement.date)}: --dry-run compares it without recording it"
            )
        books.breaks = Breaks()
    ours = books.holdings(statement.date, names)
    closable = None
    if only_listed or account:
        in_file = {name for name, _ in statement.balances}
        ours = {key: holding for key, holding in ours.items() if key[0] in in_file}
        closable = in_file & {each.account for each in books.breaks.open() if each.source == source}
    matched, differences, booked_later = compare(statement, ours)
    _explain_unknown_names(statement, books, names.values() if names else books.accounts)
    covers = statement.has_cash, statement.has_shares
    file_name = "".join(filter(str.isprintable, file.name))[:LONGEST_TEXT]
    compared = Compared(
        source, statement.date, *covers, matched, owner or operator_name(config), file_name
    )
    if not dry_run:
        _record(config, compared, differences, closable)
    outcome = books.breaks.take_statement(compared, differences, closable)
    still_open = [books.describe(each) for each in books.breaks.open() if each.source == source]
    counts = {name: len(rows) for name, rows in outcome._asdict().items()}
    counts["remaining"] = len(still_open) - counts["opened"]  # also those that were not compared
    facts = {"source": source, "date": date_text(statement.date), "is_recorded": not dry_run}
    facts |= {"matched": matched, "booked_later": len(booked_later), **counts, "breaks": still_open}
    later = f" ({len(booked_later):,} by a booking after that date)" if booked_later else ""
    summary = (
        f"{source}, {facts['date']}: {counted(matched, 'balance', 'agrees', 'agree')}{later}; "
        f"{counted(counts['opened'], 'new break')}, {counts['remaining']:,} still open, "
        f"{counts['closed']:,} closed{'; nothing was recorded' * dry_run}"
    )
    if not still_open:
        report(facts, summary)
        return
    title = "breaks that would be open" if dry_run else "open breaks"
    report(facts, summary, _table(still_open[:TABLE_ROWS], len(still_open), title))
    verbs = ("would be", "would be") if dry_run else ("is", "are")
    raise Failed(f"{counted(len(still_open), 'break', *verbs)} open with {source}")


def _explain_unknown_names(statement: Statement, books: _Books, accounts: Iterable[str]) -> None:
    theirs = [key for key, amount in statement.balances.items() if amount]
    if unknown := sorted({account for account, _ in theirs} - {*accounts}):
        warn(f"there is no account {listed(unknown)}: --accounts translates the file's names")
    if unknown := sorted({asset for _, asset in theirs} - {CASH, *books.symbols}):
        warn(f"there is no instrument {listed(unknown)}: --assets translates the file's names")


def _record(
    config: Config, compared: Compared, differences: Sequence[Difference], closable: set[str] | None
) -> None:
    """The statement counts only when the log has its last part."""
    if len(differences) > MOST_DIFFERENCES:
        raise Failed(
            f"the file differs in {len(differences):,} balances, and at most {MOST_DIFFERENCES:,} "
            "are recorded: nothing was changed. Check its date and its names with --dry-run"
        )
    texts = statement_texts(compared, differences, None if closable is None else sorted(closable))
    subject = f"reconcile {compared.source[:100]} {date_text(compared.date)}"
    subject += f": {counted(len(differences), 'difference')}"
    commands = [_note(subject, text, "", "", 0, _tag_of(compared.source)) for text in texts]

    def check(events: list[Event]) -> None:
        proposals_in(events, "nothing was changed")

    # Only the partition in which a correction waits can drop it.
    dropping = _note(subject, "{}", "", "", 0, _tag_of(compared.source))
    for number in range(1, len(config.partitions)):
        act(config, dropping, on_answer=check, only=number)
    act(config, *commands, on_answer=check)


def _note(subject: str, text: str, *booking: Any) -> NoteClearing:
    """`subject` appears in the audit list. `booking` is account, asset, amount and reference."""
    terms = booking or ("", "", 0, "")
    return NoteClearing(CommandKind.NOTE_CLEARING, subject[:LONGEST_TEXT], (text,), *terms)


def _tag_of(source: str) -> str:
    """The reference of a source's statements, and the start of those of its corrections. A
    statement therefore drops the corrections that wait for a second operator."""
    return digest_of(source)[:8]


@config_verb(clearing, "breaks", "exchange clearing breaks --owner olga")
@_text_option("--source", "Only those with this custodian or bank.")
@_text_option("--account", "Only those of this account.")
@_text_option("--owner", "Only those of this person.")
@click.option("--closed", is_flag=True, help="List the closed ones, the latest first.")
@click.option(
    "--all", "wants_all", is_flag=True, help=f"Show all rows, not only the first {TABLE_ROWS}."
)
@click.option("--csv", "as_csv", is_flag=True, help="Print CSV for a spreadsheet.")
def breaks(config: Config, closed: bool, wants_all: bool, as_csv: bool, **names: str) -> None:
    """List the open breaks with custodians and banks, the oldest first.

    The age counts settlement days since the first statement that has shown the break.
    """
    if as_csv and wants_json():
        raise click.UsageError("choose --csv or --json")
    limit = 0 if wants_all or as_csv or wants_json() else TABLE_ROWS
    values = {"is_closed": closed, "limit": limit, **names}
    _, (head, *rows) = _ask_store(_all_ledgers(config), "breaks", **values)
    known = [each["source"] for each in head["sources"]]
    if names["source"] and names["source"] not in known:
        raise Failed(f"there is no source {names['source']!r}: the sources are {listed(known)}")
    if as_csv:
        kinds = dict.fromkeys(_SHOWN[3:6], tables.Kind.MONEY) | {"age": tables.Kind.COUNT}
        columns = [tables.Column(name, kinds.get(name, tables.Kind.TEXT)) for name in _IN_FILES]
        tables.write_csv(streams.stdout().buffer, columns, map(_in_a_file, rows))
        streams.stdout().buffer.flush()
        return
    table = _table(rows, head["total"], "closed breaks" if closed else "open breaks")
    report(head | {"breaks": rows}, Table("latest statements", head["sources"]), table)


@acting_verb(clearing, "assign", "exchange clearing assign ACC1 AAPL --owner olga --note 'asked'")
@click.argument("account")
@click.argument("asset")
@_text_option("--source", "The custodian or the bank, if several show such a break.")
@_text_option("--owner", "Its new owner.")
@_text_option("--note", "What is known about it.", "TEXT")
def assign(config: Config, account: str, asset: str, source: str, owner: str, note: str) -> None:
    """Give an open break another owner, or a note.

    ASSET is a symbol, or `cash`. The break stays open.
    """
    if not (owner or note):
        raise click.UsageError("name --owner, --note or both")
    books = _Books(config)
    found = books.open_break(source, account, asset)
    said = "; ".join(filter(None, (owner, note)))
    subject = f"assign {account} {_asset_name(found.asset)} at {found.source}: {said}"
    act_or_fail(config, _note(subject, break_text(found, owner, note)))
    now = books.describe(found._replace(owner=owner or found.owner, note=note or found.note))
    report(now, _table([now], 1))


@acting_verb(clearing, "correct", "exchange clearing correct ACC1 cash --note 'bank charge'")
@click.argument("account")
@click.argument("asset")
@_text_option("--source", "The custodian or the bank, if several show such a break.")
@_text_option("--to", "The account to book it to, where the source has other names.", "ACCOUNT")
@_accounts_option
@_text_option("--note", "Why the ledger is wrong. Required.", "TEXT")
@click.option(
    "--force",
    is_flag=True,
    help="Accept a debt, a short position, or an amount above the payment limit.",
)
def correct(
    config: Config,
    account: str,
    asset: str,
    source: str,
    to: str,
    accounts: Path | None,
    note: str,
    force: bool,
) -> None:
    """Close a break with a transfer, because the ledger is wrong.

    This adds the break's difference to the cash or the shares of the account. ASSET is a symbol, or
    `cash`. If the statement is wrong, reconcile a corrected one instead. The command compares the
    balance again, and books nothing if the ledger has changed it since the statement was compared.
    """
    if not note:
        raise click.UsageError("say with --note why the ledger is wrong")
    books = _Books(config)
    found = books.open_break(source, account, asset)
    if found.fraction:
        raise Failed(
            f"the statement has a fraction of {found.asset}, which no account can hold, so nothing "
            f"was booked: have {found.source} sell or correct it, and reconcile its next statement"
        )
    if found.reason == "unsettled":
        raise Failed(
            "the statement has this balance as traded, and settlement will remove the difference: "
            "reconcile a statement of settled balances"
        )
    to, names, amount = to or account, books.their_names(accounts), found.theirs - found.ours
    if (names or {name: name for name in books.accounts}).get(to) != account:
        raise Failed(
            f"{to} is not an account that {found.source} keeps as {account}: name one with "
            "--to, and the list of its names with --accounts"
        )
    _check_same_shares(found, books.ledger)
    _check_still_open(found, books.holdings(found.seen_on, names))
    if not force:
        _check_plausible(config, books, to, found.asset, amount)
    # Two operators who correct the same break at once book it once.
    booking = to, found.asset, amount, _tag_of(found.source) + digest_of(found[:5], found.since)
    ours, theirs = (asset_text(found.asset, each) for each in (found.ours, found.theirs))
    shown = f"ours {ours}, theirs {theirs} on {date_text(found.seen_on)}"
    command = _note(
        f"{found.account} at {found.source}: {shown}; {note}", break_text(found, "", note), *booking
    )
    if not any(each[0] == EventKind.CLEARING_NOTED for each in act_or_fail(config, command)):
        raise Failed("this break has been corrected before, so nothing was booked")
    what = f"{asset_text(found.asset, amount)} {_asset_name(found.asset)}"
    facts = {"source": found.source, "account": account, "asset": found.asset}
    report(
        facts | {"booked_to": to, "amount": amount}, f"booked {what} to {to}: the break is closed"
    )


def _check_plausible(config: Config, books: _Books, account: str, asset: str, amount: int) -> None:
    """A wrong statement must not book what no deposit or withdrawal could. Raises Failed."""
    held = books.holdings(books.today, None).get((account, asset), Holding())
    before = held.settled + held.unsettled
    if -amount > max(before, 0):
        facts = ask(config, catalog.ACCOUNT, account) if asset == CASH else None
        if facts is None or -amount > facts.get("withdrawable", 0):
            old, new = (asset_text(asset, each) for each in (before, before + amount))
            raise Failed(
                f"this would take the {_asset_name(asset)} of {account} from {old} to {new}, so "
                "nothing was booked: check the statement, and add --force if it is right"
            )
    payment: AdjustPositions | FullAdjustCash
    if asset:
        payment = AdjustPositions(CommandKind.ADJUST_POSITIONS, ((account, asset, amount, 0),))
    else:
        payment = FullAdjustCash(CommandKind.ADJUST_CASH, account, amount)
    if refusal := payment_facts(config, payment, "")["by_limit"]:
        raise Failed(refusal)


def _check_same_shares(found: Break, ledger: LedgerReader) -> None:
    """A statement of the very date of a corporate action may count the old or the new shares."""
    if found.asset == CASH:
        return
    if actions := list(ledger.ask("custody_actions", symbol=found.asset, date=found.seen_on)):
        date, terms = date_text(actions[-1][0]), ActionTerms(*actions[-1][1:])
        kind = ActionKind(terms.action)
        name = "rights issue" if kind == ActionKind.RIGHTS else kind.name.lower().replace("_", "-")
        raise Failed(
            f"the statement of {date_text(found.seen_on)} may count the shares before the {name} "
            f"of {terms.symbol} on {date} (holders got {terms.describe()}), so nothing was booked: "
            f"reconcile a statement of a date after {date}, and correct the breaks that it shows"
        )


def _check_still_open(found: Break, ours: Mapping[Key, Holding]) -> None:
    """A deposit, or the correction of another source's break, may have removed the difference."""
    key = found.account, found.asset
    now = ours.get(key, Holding())
    differs = compare(Statement(found.seen_on, {key: found.theirs}), {key: now}).differences
    if now.settled != found.ours or not differs:
        raise Failed(
            "the ledger has changed this balance since the comparison, so nothing was booked: "
            f"reconcile the statement of {date_text(found.seen_on)} again. If it needs "
            "--accounts, give that list here too"
        )


def _asset_name(asset: str) -> str:
    return asset or "cash"


def _amount_texts(row: BreakFacts) -> dict[str, str]:
    """Only a custodian's statement can have a fraction of a share."""

    def with_fraction(amount: int) -> str:
        if fraction := row.get("fraction"):
            return f"{amount + Decimal(fraction):,f}"
        return asset_text(row["asset"], amount)

    return {
        "ours": asset_text(row["asset"], row["ours"]),
        "theirs": with_fraction(row["theirs"]),
        "difference": with_fraction(row["difference"]),
    }


def _table(rows: Sequence[BreakFacts], total: int, title: str = "open breaks") -> Table:
    if total > len(rows) and not wants_json():
        say(
            f"these are {len(rows)} of {total:,} breaks; `exchange clearing breaks --all` lists all"
        )
    cells = ({**row, "asset": _asset_name(row["asset"]), **_amount_texts(row)} for row in rows)
    is_closed = any(row["closed_on"] for row in rows)
    columns = (*_SHOWN, "owner", "note", *(("closed_on", "closed_by") if is_closed else ()))
    return Table(title, cells, columns)


def _in_a_file(row: BreakFacts) -> list[Any]:
    """Shares get the unit of cash, so that one column holds both."""
    unit = 1 if row["asset"] == CASH else 10_000
    cells = {
        **row,
        "asset": _asset_name(row["asset"]),
        "ours": row["ours"] * unit,
        "theirs": row["theirs"] * unit,
        "difference": row["difference"] * unit,
    }
    return [cells.get(name, "") for name in _IN_FILES]
