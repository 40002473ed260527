"""A file or a DataFrame as numbered rows of text."""

from __future__ import annotations

import codecs
import csv
import io
import json
import re
from collections.abc import Generator, Iterator
from itertools import chain, islice
from pathlib import Path
from typing import Any, Final, TypeAlias

from replicated_exchange.bars.series import BarsError
from replicated_exchange.play.compression import COMPRESSED, Damaged, content_of
from replicated_exchange.play.lines import LONGEST_LINE, encoding_of

Row: TypeAlias = tuple[int, list[str]]

HEAD_ROWS: Final = 30
"""The header is among the first rows."""
LARGEST_JSON_BYTES: Final = 16 << 20
_CELLS_AT_ONCE: Final = 1_024
_FOREIGN: Final = (
    (rb"PK\x03\x04|\xd0\xcf\x11\xe0", "a zip archive or a workbook: unpack it, or save it as CSV"),
    (rb"7z\xbc\xaf|.{257}ustar", "an archive: unpack it"),
    (COMPRESSED, "compressed twice: unpack it once"),
    (rb"PAR1|ARROW1", "a Parquet or Arrow file: save it as CSV, or pass its DataFrame in Python"),
    (rb"(?i)\s*<(!doctype|html)", "a web page, as after a failed download: download it again"),
)


class Table:
    """Its rows can be read any number of times."""

    row_word = "line"
    delimiter = ","
    is_first_page = False
    """True if the table states that more rows follow elsewhere."""

    def __init__(self, name: str) -> None:
        self.name = name

    def rows(self) -> Generator[Row]:
        raise NotImplementedError

    def place(self, line: float) -> str:
        return f"{self.row_word} {line:,.0f}"

    def error(self, cause: str, line: float = 0) -> BarsError:
        return BarsError(f"{self.name}{f', {self.place(line)}' if line else ''}: {cause}")


class FrameTable(Table):
    """A DataFrame of pandas or polars. Its first row of data has the number 1."""

    row_word = "row"

    def __init__(self, name: str, frame: Any) -> None:
        super().__init__(name)
        self._frame = frame

    def rows(self) -> Generator[Row]:
        frame = self._frame
        if hasattr(frame, "iter_rows"):
            yield 0, list(frame.columns)
            values = frame.iter_rows()
        else:
            names = ["" if name in frame.columns else name or "" for name in frame.index.names]
            for level in range(frame.columns.nlevels):
                yield 0, [*map(str, chain(names, frame.columns.get_level_values(level)))]
            levels = map(frame.index.get_level_values, range(len(names)))
            columns = (column for _, column in frame.items())
            values = zip(*map(_cells_of, chain(levels, columns)), strict=True)
        for number, row in enumerate(values, 1):
            yield number, [*map(str, row)]


def _cells_of(column: Any) -> Iterator[object]:
    """The values of a column or index of pandas. Its own class of times is slow to print."""
    for first in range(0, len(column), _CELLS_AT_ONCE):
        part = getattr(column, "iloc", column)[first : first + _CELLS_AT_ONCE]
        is_time = hasattr(part.array, "to_pydatetime")
        yield from part.array.to_pydatetime() if is_time else part.tolist()


class FileTable(Table):
    """CSV, or the JSON of Alpaca's routes for bars. It may be compressed."""

    def rows(self) -> Generator[Row]:
        path = Path(self.name).expanduser()
        try:
            if path.exists() and not path.is_file():
                raise self.error("it is not a regular file: name a saved CSV file")
            with path.open("rb") as stored:
                content = content_of(stored)
                head = next(content)
                for pattern, what in _FOREIGN:
                    if re.match(pattern, head, re.DOTALL):
                        raise self.error(f"it is {what}")
                encoding, pieces = (
                    encoding_of(head) or _encoding_by_mark(head),
                    chain([head], content),
                )
                if re.match(r"\s*(\[\s*)?\{", head.decode(encoding, "replace")):
                    yield from self._json_rows(pieces)
                else:
                    yield from self._csv_rows(self._lines(pieces, encoding))
        except Damaged as error:
            raise self.error(f"{error}: download it again") from error
        except OSError as error:
            raise self.error(f"it cannot be read ({error.strerror})") from error

    def _lines(self, pieces: Iterator[bytes], encoding: str) -> Iterator[str]:
        characters = codecs.getincrementaldecoder(encoding)("replace")
        decoder, rest = io.IncrementalNewlineDecoder(characters, translate=True), ""
        for piece in pieces:
            *lines, rest = (rest + decoder.decode(piece)).split("\n")
            yield from lines
            if len(rest) > LONGEST_LINE:
                raise self.error(f"a line has over {LONGEST_LINE:,} characters: name a CSV file")
        yield rest.rstrip("\x1a")

    def _csv_rows(self, lines: Iterator[str]) -> Iterator[Row]:
        head = list(islice(lines, HEAD_ROWS))
        self.delimiter = _delimiter_of(head)
        reader = csv.reader(chain(head, lines), delimiter=self.delimiter, skipinitialspace=True)
        line = 1
        try:
            for cells in reader:
                if reader.line_num > line + 1:  # the rows within the quote would be lost
                    raise csv.Error
                if "".join(cells).strip() and not cells[0].startswith(("# ", "sep=")):
                    yield line, cells
                line = reader.line_num + 1
        except csv.Error as error:
            raise self.error("a quotation mark is not closed: remove it", line) from error

    def _json_rows(self, pieces: Iterator[bytes]) -> Iterator[Row]:
        self.row_word, content = "bar", bytearray()
        for piece in pieces:
            content += piece
            if len(content) > LARGEST_JSON_BYTES:
                raise self.error(f"it has over {LARGEST_JSON_BYTES >> 20} MiB of JSON: use CSV")
        try:
            answer = json.loads(content)
            bars = answer["bars"] or []
            by_symbol = bars if isinstance(bars, dict) else {answer.get("symbol", ""): bars}
            rows = [
                [str(symbol), *(str(bar[key]) for key in "tohlcv"), "", ""]
                for symbol, of_symbol in by_symbol.items()
                for bar in of_symbol
            ]
        except (ValueError, LookupError, TypeError, RecursionError) as error:
            raise self.error("it is JSON, but not a whole answer of Alpaca: use CSV") from error
        self.is_first_page = bool(answer.get("next_page_token"))
        return enumerate([["symbol", *"tohlcv", "n", "vw"], *rows])


def _delimiter_of(lines: list[str]) -> str:
    """A bar has at least five cells. Shorter rows count only so that the refusal is right."""
    for fewest in (4, 1):
        counts = {each: sum(line.count(each) >= fewest for line in lines) for each in "\t;|,"}
        if any(counts.values()):
            return max(counts, key=counts.__getitem__)
    return ","


def _encoding_by_mark(head: bytes) -> str:
    return "utf-16" if head[:2] in (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE) else "utf-8-sig"
