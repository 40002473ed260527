"""Adjusts records for splits and dividends, so that neither looks like a profit or a loss. Pure.

A ratio is the number of new shares for an old one. A jump is the previous close over the open, so
an unadjusted split has a jump near its ratio.
"""

from __future__ import annotations

import re
from array import array
from collections.abc import Sequence
from contextlib import suppress
from datetime import date
from itertools import pairwise
from math import log
from operator import mul, truediv
from statistics import median
from typing import Final, NamedTuple

from replicated_exchange.bars.layout import PRICES
from replicated_exchange.bars.records import Records
from replicated_exchange.bars.series import BarsError
from replicated_exchange.bars.symbols import names_of
from replicated_exchange.bars.times import date_of

_SETTING: Final = re.compile(
    r"(?:(\S+):)?(?:none|(\d{4}-\d\d-\d\d)=(?:none|([\d.]{1,8})[:/]([\d.]{1,8})))"
)
_SMALL: Final = log(1.2)
"""Prices cannot show whether they are adjusted for a smaller ratio."""
_SUSPECT: Final = log(1.8)
_NEAR: Final = 0.03
_NEWS_VOLUME: Final = 4
"""News that doubles a price multiplies the usual volume by more. A split does not."""
_USUAL_DAYS: Final = 20


class Split(NamedTuple):
    """A user's statement. The ratio 1 means a real move. No symbol or no day means all of them."""

    text: str
    symbol: str
    day: date | None
    ratio: float


def parse_split(text: object) -> Split:
    if isinstance(text, str) and (found := _SETTING.fullmatch(text.strip())):
        symbol, day, new, old = found.groups("")
        with suppress(ValueError, ZeroDivisionError):
            if ratio := float(new or 1) / float(old or 1):
                return Split(text, symbol.upper(), date.fromisoformat(day) if day else None, ratio)
    raise BarsError(
        f"the split {text!r} is not [SYMBOL:]DATE=NEW:OLD: write 2020-08-31=4:1 for four new "
        "shares for an old one, 2020-08-31=none for a real move, or none if all moves are real"
    )


def adjust(records: Records, symbol: str, days: Sequence[int], given: list[Split]) -> set[Split]:
    """Express all bars in the shares of the last. Return the statements that concern these bars.
    Raises BarsError."""
    given = [each for each in given if each.symbol in ("", *names_of(symbol.upper()))]
    used = {each for each in given if each.day is None}
    are_all_real = bool(used)
    firsts = [0, *(at for at, (a, b) in enumerate(pairwise(days), 1) if a != b)]
    spans = list(pairwise([*firsts, len(days)]))
    of_bars = records["volume"]
    volumes = [sum(of_bars[first:end]) for first, end in spans]
    factors = _apply_adjusted_close(records)
    is_adjusted = bool(factors) or "stocksplits" in records.layout.headings
    of_prices, of_volumes, real = {}, {}, []
    opens, closes, listed = records["open"], records["close"], records.columns.get("split", ())
    has_dates = any(each.day for each in given)
    for number, (at, end) in enumerate(spans[1:], 1):
        jump = closes[at - 1] / opens[at]
        step = factors[at] / factors[at - 1] if factors else 1
        if abs(log(jump)) + abs(log(step)) < _SMALL and not (has_dates or any(listed[at:end])):
            continue
        previous, day = date_of(days[at - 1]), date_of(days[at])
        stated = [each for each in given if each.day and previous < each.day <= day]
        used.update(stated)
        if len({each.ratio for each in stated}) > 1:
            texts = " and ".join(each.text for each in stated)
            raise records.error(at, f"the splits {texts} contradict each other: give one")
        ratio = stated[0].ratio if stated else _listed_ratio(records, at, end, is_adjusted)
        before = volumes[max(number - _USUAL_DAYS, 0) : number]
        if _is_nearer(jump, ratio) or (0 < abs(log(ratio)) < _SMALL and not is_adjusted):
            of_prices[at] = of_volumes[at] = ratio
            jump /= ratio
            records.note(
                "adjusted_split",
                f"The {at:,} bars before {day} are adjusted for a split of {_text(ratio)}. If "
                f"there was none, add --split {day}=none (in Python: splits).",
                at,
            )
        elif stated and ratio != 1:
            records.note(
                "unused_split", f"The prices show no split on {day}, so it is not applied.", 1
            )
        if at not in of_prices and abs(log(step)) > _SMALL:
            if "split" in records.columns:  # without a listed split, the step is a large dividend
                is_raw = _is_nearer(step, ratio)
            else:  # beside unadjusted prices, Yahoo has adjusted volumes, and others do not
                usual, after = median(before), median(volumes[number : number + _USUAL_DAYS])
                is_raw = usual * after > 0 and _is_nearer(after / usual, step)
            if is_raw:
                of_volumes[at] = step
                records.note(
                    "adjusted_volumes",
                    f"The {at:,} volumes before {day} are adjusted for that day's split.",
                    at,
                )
        if are_all_real or (stated and ratio == 1) or not _is_suspect(jump, is_adjusted):
            continue
        if at in of_prices or not 0 < _volume_of_news(jump) * median(before) < volumes[number]:
            raise _refusal(records, at, f"{symbol}:{day}")
        real.append(at)
    records.note_rows(
        "assumed_move",
        real,
        "A jump of the size of a split is taken as real, because of its high volume",
        "If it is a split, give its ratio with --split DATE=NEW:OLD. If it is real, confirm that "
        "with --split DATE=none (in Python: splits).",
        is_warning=True,
    )
    _multiply_before(records, PRICES, {at: 1 / ratio for at, ratio in of_prices.items()})
    _multiply_before(records, ["volume"], of_volumes)
    return used


def _apply_adjusted_close(records: Records) -> Sequence[float]:
    """Return the factor of each bar, or none without that column."""
    if not (adjusted := records.columns.get("adjusted")):
        return ()
    if 0 in adjusted:
        raise records.error(
            adjusted.index(0), "the adjusted close is missing or 0: correct or remove the row"
        )
    factors = array("d", map(truediv, adjusted, records["close"], strict=False))
    if adjusted != records["close"]:
        records.note(
            "adjusted_close",
            f"All four prices of the {len(records):,} bars follow the adjusted close, which "
            "includes dividends. To use the prices as they are, remove that column.",
        )
        for name in PRICES:
            records.columns[name] = array("d", map(mul, records[name], factors, strict=False))
    return factors


def _listed_ratio(records: Records, first: int, end: int, is_adjusted: bool) -> float:
    listed = records.columns.get("split", ())[first:end]
    ratio = next((each for each in listed if each not in (0, 1)), 1)
    return 1 if is_adjusted and abs(log(ratio)) < _SMALL else ratio


def _is_nearer(change: float, ratio: float) -> bool:
    """True if a change is nearer to a ratio than to no change."""
    return abs(log(change / ratio)) < abs(log(change))


def _is_suspect(jump: float, is_adjusted: bool) -> bool:
    return abs(log(jump)) > _SUSPECT or (not is_adjusted and abs(log(jump / 1.5)) < _NEAR)


def _volume_of_news(jump: float) -> float:
    """The multiple of the usual volume above which a jump is real. It grows with the jump. A split
    multiplies the volume by itself, so a fall needs more than a rise."""
    return _NEWS_VOLUME * max(jump, 1 / jump / 2, 1)


def _text(ratio: float) -> str:
    return "3:2" if ratio == 1.5 else f"{ratio:.4g}:1" if ratio > 1 else f"1:{1 / ratio:.4g}"


def _refusal(records: Records, at: int, when: str) -> BarsError:
    close, first = records["close"][at - 1], records["open"][at]
    size = max(close / first, first / close)
    size = 1.5 if log(size) < _SUSPECT else round(size)
    split = f"{when}={_text(size if close > first else 1 / size)}"
    return records.error(
        at,
        f"the price jumps from {close:g} to {first:g} overnight, which looks like a split. If it "
        f"is one, use adjusted prices or give its ratio, as in --split {split}. If the move is "
        f"real, add --split {when}=none, or --split none if all jumps are real (in Python: "
        f'splits=["{split}"] or splits="none")',
    )


def _multiply_before(records: Records, names: Sequence[str], factors: dict[int, float]) -> None:
    """Apply each factor to all rows before its own."""
    product = 1.0
    for end, first in pairwise([*reversed(factors), 0]):
        product *= factors[end]
        if not 1e-18 < product < 1e18:
            raise records.error(end, "the splits multiply to a ratio beyond 1e18: check them")
        for name in names:
            column = records[name]
            column[first:end] = array("d", (each * product for each in column[first:end]))
