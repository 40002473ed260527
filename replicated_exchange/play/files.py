"""Opens a file of recorded flow, recognizes its format by content, and streams its rows."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import chain
from pathlib import Path
from typing import Final, TypeAlias

from replicated_exchange.play import databento, itch, lobster
from replicated_exchange.play.compression import COMPRESSED, SUFFIXES, Damaged, content_of
from replicated_exchange.play.lines import encoding_of
from replicated_exchange.play.orderbook import Orderbook
from replicated_exchange.play.repair import InferredBook, ShownBook
from replicated_exchange.play.rows import FlowError, Row, clock_text

_Reader: TypeAlias = itch.ItchReader | lobster.LobsterReader | databento.DatabentoReader

_ROWS_WITH_LEVELS: Final = 50
"""In one piece. A line of an orderbook file takes many times as long as its message."""
_UNPACK: Final = "unpack it, and play the message file in it"
_AS_CSV: Final = "request the encoding csv, or convert it with DBNStore.to_csv"
_FOREIGN: Final = (
    (rb"PK\x03\x04", f"a zip archive or a workbook: {_UNPACK}"),
    (rb"7z\xbc\xaf", f"a 7z archive: {_UNPACK}"),
    (rb".{257}ustar", f"a tar archive: {_UNPACK}"),
    (COMPRESSED, "compressed twice: unpack it once"),
    (rb"[\xd4\x4d][\xc3\x3c]\xb2\xa1|\x0a\x0d\x0d\x0a", "a packet capture, not a file of messages"),
    (rb"\x00\x05T", "ITCH 4.1 or older; only ITCH 5.0 can be played"),
    (rb"DBN[\x01-\x09]", f"in Databento's binary encoding: {_AS_CSV}"),
    (rb'\{ ?"(ts_recv|hd)"', f"in Databento's JSON encoding: {_AS_CSV}"),
)
_BARS: Final = re.compile(
    r"(?im)^(?=.*open)(?=.*high)(?=.*low)(?=.*(close|last|price))|^\d{4}\.\d\d\.\d\d[ ,;\t]"
    r'|^\W*"bars"'
)
"""A header of bars, a row of MetaTrader, which writes none, or an answer of Alpaca."""


class FlowFile:
    """A file that can be read any number of times."""

    def __init__(
        self,
        path: Path,
        symbols: Sequence[str] = (),
        until_ns: int | None = None,
        orderbook: Path | str | bool = True,
        repairs: bool = True,
    ) -> None:
        """`symbols` selects instruments, or names the one of a file without symbols. Reading ends
        before the first row at `until_ns` or later. `orderbook` is that of a LOBSTER file; True
        looks for it beside the file. Without `repairs` the rows stay as they are recorded."""
        self.path = path
        self.symbols = symbols
        self.format_name = ""
        self.orderbook: Path | None = None
        """The orderbook file in use. Like `format_name`, it is known after the first piece."""
        self.levels: int | None = None
        """Of a LOBSTER file, if its name has them."""
        self.gaps = 0
        """Records that Databento has marked as following a loss of data."""
        self.auction_seconds: set[int] = set()
        """The seconds in which a file without trading states has shown signs of an auction."""
        self.time_zone: str | None = None
        """That of the times, if the file states it."""
        self.bytes_read = 0
        """Of the file as it is stored, in the current pass."""
        self.cut_at_ns: int | None = None
        """The time of the row before which `until_ns` has ended a pass."""
        self._until_ns = until_ns
        self._wanted_orderbook = orderbook
        self._repairs = repairs

    def clock_text(self, time_ns: int) -> str:
        """A time of the file, with its zone if that is known."""
        return f"{clock_text(time_ns)} {self.time_zone or ''}".rstrip()

    def pieces(self) -> Iterator[list[Row]]:
        """The rows of one piece at a time; a piece may have none. Raises FlowError."""
        self.cut_at_ns = None
        recorded = self._recorded()
        pieces = chain([next(recorded)], recorded)
        if self.format_name != lobster.LobsterReader.format_name or not self._repairs:
            if not isinstance(self._wanted_orderbook, bool):
                raise FlowError(
                    f"it is a file of {self.format_name}, and only LOBSTER has orderbook files: "
                    "leave out --orderbook"
                )
            yield from pieces
            return
        self.levels = lobster.levels_in(self.path.name)
        self.orderbook = orderbook_of(self.path, self._wanted_orderbook)
        if self.orderbook is None:
            book = InferredBook(self.levels)
            for rows in pieces:
                yield [each for row in rows for each in book.repaired(row)]
        else:
            yield from self._with_orderbook(pieces, self.orderbook)

    def _with_orderbook(self, pieces: Iterator[list[Row]], path: Path) -> Iterator[list[Row]]:
        orderbook, book = Orderbook(str(path), _content(path)), ShownBook()
        for rows in pieces:
            for at in range(0, len(rows), _ROWS_WITH_LEVELS):
                part = rows[at : at + _ROWS_WITH_LEVELS]
                yield [each for row in part for each in book.repaired(row, orderbook.after(row))]
        if self.cut_at_ns is None:
            orderbook.finish()
        else:
            orderbook.check()

    def _recorded(self) -> Iterator[list[Row]]:
        if not self.path.is_file():
            raise FlowError("it is not a regular file. The file is read twice, so save it first")
        reader = None
        try:
            with self.path.open("rb") as stored:
                content = content_of(stored)
                reader = self._reader_of(head := next(content))
                self.format_name = reader.format_name
                for data in chain([head], content, [b""]):
                    self.bytes_read = stored.tell()
                    rows: list[Row] = []
                    for row in reader.feed(data) if data else reader.finish():
                        if self._until_ns is not None and row.time_ns >= self._until_ns:
                            self.cut_at_ns = row.time_ns
                            break
                        rows.append(row)
                    if isinstance(reader, databento.DatabentoReader):
                        self.gaps, self.time_zone = reader.gaps, reader.time_zone
                        self.auction_seconds = reader.auction_seconds
                    yield rows
                    if self.cut_at_ns is not None:
                        return
        except Damaged as error:
            raise FlowError(f"row {reader.number + 1 if reader else 1:,}: {error}") from error
        except OSError as error:
            raise FlowError(f"it cannot be read ({error.strerror})") from error

    def _reader_of(self, head: bytes) -> _Reader:
        if not head:
            raise FlowError("it is empty")
        for pattern, what in _FOREIGN:
            if re.match(pattern, head, re.DOTALL):
                raise FlowError(f"it is {what}")
        if itch.is_itch(head):
            return itch.ItchReader(head, self.symbols)
        if (encoding := encoding_of(head)) is None:
            raise FlowError(
                f"row 1: the bytes {head[:8].hex(' ')} start neither an ITCH 5.0 file nor a CSV "
                "file of LOBSTER or Databento"
            )
        text = head.decode(encoding, "replace")
        if _BARS.search(text):
            raise FlowError(
                "it has bars (candles), not single orders: give it as --bars to `exchange backtest`"
                " or `exchange sim traders`, or as bars= in Python"
            )
        if databento.is_databento(text):
            return databento.DatabentoReader(self.symbols, encoding)
        return lobster.LobsterReader(self._lobster_symbol(), encoding)

    def _lobster_symbol(self) -> str:
        """The instrument of a LOBSTER file; "" if neither its name nor `symbols` decides."""
        named = lobster.symbol_in(self.path.name)
        if named and (not self.symbols or named in self.symbols):
            return named
        return self.symbols[0] if len(self.symbols) == 1 else ""


def orderbook_of(messages: Path, wanted: Path | str | bool) -> Path | None:
    """The orderbook file that is named, or for True the one beside the messages."""
    if not isinstance(wanted, bool):
        return Path(wanted)
    if not wanted or not (name := lobster.orderbook_name(messages.name)):
        return None
    plain = name.removesuffix(messages.suffix) if messages.suffix in SUFFIXES else name
    names = name, plain, *(plain + suffix for suffix in SUFFIXES)
    return next((path for path in map(messages.with_name, names) if path.is_file()), None)


def _content(path: Path) -> Iterator[bytes]:
    if not path.is_file():
        raise FlowError("it is not a regular file")
    try:
        with path.open("rb") as stored:
            yield from content_of(stored)
    except Damaged as error:
        raise FlowError(str(error)) from error
    except OSError as error:
        raise FlowError(f"it cannot be read ({error.strerror})") from error
