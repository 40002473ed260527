"""Numbers and times as vendors and spreadsheets write them. Pure.

A cell such as 03/04/2024 or 1,234 has two readings. Another cell of the same table decides.
"""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import date, datetime, timedelta
from functools import lru_cache
from math import nan
from typing import Final
from zoneinfo import ZoneInfo

from replicated_exchange.bars.series import DAY_S

DAY_FIRST, MONTH_FIRST = "day-first", "month-first"
POINT, COMMA = "a decimal point", "a decimal comma"
NO_OFFSET: Final = -DAY_S
"""In place of the UTC offset of a time that states none."""
EPOCH: Final = date(1970, 1, 1)
MISSING: Final = frozenset(
    ("", "null", "none", "nan", "nat", "n/a", "na", "<na>", "#n/a", "-", "--")
)

_LONGEST_CELL: Final = 64
_SPREADSHEET_EPOCH_DAY: Final = -25_569
_YEARS: Final = range(1700, 2200)
_MONTHS: Final = "jan feb mar apr may jun jul aug sep oct nov dec"
_MONTH_NUMBERS: Final = {name: number for number, name in enumerate(_MONTHS.split(), 1)}
_CLOCK: Final = re.compile(
    r"(\d\d?):?(\d\d)(?::?(\d\d)(?:[.,]\d+)?)?\s*([ap]m)?\s*"
    r"(z|utc|gmt)?(?:([+-])([01]\d):?([0-5]\d)?)?"
)
_BEFORE_CLOCK: Final = re.compile(r"[t,\s]+(?=\d\d?:\d\d|\d{6}z?$)")
_DATE: Final = re.compile(
    r"(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*\W+)?"
    r"(\d{1,4}|[a-z]+)(?:st|nd|rd|th)?[-/.,\s]+(\d\d?|[a-z]+)(?:st|nd|rd|th)?[-/.,\s]+(\d{1,4})\.?"
)
_ISO: Final = re.compile(
    r"(?:19|20)\d\d-\d\d-\d\d(?:[T ](?:[01]\d|2[0-3]):\d\d:\d\d(?:Z|[+-]\d\d:\d\d)?)?"
)
_NAMED_ZONE: Final = re.compile(r"(.*:\d\d) +(?![EMH]ST$)([A-Z][A-Za-z_/-]{2,})")
"""As in `20240304 09:30:00 US/Eastern`. EST often stands for daylight saving time too."""
_EPOCH_DAY: Final = EPOCH.toordinal()
_COUNT: Final = re.compile(r"(-?\d+)(?:[.,]\d+)?")
_DECORATION: Final = re.compile(r"us\$|[$€£¥₹]|usd|eur|gbp|chf|(?<=\d)[\s'\u2019](?=\d{3})")
_NUMBERS: Final = {
    name: re.compile(
        rf"([+-]?(?:\d+|[1-9]\d{{0,2}}(?:[{group}]\d{{2,3}})*[{group}]\d{{3}}|(?=[{mark}]\d)))"
        rf"(?:[{mark}](\d*))?(e[+-]?\d+)?([kmb]?)"
    )
    for name, mark, group in ((POINT, ".", ","), (COMMA, ",", "."))
}
_MULTIPLES: Final = {"": 1, "k": 1e3, "m": 1e6, "b": 1e9}


class CellError(ValueError):
    """The text names the cell and the remedy, but not the line."""


class WrongGuess(Exception):
    """A cell has shown that earlier ones were misread, so the table must be read again."""


class Convention:
    """One of two ways to write a value. `usual` applies until a cell shows which one is in use."""

    def __init__(self, usual: str, known: str | None = None) -> None:
        self.usual, self.known = usual, known
        self.doubt: tuple[int, str] | None = None
        """The first line and cell with two readings, while no cell has decided."""
        self._witness = "the setting"

    def choose(self, readings: dict[str, float], line: int, cell: str) -> float:
        if self.known in readings:
            return readings[self.known]
        if len(readings) > 1:
            if len({*readings.values()}) > 1:
                self.doubt = self.doubt or (line, cell)
            return readings[self.usual]
        [(shown, value)] = readings.items()
        if self.known:
            raise CellError(
                f"{cell!r} means {shown}, but {self._witness} means {self.known}: write all "
                "rows in one way, or download the file again"
            )
        was_wrong = self.doubt and shown != self.usual
        self.known, self.doubt, self._witness = shown, None, f"{cell!r} in line {line:,}"
        if was_wrong:
            raise WrongGuess
        return value


class Cells:
    """Reads the cells of one table. The methods raise CellError and WrongGuess."""

    def __init__(self, dates: str | None) -> None:
        self.order = Convention(MONTH_FIRST, dates)
        self.mark = Convention(POINT)
        self._last_date = "", 0
        """The text before the time of day, and its value. Most intraday rows repeat it."""

    def numbers(self, cells: tuple[str, ...], line: int) -> list[float]:
        """A missing value is NaN."""
        try:
            if self.mark.known == POINT:
                return [*map(float, cells)]
            if self.mark.known == COMMA and "." not in "".join(cells):
                return [float(cell.replace(",", ".")) for cell in cells]
        except ValueError:
            pass
        return [self._number(cell.strip(), line) for cell in cells]

    def _number(self, cell: str, line: int) -> float:
        if cell.isdecimal():
            return float(cell)
        if cell.lower() in MISSING:
            return nan
        if len(cell) > _LONGEST_CELL or not (readings := _number_readings(cell)):
            raise CellError(f"{cell[:_LONGEST_CELL]!r} is not a number, such as 187.25")
        return self.mark.choose(readings, line, cell)

    def time(self, cell: str, line: int) -> tuple[int, int]:
        """The seconds since 1970 on the clock of the cell, and the UTC offset of that clock."""
        if _ISO.fullmatch(cell):
            try:
                return _of_moment(datetime.fromisoformat(cell))
            except ValueError:
                pass
        try:
            return self._time(cell, line)
        except CellError:
            named = _NAMED_ZONE.fullmatch(cell.strip()) if len(cell) <= _LONGEST_CELL else None
            if not named or not (zone := _zone_named(named[2])):
                raise
        clock_s, _ = self._time(named[1], line)
        return _of_moment(datetime(1970, 1, 1, tzinfo=zone) + timedelta(seconds=clock_s))

    def _time(self, cell: str, line: int) -> tuple[int, int]:
        text = cell.strip().lower() if len(cell) <= _LONGEST_CELL else ""
        start, day_s = self._last_date
        if start and text.startswith(start) and (clock := _clock(text[len(start) :])):
            return day_s + clock[0], clock[1]
        if count := _COUNT.fullmatch(text):
            digits = count[1]
            if len(digits) == 5:  # a spreadsheet's number of days
                days = float(text.replace(",", ".")) + _SPREADSHEET_EPOCH_DAY
                return round(days * DAY_S), NO_OFFSET
            if re.fullmatch(r"(19|20)\d{6}(\d{4}|\d{6})?", digits) and _days(digits[:8]):
                text = f"{digits[:8]} {digits[8:]:0<6}"
            elif 5 < len(digits) < 20:
                seconds = int(digits)
                while abs(seconds) > 5e9:  # ms, µs or ns
                    seconds //= 1_000
                if len(digits) > 8 or seconds % 1_800 == 0:  # otherwise a mistyped YYYYMMDD
                    return seconds, 0
        day, *rest = _BEFORE_CLOCK.split(text, 1)
        readings, clock = _days(day), _clock(rest[0]) if rest else (0, NO_OFFSET)
        if not readings or not clock:
            raise CellError(
                f"{cell[:_LONGEST_CELL]!r} is not a date or a time, such as 2024-01-31 or "
                "2024-01-31 09:30"
            )
        day_s = int(self.order.choose(readings, line, day)) * DAY_S
        if rest and not self.order.doubt:
            self._last_date = text.removesuffix(rest[0]), day_s
        return day_s + clock[0], clock[1]


def _of_moment(moment: datetime) -> tuple[int, int]:
    day_s, offset = (moment.toordinal() - _EPOCH_DAY) * DAY_S, moment.utcoffset()
    clock_s = day_s + moment.hour * 3_600 + moment.minute * 60 + moment.second
    return clock_s, NO_OFFSET if offset is None else int(offset.total_seconds())


@lru_cache(maxsize=16)
def _zone_named(name: str) -> ZoneInfo | None:
    try:
        return ZoneInfo(name)
    except KeyError, ValueError, OSError:
        return None


def is_time(cell: str) -> bool:
    try:
        Cells(None).time(cell, 0)
    except CellError:
        return False
    return True


@lru_cache(maxsize=1_024)
def _number_readings(cell: str) -> dict[str, float]:
    text, readings = _DECORATION.sub("", cell.lower()).strip(), {}
    for mark, pattern in _NUMBERS.items():
        if found := pattern.fullmatch(text):
            whole, decimals, exponent, multiple = found.groups("")
            whole = whole.replace(",", "").replace(".", "")
            readings[mark] = float(f"{whole}.{decimals}{exponent}") * _MULTIPLES[multiple]
    return readings


@lru_cache(maxsize=64)
def _days(text: str) -> dict[str, float]:
    """The days since 1970, for each order of day and month in which the text is a date."""
    found = re.fullmatch(r"(\d{4})(\d\d)(\d\d)", text) or _DATE.fullmatch(text)
    if not found:
        return {}
    first, second, third = found.groups()
    orders = {DAY_FIRST: (third, second, first), MONTH_FIRST: (third, first, second)}
    if first.isalpha():
        orders[DAY_FIRST] = orders[MONTH_FIRST]
    elif len(first) == 4:
        orders = dict.fromkeys(orders, (first, second, third))
    elif second.isalpha() or "." in text:
        orders[MONTH_FIRST] = orders[DAY_FIRST]
    readings: dict[str, float] = {}
    for order, (year, month, day) in orders.items():
        number = int(year) if len(year) != 2 else 1950 + (int(year) + 50) % 100
        with suppress(ValueError):
            if number in _YEARS:
                meant = date(number, _MONTH_NUMBERS.get(month[:3]) or int(month), int(day))
                readings[order] = (meant - EPOCH).days
    return readings


@lru_cache(maxsize=4_096)
def _clock(text: str) -> tuple[int, int] | None:
    """The seconds since midnight, and the UTC offset."""
    if not (found := _CLOCK.fullmatch(text)):
        return None
    hour, minute, second, hours, minutes = (int(found[at] or 0) for at in (1, 2, 3, 7, 8))
    half, utc, sign = found.group(4, 5, 6)
    if hour > (12 if half else 23) or minute > 59 or second > 59:
        return None
    if half:
        hour = hour % 12 + 12 * (half == "pm")
    offset_s = (hours * 3_600 + minutes * 60) * (-1 if sign == "-" else 1)
    return hour * 3_600 + minute * 60 + second, offset_s if utc or sign else NO_OFFSET
