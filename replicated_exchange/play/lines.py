"""Text files of recorded flow: bytes to lines and cells, however a program has saved them. Pure."""

from __future__ import annotations

import codecs
import io
import re
from collections.abc import Iterator
from decimal import Decimal
from typing import Final

from replicated_exchange.arguments import DECIMALS
from replicated_exchange.play.rows import FlowError

LONGEST_LINE: Final = 1 << 16
"""Characters; enough for a line of an orderbook file."""
_FLOAT: Final = re.compile(r"-?\d{1,20}(?:\.(\d{1,30}))?(?:([eE])([+-]\d\d))?", re.A)
_SEPARATOR_HINT: Final = re.compile(r'"?sep=."?')
"""A first line for Excel."""


def encoding_of(head: bytes) -> str | None:
    """The encoding of a file that starts with these bytes; None if they are not text."""
    encoding = "utf-8-sig"
    if head.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        encoding = "utf-16"
    elif len(head) > 1 and (head[0] == 0) != (head[1] == 0):
        encoding = "utf-16-le" if head[0] else "utf-16-be"
    text = head[:32].decode(encoding, "replace")[:12]
    return encoding if re.fullmatch(r"[ -~\t\r\n]*", text) else None


def plain_number(text: str) -> str:
    """A float as programs write it (100.0, 5e+06), without exponent and trailing zeros. The 1.6E+07
    of a spreadsheet stays as it is, because it may be rounded."""
    found = _FLOAT.fullmatch(text)
    if found is None or (found[2] == "E" and len(found[1] or "") < int(found[3])):
        return text
    return f"{Decimal(text).normalize(DECIMALS):f}"


class Lines:
    """Takes a file in pieces. `number` counts the lines read."""

    def __init__(self, encoding: str) -> None:
        self.number = 0
        self.delimiter = ""
        """Empty until `cells` has had a line with content."""
        decoder = codecs.getincrementaldecoder(encoding)("replace")
        self._decoder = io.IncrementalNewlineDecoder(decoder, translate=True)
        self._rest = ""

    def feed(self, data: bytes) -> Iterator[str]:
        """Yield the lines that `data` completes. Raises FlowError."""
        *lines, self._rest = (self._rest + self._decoder.decode(data)).split("\n")
        for line in lines:
            self.number += 1
            yield line
        if len(self._rest) > LONGEST_LINE:
            self.number += 1
            raise self.error(f"the line has more than {LONGEST_LINE:,} characters")

    def last(self) -> str:
        """The last line if it has no line end, or else ""."""
        line = (self._rest + self._decoder.decode(b"", final=True)).strip("\n\x1a")
        self.number += bool(line)
        return line

    def cells(self, line: str) -> list[str]:
        """The cells of a line without quotes and blanks; none for a line without content."""
        if not line.strip(' \t,;"'):
            return []
        if not self.delimiter:
            if _SEPARATOR_HINT.fullmatch(line):
                return []
            self.delimiter = next((each for each in ";\t," if each in line), ",")
        cells = line.split(self.delimiter)
        if '"' in line or " " in line or "\t" in line:
            return [cell.strip().strip('"').strip() for cell in cells]
        return cells

    def error(self, cause: str) -> FlowError:
        return FlowError(f"row {self.number:,}: {cause}")
