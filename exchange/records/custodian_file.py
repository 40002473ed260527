"""Reads the statement of a custodian or a bank from a CSV file. See docs/reconciliation.md."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import astuple, dataclass, fields
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Final

from exchange.config.csv_dates import IN_A_TEXT, readings_of
from exchange.config.csv_file import (
    BALANCE,
    COLUMN_OPTION,
    Member,
    Sheet,
    Warn,
    read_csv_members,
    read_sheet,
)
from exchange.config.csv_numbers import CURRENCY_CODES
from exchange.config.file import read_table
from exchange.config.keys import LABEL, ConfigError, Kind, matching, several
from oms.settlement_dates import as_date, as_number
from posttrade.clearing.ledger import CASH
from posttrade.reconciliation.comparison import Statement

_EXAMPLE: Final = "2027-01-05,ACC1,AAPL,100"
_FILE_EXAMPLE: Final = f'a first line "date,account,asset,quantity", then "{_EXAMPLE}"'
_ASSETS: Final = ("asset", "isin", "cusip")
_QUANTITIES: Final = ("settled_quantity", "quantity")
_UNIT: Final = 10_000
_HIGHEST: Final = 10**18
_SIGNS: Final = {
    **dict.fromkeys(("c", "cr", "crdt", "credit", "l", "long", "+"), 1),
    **dict.fromkeys(("d", "dr", "db", "dbit", "debit", "s", "shor", "short", "-"), -1),
}
_SIGN: Final = Kind(
    matching(f"(?i){'|'.join(map(re.escape, _SIGNS))}", lambda text: _SIGNS[text.casefold()]),
    "credit, debit, long or short, or one of C, D, CR, DR, L and S",
    "CR",
)
_CASH: Final = re.compile(r"(?:([A-Z]{3}) )?\$?CASH(?:[ _:-]\(?([A-Z]{3})\)?)?")
_SUM: Final = r"(?:(?:grand |sub[- ]?|account )?totals?|sum|summe|gesamt)"
_TOTAL: Final = re.compile(rf"{_SUM}\b:?(?: for| of)?(?: account)? ?(.*?):?|(.*) {_SUM}:?")
"""In small letters. The group that matches has the name of what is summed."""
_DATE_IN_TITLE: Final = re.compile(
    r"(?:\b(?:(as[ -](?:of|at))|(print|printed|generated|created|run))\b\D{0,12}?)?"
    f"({IN_A_TEXT})"
)


@dataclass(frozen=True, slots=True)
class BalanceRow:
    """A line of a statement."""

    date: Annotated[str, LABEL] = ""
    account: Annotated[str, LABEL] = ""
    asset: Annotated[str, LABEL] = ""
    """A symbol, or CASH or a currency."""
    isin: Annotated[str, LABEL] = ""
    cusip: Annotated[str, LABEL] = ""
    quantity: Annotated[Decimal | None, BALANCE] = None
    """Shares, or cash in currency."""
    settled_quantity: Annotated[Decimal | None, BALANCE] = None
    balance: Annotated[Decimal | None, BALANCE] = None
    """Cash. In a file without quantities also shares."""
    currency: Annotated[str, LABEL] = ""
    sign: Annotated[int | None, _SIGN] = None
    side: Annotated[int | None, _SIGN] = None
    """A file may have one column for the sign of cash, and another for that of shares."""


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
    on_date: int = 0,
    names: Mapping[str, str] | None = None,
    isins_on: Callable[[int], Mapping[str, str]] = lambda date: {},
    columns: Sequence[str] = (),
    warn: Warn = lambda sentence: None,
) -> Statement:
    """Read a whole file, or raise ConfigError for its first wrong line.

    `symbols` are the exchange's instruments; one of them may be called CASH or USD. A name that
    differs from one of `accounts` only by case is that account. `on_date` is the date that the
    operator has named: it selects the lines of a file with several dates.
    `names` gives the symbol for what the file calls an asset. It goes before `isins_on`, which
    gives the symbol of each ISIN that the exchange knows on a date.
    """
    sheet = read_sheet(
        path, BalanceRow, "account", columns, warn, example=_FILE_EXAMPLE, is_report=True
    )
    _check_for_unread_signs(path, sheet)
    symbols, exact = frozenset(symbols), {name: name for name in accounts}
    known = {name.casefold(): name for name in exact}
    filled = {key for _, table in sheet.members for key in table}
    has_assets = not filled.isdisjoint(_ASSETS)
    shares_key = next((key for key in _QUANTITIES if key in filled), "balance")
    if not has_assets and shares_key != "balance":
        problem = (
            "has quantities, but names no asset: choose the column with --column asset=HEADING, "
            "or with --column balance=HEADING if they are cash"
        )
        raise ConfigError(str(path), problem, _EXAMPLE)
    rows = {
        place: read_table(place, BalanceRow, table)
        for place, table in _without_totals(sheet, has_assets, known, symbols, warn)
    }
    if not rows or shares_key not in filled:
        problem = (
            "has no quantity and no closing balance of an account: check its lines, or "
            "choose the column with --column balance=HEADING"
        )
        raise ConfigError(str(path), problem, _EXAMPLE)
    day, rows = _of_one_date(path, rows, on_date, warn)
    if other := _other_date_in(sheet.titles, as_date(day)):
        warn(
            f"{path.name}: the title has the date {other}, but the balances are compared with "
            f"those of {as_date(day)}: check the date"
        )
    names = {**isins_on(day), **(names or {})}
    balances: Counter[tuple[str, str]] = Counter()
    currencies: dict[str, str] = {}
    repeated = []
    for place, row in rows.items():
        if not row.account:
            raise ConfigError(place, "has no account: fill it in on each line", _EXAMPLE)
        if has_assets and not (row.asset or row.isin or row.cusip or row.currency):
            raise ConfigError(place, "has no asset: write a symbol, or CASH", _EXAMPLE)
        asset, currency = _asset_of(row, symbols, names)
        if currency and currencies.setdefault(currency, place) and len(currencies) > 1:
            first = " in ".join(next(iter(currencies.items())))
            problem = f"has cash in {currency}, after {first}. An exchange has one currency"
            raise ConfigError(place, f"{problem}: remove the lines of the other", _EXAMPLE)
        key = exact.get(row.account) or known.get(row.account.casefold(), row.account), asset
        if key in balances and shares_key == "balance":
            problem = (
                f"is a second balance of {key[0]} in {asset or 'cash'}, and running balances must "
                "not be added: keep one line with the closing balance"
            )
            raise ConfigError(place, problem, _EXAMPLE)
        if key in balances:
            repeated.append(place.rpartition(", ")[2])
        balances[key] += _amount_of(place, row, asset, shares_key)
        if abs(balances[key]) > _HIGHEST:
            raise ConfigError(place, "makes a balance that no account can hold", _EXAMPLE)
    if repeated:
        warn(
            f"{path.name}: {several(repeated)}: added to an earlier line of that account and asset"
        )
    for currency in currencies.keys() - {"USD"}:
        warn(f"{path.name} has cash in {currency}, which is compared with the ledger unconverted")
    if not has_assets:
        warn(f"{path.name} has no column 'asset', so all its balances are cash")
    return Statement(day, dict(balances))


def _check_for_unread_signs(path: Path, sheet: Sheet) -> None:
    """Without its sign, a debit would agree with a credit. The words alone do not prove a sign:
    Short is also the holding period of a tax lot."""
    for heading, cells in sheet.unread.items():
        words = {cell.casefold() for cell in cells} - {""}
        negative = sorted(word for word in words if _SIGNS.get(word) == -1)
        has_only_signs = words <= _SIGNS.keys() and words != {"-"}
        if negative and (has_only_signs or not words.isdisjoint(("dbit", "debit", "short"))):
            read, skip = (COLUMN_OPTION.format(f"{key}={heading}") for key in ("sign", "skip"))
            problem = (
                f"the column {heading!r} has {negative[-1]!r}, which may be the sign of a balance: "
                f"read it with {read}, or leave it out with {skip}"
            )
            raise ConfigError(str(path), problem, _EXAMPLE)


def _other_date_in(titles: Sequence[str], day: date) -> str:
    """The date that the titles give the balances, unless it may be `day`. One behind "as of" goes
    first, and that of the printing does not count."""
    found = [
        (as_of, text)
        for as_of, printed, text in _DATE_IN_TITLE.findall("\n".join(titles).casefold())
        if not printed and readings_of(text)
    ]
    texts: list[str] = [text for as_of, text in found if as_of] or [text for _, text in found]
    return texts[-1] if texts and not any(day in readings_of(text) for text in texts) else ""


def _summed(text: str) -> str | None:
    """The name in the label of a sum, such as "acc4" for "ACC4 Total". None for other texts."""
    found = _TOTAL.fullmatch(text.casefold().strip("* "))
    return (found[1] or found[2] or "").strip("- ") if found else None


def _without_totals(
    sheet: Sheet, has_assets: bool, accounts: Collection[str], symbols: Collection[str], warn: Warn
) -> list[Member]:
    """In a line that has an account and an asset, the label of a sum is only that word, perhaps
    with a known name: "Total Return Fund" is an account. `accounts` are in small letters."""
    of_file = (table.get("account", "") for _, table in sheet.members)
    names = {"", *accounts, *map(str.casefold, (*symbols, *of_file))}
    kept = []
    for index, (place, table) in enumerate(sheet.members):
        account = table.get("account", "")
        labels = [table.get("date", ""), "" if account.casefold() in accounts else account]
        assets = [table[key] for key in _ASSETS if key in table]
        is_whole = account and (assets or not has_assets)
        # One word in capitals may be a symbol.
        labels += (each for each in assets if not (is_whole and each.isupper() and each.isalpha()))
        summed = {_summed(label) for label in labels} - {None}
        if not is_whole:
            summed |= names & {_summed(cells[index]) for cells in sheet.unread.values()}
        if summed and (not is_whole or summed & names):
            warn(f"{place}: skipped a line of sums")
        else:
            kept.append((place, table))
    return kept


def _of_one_date(
    path: Path, rows: dict[str, BalanceRow], on_date: int, warn: Warn
) -> tuple[int, dict[str, BalanceRow]]:
    wanted = as_date(on_date) if on_date else None
    if not any(row.date for row in rows.values()):
        if wanted is None:
            raise ConfigError(str(path), "has no dates: name the date of the statement", _EXAMPLE)
        return on_date, rows
    readings: dict[str, set[date]] = {}
    places: dict[str, str] = {}
    for place, row in rows.items():
        if row.date not in readings:
            readings[row.date], places[row.date] = readings_of(row.date), f"{place}.date"
            if not readings[row.date]:
                raise ConfigError(places[row.date], f"{row.date!r} is no date", "2027-01-05")
    if wanted is None:
        wanted = _only_date(readings, places)
    cells = [cell for cell, dates in readings.items() if wanted in dates]
    if not cells:
        problem = f"has no line of {wanted}, only of {several(list(readings))}: check the date"
        raise ConfigError(str(path), problem, _EXAMPLE)
    doubtful = [cell for cell in cells if len(readings[cell]) > 1]
    if len({tuple(map(int, re.findall("[0-9]+", cell)[:2])) for cell in doubtful}) > 1:
        problem = f"both {doubtful[0]!r} and {doubtful[-1]!r} may be {wanted}: write YYYY-MM-DD"
        raise ConfigError(places[doubtful[-1]], problem, str(wanted))
    chosen = set(cells)
    kept = {place: row for place, row in rows.items() if row.date in chosen}
    if len(kept) < len(rows):
        warn(f"{path.name}: skipped the lines of other dates ({len(rows) - len(kept):,})")
    return as_number(wanted), kept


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


def _asset_of(
    row: BalanceRow, symbols: Collection[str], names: Mapping[str, str]
) -> tuple[str, str]:
    """The asset, and the currency of cash if the line has one."""
    given = [each for each in (row.asset, row.isin, row.cusip) if each] or [""]
    spellings = (*given, *map(str.upper, given))
    name = next((names[each] for each in spellings if each in names), given[0])
    for spelling in (name, name.upper()):
        if spelling in symbols:
            return spelling, ""
    if name.upper() in CURRENCY_CODES:
        return CASH, name.upper()
    if found := _CASH.fullmatch(name.upper() or "CASH"):
        return CASH, found[1] or found[2] or row.currency.upper()
    return name, ""


def _amount_of(place: str, row: BalanceRow, asset: str, shares_key: str) -> int:
    """Beside a quantity of shares, the column `balance` has their value."""
    key = "balance" if asset == CASH and row.balance is not None else shares_key
    number: Decimal | None = getattr(row, key)
    if (quantity := getattr(row, shares_key)) and quantity != number:
        problem = (
            f"has the quantity {quantity} and the balance {number}, and either may be the cash"
        )
        raise ConfigError(place, f"{problem}: leave one out with --column skip=HEADING", _EXAMPLE)
    place = f"{place}.{key}"
    if number is None:
        raise ConfigError(place, "is missing: each line needs a quantity or a balance", "100")
    if row.sign and row.side and row.sign != row.side:
        problem = "has two signs that differ: leave one out with --column skip=HEADING"
        raise ConfigError(place, problem, "100")
    sign = row.sign or row.side
    if sign == 1 and number < 0:
        raise ConfigError(place, f"{number} is marked as a credit or as long", "100")
    units = (-abs(number) if sign == -1 else number) * (_UNIT if asset == CASH else 1)
    if units != int(units):
        problem = "has more than four decimals" if asset == CASH else f"is a fraction of {asset}"
        raise ConfigError(place, f"{number} {problem}, which no account can hold", "100")
    return int(units)
