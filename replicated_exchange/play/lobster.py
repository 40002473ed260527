"""LOBSTER message files: bytes to rows. Pure.

A line has the seconds since midnight, the event type, the order id, the size, the price times
10,000, and the side of the resting order (1 buy, -1 sell). A seventh column is ignored. The reader
also takes the file as editors, spreadsheets and data frames save it again.
"""

from __future__ import annotations

import codecs
import io
import re
from collections.abc import Iterator
from decimal import Decimal
from typing import Final

from replicated_exchange.play.rows import DAY_NS, SECOND_NS, FlowError, Row, RowKind, clock_text

LONGEST_LINE: Final = 1 << 16
"""Characters; enough to recognize a line of an orderbook file."""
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
_FLOAT: Final = re.compile(r"-?\d{1,20}(?:\.(\d{1,30}))?(?:([eE])([+-]\d\d))?", re.A)
_SEPARATOR_HINT: Final = re.compile(r'"?sep=."?')
"""A first line for Excel."""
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


def symbol_in(file_name: str) -> str:
    """The symbol of a name such as AAPL_2012-06-21_34200000_57600000_message_10.csv, or ""."""
    found = _FILE_NAME.match(file_name)
    return found[1] if found else ""


def encoding_of(head: bytes) -> str | None:
    """The encoding of a file that starts with these bytes; None if they are not text."""
    encoding = "utf-8-sig"
    if head.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        encoding = "utf-16"
    elif len(head) > 1 and (head[0] == 0) != (head[1] == 0):
        encoding = "utf-16-le" if head[0] else "utf-16-be"
    text = head[:32].decode(encoding, "replace")[:12]
    return encoding if re.fullmatch(r"[ -~\t\r\n]*", text) else None


def _plain_number(text: str) -> str:
    """A float as programs write it (100.0, 5e+06), without exponent and trailing zeros. The 1.6E+07
    of a spreadsheet stays as it is, because it may be rounded."""
    found = _FLOAT.fullmatch(text)
    if found is None or (found[2] == "E" and len(found[1] or "") < int(found[3])):
        return text
    return f"{Decimal(text).normalize():f}"


class LobsterReader:
    """Takes a file in pieces. `number` counts the lines read."""

    format_name = "LOBSTER"

    def __init__(self, symbol: str, encoding: str = "utf-8-sig") -> None:
        """Without a `symbol` the first valid row is refused, so that a foreign file still gets its
        own error."""
        self.number = 0
        self._symbol = symbol
        decoder = codecs.getincrementaldecoder(encoding)("replace")
        self._decoder = io.IncrementalNewlineDecoder(decoder, translate=True)
        self._rest = ""
        self._time_ns = 0
        self._delimiter = ""
        """Empty until the first line with content."""
        self._width = 0
        self._places: tuple[int, ...] = _PLACES
        self._is_plain = False

    def feed(self, data: bytes) -> Iterator[Row]:
        """Yield the rows that `data` completes. Raises FlowError at the first wrong line."""
        *lines, self._rest = (self._rest + self._decoder.decode(data)).split("\n")
        for line in lines:
            self.number += 1
            found = _LINE.fullmatch(line) if self._is_plain else None
            if cells := found.groups() if found else self._cells_of(line):
                yield self._row(*cells)
        if len(self._rest) > LONGEST_LINE:
            self.number += 1
            raise self._error(f"the line has more than {LONGEST_LINE:,} characters")

    def finish(self) -> Iterator[Row]:
        """Yield the row of a last line without a line end. Raises FlowError."""
        line = (self._rest + self._decoder.decode(b"", final=True)).strip("\n\x1a")
        self.number += bool(line)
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
            raise self._error(f"time {time} is not {_COLUMNS[0][2]}")
        if time_ns < self._time_ns - _ROUNDING_NS:
            raise self._error(
                f"time {time} is before that of the previous row ({clock_text(self._time_ns)}); "
                "a file must hold one day in its recorded order"
            )
        self._time_ns = time_ns = max(time_ns, self._time_ns)
        if kind == "7":
            if price not in _STATES:
                raise self._error(f"a halt has the price {price}; it must be -1, 0 or 1")
            return Row(self.number, time_ns, _STATES[price], self._symbol)
        if kind < "5" and not (0 < shares <= _LARGEST_SIZE and price > 0):
            raise self._error(
                f"an order has size {shares} and price {price}; the size must be 1 to "
                f"{_LARGEST_SIZE:,}, and the price above 0"
            )
        terms = (int(order), side == "1", shares, price)
        return Row(self.number, time_ns, _KINDS[kind], self._symbol, *terms)

    def _cells_of(self, line: str) -> tuple[str, ...]:
        """The six values of a line in their plain spelling; none for a blank line or a header."""
        if not line.strip(' \t,;"'):
            return ()
        is_first = not self._delimiter
        if is_first and _SEPARATOR_HINT.fullmatch(line):
            return ()
        if is_first:
            self._delimiter = next((each for each in ";\t," if each in line), ",")
        cells = [cell.strip().strip('"').strip() for cell in line.split(self._delimiter)]
        if is_first:
            has_header = self._learn_columns(cells)
            self._is_plain = self._delimiter == "," and self._places == _PLACES
            if has_header:
                return ()
        if len(cells) <= max(self._places) or any(cells[self._width :]):
            wanted = max(self._places) + 1
            raise self._error(f"the line has {len(cells)} columns instead of {wanted}")
        values = [cells[place] for place in self._places]
        if self._delimiter != ",":
            values[0] = values[0].replace(",", ".")
        values = [_plain_number(value) for value in values]
        for value, pattern, (name, _, meaning) in zip(values, _CELLS, _COLUMNS, strict=True):
            if not pattern.fullmatch(value):
                raise self._error(f"{name} {value[:40]!r} is not {meaning}")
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
            raise self._error(
                f"its {width} columns are the price levels of a LOBSTER orderbook file. Play the "
                "message file of the same day, which has `_message_` in its name"
            )
        is_header = not any(re.search("[0-9]", cell) for cell in cells[: len(_COLUMNS)])
        if is_header or width not in (len(_COLUMNS), len(_COLUMNS) + 1):
            wanted = ", ".join(name for name, _, _ in _COLUMNS)
            raise self._error(
                f"{self._delimiter.join(cells)[:60]!r} does not start a LOBSTER message file, "
                f"whose columns are {wanted}. The file is not ITCH 5.0 either"
            )
        return False

    def _error(self, cause: str) -> FlowError:
        return FlowError(f"row {self.number:,}: {cause}")
