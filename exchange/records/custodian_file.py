"""Reads the statement of a custodian or a bank from a CSV file. See
docs/records/reconciliation.md."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import astuple, dataclass, fields
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Final

from replicated_exchange.exchange.config.csv_dates import IN_A_TEXT, readings_of
from replicated_exchange.exchange.config.csv_file import COLUMN_OPTION, Warn, read_csv_members
from replicated_exchange.exchange.config.errors import ConfigError, several
from replicated_exchange.exchange.config.file import read_table
from replicated_exchange.exchange.config.keys import LABEL
from replicated_exchange.exchange.records.custodian_lines import Line, Names, read_lines
from replicated_exchange.exchange.records.custodian_tables import (
    ASSETS,
    QUANTITIES,
    Table,
    read_tables,
)
from replicated_exchange.exchange.records.running_balances import (
    Movement,
    calendars_of,
    closing_line,
)
from replicated_exchange.oms.settlement_dates import as_date, as_number
from replicated_exchange.posttrade.clearing.ledger import CASH
from replicated_exchange.posttrade.reconciliation.comparison import Key, Statement

_UNIT: Final = 10_000
_HIGHEST: Final = 10**18
_DATE_IN_TITLE: Final = re.compile(
    r"(?:\b(?:(as[ -](?:of|at))|(print|printed|generated|created|run|downloaded))\b\D{0,12}?)?"
    f"({IN_A_TEXT})"
)
_TIME_IN_TITLE: Final = re.compile(r"\d\d?:\d\d(:\d\d)? ?([ap]m)?( [a-z]{2,3},)?")
_RECENT_DAYS: Final = 31
"""A list whose last movement is older may be a download of another period."""
_SUMS: Final = ("summary", "total", "position")
"""Values of the column `level` that mark a row as a total."""
_NO_SINGLE_LOT: Final = ("", "various", "multiple", "total", "summary")


@dataclass(frozen=True, slots=True)
class AccountName:
    """A line of the list of accounts that another party keeps."""

    account: Annotated[str, LABEL] = ""
    their_account: Annotated[str, LABEL] = ""


@dataclass(frozen=True, slots=True)
class AssetName:
    """A line of the list of another party's names for instruments."""

    symbol: Annotated[str, LABEL] = ""
    their_asset: Annotated[str, LABEL] = ""


def read_account_names(path: Path, accounts: Collection[str], warn: Warn) -> dict[str, str]:
    """The other party's name for each account that it keeps. Raises ConfigError."""
    known, found = frozenset(accounts), dict[str, str]()
    for place, ours, theirs in _pairs(path, AccountName, "ACC1,0012-345", warn):
        if ours not in known:
            raise ConfigError(place, f"there is no account {ours!r}", "ACC1,0012-345")
        if found.setdefault(ours, theirs) != theirs:
            problem = f"{ours} is {found[ours]!r} in an earlier line: keep one of them"
            raise ConfigError(place, problem, "ACC1,0012-345")
    return found


def read_asset_names(path: Path, symbols: Collection[str], warn: Warn) -> dict[str, str]:
    """The symbol for each of the other party's names. CASH stands for cash. Raises ConfigError."""
    known, found = {"CASH", *symbols}, dict[str, str]()
    for place, ours, theirs in _pairs(path, AssetName, "AAPL,US0378331005", warn):
        if ours not in known:
            raise ConfigError(place, f"there is no instrument {ours!r}", "AAPL,US0378331005")
        if found.setdefault(theirs, ours) != ours:
            problem = f"{theirs!r} is {found[theirs]} in an earlier line: keep one of them"
            raise ConfigError(place, problem, "AAPL,US0378331005")
    return found


def _pairs(path: Path, row: type[Any], example: str, warn: Warn) -> Iterator[tuple[str, str, str]]:
    ours, theirs = (each.name for each in fields(row))
    for place, table in read_csv_members(path, row, ours, warn=warn):
        names = astuple(read_table(place, row, table))
        if not all(names):
            raise ConfigError(place, f"needs the columns {ours} and {theirs}", example)
        yield place, names[0], names[1]


def read_statement(
    path: Path,
    symbols: Collection[str],
    *,
    accounts: Iterable[str] = (),
    account: str = "",
    on_date: int = 0,
    today: int = 0,
    names: Mapping[str, str] | None = None,
    isins_on: Callable[[int], Mapping[str, str]] = lambda date: {},
    columns: Sequence[str] = (),
    tables: Collection[int] = (),
    adds_lines: bool = False,
    warn: Warn = lambda sentence: None,
) -> Statement:
    """Read a whole file, or raise ConfigError for its first wrong line.

    `symbols` are the exchange's instruments; one of them may be called CASH or USD. A name that
    differs from one of `accounts` only by case is that account. `account` is the one that the whole
    file is about. `on_date` is the date that the operator has named: it selects the lines of a file
    with several dates. `names` gives the symbol for what the file calls an asset. It goes before
    `isins_on`, which gives the symbol of each ISIN that the exchange knows on a date. `adds_lines`
    says that no line is the sum of others.
    """
    found, delimiter = read_tables(path, columns, tables, warn)
    known = Names(accounts, symbols, names or {})
    lines = read_lines(path, found, delimiter, known, warn)
    _name_accounts(path, found, lines, known, account, warn)
    titles = [title for table in found for title in table.titles]
    wanted = as_date(on_date) if on_date else None
    day, lines = _of_one_date(path, lines, wanted, as_date(today) if today else date.max, warn)
    if (texts := _dates_in(titles)) and not any(day in readings_of(text) for text in texts):
        warn(
            f"{path.name}: the title has the date {texts[-1]}, but the balances are compared with "
            f"those of {day}: check the date"
        )
    known.assets = {**isins_on(as_number(day)), **known.assets}
    balances: dict[Key, int | Decimal] = {}
    for key, group in _by_account_and_asset(path, lines, known, warn).items():
        total = _sum_of(key, group, adds_lines, warn) * (_UNIT if key[1] == CASH else 1)
        if abs(total) > _HIGHEST:
            raise ConfigError(group[-1].place, "gives a balance that is too large for an account")
        if key[1] == CASH and total != round(total):
            warn(f"{group[0].place}: the cash is rounded to four decimals")
        balances[key] = round(total) if key[1] == CASH or total == int(total) else total
    if not any(table.has(*ASSETS) for table in found):
        warn(f"{path.name} has no column 'asset', so all its balances are cash")
    return Statement(as_number(day), balances)


# --- accounts -------------------------------------------------------------------------------------


def _name_accounts(
    path: Path, tables: list[Table], lines: list[Line], known: Names, account: str, warn: Warn
) -> None:
    """Give each line its account: that of its column, of the operator, or of its table's title."""
    for line in lines:
        if line.table.has("account") and not line.account:
            raise ConfigError(line.place, "has no account: fill it in on each line")
        line.account = known.account(line.account)
    unnamed = [table for table in tables if not table.has("account")]
    of_title = {table.number: known.accounts_in(table.titles) for table in unnamed}
    if account:
        in_file = {line.account for line in lines} - {""}
        others = in_file if len(in_file) > 1 else in_file & known.accounts
        others = others.union(*(names for names in of_title.values() if account not in names))
        if others - {account}:
            problem = (
                f"names {several(sorted(others))}, and --account is for a file of {account} alone: "
                "leave it out, and translate the file's names with --accounts"
            )
            raise ConfigError(str(path), problem)
        if len(alike := [t for t in unnamed if t.header.cells == unnamed[0].header.cells]) > 1:
            problem = (
                f"{alike[0]} and {alike[1]} may belong to two accounts: choose one with --table, "
                "or leave --account out and list a name from each title in --accounts"
            )
            raise ConfigError(str(path), problem)
    for table in () if account else unnamed:
        if len(names := of_title[table.number]) != 1:
            problem = (
                "no column names the account, and no title names exactly one: name it with "
                f"--account NAME, or its column with {COLUMN_OPTION.format('account=HEADING')}"
            )
            raise ConfigError(f"{path.name}, line {table.header.line}", problem)
        warn(f"{path.name}: the title of {table} names its account, {min(names)}")
    for line in lines:
        line.account = account or line.account or min(of_title[line.table.number])


# --- dates ----------------------------------------------------------------------------------------


def _dates_in(titles: Sequence[str], *, is_strict: bool = False) -> list[str]:
    """The dates that the titles may give the balances. Those behind "as of" go first, and that of
    the printing does not count. With `is_strict`, others count only as those of a period."""
    text = _TIME_IN_TITLE.sub("", "\n".join(titles).casefold())
    found = [
        (as_of, cell)
        for as_of, printed, cell in _DATE_IN_TITLE.findall(text)
        if not printed and readings_of(cell)
    ]
    if stated := [cell for as_of, cell in found if as_of]:
        return stated
    if is_strict:
        periods = [title for title in titles if title.casefold().startswith("period")]
        return _dates_in(periods)[-1:]
    return [cell for _, cell in found]


def _of_one_date(
    path: Path, lines: list[Line], wanted: date | None, today: date, warn: Warn
) -> tuple[date, list[Line]]:
    """The date of the statement, and the lines that have its balances."""
    dated = {line.table.number for line in lines if line.date}
    # A pending movement may have neither a date nor a balance.
    moved = [x for x in lines if x.table.has_movements and (x.date or "balance" in x.numbers)]
    stated = [line for line in lines if not line.table.has_movements]
    kept = [line for line in stated if line.table.number not in dated]
    if stated := [line for line in stated if line.table.number in dated]:
        wanted, stated = _stated_on(path, stated, wanted, warn)
    if wanted is None:
        titles = [title for line in lines[:1] for title in line.table.titles]
        texts = _dates_in(titles, is_strict=True)[-1:]
        if len(days := {day for text in texts for day in readings_of(text)}) == 1:
            wanted = min(days)
            warn(f"{path.name}: the title gives the date, {wanted}")
    lists: defaultdict[tuple[int, str, str], dict[Movement, Line]] = defaultdict(dict)
    for line in moved:
        of_list = lists[line.table.number, line.account, line.currency]
        if of_list and line.table.number not in dated:
            problem = (
                "is a second movement without a date, so the date of the closing balance is "
                f"unknown: choose the column with {COLUMN_OPTION.format('date=HEADING')}, or keep "
                "one line with the closing balance"
            )
            raise ConfigError(line.place, problem)
        cell = line.date if line.table.number in dated else str(wanted or today)
        of_list[Movement(line.place, cell, line.moved, line.numbers.get("balance"))] = line
    movements = [each for of_list in lists.values() for each in of_list]
    calendars = calendars_of(movements, wanted, today)
    if wanted is None and dated:
        if len(last := {max(dates.values()) for dates in calendars}) > 1:
            problem = f"may end on {min(last)} or on {max(last)}: name the date with --date"
            raise ConfigError(str(path), problem, str(min(last)))
        wanted = min(last)
    if wanted is None:
        problem = "has no dates: name the date of the statement with --date"
        raise ConfigError(str(path), problem, "2027-01-05")
    if not (stated or kept or lists):
        raise ConfigError(str(path), "has only pending movements: download a longer period")
    for of_list in lists.values():
        closing = closing_line(list(of_list), calendars, wanted)
        found = f"{closing.balance}" + f"; its date is {closing.date}" * bool(of_list[closing].date)
        warn(f"{closing.place} has the last running balance up to {wanted}, {found}")
        end = max(dates[each.date] for dates in calendars for each in of_list)
        if (age := (wanted - end).days) > _RECENT_DAYS:
            warn(
                f"{closing.place}: the movements end on {end}, {age:,} days before the statement's "
                "date: check that the download reaches that date"
            )
        kept.append(of_list[closing])
    return wanted, stated + kept


def _stated_on(
    path: Path, lines: list[Line], wanted: date | None, warn: Warn
) -> tuple[date, list[Line]]:
    readings: dict[str, set[date]] = {}
    places: dict[str, str] = {}
    for line in lines:
        if line.date not in readings:
            readings[line.date], places[line.date] = readings_of(line.date), f"{line.place}.date"
            if not readings[line.date]:
                raise ConfigError(places[line.date], f"{line.date!r} is not a date", "2027-01-05")
    if wanted is None:
        wanted = _only_date(readings, places)
    cells = [cell for cell, dates in readings.items() if wanted in dates]
    if not cells:
        problem = f"has no line for {wanted}, only for {several(list(readings))}: check the date"
        raise ConfigError(str(path), problem)
    doubtful = [cell for cell in cells if len(readings[cell]) > 1]
    if len({tuple(map(int, re.findall("[0-9]+", cell)[:2])) for cell in doubtful}) > 1:
        problem = f"both {doubtful[0]!r} and {doubtful[-1]!r} may be {wanted}: write YYYY-MM-DD"
        raise ConfigError(places[doubtful[-1]], problem, str(wanted))
    chosen = set(cells)
    kept = [line for line in lines if line.date in chosen]
    if len(kept) < len(lines):
        warn(f"{path.name}: skipped the lines of other dates ({len(lines) - len(kept):,})")
    return wanted, kept


def _only_date(readings: Mapping[str, set[date]], places: Mapping[str, str]) -> date:
    first = next(iter(readings))
    common = readings[first]
    for cell, dates in readings.items():
        if not (common := common & dates):
            problem = f"{cell!r} follows {first!r}: name the date that is to be reconciled"
            raise ConfigError(places[cell], problem, first)
    if len(common) > 1:
        one, other = sorted(common)
        problem = f"{first!r} may be {one} or {other}: name the date of the statement"
        raise ConfigError(places[first], problem, str(one))
    return next(iter(common))


# --- balances -------------------------------------------------------------------------------------


def _by_account_and_asset(
    path: Path, lines: list[Line], known: Names, warn: Warn
) -> dict[Key, list[Line]]:
    """Cash in the base currency repeats the other lines of cash, and counts only without them."""
    groups: defaultdict[Key, list[Line]] = defaultdict(list)
    currencies: dict[str, str] = {}
    named = [(line, *known.asset_of(line)) for line in lines]
    in_use = {currency for line, asset, currency in named if currency and line.amount(asset)}
    in_use = in_use or {min((each[2] for each in named if each[2]), default="")}
    for line, asset, currency in sorted(named, key=lambda each: each[0].is_in_base_currency):
        if currency and currency not in in_use:
            continue  # an empty balance in another currency
        if line.is_in_base_currency and (line.account, asset) in groups:
            continue
        if currency:
            currencies.setdefault(currency, line.place)
        if len(currencies) > 1:
            first = " in ".join(next(iter(currencies.items())))
            problem = f"has cash in {currency}, after {first}. An exchange has one currency"
            raise ConfigError(line.place, f"{problem}: remove the lines in the other currency")
        groups[line.account, asset].append(line)
    for currency in currencies.keys() - {"USD"}:
        warn(f"{path.name} has cash in {currency}, which is compared with the ledger unconverted")
    return groups


def _sum_of(key: Key, lines: list[Line], adds_lines: bool, warn: Warn) -> Decimal:
    """The balance that the lines of one account and asset state."""
    what = f"{key[0]} in {key[1] or 'cash'}"
    amounts = {line: line.amount(key[1]) for line in lines}
    first, *others = lines = [line for line in lines if amounts[line] or _is_level(line)] or lines
    if other := next((line for line in others if line.table is not first.table), None):
        problem = (
            f"has a balance of {what}, and so has {first.table}: choose the tables to use with "
            f"--table {first.table.number} or --table {other.table.number}"
        )
        raise ConfigError(other.place, problem)
    parts = [line for line in amounts if not line.is_sweep]
    if len(parts) > 1 and not first.table.has(*QUANTITIES):
        problem = (
            f"is a second balance of {what}, and running balances must not be added: keep one line "
            "with the closing balance"
        )
        raise ConfigError(parts[1].place, problem)
    lots = [line for line in lines if _is_lot(line)]
    sums = [line for line in lines if not _is_lot(line)]
    of_lots, of_sums = (sum((amounts[line] for line in each), Decimal(0)) for each in (lots, sums))
    is_marked = any(map(_is_level, sums))
    if lots and sums and (is_marked or (of_lots == of_sums and not adds_lines)):
        if of_lots != of_sums:
            problem = f"has {of_sums} for {what}, and its lots {of_lots}: remove the wrong lines"
            raise ConfigError(sums[0].place, problem)
        lines, lots = sums, []
    total = sum((amounts[line] for line in lines), Decimal(0))
    if len(lines) > 1 and total:
        are_lots = len({(each.tax_lot or each.place) for each in lots}) == len(lines)
        are_apart = len({each.subaccount for each in lines} - {""}) == len(lines)
        doubtful = next((line for line in lines if 2 * amounts[line] == total), None)
        if doubtful is not None and not (adds_lines or are_lots or are_apart):
            problem = (
                f"has as much of {what} as the other lines together, so it may be their sum or a "
                "copy: remove that line, or say with --add-lines that each line is a lot of its own"
            )
            raise ConfigError(doubtful.place, problem)
        later = several([line.place.rpartition(", ")[2] for line in lines[1:]])
        warn(f"{lines[0].place}: {later}: added to this line of {what}")
    return total


def _is_level(line: Line) -> bool:
    return line.level in _SUMS


def _is_lot(line: Line) -> bool:
    return not _is_level(line) and (line.level == "lot" or line.tax_lot not in _NO_SINGLE_LOT)
