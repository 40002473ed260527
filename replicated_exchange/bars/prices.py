"""Checks and repairs the prices and volumes of records. Pure."""

from __future__ import annotations

from array import array
from math import isnan
from typing import Final

from replicated_exchange.bars.layout import PRICES
from replicated_exchange.bars.records import Records

_SMALLEST, _LARGEST = 1e-18, 1e18
_LARGEST_REPAIR: Final = 1.25
"""Vendors take the open and the close from auctions that their high and low may not include."""
_WIDE_BAR: Final = 5
_NO_VOLUME: Final = -1
"""Interactive Brokers writes it for bars of quotes."""


def check_numbers(records: Records) -> None:
    """Make missing values 0, and remove empty rows and columns. Raises BarsError."""
    for name in (*PRICES, "adjusted", "split"):
        _clear_missing(records, name)
    empty = [at for at, close in enumerate(records["close"]) if not close]
    records.leave_out("rows_without_close", empty, "rows without a closing price")
    if not any(records.columns.get("adjusted", ())):
        records.columns.pop("adjusted", None)
    _check_volumes(records)


def _clear_missing(records: Records, name: str) -> list[int]:
    """Return the rows that lack the value."""
    column, missing = records.columns.get(name, ()), []
    for at in [at for at, each in enumerate(column) if each and not _SMALLEST < each < _LARGEST]:
        if not isnan(column[at]) and (name, column[at]) != ("volume", _NO_VOLUME):
            what, part = ("adjusted close", "column") if name == "adjusted" else (name, "row")
            raise records.error(
                at, f"the {what} cannot be {column[at]:g}: correct it, or remove the {part}"
            )
        records[name][at] = 0
        missing.append(at)
    return missing


def _check_volumes(records: Records) -> None:
    has_column, vendor = "volume" in records.columns, records.layout.vendor
    records.columns.setdefault("volume", array("d", [0]) * len(records))
    missing = _clear_missing(records, "volume")
    if not any(records["volume"]):
        cause = "" if has_column else " in a column of a known name"
        records.note(
            "no_volumes",
            f"The bars have no volume{cause}, so the depth of the market is assumed in all "
            f"{len(records):,} of them. To derive it from the trading, give the shares in a column "
            "Volume.",
        )
        return
    records.note_rows(
        "missing_volumes",
        missing,
        "A bar whose volume is missing counts as a bar without trades",
        "Fill in the volume, or remove the column.",
        is_warning=True,
    )
    if vendor.lot > 1:
        records.columns["volume"] = array("d", (each * vendor.lot for each in records["volume"]))
        records.note(
            "assumed_lot",
            f"The volumes are read as lots of {vendor.lot} shares, as {vendor.name} writes them. "
            "If they are shares, name their column Shares Traded.",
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
