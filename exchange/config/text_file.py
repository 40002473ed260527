"""Decodes text files as editors and spreadsheets save them.

Files should be UTF-8. UTF-16 (PowerShell, "Unicode" in older editors) is accepted too, because its
zero bytes identify it. The 8-bit encodings of Windows are ambiguous, so such a file is refused with
the line number.
"""

from __future__ import annotations

import codecs
import re
import tomllib
from collections.abc import ValuesView
from pathlib import Path
from typing import Any, Final

from replicated_exchange.exchange.config.errors import ConfigError

LARGEST_FILE_BYTES: Final = 32 << 20
"""65,535 instruments with every key written out take half of it."""
UNREADABLE: Final = "\N{REPLACEMENT CHARACTER}"

_BYTE_ORDER_MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # before UTF-16, whose mark is the beginning of this one
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_DEPTH_MAX: Final = 20
_TOO_DEEP: Final = (
    f"has lists or tables more than {_DEPTH_MAX} levels deep: remove the surplus brackets or dots"
)
_DIGITS_MAX: Final = 100
_NUMBER_END: Final = 10**_DIGITS_MAX
_LONG_NUMBER: Final = re.compile(r"[=\[,]\s{0,80}[-+]?(0[xob])?[0-9A-Fa-f_]{80}")
_DECLARED_TWICE = re.compile(r"Cannot declare \((.*)\) twice")
_LINE = re.compile(r"at line (\d+)")
_SLIPS: Final = (
    (re.compile("[\u201c\u201d\u201e\u2018\u2019]"), 'the quotes are typographic: type " instead'),
    (re.compile("[\u00a0\u2007\u202f\u200b]"), "the line contains a non-standard space character"),
    (re.compile(r"=\s*\d?\d:\d\d"), 'a time of day needs quotes, such as "09:30:00"'),
)


def read_text_file(path: Path, example: str, *, is_lenient: bool = False) -> str:
    """Return the text of a file. Raises ConfigError, which ends in `example`, for one that cannot
    be read, is empty, is too large, or is in another encoding. With `is_lenient`, each byte that
    is not UTF-8 becomes UNREADABLE, and the caller must refuse the values that have one."""
    try:
        with path.open("rb") as file:
            content = file.read(LARGEST_FILE_BYTES + 1)
    except OSError as error:
        raise ConfigError(str(path), f"cannot be read ({error.strerror})", example) from error
    if len(content) > LARGEST_FILE_BYTES:
        raise ConfigError(str(path), f"is larger than {LARGEST_FILE_BYTES >> 20} MiB", example)
    encoding, text_bytes = _encoding_of(content)
    if not text_bytes.strip(b"\0 \t\r\n"):
        problem = (
            f"is empty ({len(content)} bytes, no text), as after a failed save: restore it from a "
            "copy, or create a new one"
        )
        raise ConfigError(str(path), problem, example)
    try:
        return text_bytes.decode(
            encoding, "replace" if is_lenient and encoding == "utf-8" else "strict"
        )
    except UnicodeDecodeError as error:
        line = text_bytes[: error.start].decode(encoding, "replace").count("\n") + 1
        found = f"byte 0x{text_bytes[error.start]:02x} is not {encoding.upper()}"
        if encoding == "utf-8":
            letter = text_bytes[error.start : error.start + 1].decode("cp1252", "replace")
            found += f" ({letter!r} in the Windows encoding)" if letter.isprintable() else ""
        problem = f"line {line}: {found}; save the file as UTF-8 in your editor"
        raise ConfigError(str(path), problem, example) from error


def first_line(start: bytes) -> str:
    """The first line of a stream, from its bytes up to the first line feed. Raises ValueError."""
    encoding, content = _encoding_of(start)
    if encoding.endswith("-le") and content.endswith(b"\n"):  # the rest of that character follows
        content = content[:-1]
    try:
        return content.decode(encoding).rstrip("\r\n")
    except UnicodeDecodeError as error:
        raise ValueError(f"the line is not {encoding.upper()}: save the file as UTF-8") from error


def parse_toml(text: str) -> dict[str, Any]:
    """The document of a user's text. Raises ValueError, whose text can follow the file's name."""
    try:
        document = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise ValueError(_toml_problem(text, str(error))) from error
    except RecursionError:
        raise ValueError(_TOO_DEEP) from None
    except ValueError:  # Python converts only so many digits
        raise ValueError(_long_number(text)) from None
    # The reader accepts values that are too deep or too long for a later message to print.
    level: list[object] = [document]
    for _ in range(_DEPTH_MAX):
        if any(isinstance(each, int) and abs(each) >= _NUMBER_END for each in level):
            raise ValueError(_long_number(text))
        inner = (each.values() if isinstance(each, dict) else each for each in level)
        level = [value for each in inner if isinstance(each, list | ValuesView) for value in each]
    if level:
        raise ValueError(_TOO_DEEP)
    return document


def _long_number(text: str) -> str:
    found = _LONG_NUMBER.search(text)
    place = f"line {text.count('\n', 0, found.start()) + 1}: " if found else ""
    return f"{place}a number has more than {_DIGITS_MAX} digits: correct it"


def _toml_problem(text: str, error: str) -> str:
    """Explain an error of the TOML reader in plain words."""
    lines = text.splitlines()
    table, place = _DECLARED_TWICE.search(error), _LINE.search(error)
    if table is not None and place is not None:
        name = ".".join(re.findall("'([^']*)'", table[1]))
        heading = re.compile(rf"\s*\[{re.escape(name)}\]")
        first = next((n for n, line in enumerate(lines, 1) if heading.match(line)), 0)
        if 0 < first < int(place[1]):
            return (
                f"line {place[1]}: the table [{name}] already exists in line {first}: change the "
                "keys there and remove this one"
            )
    line = lines[int(place[1]) - 1] if place is not None and int(place[1]) <= len(lines) else ""
    hint = next((f"; {words}" for pattern, words in _SLIPS if pattern.search(line)), "")
    return f"is not TOML ({error}){hint}"


def _encoding_of(content: bytes) -> tuple[str, bytes]:
    """(encoding, content without its byte order mark)."""
    for mark, encoding in _BYTE_ORDER_MARKS:
        if content.startswith(mark):
            return encoding, content[len(mark) :]
    # Keys are ASCII, so of UTF-16 without a mark every other byte is zero, and of UTF-8 none is.
    start = content[:200]
    evens, odds = start[::2], start[1::2]
    for zeros, letters, encoding in ((odds, evens, "utf-16-le"), (evens, odds, "utf-16-be")):
        if zeros and zeros.count(0) > len(zeros) // 2 > letters.count(0):
            return encoding, content
    return "utf-8", content
