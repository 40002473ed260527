"""Finds the header of a table of bars, and the meaning of its columns. Pure."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from itertools import zip_longest
from typing import Final

from replicated_exchange.bars.caveats import Caveat
from replicated_exchange.bars.cells import is_time
from replicated_exchange.bars.tables import Row, Table
from replicated_exchange.bars.vendors import Label, Vendor, headings_of, suffix_of, vendor_of

PRICES: Final = ("open", "high", "low", "close")
_VALUES: Final = {name: headings_of(name) for name in (*PRICES, "volume", "adjusted", "split")}
_STARTS: Final = ["start", "starttime", "opentime"]
_ENDS: Final = ["end", "endtime", "closetime"]
_UTC_TIMES: Final = ["gmttime", "timeutc", "dateutc", "datetimeutc", "timestamputc"]
_TIMES: Final = [*headings_of("time"), *_UTC_TIMES, *_STARTS, *_ENDS]
_COINS: Final = re.compile(r"[Vv]olume[ _]\(?(?!USD|EUR|GBP|JPY|[SEW]?MA\b)[A-Z]{2,6}\)?")
"""`Volume BTC`, but not the value `Volume USD` or the average `Volume MA`."""
_FIELD: Final = r"(?P<field>(?:adj[ ._]*)?close|open|high|low|volume|adjusted)"
_WITH_SYMBOL: Final = (
    re.compile(rf"(?i)[(']*{_FIELD}[ ._,']+(?P<symbol>[^ ']+?)[')]*"),
    re.compile(rf"(?i)[(']*(?P<symbol>[^ ']+?)[ ._,']+{_FIELD}[')]*"),
)
"""Two levels of a header in one: Close_AAPL, AAPL.Close, ('Close', 'AAPL')."""
_LONGEST_HEADING: Final = 60


@dataclass
class Layout:
    """Numbers are places in a row. `values` has the columns of each symbol in the header, or of
    "". `first_row` is the place of the first bar among the rows. `name` is a column that may
    have the symbols, if `symbol` is None."""

    first_row: int
    headings: list[str]
    values: dict[str, dict[str, int]]
    time: int
    clock: int | None
    symbol: int | None
    name: int | None
    vendor: Vendor
    caveats: list[Caveat] = field(default_factory=list)
    """They concern all rows, whose number is not yet known."""

    def note(self, kind: str, text: str, *, is_warning: bool = False) -> None:
        self.caveats.append(Caveat(kind, "", 0, text, is_warning))

    @property
    def is_utc(self) -> bool:
        return any(self.headings[at] in _UTC_TIMES for at in (self.time, self.clock or self.time))

    @property
    def label(self) -> Label:
        """A heading such as End takes precedence over the vendor's convention."""
        heading = self.headings[self.clock or self.time]
        if heading in _STARTS + _ENDS:
            return Label.END if heading in _ENDS else Label.START
        return self.vendor.label


def layout_of(table: Table, head: list[Row]) -> Layout:
    """The layout that the first rows show. Raises BarsError."""
    rows = [[cell.strip()[:_LONGEST_HEADING] for cell in cells] for _, cells in head]
    if not rows:
        raise table.error("it is empty: download it again")
    for at, (row, below) in enumerate(zip_longest(rows, rows[1:], fillvalue=[""])):
        if _has_prices(row):
            if _has_prices(below) and _letters(below) < _letters(row):
                continue  # the tickers C, H, LOW and O above the header
            symbols, first_row = _symbols_beside(rows, at)
            return _layout(table, head[at][0], row, symbols, rows, first_row)
        if levels := _two_levels(row):
            return _layout(table, head[at][0], *levels, rows, at + 1)
    if len(rows[0]) > len(PRICES) and is_time(rows[0][0]):
        return _without_header(table, rows)
    best = max(range(len(rows)), key=lambda at: len(_values(rows[at])))
    header, found = ",".join(rows[best])[:100], _values(rows[best])
    missing = [name.title() for name in PRICES if name not in found]
    remedy = "bars need a header such as Date,Open,High,Low,Close,Volume"
    if "\N{REPLACEMENT CHARACTER}" in header:
        remedy = f"save the file in UTF-8. All {remedy}"
    elif "close" in found:
        remedy += ". To use closes alone, copy them into the missing columns"
    raise table.error(
        f"the header {header!r} has no column {', '.join(missing)}: {remedy}", head[best][0]
    )


def _spelled(heading: str) -> str:
    """`<OPEN>`, `1. open` and `Open (USD)` are `open`."""
    return re.sub(r"\((usd|eur|gbp|chf|inr)\)|^\d\. |[\W_]", "", heading.lower())


def _find(headings: list[str], names: list[str]) -> int | None:
    return next((headings.index(name) for name in names if name in headings), None)


def _values(row: list[str]) -> dict[str, int]:
    headings = [*map(_spelled, row)]
    if headings[0] == "price":  # yfinance's name of the header row
        headings[0] = ""
    found = {key: _find(headings, names) for key, names in _VALUES.items()}
    if found["volume"] is None:
        found["volume"] = next((at for at, each in enumerate(row) if _COINS.fullmatch(each)), None)
    return {key: at for key, at in found.items() if at is not None}


def _has_prices(row: list[str]) -> bool:
    return _values(row).keys() >= {*PRICES}


def _letters(row: list[str]) -> int:
    """The number of prices whose heading is a single letter."""
    return sum(len(row[_values(row)[name]]) == 1 for name in PRICES)


def _two_levels(row: list[str]) -> tuple[list[str], list[str]] | None:
    """The headings and their symbols. The whole row decides whether LOW_Open is a low."""
    readings = ([pattern.fullmatch(cell) for cell in row] for pattern in _WITH_SYMBOL)
    for found in sorted(readings, key=lambda each: each.count(None)):
        fields = [each["field"] if each else cell for each, cell in zip(found, row, strict=True)]
        if _has_prices(fields):
            return fields, [each["symbol"] if each else "" for each in found]
    return None


def _symbols_beside(rows: list[list[str]], at: int) -> tuple[list[str], int]:
    """The row of tickers that yfinance writes below or above the header, and the first bar."""
    places = [_values(rows[at])[name] for name in PRICES]
    for other in (at + 1, at - 1):
        row = rows[other] if 0 <= other < len(rows) else []
        if len(row) == len(rows[at]) and not any(map(is_time, row)):
            first, *others = {row[place] for place in places}
            if not others and re.search("[A-Za-z]", first):
                return row, max(at, other) + 1
    return [""] * len(rows[at]), at + 1


def _layout(
    table: Table,
    line: int,
    header: list[str],
    symbols: list[str],
    rows: list[list[str]],
    first_row: int,
) -> Layout:
    below = rows[first_row] if first_row < len(rows) else []
    if {*map(_spelled, below)} & {*_TIMES} and not any(map(is_time, below)):
        # pandas writes the name of the index in its own row
        header = [name or above for name, above in zip_longest(below, header)][: len(header)]
        first_row += 1
    if first_row >= len(rows):
        raise table.error(
            "it has a header, but no bars: check the symbol and dates of the download"
        )
    sample = rows[first_row]
    if len(sample) == len(header) + 1 and _is_clock(sample[1]) and _spelled(header[1]) == "open":
        header, symbols = [header[0], "time", *header[1:]], ["", *symbols]  # backtrader omits it
    values = {}
    for symbol in dict.fromkeys(symbols):
        own = [cell if of == symbol else "" for cell, of in zip(header, symbols, strict=True)]
        if _has_prices(own):
            values[symbol] = _values(own)
            for heading in (own[values[symbol][name]] for name in PRICES):
                if own.count(heading) > 1:
                    raise table.error(f"the column {heading!r} appears twice: remove one", line)
    if not values:
        raise table.error("no symbol has all of Open, High, Low and Close: add the columns", line)
    headings = [*map(_spelled, header)]
    first_value = min(min(each.values()) for each in values.values())
    cells = dict(enumerate(sample))
    named = [headings.index(name) for name in _TIMES if name in headings]
    times = [at for at in (*named, *range(first_value)) if is_time(cells.get(at, ""))] or named
    if not times:
        raise table.error("no column has the dates: name it Date, or make it the index", line)
    time = next((at for at in times if ":" in cells.get(at, "")), times[0])
    clocks = [at for at in named if at != time and _is_clock(cells.get(at, ""))]
    clock = clocks[0] if clocks and ":" not in cells.get(time, "") else None
    of_symbol, of_name = (
        _find(headings, headings_of(kind)) if "" in values else None for kind in ("symbol", "name")
    )
    ticker = next((cells.get(at, "") for at in (of_symbol, of_name) if at is not None), "")
    vendor = vendor_of({*headings, suffix_of(ticker), _form_of(cells.get(time, ""))})
    layout = Layout(first_row, headings, values, time, clock, of_symbol, of_name, vendor)
    if vendor.remark:
        layout.note(*vendor.remark)
    return layout


def _form_of(time: str) -> str:
    if re.fullmatch(r"1\d{9}|\d{9}", time):
        return "#unix"
    return "#iso" if re.fullmatch(r"[\d-]+T[\d:]+(Z|[+-][\d:]+)", time) else ""


def _is_clock(cell: str) -> bool:
    return bool(re.match(r"\d\d?:\d\d|\d{1,6}(\.0)?$", cell))


def _without_header(table: Table, rows: list[list[str]]) -> Layout:
    first = rows[0]
    is_metatrader = bool(re.match(r"\d{4}\.\d\d\.", first[0]))
    names = ["date", *["time"] * (":" in first[1]), *PRICES, *["tick volume"] * is_metatrader]
    header = [*names, "volume", *[""] * len(first)][: len(first)]
    layout = _layout(table, 1, header, [""] * len(header), rows, 0)
    text = (
        f"The file has no header. Its columns are read as {', '.join(filter(None, header))}. If "
        "that is wrong, add a header."
    )
    layout.note("no_header", text)
    return layout
