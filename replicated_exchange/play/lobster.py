"""LOBSTER message files: bytes to rows. Pure.

A line has the seconds since midnight, the event type, the order id, the size, the price times
10,000, and the side of the resting order (1 buy, -1 sell). A seventh column is ignored. The reader
also takes the file as editors, spreadsheets and data frames save it again.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from replicated_exchange.play.lines import Lines, plain_number
from replicated_exchange.play.rows import DAY_NS, SECOND_NS, FlowError, Row, RowKind, clock_text

_LARGEST_SIZE: Final = 2**32 - 1
_ROUNDING_NS: Final = 1_000_000
"""A time that has passed through a float may lie this far before the previous one."""

_COLUMNS: Final = (
    ("time", r"\d{1,5}(?:\.\d{1,30})?", "seconds since midnight, such as 34200.25"),
    ("type", "[1-7]", "an event type from 1 to 7"),
    ("order id", r"-?\d{1,20}", "a whole number"),
    ("size", r"\d{1,10}", "a whole number of shares"),
    ("price", r"-?\d{1,12}", "a whole number in 1/10,000: 585.33 is written 5853300"),
    ("direction", "-?1", "1 (buy) or -1 (sell)"),
)
"""Name, pattern and description of each column."""
_HEADINGS: Final = (
    {"time", "timestamp", "seconds", "timesec"},
    {"type", "eventtype", "event"},
    {"orderid", "id", "order"},
    {"size", "shares", "quantity", "qty", "volume"},
    {"price"},
    {"direction", "tradedirection", "dir", "side"},
)
_PLACES: Final = tuple(range(len(_COLUMNS)))
_LINE: Final = re.compile(",".join(f"({each})" for _, each, _ in _COLUMNS) + "(?:,[^,]*)?", re.A)
_CELLS: Final = [re.compile(pattern, re.A) for _, pattern, _ in _COLUMNS]
_KINDS: Final = {
    "1": RowKind.ADD,
    "2": RowKind.REDUCE,
    "3": RowKind.DELETE,
    "4": RowKind.EXECUTE,
    "5": RowKind.HIDDEN_EXECUTION,
    "6": RowKind.CROSS,
}
_STATES: Final = {-1: RowKind.HALT, 0: RowKind.QUOTE, 1: RowKind.RESUME}
"""By the price of a row of type 7."""
_FILE_NAME: Final = re.compile(r"([A-Z][A-Z0-9.+-]{0,7})_\d{4}-\d\d-\d\d_")
_LEVELS: Final = re.compile(r"_\d+_\d+_message_([1-9]\d{0,3})\b", re.A)


def symbol_in(file_name: str) -> str:
    """The symbol of a name such as AAPL_2012-06-21_34200000_57600000_message_10.csv, or ""."""
    found = _FILE_NAME.match(file_name)
    return found[1] if found else ""


def levels_in(file_name: str) -> int | None:
    """The number of price levels in such a name."""
    found = _LEVELS.search(file_name)
    return int(found[1]) if found else None


def orderbook_name(file_name: str) -> str:
    """The name of the orderbook file that belongs to a message file, or ""."""
    start, found, end = file_name.rpartition("message")
    return f"{start}orderbook{end}" if found else ""


class LobsterReader:
    """Takes a file in pieces."""

    format_name = "LOBSTER"

    def __init__(self, symbol: str, encoding: str = "utf-8-sig") -> None:
        """Without a `symbol` the first valid row is refused, so that a foreign file still gets its
        own error."""
        self._symbol = symbol
        self._lines = Lines(encoding)
        self._time_ns = 0
        self._width = 0
        self._places: tuple[int, ...] = _PLACES
        self._is_plain = False

    @property
    def number(self) -> int:
        """The lines read."""
        return self._lines.number

    def feed(self, data: bytes) -> Iterator[Row]:
        """Yield the rows that `data` completes. Raises FlowError at the first wrong line."""
        for line in self._lines.feed(data):
            found = _LINE.fullmatch(line) if self._is_plain else None
            if cells := found.groups() if found else self._cells_of(line):
                yield self._row(*cells)

    def finish(self) -> Iterator[Row]:
        """Yield the row of a last line without a line end. Raises FlowError."""
        line = self._lines.last()
        try:
            cells = self._cells_of(line)
        except FlowError as error:
            if self.number == 1:
                raise
            raise FlowError(f"{error}. The file ends in this line: it may be truncated") from None
        if cells:
            yield self._row(*cells)

    def _row(self, time: str, kind: str, order: str, size: str, price_text: str, side: str) -> Row:
        if not self._symbol:
            raise FlowError(
                "a LOBSTER file holds one instrument, and its rows do not name it: give one "
                "symbol, as in --symbols AAPL"
            )
        seconds, _, fraction = time.partition(".")
        time_ns = int(seconds) * SECOND_NS + int(fraction[:9].ljust(9, "0"))
        shares, price = int(size), int(price_text)
        if time_ns > DAY_NS:
            raise self._lines.error(f"time {time} is not {_COLUMNS[0][2]}")
        if time_ns < self._time_ns - _ROUNDING_NS:
            raise self._lines.error(
                f"time {time} is before that of the previous row ({clock_text(self._time_ns)}); "
                "a file must hold one day in its recorded order"
            )
        self._time_ns = time_ns = max(time_ns, self._time_ns)
        if kind == "7":
            if price not in _STATES:
                raise self._lines.error(f"a halt has the price {price}; it must be -1, 0 or 1")
            return Row(self.number, time_ns, _STATES[price], self._symbol)
        if kind < "5" and not (0 < shares <= _LARGEST_SIZE and price > 0):
            raise self._lines.error(
                f"an order has size {shares} and price {price}; the size must be 1 to "
                f"{_LARGEST_SIZE:,}, and the price above 0"
            )
        terms = (int(order), side == "1", shares, price)
        return Row(self.number, time_ns, _KINDS[kind], self._symbol, *terms)

    def _cells_of(self, line: str) -> tuple[str, ...]:
        """The six values of a line in their plain spelling; none for a blank line or a header."""
        is_first = not self._width
        if not (cells := self._lines.cells(line)):
            return ()
        if is_first:
            has_header = self._learn_columns(cells)
            self._is_plain = self._lines.delimiter == "," and self._places == _PLACES
            if has_header:
                return ()
        if len(cells) <= max(self._places) or any(cells[self._width :]):
            wanted = max(self._places) + 1
            raise self._lines.error(f"the line has {len(cells)} columns instead of {wanted}")
        values = [cells[place] for place in self._places]
        if self._lines.delimiter != ",":
            values[0] = values[0].replace(",", ".")
        values = [plain_number(value) for value in values]
        for value, pattern, (name, _, meaning) in zip(values, _CELLS, _COLUMNS, strict=True):
            if not pattern.fullmatch(value):
                raise self._lines.error(f"{name} {value[:40]!r} is not {meaning}")
        return tuple(values)

    def _learn_columns(self, cells: list[str]) -> bool:
        """Take the layout from the first line; return whether that line is a header."""
        width = max(place for place, cell in enumerate(cells, 1) if cell or place == 1)
        self._width = max(width, len(_COLUMNS) + 1)
        names = [re.sub("[^a-z]", "", cell.lower()) for cell in cells]
        places = [[at for at, name in enumerate(names) if name in each] for each in _HEADINGS]
        if all(len(found) == 1 for found in places):
            self._places = tuple(found[0] for found in places)
            return True
        if width % 4 == 0 and all(re.fullmatch(r"-?\d+", cell) for cell in cells[:width]):
            raise self._lines.error(
                f"its {width} columns are the price levels of a LOBSTER orderbook file. Play the "
                "message file of the same day, which has `_message_` in its name"
            )
        is_header = not any(re.search("[0-9]", cell) for cell in cells[: len(_COLUMNS)])
        if is_header or width not in (len(_COLUMNS), len(_COLUMNS) + 1):
            wanted = ", ".join(name for name, _, _ in _COLUMNS)
            raise self._lines.error(
                f"{self._lines.delimiter.join(cells)[:60]!r} does not start a LOBSTER message "
                f"file, whose columns are {wanted}. The file is not ITCH 5.0 either, and it "
                "lacks the header of a Databento file"
            )
        return False
