"""Reads the lines of a custodian's tables: their names, numbers and signs. Lines of sums and of
pending activity are left out. See docs/records/reconciliation.md."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path
from typing import Final

from replicated_exchange.exchange.config.csv_columns import spelled, unspaced
from replicated_exchange.exchange.config.csv_file import COLUMN_OPTION, Row, Warn
from replicated_exchange.exchange.config.csv_numbers import (
    CURRENCY_CODES,
    Notation,
    Number,
    Unit,
    number_in,
)
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.keys import LABEL
from replicated_exchange.exchange.config.text_file import UNREADABLE
from replicated_exchange.exchange.records.custodian_tables import (
    ASSETS,
    BALANCES,
    MOVEMENTS,
    QUANTITIES,
    Table,
)
from replicated_exchange.posttrade.clearing.ledger import CASH

_SIGNS: Final = {
    **dict.fromkeys(("c", "cr", "crdt", "credit", "l", "long", "+"), 1),
    **dict.fromkeys(("d", "dr", "db", "dbit", "debit", "s", "shor", "short", "-"), -1),
}
_EMPTY: Final = ("", "--", "---", "null")
_NOT_APPLICABLE: Final = ("n/a", "na")
"""Only a line of cash may have this for a number."""
_NUMBER: Final = re.compile(r"-?[0-9]{1,14}(\.[0-9]{1,14})?")
_NOTHING: Final = re.compile(r"\$?0([.,]0+)?")
_WITH_CENTS: Final = re.compile(r"[.,][0-9]{2}\)?$")
_CASH: Final = re.compile(
    r"(?:([A-Z]{3}) )?\$?CASH(?:[ _:-]\(?([A-Z]{3})\)?| BALANCE| (?:&|AND) (?:CASH|MONEY) \w+)?"
)
_SWEEP: Final = re.compile(r"money (market|mkt)|\bsweep|settlement fund", re.IGNORECASE)
_PENDING: Final = re.compile(r"pending( activity| transactions?)?", re.IGNORECASE)
_TYPE_HEADINGS: Final = ("type", "accounttype", "accttype", "subaccount", "subaccounttype")
_SUBACCOUNTS: Final = ("cash", "margin", "short")
"""A broker keeps these parts of an account apart, each with its own line for an instrument."""
_BASE_CURRENCY: Final = ("base_summary", "base_currency_summary")
_SUM: Final = r"(?:(?:grand |sub[- ]?|account |positions |portfolio )?totals?|sum|summe|gesamt)"
_TOTAL: Final = re.compile(rf"{_SUM}\b:?(?: for| of)?(?: account)? ?(.*?):?|(.*) {_SUM}:?")
"""In small letters. The group that matches has the name of what is summed."""


@dataclass(slots=True, eq=False)
class Line:
    """A line with a balance or a movement. `names` are those of its asset, the best first."""

    place: str
    table: Table
    account: str
    date: str
    names: tuple[str, ...]
    currency: str
    level: str
    tax_lot: str
    is_in_base_currency: bool
    is_sweep: bool = False
    sign: int = 0
    subaccount: str = ""
    numbers: dict[str, Decimal] = field(default_factory=dict)

    @property
    def moved(self) -> Decimal:
        """The change of the balance, in a table of movements."""
        movement, debit, credit = (self.numbers.get(key, Decimal(0)) for key in MOVEMENTS)
        if movement and self.sign and not self._has_sign_of_balance:
            return self.sign * abs(movement)
        return movement or abs(credit) - abs(debit)

    @property
    def _has_sign_of_balance(self) -> bool:
        """Among movements, a sign is that of the balance only if it directly follows it."""
        places = self.table.places
        return not self.table.has_movements or places.get("sign") == places["balance"] + 1

    def amount(self, asset: str) -> Decimal:
        """Beside a quantity of shares, the other columns have their value. Raises ConfigError."""
        key = next((key for key in QUANTITIES if key in self.table.places), "balance")
        number = self.numbers.get(key)
        if asset == CASH:
            is_converted = not CURRENCY_CODES.isdisjoint({self.currency, *self.names} - {"USD"})
            keys = ["balance"] if number and is_converted else ["balance", "market_value"]
            other = next((each for each in keys if each in self.numbers), key)
            if number and key != "balance" and round(number - self.numbers[other], 2):
                problem = (
                    f"has the quantity {number} and the balance {self.numbers[other]}, and either "
                    "may be the cash: leave one out with --column skip=HEADING"
                )
                raise ConfigError(self.place, problem)
            if not number or other == "balance":
                key, number = other, self.numbers.get(other)
        if number is None:
            problem = "is missing: each line needs a quantity or a balance"
            raise ConfigError(f"{self.place}.{key}", problem, "100")
        sign = self.sign * self._has_sign_of_balance
        if sign == 1 and number < 0:
            problem = f"{number} is marked as a credit or as long"
            raise ConfigError(f"{self.place}.{key}", problem, "100")
        return -abs(number) if sign == -1 else number


class Names:
    """The exchange's accounts and symbols. `assets` gives the symbol for another party's name."""

    def __init__(
        self, accounts: Iterable[str], symbols: Collection[str], assets: Mapping[str, str]
    ) -> None:
        self.accounts, self.symbols, self.assets = frozenset(accounts), frozenset(symbols), assets
        self.folded = {name.casefold(): name for name in sorted(self.accounts)}

    def account(self, name: str) -> str:
        return name if name in self.accounts else self.folded.get(name.casefold(), name)

    def accounts_in(self, titles: Sequence[str]) -> set[str]:
        """Those that are whole words of the titles. A number in a date or a time is none."""
        text = "\n".join(titles)
        return {
            name
            for name in self.accounts
            if name in text and re.search(rf"(?<![\w/:-]){re.escape(name)}(?![\w/-]|:\d)", text)
        }

    def asset_of(self, line: Line) -> tuple[str, str]:
        """The asset, and the currency of cash if the line has one."""
        given = line.names or ("",)
        spellings = (*given, *map(str.upper, given))
        name = next((self.assets[each] for each in spellings if each in self.assets), given[0])
        for spelling in (name, name.upper()):
            if spelling in self.symbols:
                return spelling, ""
        if name.upper() in CURRENCY_CODES:
            return CASH, name.upper()
        if found := _CASH.fullmatch(name.upper() or "CASH"):
            return CASH, found[1] or found[2] or line.currency
        return (CASH, line.currency) if line.is_sweep else (name, "")


def read_lines(
    path: Path, tables: Sequence[Table], delimiter: str, known: Names, warn: Warn
) -> list[Line]:
    """The file has one decimal mark, which all its tables help to find. Raises ConfigError."""
    lines: list[Line] = []
    numbers: list[tuple[Line, str, Number]] = []
    values: list[Number] = []
    rows: dict[Line, Row] = {}
    for table in tables:
        _drop_empty_columns(path, table)
        types = [at for heading, at in table.unread.items() if unspaced(heading) in _TYPE_HEADINGS]
        for place, row, cells in _without_sums(path, table, known, warn):
            line = _line_of(place, table, cells, known)
            words = (row.cell(at).casefold() for at in types)
            line.subaccount = next((each for each in words if each in _SUBACCOUNTS), "")
            lines.append(line)
            rows[line], is_cash = row, known.asset_of(line)[0] == CASH
            for key in (*QUANTITIES, *BALANCES, *MOVEMENTS, "market_value"):
                if key not in cells or (is_cash and cells[key].casefold() in _NOT_APPLICABLE):
                    continue
                number = number_in(f"{place}.{key}", cells[key], Unit.BALANCE)
                if key != "market_value" or (is_cash and table.has(*ASSETS)):
                    numbers.append((line, key, number))
                elif _WITH_CENTS.search(number.cell):
                    values.append(number._replace(currency=""))
    if not lines:
        raise ConfigError(str(path), "has no balance of an account: check its lines")
    notation = Notation([*(number for _, _, number in numbers), *values], delimiter)
    for line, key, number in numbers:
        if not _NUMBER.fullmatch(text := notation.plain(number) or ""):
            problem = f"{number.cell!r} is not a number of up to 14 digits"
            raise ConfigError(number.place, problem, "-1250.50")
        line.numbers[key] = Decimal(text)
    for sentence in notation.warnings.values():
        warn(sentence if sentence.startswith(path.name) else f"{path.name}: {sentence}")
    for line in lines:
        if line.is_sweep:
            warn(f"{line.place}: {line.names[0]} is a money market sweep, and counts as cash")
    for table in tables:
        if not table.has_movements:
            _check_for_unread_signs(
                path, table, {k: v for k, v in rows.items() if k.table is table}
            )
    return lines


def _drop_empty_columns(path: Path, table: Table) -> None:
    """Settled cash is read in place of a balance."""
    places = table.places
    for key in (*ASSETS, *QUANTITIES, "settled_cash"):
        if key in places and all(row.cell(places[key]) in _EMPTY for row in table.rows):
            del places[key]
    if "settled_cash" in places:
        places["balance"] = places.pop("settled_cash")
    if table.has_movements:
        places.setdefault("balance", len(table.header.cells))
    elif table.has(*QUANTITIES) and not table.has(*ASSETS):
        problem = (
            "has quantities, but names no asset: choose the column with --column asset=HEADING, "
            "or with --column balance=HEADING if they are cash. --table chooses other tables"
        )
        raise ConfigError(f"{path.name}, line {table.header.line}", problem)


def _summed(text: str) -> str | None:
    """The name in the label of a sum, such as "acc4" for "ACC4 Total". None for other texts."""
    found = _TOTAL.fullmatch(text.casefold().strip("* "))
    return (found[1] or found[2] or "").strip("- ") if found else None


def _without_sums(
    path: Path, table: Table, known: Names, warn: Warn
) -> Iterator[tuple[str, Row, dict[str, str]]]:
    """The place, the row and the filled cells of each line. In a line that has an account and an
    asset, the label of a sum is only that word, perhaps with a known name: "Total Return Fund" is
    an account."""
    places = table.places
    of_file = (row.cell(places["account"]) for row in table.rows if "account" in places)
    names = {"", *known.folded, *map(str.casefold, (*known.symbols, *of_file))}
    texts = [*table.unread.values(), *(places[k] for k in ("description", "level") if k in places)]
    for row in table.rows:
        place = f"{path.name}, line {row.line}"
        cells = {key: row.cell(at) for key, at in places.items() if row.cell(at) not in _EMPTY}
        account = cells.get("account", "")
        labels = [cells.get("date", ""), "" if account.casefold() in known.folded else account]
        assets = [cells[key] for key in ASSETS if key in cells]
        has_account = account or (not table.has("account") and (assets or "date" in cells))
        is_whole = has_account and (assets or not table.has(*ASSETS))
        # One word in capitals may be a symbol.
        may_be_symbol = is_whole and not cells.keys().isdisjoint((*QUANTITIES, "balance"))
        labels += (x for x in assets if not (may_be_symbol and x.isupper() and x.isalpha()))
        summed = {_summed(label) for label in labels} - {None}
        if not is_whole:
            summed |= names & {_summed(row.cell(at)) for at in texts}
        name = assets[0] if assets else cells.get("description", "")
        if summed and (not is_whole or summed & names):
            warn(f"{place}: skipped a line of totals")
        elif _PENDING.fullmatch(name) and name not in known.symbols and table.has(*ASSETS):
            warn(f"{place}: skipped the pending activity, which has not settled")
        else:
            yield place, row, cells


def _line_of(place: str, table: Table, cells: Mapping[str, str], known: Names) -> Line:
    currency, description = cells.get("currency", ""), cells.get("description", "")
    texts = {key: cells[key] for key in ("account", *ASSETS, "currency", "date") if key in cells}
    if table.has(*ASSETS) and cells.keys().isdisjoint((*ASSETS, "currency")):
        if not description:
            raise ConfigError(place, "has no asset: write a symbol, or CASH")
        texts["asset"] = description
    for key, text in texts.items():
        if UNREADABLE in text:
            problem = f"{text!r} is not UTF-8; save the file as UTF-8 in your editor"
            raise ConfigError(f"{place}.{key}", problem)
        texts[key] = LABEL.value_of(f"{place}.{key}", text)
    is_base = spelled(currency) in _BASE_CURRENCY
    names = tuple(texts[key] for key in ASSETS if key in texts)
    level, lot = (cells.get(key, "").casefold() for key in ("level", "tax_lot"))
    whose = place, table, texts.get("account", ""), texts.get("date", "")
    line = Line(*whose, names, "" if is_base else currency.upper(), level, lot, is_base)
    if (asset := known.asset_of(line)[0]) != CASH and asset not in known.symbols:
        line.is_sweep = _is_sweep(asset, description, cells)
        if _NOTHING.fullmatch(cells.get("market_value", "")):  # a part of the account not in use
            line.numbers["quantity"] = Decimal(0)
    line.sign = _sign_of(place, cells)
    return line


def _is_sweep(name: str, description: str, cells: Mapping[str, str]) -> bool:
    """Brokers mark the fund that holds the cash with two stars, or give it the price 1.00."""
    quantity, value = (
        re.sub(r"\D", "", cells.get(key, "")).strip("0") for key in ("quantity", "market_value")
    )
    is_at_par = not quantity or quantity == value
    return is_at_par and (name.endswith("**") or _SWEEP.search(f"{name} {description}") is not None)


def _sign_of(place: str, cells: Mapping[str, str]) -> int:
    """A file may have one column for the sign of cash, and another for that of shares."""
    signs = set()
    for key in ("sign", "side"):
        if key in cells and cells[key].casefold() not in _SIGNS:
            problem = f"{cells[key]!r} is not credit, debit, long or short, or C, D, CR, DR, L or S"
            raise ConfigError(f"{place}.{key}", problem, "CR")
        signs |= {_SIGNS[cells[key].casefold()]} if key in cells else set()
    if len(signs) > 1:
        problem = "has two signs that differ: leave one out with --column skip=HEADING"
        raise ConfigError(place, problem, "100")
    return sum(signs)


def _check_for_unread_signs(path: Path, table: Table, rows: Mapping[Line, Row]) -> None:
    """Without its sign, a debit would agree with a credit. The words alone do not prove a sign:
    Short is also the holding period of a tax lot. A number below 0 needs none."""
    unsigned = [row for line, row in rows.items() if min(line.numbers.values(), default=0) >= 0]
    described = [table.places[key] for key in ("description", "level") if key in table.places]
    for at in sorted((*table.unread.values(), *described)):
        heading = table.header.cells[at]
        words = {row.cell(at).casefold() for row in rows.values()} - {""}
        negative = sorted(w for row in unsigned if _SIGNS.get(w := row.cell(at).casefold()) == -1)
        has_only_signs = words <= _SIGNS.keys() and words != {"-"} and spelled(heading) != "ratings"
        if negative and (has_only_signs or not words.isdisjoint(("dbit", "debit", "short"))):
            read, skip = (COLUMN_OPTION.format(f"{key}={heading}") for key in ("sign", "skip"))
            problem = (
                f"the column {heading!r} has {negative[-1]!r}, which may be the sign of a balance: "
                f"read it with {read}, or leave it out with {skip}"
            )
            raise ConfigError(str(path), problem)
