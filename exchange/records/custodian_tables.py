"""Finds the tables in the download of a custodian or a bank. See docs/records/reconciliation.md.

A download may have titles, page headers, footers and several tables. This module says which lines
belong to which table, which columns it has, and whether it lists balances or movements.
"""

from __future__ import annotations

import contextlib
import csv
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice, pairwise
from pathlib import Path
from typing import Final

from replicated_exchange.exchange.config.csv_columns import (
    SKIP,
    HeaderError,
    candidates,
    chosen_columns,
    places_of_keys,
    spelled,
    unspaced,
)
from replicated_exchange.exchange.config.csv_dates import readings_of
from replicated_exchange.exchange.config.csv_file import (
    COLUMN_OPTION,
    COLUMNS_MAX,
    DELIMITERS,
    SENTENCE,
    Row,
    Warn,
    column_notes,
    has_data,
    row_problem,
    rows_in,
)
from replicated_exchange.exchange.config.errors import ConfigError, several
from replicated_exchange.exchange.config.text_file import read_text_file

_FILE_EXAMPLE: Final = 'a first line "date,account,asset,quantity", then "2027-01-05,ACC1,AAPL,100"'
ASSETS: Final = ("asset", "isin", "cusip")
QUANTITIES: Final = ("settled_quantity", "quantity")
BALANCES: Final = ("settled_cash", "balance")
MOVEMENTS: Final = ("movement", "debit", "credit")
_AMOUNTS: Final = (*QUANTITIES, *BALANCES, *MOVEMENTS)
_HINTS: Final = ("market_value", "description", "level", "tax_lot")
_KEYS: Final = (
    *("date", "posting_date", "account", *ASSETS, *_AMOUNTS),
    *("currency", "sign", "side", *_HINTS),
)
_OF_MOVEMENTS: Final = frozenset(
    """
    action activitydate activitytype buy/sell bookingdate netamount postdate posteddate postingdate
    principalamount proceeds tradeid transactiondate transactiondescription transactionid
    transactiontype transcode
    """.split()  # noqa: SIM905
)
"""Headings, without their blanks, that only a list of movements has."""
_BESIDE_A_BALANCE: Final = ("accountname", "name", "bank", "bankname", "iban", "openingbalance")
_HEADER_WITHIN: Final = 200
_NUMBER: Final = re.compile(r"[^\w]{0,4}(?:[A-Z]{3} ?)?\d[\d\W]*(?:[A-Z]{2,3})?")
"""Also a date or a time."""
_PAGE: Final = re.compile(r"\bpage:? ?\d+( ?(of|/) ?\d+)?|\(?\bcontinued\b\)?", re.IGNORECASE)
_LONG_SENTENCE: Final = re.compile(r"(\S+ ){5}")
_FRAMES: Final = ("BOF", "BOA", "BOS", "EOS", "EOA", "EOF")
"""The lines with which a Flex query may start and end its file, accounts and sections."""
_SECTION_LINES: Final = ("header", "data")
_ENDING_CASH: Final = ("ending settled cash", "ending cash")


@dataclass(slots=True)
class Table:
    """`titles` are the lines of text above the header. `places` has the column of each key that is
    read, and `unread` that of each heading which is neither read nor left out by the user."""

    header: Row
    titles: list[str]
    rows: list[Row] = field(default_factory=list)
    number: int = 0
    places: dict[str, int] = field(default_factory=dict)
    unread: dict[str, int] = field(default_factory=dict)
    has_movements: bool = False

    def __str__(self) -> str:
        return f"table {self.number} (line {self.header.line})"

    def has(self, *keys: str) -> bool:
        return not self.places.keys().isdisjoint(keys)


def read_tables(
    path: Path, columns: Sequence[str], numbers: Collection[int], warn: Warn
) -> tuple[list[Table], str]:
    """The tables that have balances, and the delimiter. `columns` are the user's choices, each
    KEY=HEADING, and `numbers` select tables. Raises ConfigError."""
    text = read_text_file(path, _FILE_EXAMPLE, is_lenient=True)

    def note(sentence: str) -> None:
        warn(f"{path.name}: {sentence}")

    try:
        chosen = chosen_columns(columns, _KEYS)
        delimiter = max(DELIMITERS, key=lambda each: _most_keys(text, each, chosen))
        rows = [row for row in rows_in(text, delimiter) if has_data(row)]
        kinds = [row.cell(1).casefold() for row in rows[:_HEADER_WITHIN]]
        tables = (
            _sections(rows, note)
            if _SECTION_LINES in pairwise(kinds)
            else _divide(rows, chosen, note)
        )
        _check_choices(tables, chosen, numbers)
    except csv.Error as error:
        raise ConfigError(str(path), f"is not a CSV file ({error})", _FILE_EXAMPLE) from error
    except HeaderError as error:
        raise ConfigError(str(path), str(error), _FILE_EXAMPLE) from error
    kept, lacks = [], []
    for number, table in enumerate(tables, 1):
        table.number, where = number, f"{path.name}, line {table.header.line}"
        if numbers and number not in numbers:
            continue
        try:
            lack = _find_columns(table, chosen, note)
        except HeaderError as error:
            raise ConfigError(where, str(error)) from error
        if lack:
            lacks.append((table, where, lack))
        else:
            kept.append(table)
    for table, where, lack in lacks:
        if not kept:
            raise ConfigError(where, lack)
        note(f"skipped {table}, which {lack.partition(':')[0]}")
    for table in kept:
        skipped = set(range(len(table.header.cells))) - set(table.places.values())
        for row in table.rows:
            if fault := row_problem(table.header.cells, row.cells, skipped, delimiter):
                raise ConfigError(f"{path.name}, line {row.line}", fault)
    notes = (column_notes(each.header.cells, each.places, each.rows) for each in kept)
    for sentence in dict.fromkeys(sentence for each in notes for sentence in each):
        note(sentence)
    return kept, delimiter


def _check_choices(
    tables: list[Table], chosen: Mapping[str, str], numbers: Collection[int]
) -> None:
    if not tables:
        raise HeaderError(
            "has no quantity and no closing balance below a header. Add a header, or name the "
            f"columns, as with {COLUMN_OPTION.format('quantity=HEADING')}"
        )
    headings = dict.fromkeys(cell for each in tables for cell in each.header.cells if cell)
    for heading in sorted(chosen.keys() - set(map(spelled, headings))):
        raise HeaderError(f"has no column {heading!r}, only {', '.join(headings)}")
    if max(numbers, default=0) > len(tables):
        raise HeaderError(f"has no table {max(numbers)}: the last one is {len(tables)}")


# --- lines ----------------------------------------------------------------------------------------


def _keys_in(row: Row, chosen: Mapping[str, str]) -> dict[str, list[int]]:
    """The columns that a line would have as a header. A line with a number is none."""
    if any(_NUMBER.fullmatch(cell) and spelled(cell) not in chosen for cell in row.cells):
        return {}
    return candidates(row.cells[:COLUMNS_MAX], _KEYS, chosen)


def _most_keys(text: str, delimiter: str, chosen: Mapping[str, str]) -> int:
    most = 0
    with contextlib.suppress(csv.Error):  # a quote may only make sense with another delimiter
        for row in islice(rows_in(text, delimiter), _HEADER_WITHIN):
            most = max(most, len(_keys_in(row, chosen)))
    return most


def _words(row: Row) -> str:
    return _PAGE.sub("", " ".join(filter(None, row.cells))).strip("- ")


def _divide(rows: list[Row], chosen: Mapping[str, str], note: Warn) -> list[Table]:
    """A header starts a table, unless it only repeats that of the previous page."""
    if rows and rows[0].cells[0] == _FRAMES[0]:
        rows = [row for row in rows if row.cells[0] not in _FRAMES]
    tables, amounts = [Table(Row(0, []), [])], list[int]()
    of_each_page, pages, previous = {""}, [], 0
    for row in rows:
        table, keys = tables[-1], _keys_in(row, chosen)
        follows_a_gap, previous = row.line > previous + 1, row.line
        if _is_header(row, keys, amounts, follows_a_gap=follows_a_gap):
            above = _take_texts(table, amounts)
            if not table.rows and row.cells != table.header.cells:
                above = [tables.pop().header, *above]
            elif not above and row.cells == table.header.cells:
                pages.append(row)
                continue
            titles = [*table.titles * (not table.rows), *filter(None, map(_words, above))]
            if not tables:
                of_each_page.update(titles)
            tables.append(Table(row, titles))
            amounts = [place for key in _AMOUNTS for place in keys.get(key, ())]
        elif amounts and _words(row) in of_each_page:
            pages.append(row)
        else:
            table.rows.append(row)
    if pages:
        note(f"skipped page headers and page numbers: {several([f'line {r.line}' for r in pages])}")
    if not tables[-1].header.line:
        return []
    texts = _take_texts(tables[-1], amounts)
    # A single word directly below the rows may be a line that was cut off.
    while texts and not SENTENCE.match(f"{texts[0].cells[0]} ") and amounts:
        if texts[0].line > (tables[-1].rows or [tables[-1].header])[-1].line + 1:
            break
        tables[-1].rows.append(texts.pop(0))
    if texts:
        note(f"skipped the footer from line {texts[0].line} on: {_words(texts[0])[:60]!r}")
    return [table for table in tables if table.rows]


def _is_header(row: Row, keys: Collection[str], amounts: list[int], *, follows_a_gap: bool) -> bool:
    """`amounts` are the columns of the numbers in the table above."""
    if len(row.cells) > COLUMNS_MAX and len(keys) > 1:
        raise HeaderError(f"has more than {COLUMNS_MAX:,} columns: remove those that are not read")
    telling = [key for key in keys if key not in _HINTS]
    if len(telling) > 1 or (not amounts and any(key in BALANCES for key in telling)):
        return True
    filled = [cell for cell in row.cells if cell]
    is_of_words = len(filled) > 2 and not any(re.search(r"\d|^\W*$|^n/a$", c, re.I) for c in filled)
    is_row = len(row.cells) > max(amounts, default=0) and not any(map(row.cell, amounts))
    is_other = is_of_words and not is_row and not _LONG_SENTENCE.match(filled[0])
    return bool(amounts) and follows_a_gap and is_other


def _take_texts(table: Table, amounts: list[int]) -> list[Row]:
    """Remove the last lines of a table that are text, and return them."""
    end = len(table.rows) if table.header.line else 0
    while end:
        row = table.rows[end - 1]
        first, *others = filter(None, row.cells)
        is_labelled = len(others) == 1 and first == row.cells[0] and re.search("[ :]", first)
        is_text = not others or is_labelled or _LONG_SENTENCE.match(first)
        has_amount = any(_NUMBER.fullmatch(row.cell(place)) for place in amounts)
        if not is_text or has_amount or (others and len(row.cells) == len(table.header.cells) == 2):
            break
        end -= 1
    texts, table.rows = table.rows[end:], table.rows[:end]
    return texts


def _sections(rows: list[Row], note: Warn) -> list[Table]:
    """An activity statement: each line starts with its section and with Header, Data or the like.
    Only its open positions and its ending cash are balances."""
    tables, facts, skipped = list[Table](), dict[str, str](), dict[str, None]()
    for name, table in _tables_of_sections(rows):
        if name.casefold() in ("statement", "account information"):
            facts |= {row.cell(0): row.cell(1) for row in table.rows}
            continue
        table.titles = [f"{key} {facts[key]}" for key in ("Period", "Account") if key in facts]
        if name.casefold().endswith("open positions"):
            table.rows = [row for row in table.rows if row.cell(0) != "Total"]
            last = tables[-1] if tables else None
            if last and last.header.cells == table.header.cells and last.titles == table.titles:
                last.rows += table.rows
            else:
                tables.append(table)
        elif name.casefold() == "cash report":
            items = {row.cell(0).casefold() for row in table.rows}
            item = next((each for each in _ENDING_CASH if each in items), _ENDING_CASH[0])
            ending = (row for row in table.rows if row.cell(0).casefold() == item)
            table.rows = [Row(row.line, row.cells[1:3]) for row in ending]
            table.header = Row(table.header.line, ["currency", "balance"])
            tables.append(table)
        else:
            skipped[name] = None
    if skipped:
        note(f"skipped the sections {several(list(skipped))}")
    return [table for table in tables if table.rows]


def _tables_of_sections(rows: Iterable[Row]) -> list[tuple[str, Table]]:
    found: list[tuple[str, Table]] = []
    for row in rows:
        if row.cell(1).casefold() == _SECTION_LINES[0]:
            found.append((row.cells[0], Table(Row(row.line, row.cells[2:]), [])))
        elif row.cell(1).casefold() == _SECTION_LINES[1]:
            if not found or row.cells[0].casefold() != found[-1][0].casefold():
                raise HeaderError(f"line {row.line} has no header: download the file again")
            found[-1][1].rows.append(Row(row.line, row.cells[2:]))
    return found


# --- columns --------------------------------------------------------------------------------------


def _find_columns(table: Table, choices: Mapping[str, str], note: Warn) -> str:
    """Fill in the columns of a table. Return why it has no balances, or "". Raises HeaderError."""
    header = table.header.cells
    names = [spelled(cell) for cell in header]
    chosen = {name: key for name, key in choices.items() if name in names}
    found = candidates(header, _KEYS, chosen)
    marks = [
        heading
        for heading, name in zip(header, names, strict=True)
        if unspaced(name) in _OF_MOVEMENTS and chosen.get(name) not in (SKIP, "tax_lot")
    ]
    has_assets, has_balance = (not found.keys().isdisjoint(each) for each in (ASSETS, BALANCES))
    moved = [header[found[key][0]] for key in MOVEMENTS if key in found]
    if has_balance and not (has_assets and "balance" in chosen.values()):
        marks += moved
    if marks and (has_assets or not has_balance):
        return (
            f"lists movements, as its column {marks[0]!r} shows, and they are never added up: "
            "download the positions, or the movements with a running balance. If these are "
            f"balances, leave that column out with {COLUMN_OPTION.format(f'skip={marks[0]}')}"
        )
    if found.keys().isdisjoint((*QUANTITIES, *BALANCES, "movement")):
        return (
            "has no quantity and no closing balance of an account: check its lines, or choose the "
            f"column with {COLUMN_OPTION.format('balance=HEADING')}"
        )
    written = {unspaced(name): name for name in names}
    if len(found.get("account", ())) > 1 and "accountname" in written:
        chosen[written["accountname"]] = SKIP
    if "posting_date" in found and "date" not in chosen.values():
        chosen |= {names[place]: SKIP for place in found.get("date", ())}
    elif "date" not in found and "transactiondate" in written:
        chosen.setdefault(written["transactiondate"], "date")
    # The other columns of a download are too many to be taken for misspellings.
    guarded = QUANTITIES if "quantity" in found else (*QUANTITIES, "balance") * (not marks)
    cells = [row.cells for row in table.rows]
    places = table.places = places_of_keys(header, cells, _KEYS, chosen, COLUMN_OPTION, guarded)
    table.has_movements = bool(marks)
    table.unread = {
        header[at]: at
        for at, name in enumerate(names)
        if at not in places.values() and name not in chosen
    }
    if "posting_date" in places:
        places.setdefault("date", places.pop("posting_date"))
    elif marks and "date" not in choices.values() and "todate" not in written:  # a period's end
        _check_for_other_dates(table)
    if "movement" in places and not has_balance:
        heading = header[places["movement"]]
        if not has_assets and not table.has(*QUANTITIES):
            read = COLUMN_OPTION.format(f"balance={heading}")
            others = set(map(unspaced, table.unread)) - {"", *_BESIDE_A_BALANCE}
            if others or table.has("description") or "movement" in chosen.values():
                return (
                    f"has no balance, and {heading!r} may be movements, which are never added up: "
                    f"download a statement with balances. If they are balances, say so with {read}"
                )
            note(f"{heading!r} is read as balances, not as movements: confirm it with {read}")
        places["balance"] = places["movement"]
    for key in () if marks else MOVEMENTS:
        places.pop(key, None)
    return ""


def _check_for_other_dates(table: Table) -> None:
    """A balance changes on the posting date, and only a heading or the user can say which column
    has it. Raises HeaderError."""
    place = table.places.get("date")
    read = [set() if place is None else readings_of(row.cell(place)) for row in table.rows]
    others = []
    for heading, at in table.unread.items():
        days = [readings_of(row.cell(at)) for row in table.rows]
        filled = sum(bool(row.cell(at)) for row in table.rows)
        differs = any(one and one != other for one, other in zip(days, read, strict=True))
        if differs and 2 * sum(map(bool, days)) > filled:
            others.append(heading)
    if others:
        headings = [*(() if place is None else [table.header.cells[place]]), *others]
        choice = COLUMN_OPTION.format(f"date={others[-1]}")
        raise HeaderError(
            f"the dates of the movements may be in {' or '.join(map(repr, headings))}: choose the "
            f"date on which the balance changes, as with {choice}"
        )
