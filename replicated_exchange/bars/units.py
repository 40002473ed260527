"""Fits prices into the exchange's range, by a power of ten that suits the played bars. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain
from math import ceil, floor, log10
from typing import Final

from replicated_exchange.arguments import UNIT
from replicated_exchange.bars.caveats import Caveat
from replicated_exchange.bars.series import BarsError, Exact, Series
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.settlement_dates import as_date

HIGHEST: Final = 190_000
"""It leaves room for the asks below the exchange's highest price."""
_EXACT_ENOUGH: Final = 50_000
"""From this many units on, rounding changes a price by at most a tenth of a basis point."""
_FINE, _TOO_FINE = 0.01, 0.001
"""Below these prices, rounding to 0.0001 can make a move of 1 % and of 10 %."""
_LARGEST: Final = 10**18
_KINDS: Final = ("scaled_prices", "rounded_prices", "price_range")


def set_prices(series: Series, exact: Exact) -> None:
    """Give the bars their prices, in the unit that suits all of them. If a part of them could have
    another unit, the series keeps `exact` for `fitted`."""
    try:
        power = _power(series, exact, range(len(series)))
    except BarsError as error:
        power = 0
        series.add(Caveat("price_range", "", len(series), f"{error}.", is_warning=True))
    if power or min(exact.lows) < _FINE or max(exact.highs) > HIGHEST:
        series.exact = exact
    _convert(series, exact, range(len(series)), power)


def fitted(series: Series, places: range) -> Series:
    """The series in the unit that suits the bars at `places`. The others may then lie outside the
    exchange's range. Raises BarsError."""
    if series.exact is None:
        return series
    result = series.copy(without=_KINDS)
    _convert(result, series.exact, places, _power(series, series.exact, places) if places else 0)
    return result


def _power(series: Series, exact: Exact, places: range) -> int:
    """The power of ten by which the prices are multiplied. Raises BarsError."""
    part = exact.part(places)
    lowest, highest = min(part.lows), max(part.highs)
    needs_digits = lowest < _FINE and _rounded_bars(part, UNIT) > 0
    power = min(floor(log10(HIGHEST / highest)), ceil(-log10(lowest)) if needs_digits else 0)
    if (power or needs_digits) and lowest * 10.0**power < _TOO_FINE:
        low_day, high_day = (
            as_date(Calendar(series.zone).date_of(series[places[at]].start_ns))
            for at in (part.lows.index(lowest), part.highs.index(highest))
        )
        raise BarsError(
            f"The prices of {series.symbol} range from {lowest:g} on {low_day} to {highest:g} on "
            f"{high_day}, which no unit fits between {_TOO_FINE} and {HIGHEST:,}: give a backtest "
            "a shorter period with --from and --to (in Python: start and end), or remove rows"
        )
    return power


def _convert(series: Series, exact: Exact, places: range, power: int) -> None:
    scale, part = 10.0**power, exact.part(places)
    units = scale * UNIT
    volumes = (round(min(each / scale, _LARGEST)) or int(each > 0) for each in exact.volumes)
    series.set_values([*(_in_units(each, units) for each in exact.prices), volumes])
    if power:
        text = _scaling_text(power, len(places), part.closes[-1])
        series.add(Caveat("scaled_prices", "", len(places), text, is_warning=True))
    is_coarse = bool(places) and min(part.lows) * units < _EXACT_ENOUGH
    if is_coarse and (count := _rounded_bars(part, units)):
        text = f"Prices are rounded to 0.0001, which changes {count:,} of the bars noticeably."
        series.add(Caveat("rounded_prices", "", count, text))


def _in_units(prices: Sequence[float], units: float) -> Iterator[int]:
    rounded = map(round, map(units.__mul__, prices))
    if min(prices) * units >= 1 and max(prices) * units < _LARGEST:
        return rounded
    return (min(max(each, 1), _LARGEST) for each in rounded)


def _rounded_bars(exact: Exact, units: float) -> int:
    """The number of bars in which rounding changes a price by over a tenth of a basis point."""
    coarse = _EXACT_ENOUGH / units
    prices = chain.from_iterable(map(enumerate, exact.prices))
    scaled = ((at, price * units) for at, price in prices if price < coarse)
    return len({at for at, each in scaled if abs(round(each) - each) > each / _EXACT_ENOUGH / 2})


def _scaling_text(power: int, bars: int, price: float) -> str:
    verb, opposite = ("multiplied", "divided") if power > 0 else ("divided", "multiplied")
    return (
        f"Prices are {verb} and volumes {opposite} by {10 ** abs(power):,} in all {bars:,} bars, "
        "to fit the exchange's range of prices. The strategy's quantities, limits and fees per "
        f"share are scaled too, so write a limit of {price:.8g} as "
        f"{price * 10.0**power:.8g}. Order for an amount of money and give the fees in percent, or "
        "leave out the extreme prices with --from and --to (in Python: start and end)."
    )
