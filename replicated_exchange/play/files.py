"""Opens a file of recorded flow, recognizes compression and format by content, and streams rows."""

from __future__ import annotations

import gzip
import io
import lzma
import re
import zlib
from collections.abc import Iterator, Sequence
from itertools import chain
from pathlib import Path
from typing import Final

from replicated_exchange.play import itch, lobster
from replicated_exchange.play.rows import FlowError, Row

PIECE_BYTES: Final = 1 << 15
"""Read at a time. A piece takes about two milliseconds, during which the player sends nothing."""
_HEAD_BYTES: Final = 512
_UNPACK: Final = "unpack it, and play the message file in it"
_FOREIGN: Final = (
    (rb"PK\x03\x04", f"a zip archive or a workbook: {_UNPACK}"),
    (rb"7z\xbc\xaf", f"a 7z archive: {_UNPACK}"),
    (rb".{257}ustar", f"a tar archive: {_UNPACK}"),
    (rb"BZh[1-9]|\x28\xb5\x2f\xfd", "compressed by bzip2 or zstd: unpack it, or use gzip or xz"),
    (rb"\x1f\x8b|\xfd7zXZ", "compressed twice: unpack it once"),
    (rb"[\xd4\x4d][\xc3\x3c]\xb2\xa1|\x0a\x0d\x0d\x0a", "a packet capture, not a file of messages"),
    (rb"\x00\x05T", "ITCH 4.1 or older; only ITCH 5.0 can be played"),
)


class FlowFile:
    """A file that can be read any number of times."""

    def __init__(self, path: Path, symbols: Sequence[str] = (), until_ns: int | None = None):
        """`symbols` selects from an ITCH file, and names the instrument of a LOBSTER file. Reading
        ends before the first row at `until_ns` or later."""
        self.path = path
        self.symbols = symbols
        self.format_name = ""
        self.bytes_read = 0
        """Of the file as it is stored, in the current pass."""
        self.cut_at_ns: int | None = None
        """The time of the row before which `until_ns` has ended a pass."""
        self._until_ns = until_ns

    def pieces(self) -> Iterator[list[Row]]:
        """The rows of one piece at a time; a piece may have none. Raises FlowError."""
        if not self.path.is_file():
            raise FlowError("it is not a regular file. The file is read twice, so save it first")
        try:
            with self.path.open("rb") as stored:
                yield from self._pieces(stored)
        except OSError as error:
            raise FlowError(f"it cannot be read ({error.strerror})") from error

    def _pieces(self, stored: io.BufferedReader) -> Iterator[list[Row]]:
        magic = stored.peek(6)
        content: io.BufferedIOBase = stored
        if magic.startswith(b"\x1f\x8b"):
            content = gzip.GzipFile(fileobj=stored)
        elif magic.startswith(b"\xfd7zXZ\x00"):
            content = lzma.LZMAFile(stored)  # noqa: SIM115  it holds no descriptor of its own
        reader = None
        try:
            head = content.read(_HEAD_BYTES)
            reader = self._reader_of(head)
            for data in chain([head], iter(lambda: content.read1(PIECE_BYTES), b""), [b""]):
                self.bytes_read = stored.tell()
                rows: list[Row] = []
                for row in reader.feed(data) if data else reader.finish():
                    if self._until_ns is not None and row.time_ns >= self._until_ns:
                        self.cut_at_ns = row.time_ns
                        yield rows
                        return
                    rows.append(row)
                yield rows
        except (EOFError, gzip.BadGzipFile, zlib.error, lzma.LZMAError) as error:
            cause = "truncated" if isinstance(error, EOFError) else f"damaged ({error})"
            number = reader.number + 1 if reader else 1
            raise FlowError(f"row {number:,}: the compressed data is {cause}") from error

    def _reader_of(self, head: bytes) -> itch.ItchReader | lobster.LobsterReader:
        if not head:
            raise FlowError("it is empty")
        reader: itch.ItchReader | lobster.LobsterReader
        for pattern, what in _FOREIGN:
            if re.match(pattern, head, re.DOTALL):
                raise FlowError(f"it is {what}")
        if itch.is_itch(head):
            reader = itch.ItchReader(head, self.symbols)
        elif encoding := lobster.encoding_of(head):
            reader = lobster.LobsterReader(self._lobster_symbol(), encoding)
        else:
            raise FlowError(
                f"row 1: the bytes {head[:8].hex(' ')} start neither an ITCH 5.0 file nor a "
                "LOBSTER message file"
            )
        self.format_name = reader.format_name
        return reader

    def _lobster_symbol(self) -> str:
        """The instrument of a LOBSTER file; "" if neither its name nor `symbols` decides."""
        named = lobster.symbol_in(self.path.name)
        if named and (not self.symbols or named in self.symbols):
            return named
        return self.symbols[0] if len(self.symbols) == 1 else ""
