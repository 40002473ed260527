"""The one style of tables for people (docs/reference/command-line.md). Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from datetime import datetime, tzinfo
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.server.plain_text import plain
from replicated_exchange.exchange.terminal.typed_numbers import is_identifier
from replicated_exchange.posttrade.headings import heading

_TEXTS: Final = frozenset(
    """account buyer certificate field firm group identity key name note operator owner reason
    reference seller session source symbol team title user version""".split()  # noqa: SIM905
)
"""The headings of texts that people have chosen. They stay as they are, also if they look like a
number or a time."""
_NUMBER: Final = re.compile(r"[-+]?[0-9][0-9,]*(\.[0-9]+)?( ?%| [mµn]?s)?")
_INSTEAD_OF_NUMBERS: Final = ("", "-", "unlimited", "none")
_DECIMAL: Final = re.compile(r"(-?)([1-9][0-9]{3,30})(\.[0-9]+)")
_TIME: Final = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(\.\d+)?(Z|[-+]\d\d:\d\d)")


class Styled(NamedTuple):
    title: str
    headings: list[str]
    rows: list[list[str]]
    is_right_aligned: list[bool]

    def plain_lines(self, width: int) -> list[str]:
        """The lines of the table; none if a cell would wrap, or has characters whose width on a
        terminal must be looked up."""
        rows = [self.headings, *self.rows]
        sizes = [max(1, *map(len, column)) for column in zip(*rows, strict=True)]
        whole, text = sum(sizes) + 2 * len(sizes) - 1, "".join(map("".join, rows))
        if whole > width or not (text.isascii() and text.isprintable()):
            return []
        sides = (">" if is_right else "<" for is_right in self.is_right_aligned)
        form = " ".join(f"{{:{side}{size}}} " for side, size in zip(sides, sizes, strict=True))
        heading, *lines = (form.format(*row) for row in rows)
        return [heading, "─" * whole, *lines]


def styled(
    title: str,
    columns: Sequence[str],
    rows: Sequence[Sequence[Any]],
    zone_of: Callable[[], tzinfo | None],
) -> Styled:
    """`zone_of` gives the zone for cells in ISO 8601, and is called only if there are some. In a
    table of `what` and `value`, the first cell of each row is the heading of the second."""
    headings, zones = [heading(name) for name in columns], list[tzinfo]()

    def text(value: Any, head: str) -> str:
        if value is None:
            return ""
        if isinstance(value, bool):
            return "yes" if value else "no"
        if head not in _TEXTS and not is_identifier(head):
            if isinstance(value, int):
                return f"{value:,}"
            if found := _DECIMAL.fullmatch(str(value)):
                return f"{found[1]}{int(found[2]):,}{found[3]}"
        found = None if head in _TEXTS else _TIME.fullmatch(str(value))
        if found and (zone := zones[0] if zones else zone_of()):
            zones.append(zone)
            moment = datetime.fromisoformat(found[1] + found[3]).astimezone(zone)
            return f"{moment:%Y-%m-%d %H:%M:%S}{found[2] or ''}"
        return plain(str(value))

    if headings == ["what", "value"]:
        cells = [[plain(heading(what)), text(value, heading(what))] for what, value in rows]
    elif headings in (["key", "value"], ["field", "value"]):  # as they stand in a file
        cells = [[text(value, "key") for value in row] for row in rows]
    else:
        cells = [[text(*pair) for pair in zip(row, headings, strict=True)] for row in rows]
    is_right_aligned = [
        head not in _TEXTS and _are_numbers(column)
        for head, column in zip(headings, zip(*cells, strict=True), strict=True)
    ]
    if zones and "times in" not in title:
        title += f"; times in {zones[0]}"
    return Styled(title, headings, cells, is_right_aligned)


def _are_numbers(cells: Sequence[str]) -> bool:
    others = (cell for cell in cells if cell not in _INSTEAD_OF_NUMBERS)
    return any(cells) and all(map(_NUMBER.fullmatch, others))
