"""The rows of a table as columns of numbers, for each instrument. Nothing is adjusted yet."""

from __future__ import annotations

import re
from array import array
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from itertools import chain, islice
from operator import itemgetter
from typing import Final

from replicated_exchange.bars.caveats import Caveat
from replicated_exchange.bars.cells import MISSING, NO_OFFSET, CellError, Cells, WrongGuess
from replicated_exchange.bars.layout import Layout, layout_of
from replicated_exchange.bars.series import BarsError
from replicated_exchange.bars.tables import HEAD_ROWS, Row, Table

MOST_BARS: Final = 2_000_000
MOST_SYMBOLS: Final = 20_000
_ANNOUNCEMENT: Final = re.compile(r"(?i)\d\s*(dividend|stock splits?)\s*$")
"""A row between the bars in the table of Yahoo's page."""


class Records:
    """One instrument. The columns are `line`, `clock_s`, `offset_s` and the layout's values."""

    def __init__(
        self, table: Table, layout: Layout, ticker: str, columns: dict[str, array[float]]
    ) -> None:
        self.table, self.layout, self.ticker, self.columns = table, layout, ticker, columns
        self.caveats = [each._replace(cases=len(self)) for each in layout.caveats]

    def __len__(self) -> int:
        return len(self["line"])

    def __getitem__(self, name: str) -> array[float]:
        return self.columns[name]

    def place(self, at: int) -> str:
        return self.table.place(self["line"][at])

    def error(self, at: int, cause: str) -> BarsError:
        return self.table.error(cause, self["line"][at])

    def note(
        self, kind: str, text: str, cases: int | None = None, *, is_warning: bool = False
    ) -> None:
        """Add a caveat. Without `cases`, it concerns all bars."""
        self.caveats.append(Caveat(kind, "", cases or len(self), text, is_warning))

    def note_rows(
        self,
        kind: str,
        rows: Sequence[int],
        fact: str,
        remedy: str = "",
        *,
        is_warning: bool = False,
    ) -> None:
        """Add a caveat that applies to these rows, if there are any."""
        if rows:
            more = f" and {len(rows) - 1:,} more" if len(rows) > 1 else ""
            text = f"{fact} ({self.place(rows[0])}{more}). {remedy}".rstrip()
            self.note(kind, text, len(rows), is_warning=is_warning)

    def select(self, rows: Sequence[int]) -> None:
        for name, column in self.columns.items():
            self.columns[name] = array("d", map(column.__getitem__, rows))

    def leave_out(self, kind: str, rows: Sequence[int], what: str) -> None:
        if len(rows) == len(self):
            raise self.error(
                0, f"there are only {what}: check the symbol and dates of the download"
            )
        if rows:
            self.note_rows(kind, rows, f"{what.capitalize()} are left out")
            unwanted = set(rows)
            self.select(array("q", (at for at in range(len(self)) if at not in unwanted)))


def records_of(
    table: Table, dates: str | None, is_wanted: Callable[[str], bool], room: int
) -> dict[str, Records | None]:
    """The records of each symbol as the table spells it, or of "". They are None for a symbol that
    is not wanted. `room` is the number of bars that may still be read. Raises BarsError."""
    cells = Cells(dates)
    while True:  # each of the two conventions can be guessed wrongly once
        with closing(table.rows()) as rows:
            head = list(islice(rows, HEAD_ROWS))
            layout = layout_of(table, head)
            if layout.symbol is None and layout.name is not None and _has_several(table, layout):
                layout.symbol = layout.name
            headers = [row for _, row in head[: layout.first_row]]
            body = (row for row in chain(head, rows) if row[1] not in headers)
            try:
                found = _values(table, layout, body, cells, is_wanted, room)
            except WrongGuess:
                continue
        break
    _settle_doubts(table, layout, cells)
    if table.is_first_page:
        layout.note(
            "incomplete_file",
            f"{table.name} is only one page of Alpaca's answer, because it has a next_page_token. "
            "Later bars, and perhaps whole symbols, are missing. Download all pages, for example "
            "with alpaca-py, and pass their DataFrame or CSV file.",
            is_warning=True,
        )
    records: dict[str, Records | None] = dict.fromkeys(found)
    for symbol in records:
        if values := found.pop(symbol):
            names = [
                "line",
                "clock_s",
                "offset_s",
                *(layout.values.get(symbol) or layout.values[""]),
            ]
            columns = {name: values[at :: len(names)] for at, name in enumerate(names)}
            records[symbol] = Records(table, layout, symbol, columns)
    return records


def _has_several(table: Table, layout: Layout) -> bool:
    """True if two names share a time. Otherwise the names may be those of one company."""
    times = [at for at in (layout.time, layout.clock) if at is not None]
    names: dict[tuple[str, ...], str] = {}
    with closing(table.rows()) as rows:
        for _, row in islice(rows, layout.first_row, MOST_BARS):
            if layout.name is not None and len(row) > max(layout.name, *times):
                name = row[layout.name].strip()
                if names.setdefault(tuple(row[at] for at in times), name) != name:
                    return True
    return False


def _values(
    table: Table,
    layout: Layout,
    rows: Iterator[Row],
    cells: Cells,
    is_wanted: Callable[[str], bool],
    room: int,
) -> dict[str, array[float] | None]:
    found: dict[str, array[float] | None] = {}
    getters = [(symbol, itemgetter(*each.values())) for symbol, each in layout.values.items()]
    width, usual_offset_s = len(layout.headings), 0 if layout.is_utc else NO_OFFSET
    places = chain.from_iterable(each.values() for each in layout.values.values())
    needed = 1 + max(layout.time, layout.clock or 0, layout.symbol or 0, *places)
    for line, row in rows:
        try:
            if len(row) < needed or "".join(row[width:]).strip():
                raise CellError(
                    f"the row has {len(row)} cell{'s' * (len(row) > 1)} instead of {width}: "
                    "correct or remove it"
                )
            clock_s, offset_s = cells.time(_time_cell(row, layout), line)
            start = [line, clock_s, usual_offset_s if offset_s == NO_OFFSET else offset_s]
            for of_header, getter in getters:
                symbol = of_header if layout.symbol is None else row[layout.symbol].strip()
                if symbol not in found:
                    if found and not (symbol and all(islice(found, 1))):
                        raise CellError("only some rows have a symbol: give one in each row")
                    if len(found) == MOST_SYMBOLS:
                        raise CellError(f"it has over {MOST_SYMBOLS:,} symbols: divide it")
                    found[symbol] = array("d") if is_wanted(symbol) else None
                if (values := found[symbol]) is not None:
                    values.fromlist([*start, *cells.numbers(getter(row), line)])
                    room -= 1
        except CellError as error:
            filled = [cell for cell in row if cell.strip().lower() not in MISSING]
            if filled and not (len(filled) == 2 and _ANNOUNCEMENT.search(filled[1])):
                raise table.error(str(error), line) from None
        if room < 0:
            raise table.error(
                f"at most {MOST_BARS:,} bars are read in all: use a shorter period, longer bars "
                "or fewer symbols",
                line,
            )
    return found


def _time_cell(row: list[str], layout: Layout) -> str:
    if layout.clock is None:
        return row[layout.time]
    clock = row[layout.clock].strip().removesuffix(".0") or "0"
    if clock.isdecimal():  # a spreadsheet drops the zeros in front, and Stooq always has seconds
        has_seconds = len(clock) > 4 or layout.vendor.has_seconds
        clock = clock.zfill(6) if has_seconds else f"{clock:0>4}00"
    return f"{row[layout.time].removesuffix('.0')} {clock}"


def _settle_doubts(table: Table, layout: Layout, cells: Cells) -> None:
    """Refuse a cell with two readings, unless the kind of the file decides."""
    if cells.order.doubt:
        line, cell = cells.order.doubt
        if not layout.vendor.has_month_first:
            raise table.error(
                f"{cell!r} may start with the day or with the month, and no other date shows "
                "which: add --bars-dates day-first or month-first (in Python: "
                'dates="day-first")',
                line,
            )
        text = (
            f"{cell} is read with the month first, as {layout.vendor.name} writes it. If that is "
            'wrong, add --bars-dates day-first (in Python: dates="day-first").'
        )
        layout.note("assumed_dates", text)
    if cells.mark.doubt:
        line, cell = cells.mark.doubt
        is_plain = "." in cell and (table.delimiter == "," or "tickvol" in layout.headings)
        if not is_plain and table.delimiter != ",":
            raise table.error(
                f"{cell!r} may have three decimals or a thousands separator, and no other number "
                f"shows which: write {cell}0 if they are decimals, or remove the separators",
                line,
            )
        if not is_plain:
            text = (
                f"The comma in {cell} is read as a thousands separator. If it marks decimals, "
                f"write {cell}0."
            )
            layout.note("assumed_separator", text)
