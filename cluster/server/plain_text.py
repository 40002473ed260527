"""Escaping of untrusted text for terminals, logs and spreadsheets."""

from __future__ import annotations

from typing import Final

_FORMULA_STARTS: Final = ("=", "+", "-", "@")


def plain(text: str) -> str:
    """The text on one line, and nothing in it that a terminal would obey or not show: control
    characters, line ends and those that change the direction of writing stand there as escapes.

    >>> plain("fill \\x1b[2J\\n2026-01-01 forged")
    'fill \\\\x1b[2J\\\\n2026-01-01 forged'
    """
    if text.isprintable():
        return text
    return "".join(
        letter if letter.isprintable() else letter.encode("unicode_escape").decode()
        for letter in text
    )


def no_formula(text: str) -> str:
    """Clients choose the names of their orders, and a spreadsheet would run one that starts like a
    formula. Where the separator is a semicolon, a cell also starts behind each of these."""
    pieces = plain(text).split(";")
    return ";".join(
        f"'{one}" if one.lstrip(' "').startswith(_FORMULA_STARTS) else one for one in pieces
    )
