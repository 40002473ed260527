"""Numbers as spreadsheets write them. See docs/reference/csv-files.md.

`1,234` is 1234 in one country and 1.234 in another. The cell alone cannot decide that, so
`Notation` decides once for the file, from all its numbers and from the types of their columns.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from decimal import Decimal
from enum import Enum, auto
from typing import Final, NamedTuple

from replicated_exchange.exchange.config.errors import ConfigError

_LONGEST: Final = 40
_CODES: Final = "USD|EUR|GBP|CHF|CAD|AUD|JPY|CNY|HKD|SGD|INR|SEK|NOK|DKK|PLN|BRL|ZAR"
CURRENCY_CODES: Final = frozenset(_CODES.split("|"))
_CODE_OF_SIGN: Final = {"US$": "USD", "$": "USD", "€": "EUR", "£": "GBP", "¥": "JPY", "₹": "INR"}
_CURRENCY: Final = re.compile("|".join([*map(re.escape, _CODE_OF_SIGN), _CODES]))
_MINUS: Final = "-\u2212"
_GROUP_BLANKS: Final = re.compile("(?<=[0-9])[ \u00a0\u2009\u202f'\u2019](?=[0-9]{3}(?![0-9]))")
_EXPONENT: Final = re.compile("[0-9]([.,][0-9]{1,15})?E[+-]?[0-9]{1,2}", re.IGNORECASE)
_CREDIT_OR_DEBIT: Final = re.compile("([0-9].*?) *(CR|DR)", re.IGNORECASE)
_EITHER: Final = re.compile("[1-9][0-9]{0,2}[.,][0-9]{3}")
_WHOLE: Final = {
    ".": re.compile(r"[0-9]+|[0-9]{1,3}(,[0-9]{3})+|[0-9]{1,2}(,[0-9]{2})+,[0-9]{3}"),
    ",": re.compile(r"[0-9]+|[0-9]{1,3}(\.[0-9]{3})+"),
}
"""The digits before the decimal mark, by that mark. India has groups of two above a thousand."""
_OTHER: Final = {".": ",", ",": "."}
_NAMES: Final = {".": "point", ",": "comma"}


class Unit(Enum):
    """What the numbers of a column count."""

    PRICE = auto()
    AMOUNT = auto()
    WHOLE = auto()
    BPS = auto()
    BALANCE = auto()  # cash or shares, with a sign


class Number(NamedTuple):
    """A cell, taken apart. `digits` still has its points and commas."""

    place: str
    cell: str
    unit: Unit
    digits: str
    is_negative: bool
    currency: str
    is_percent: bool


def number_in(place: str, cell: str, unit: Unit) -> Number:
    """Take the sign, the currency and the blanks between thousands off a cell."""
    text, currency = cell if len(cell) <= _LONGEST else "", ""
    if unit in (Unit.PRICE, Unit.AMOUNT, Unit.BALANCE) and (found := _CURRENCY.search(text)):
        before, after = text[: found.start()], text[found.end() :]
        if not (before.strip(f" (+{_MINUS}") and after.strip(f" ){_MINUS}")):
            text, currency = (before + after).strip(), found[0]
    is_percent = unit is Unit.BPS and text.endswith("%")
    text = text.removesuffix("%") if is_percent else text
    is_negative = True
    if unit is Unit.BALANCE and (marked := _CREDIT_OR_DEBIT.fullmatch(text)):
        text = f"{'-' * (marked[2].upper() == 'DR')}{marked[1]}"
    if text == "-" and (currency or unit is Unit.BALANCE):  # zero, as accountants write it
        text, is_negative = "0", False
    elif text[:1] + text[-1:] == "()":
        text = text[1:-1]
    elif text and text[0] in _MINUS:
        text = text[1:]
    elif text and text[-1] in _MINUS:
        text = text[:-1]
    else:
        text, is_negative = text.removeprefix("+"), False
    text = text.strip()
    if _EXPONENT.fullmatch(text):
        mark = "," if "," in text else "."
        text = f"{Decimal(text.replace(',', '.')):f}".replace(".", mark)
        text += "0" * (mark in text)  # three decimals would make it ambiguous
    digits = _GROUP_BLANKS.sub("", text)
    return Number(place, cell, unit, digits, is_negative, currency, is_percent)


def _read(digits: str, mark: str) -> str | None:
    """The digits with at most a decimal point, if they are a number with this decimal mark."""
    whole, has_mark, decimals = digits.partition(mark)
    if has_mark and not (decimals.isascii() and decimals.isdigit()):
        return None
    whole = whole or "0" * len(has_mark)
    is_fraction = whole.startswith("0") and whole.count(_OTHER[mark]) == 1 and not has_mark
    if is_fraction or not _WHOLE[mark].fullmatch(whole):
        return None
    return whole.replace(_OTHER[mark], "") + (f".{decimals}" if has_mark else "")


class Notation:
    """The decimal mark of a file. `warnings` has a sentence for each kind of doubt that remains.
    The constructor raises ConfigError for a file with two currencies."""

    def __init__(self, numbers: Iterable[Number], delimiter: str) -> None:
        self._has_commas = delimiter == ","
        self.warnings: dict[str, str] = {}
        shown: dict[str, Number] = {}
        implied: dict[str, Number] = {}
        currencies: dict[str, Number] = {}
        for number in numbers:
            if number.currency:
                currencies.setdefault(number.currency, number)
            if _EITHER.fullmatch(number.digits):
                if mark := self._implied_by(number):
                    implied.setdefault(mark, number)
            elif not number.digits.isdigit():
                for mark in _OTHER:
                    if _read(number.digits, mark) is not None:
                        shown.setdefault(mark, number)
        _check_one_currency(currencies)
        self._witnesses = shown or implied
        """The first number with each decimal mark."""
        if len(shown) > 1:
            self.warnings["mixed"] = f"the file has two decimal marks: {self._both()}"
        elif not shown and len(implied) == 1 and not self._has_commas:
            [(mark, first)] = implied.items()
            self.warnings["implied"] = (
                f"{first.place}: no number shows the decimal mark, and this column has no three "
                f"decimals, so {first.cell!r} is read as {_read(first.digits, mark)}"
            )

    def _implied_by(self, number: Number) -> str | None:
        """The decimal mark that follows from the type of a column. Neither money nor shares have
        three decimals, but some programs print 100 shares as `100,000`."""
        mark, ends_in_zeros = number.digits[-4], number.digits.endswith("000")
        if number.unit is Unit.PRICE or number.is_percent or (self._has_commas and mark == "."):
            return None
        if number.unit is not Unit.AMOUNT and ends_in_zeros and not self._has_commas:
            return None
        return _OTHER[mark]

    def _both(self) -> str:
        return " and ".join(
            f"a {_NAMES[mark]} in {each.cell!r} ({each.place})"
            for mark, each in self._witnesses.items()
        )

    def plain(self, number: Number) -> str | None:
        """The number with a point and without groups; None if the cell is no number. Raises
        ConfigError for one that may be two numbers."""
        if _EITHER.fullmatch(number.digits):
            text = _read(number.digits, self._mark_of(number))
        else:
            text = _read(number.digits, ".") or _read(number.digits, ",")
        if text is not None and number.is_percent:
            text = f"{Decimal(text).scaleb(2):f}"
        return text and f"{'-' * number.is_negative}{text}"

    def _mark_of(self, number: Number) -> str:
        whole, mark, decimals = number.digits[:-4], number.digits[-4], number.digits[-3:]
        is_price = number.unit is Unit.PRICE
        # Files with commas between their cells rely on this reading, whatever their other cells.
        is_plain = self._has_commas and mark == "." and not number.currency
        if is_plain and (is_price or decimals == "000"):
            if "," in self._witnesses or not (is_price or self._witnesses):
                reading = f"{whole}.{decimals}".removesuffix(".000")
                self.warnings.setdefault(
                    "point",
                    f"{number.place}: {number.cell!r} is read as {reading}, because commas "
                    f"separate the cells. If it means {whole}{decimals}, write that",
                )
            return mark
        if len(self._witnesses) == 1:
            return next(iter(self._witnesses))
        cause = "no other number of the file shows its decimal mark"
        if self._witnesses:
            cause = f"the file has two decimal marks, {self._both()}"
        problem = f"{number.cell!r} may be {whole}{decimals} or {whole}.{decimals}: {cause}"
        raise ConfigError(number.place, problem, f"{whole}{decimals} or {whole}.{decimals}0")


def _check_one_currency(found: dict[str, Number]) -> None:
    codes = {_CODE_OF_SIGN.get(sign, sign): number for sign, number in found.items()}
    if len(codes) > 1:
        first, second, *_ = codes.values()
        problem = (
            f"{second.cell!r} is not in the same currency as {first.cell!r} ({first.place}). An "
            "exchange has one currency: convert the amounts"
        )
        raise ConfigError(second.place, problem, first.cell)
