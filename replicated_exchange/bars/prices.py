"""Checks the prices and volumes of records, and fits them into the exchange's range. Pure."""

from __future__ import annotations

from array import array
from collections.abc import Iterator
from math import ceil, floor, isnan, log10
from typing import Final

from replicated_exchange.arguments import UNIT
from replicated_exchange.bars.layout import PRICES
from replicated_exchange.bars.records import Records

_SMALLEST, _LARGEST = 1e-18, 1e18
_LARGEST_REPAIR: Final = 1.25
"""Vendors take the open and the close from auctions that their high and low may not include."""
_WIDE_BAR: Final = 5
_HIGHEST: Final = 190_000
"""It leaves room for the asks below the exchange's highest price."""
_EXACT_ENOUGH: Final = 50_000
"""From this many units on, rounding changes a price by at most a tenth of a basis point."""
_FINE, _TOO_FINE = 0.01, 0.001
"""Below these prices, rounding to 0.0001 can make a move of 1 % and of 10 %."""


def check_numbers(records: Records) -> None:
    """Make missing values 0, and remove empty rows and columns. Raises BarsError."""
    for name in (*PRICES, "volume", "adjusted", "split"):
        for at, value in enumerate(records.columns.get(name, ())):
            if value and not _SMALLEST < value < _LARGEST:
                if not isnan(value):
                    what, part = (
                        ("adjusted close", "column") if name == "adjusted" else (name, "row")
                    )
                    raise records.error(
                        at,
                        f"the {what} cannot be {value:g}: correct it, or remove the {part}",
                    )
                records[name][at] = 0
    empty = [at for at, close in enumerate(records["close"]) if not close]
    records.leave_out("rows_without_close", empty, "rows without a closing price")
    if not any(records.columns.get("adjusted", ())):
        records.columns.pop("adjusted", None)
    if not any(records.columns.setdefault("volume", array("d", [0]) * len(records))):
        records.note(
            "no_volumes",
            "The bars have no volume, so the depth of the market is assumed. For a realistic "
            "depth, add a column Volume.",
        )


def repair_ranges(records: Records) -> None:
    """Make the high and low of each bar include its open and close. Raises BarsError."""
    opens, highs, lows, closes = (records[name] for name in PRICES)
    incomplete, widened, wide = [], [], []
    for at, (first, high, low, close) in enumerate(zip(opens, highs, lows, closes, strict=True)):
        if high > _WIDE_BAR * low > 0:
            wide.append(at)
        if 0 < low <= first <= high and low <= close <= high:
            continue
        if not (first and high and low):
            incomplete.append(at)
            known = [each for each in (first, high, low, close) if each]
            highs[at], lows[at] = high or max(known), low or min(known)
            opens[at] = first or min(max(closes[max(at - 1, 0)], lows[at]), highs[at])
        top, bottom = max(opens[at], highs[at], close), min(opens[at], lows[at], close)
        excess = max(top / highs[at], lows[at] / bottom)
        if highs[at] < lows[at] or excess > _LARGEST_REPAIR:
            raise records.error(
                at,
                f"the open {first:g} and the close {close:g} are not both between the low {low:g} "
                f"and the high {high:g}: correct or remove the row",
            )
        if excess > 1 + 1e-6:  # more than the noise of floats
            widened.append(at)
        highs[at], lows[at] = top, bottom
    if len(widened) > max(len(records) // 2, 5):
        raise records.error(
            widened[0],
            "the open or close is outside the high and low, here and in most rows: check the order "
            "of the columns, and that all four prices are adjusted alike",
        )
    records.note_rows(
        "filled_prices", incomplete, "A missing open, high or low is taken from the other prices"
    )
    records.note_rows(
        "widened_ranges", widened, "The high or low is extended to include the open and close"
    )
    records.note_rows(
        "wide_bars",
        wide,
        f"A high is over {_WIDE_BAR} times its low, which may be an error",
        "If it is one, correct or remove the row.",
    )


def in_units(records: Records) -> list[Iterator[int]]:
    """The four prices in 1/10,000, and the volumes in shares. Raises BarsError."""
    lowest, highest = min(records["low"]), max(records["high"])
    most = floor(log10(_HIGHEST / highest))
    needs_digits = lowest < _FINE and _is_rounded(records, UNIT)
    power = min(most, ceil(-log10(lowest)) if needs_digits else 0)
    scale = 10.0**power
    if (power or needs_digits) and lowest * scale < _TOO_FINE:
        raise records.error(
            records["low"].index(lowest),
            f"the prices range from {lowest:g} here to {highest:g} in "
            f"{records.place(records['high'].index(highest))}, which no unit fits between "
            f"{_TOO_FINE} and {_HIGHEST:,}: use a shorter period",
        )
    if power:
        verb, opposite = ("multiplied", "divided") if power > 0 else ("divided", "multiplied")
        records.note(
            "scaled_prices",
            f"Prices are {verb} and volumes {opposite} by {10 ** abs(power):,}, to fit the "
            "exchange's range of prices.",
        )
    units = scale * UNIT
    if lowest * units < _EXACT_ENOUGH and _is_rounded(records, units):
        records.note("rounded_prices", "Prices are rounded to 0.0001.")
    volumes = (round(min(each / scale, _LARGEST)) or int(each > 0) for each in records["volume"])
    return [*((round(each * units) for each in records[name]) for name in PRICES), volumes]


def _is_rounded(records: Records, units: float) -> bool:
    """True if rounding changes a price by more than a tenth of a basis point."""
    prices = (each * units for name in PRICES for each in records[name])
    return any(abs(round(each) - each) > each / _EXACT_ENOUGH / 2 for each in prices)
