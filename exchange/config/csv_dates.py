"""Dates as banks and spreadsheets write them. See docs/reference/csv-files.md."""

from __future__ import annotations

import contextlib
import re
from datetime import date, timedelta
from typing import Final

_MONTHS: Final = (
    *("january", "february", "march", "april", "may", "june"),
    *("july", "august", "september", "october", "november", "december"),
)
_TIME: Final = re.compile(
    r"[t,\s]+\d?\d:\d\d(:\d\d(\.\d+)?)?\s*([ap]m)?\s*(z|utc|[+-]\d\d:?\d\d)?$", re.ASCII
)
_WEEKDAY: Final = re.compile(r"^(mon|tue|wed|thu|fri|sat|sun)[a-z]*\.?,?\s+")
_ORDINAL: Final = re.compile(r"(?<=\d)(st|nd|rd|th)\b")
_PARTS: Final = re.compile(r"(\d+|[a-z]+)[-/.,\s]*(\d+|[a-z]+)[-/.,\s]*(\d+)\.?", re.ASCII)
_SPREADSHEET_EPOCH: Final = date(1899, 12, 30)
_LONGEST: Final = 60
_MONTH: Final = f"(?:{'|'.join(name[:3] for name in _MONTHS)})[a-z]{{0,6}}"
_DAY: Final = r"\d\d?(?:st|nd|rd|th)?"
IN_A_TEXT: Final = (
    r"\b(?:\d{1,4}[-/.]\d\d?[-/.]\d{1,4}|\d{8}"
    rf"|(?:{_DAY}[-. ]{{0,2}}{_MONTH}[-., ]{{0,2}}|{_MONTH}\.? {_DAY},? )\d{{2,4}})(?!\d)"
)
"""The pattern of what may be a date within a sentence in small letters."""


def readings_of(cell: str) -> set[date]:
    """The dates that a cell may mean: none, one, or two as for 03/04/2027. A time is ignored."""
    text = cell.casefold() if len(cell) <= _LONGEST else ""
    text = _ORDINAL.sub("", _WEEKDAY.sub("", _TIME.sub("", text)))
    if re.fullmatch(r"[3-7][0-9]{4}(\.0+)?", text):  # a spreadsheet's number of days
        return {_SPREADSHEET_EPOCH + timedelta(int(text[:5]))}
    if re.fullmatch("[0-9]{8}", text):
        orders = [(text[:4], text[4:6], text[6:])]
    elif (found := _PARTS.fullmatch(text)) is None or text.isdigit():
        return set()
    else:
        first, second, third = found.groups()
        if first.isdigit() and len(first) == 4:
            orders = [(first, second, third)]
        elif second.isdigit() and first.isdigit() and "." in text:
            orders = [(third, second, first)]
        else:
            orders = [(third, second, first), (third, first, second)]
    dates = set()
    for year, month, day in orders:
        names = [n for n, name in enumerate(_MONTHS, 1) if month[2:] and name.startswith(month)]
        with contextlib.suppress(ValueError):
            number = int(year) + 2000 * (len(year) == 2)
            if 1970 <= number <= 2999:
                dates.add(date(number, names[0] if names else int(month), int(day)))
    return dates
