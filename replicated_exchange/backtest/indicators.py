"""Columns that a strategy computes from all bars at once, and reads only up to the present.

A backtest on bars computes a column once, from the whole file. That is safe only if no value
depends on a later bar, so it also runs the function on shorter parts and compares. In other runs,
the function gets only the bars that have ended, and runs again when a value of a new bar is read.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from datetime import UTC
from importlib import import_module
from math import isnan, nan
from operator import index
from typing import Any, Final, SupportsFloat, SupportsIndex, overload

from replicated_exchange.arguments import UNIT
from replicated_exchange.backtest.history import BARS_KEPT, History
from replicated_exchange.backtest.views import Bar
from replicated_exchange.bars import series
from replicated_exchange.cluster.machine.extras import how_to_install

_PRICES: Final = ["open", "high", "low", "close"]
_EARLY_CHECKS, _LATER_CHECKS = 4, 6
_TOLERANCE: Final = 1e-8
"""Sums over arrays of different lengths may differ in their last digits."""
_LOOKS_AHEAD: Final = (
    "Use only earlier rows: no negative shift, centered window, backward fill, or figure of the "
    "whole column such as its mean or maximum"
)
_MAKE_AN_INDICATOR: Final = (
    "It needs the earlier values too, so pass bar.close itself, or an indicator without an index, "
    "such as self.indicator(lambda bars: bars.close * 1.02)"
)
_MOVING_BARS: Final = 10


class _Levels:
    """The numbers that `crossover` has compared with an indicator. One that is new with each bar is
    the latest value of a line, whose crossings would mostly be missed."""

    def __init__(self) -> None:
        self._bar = self._moves = 0
        self._earlier: set[float] = set()
        self._present: set[float] = set()

    def add(self, level: float, bar: int) -> None:
        if bar != self._bar:
            self._moves = self._moves + 1 if self._present - self._earlier else 0
            self._bar, self._earlier, self._present = bar, self._present, set()
        if self._moves >= _MOVING_BARS:
            raise ValueError(f"crossover has got another number in each bar. {_MAKE_AN_INDICATOR}")
        if not isnan(level):
            self._present.add(level)


class Indicator:
    """`indicator[-1]` is the value of the latest bar that has ended, `indicator[-2]` that of the
    bar before, and `indicator[-5:]` a list. A value that does not exist yet is NaN. Comparisons
    and `float(indicator)` use the latest value."""

    def __init__(self, function: Callable[[Any], object], history: History) -> None:
        self._function, self._history = function, history
        self._values: list[float] = []
        self._offset = 0
        """The number of bars that precede `_values`, because the history no longer has them."""
        self._first: int | None = None
        """The number of bars before the first value that is not NaN."""
        self._levels = _Levels()
        pandas_module()
        if history.whole is None:
            self._follow()
        else:
            if history.frame is None:
                history.frame = _frame_of_series(history.whole, history.last)
            frame = history.frame
            values = _column(function, frame)
            _check_no_look_ahead(function, frame, values)
            self._take(values)

    @property
    def is_ready(self) -> bool:
        """Whether the bars so far have given a value."""
        if self._first is None:
            self._follow()
        return self._first is not None and self._first < self._history.count

    def __len__(self) -> int:
        return self._history.count

    @overload
    def __getitem__(self, place: SupportsIndex) -> float: ...
    @overload
    def __getitem__(self, place: slice) -> list[float]: ...
    def __getitem__(self, place: SupportsIndex | slice) -> float | list[float]:
        if isinstance(place, slice):
            self._follow()
            return [self._values[at] for at in range(self._history.count - self._offset)[place]]
        if index(place) >= 0:
            raise IndexError(
                f"the index of an indicator is {place}: write [-1] for the latest bar, and [-2] "
                "for the one before it"
            )
        return self._before(-index(place))

    def _before(self, bars: int) -> float:
        """The value of the latest bar is 1 before the present."""
        if self._history.whole is None:
            self._follow()
        at = self._history.count - self._offset - bars
        return self._values[at] if at >= 0 else nan

    def _line_of(self, other: Indicator | float) -> Callable[[int], float]:
        """What `_before` is for this indicator, for the other argument of `crossover`."""
        if isinstance(other, Indicator):
            return other._before
        if not isinstance(other, SupportsFloat):
            raise TypeError(f"crossover has got a {type(other).__name__}. {_MAKE_AN_INDICATOR}")
        bars = self._history.bars
        for name in _PRICES if bars else ():
            if other is getattr(bars[-1], name):  # the same object, so no level that is only equal
                return lambda back: getattr(bars[-back], name) if back <= len(bars) else nan
        self._levels.add(level := float(other), self._history.count)
        return lambda _: level

    def __iter__(self) -> Iterator[float]:
        return iter(self[:])

    def __float__(self) -> float:
        return self._before(1)

    def __bool__(self) -> bool:
        return bool(value := self._before(1)) and not isnan(value)

    def __lt__(self, other: Indicator | float) -> bool:
        return self._before(1) < float(other)

    def __le__(self, other: Indicator | float) -> bool:
        return self._before(1) <= float(other)

    def __gt__(self, other: Indicator | float) -> bool:
        return self._before(1) > float(other)

    def __ge__(self, other: Indicator | float) -> bool:
        return self._before(1) >= float(other)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Indicator | int | float) and self._before(1) == float(other)

    __hash__ = object.__hash__

    def __repr__(self) -> str:
        return f"<indicator of {self._history.symbol}: {self._before(1)}>"

    def _follow(self) -> None:
        """Compute the values again if bars have ended that they do not cover."""
        history = self._history
        if history.count <= self._offset + len(self._values):
            return
        frame = _frame_of_bars(history.bars)
        values = _column(self._function, frame)
        if history.count <= BARS_KEPT and self._first is not None:
            _compare(_numpy().array(self._values), values, frame)
        self._offset = history.count - len(frame)
        self._take(values)

    def _take(self, values: Any) -> None:
        self._values = values.tolist()
        if self._first is None:
            valid = (at for at, each in enumerate(self._values, self._offset) if not isnan(each))
            self._first = next(valid, None)


def crossover(one: Indicator | float, other: Indicator | float) -> bool:
    """Whether `one` has risen above `other` with the latest bar. Either may be a fixed level, or a
    price of the latest bar. Bars in which both are equal do not count as a crossing."""
    ours: Callable[[int], float]
    theirs: Callable[[int], float]
    if isinstance(one, Indicator):
        ours, theirs = one._before, one._line_of(other)
    elif isinstance(other, Indicator):
        ours, theirs = other._line_of(one), other._before
    else:
        raise TypeError("crossover compares indicators: pass them without an index such as [-1]")
    if not ours(1) > theirs(1):
        return False
    back = 2
    while (before := ours(back)) == (level := theirs(back)):
        back += 1  # NaN precedes the first bar, and equals nothing
    return before < level


def pandas_module() -> Any:
    try:
        return import_module("pandas")
    except ImportError:
        raise ImportError(
            f"indicators and sweeps need pandas. {how_to_install('pandas')}"
        ) from None


def _numpy() -> Any:
    return import_module("numpy")


def _frame_of_series(whole: series.Series, count: int) -> Any:
    pandas = pandas_module()
    columns = {name: _numpy().array(each)[:count] for name, each in whole.columns().items()}
    times = pandas.DatetimeIndex(columns["start_ns"].view("M8[ns]"), tz=UTC).tz_convert(whole.zone)
    prices = {name: columns[name] / UNIT for name in _PRICES}
    return pandas.DataFrame({**prices, "volume": columns["volume"] * 1.0}, times.rename("time"))


def _frame_of_bars(bars: Sequence[Bar]) -> Any:
    frame = pandas_module().DataFrame(list(bars), columns=Bar._fields).set_index("time")
    return frame[[*_PRICES, "volume"]].astype(float)


def _column(function: Callable[[Any], object], frame: Any) -> Any:
    """One float for each row. Libraries return None if the bars are too few."""
    numpy, found = _numpy(), function(frame.copy())
    if found is None:
        return numpy.full(len(frame), nan)
    if isinstance(found, pandas_module().Series):
        if len(found) < len(frame) and found.index.isin(frame.index).all():
            found = found.reindex(frame.index)  # as after `dropna`
        found = found.to_numpy(float, na_value=nan)
    values = numpy.array(found, float)
    if values.shape != (len(frame),):
        raise ValueError(
            f"the function of an indicator has got {len(frame):,} bars, and returned values of the "
            f"shape {values.shape}: compute one column from its argument, with a number for each "
            "bar. For several columns, make an indicator of each"
        )
    return values


def _check_no_look_ahead(function: Callable[[Any], object], frame: Any, values: Any) -> None:
    """A rare signal can differ only in the rows that have it, so each part ends with a row in which
    the value changes. Early parts are short, and so cost little."""
    numpy = _numpy()
    is_same = (values[1:] == values[:-1]) | (numpy.isnan(values[1:]) & numpy.isnan(values[:-1]))
    changes = (numpy.flatnonzero(~is_same) + 1).tolist()
    later = changes[_EARLY_CHECKS :: (len(changes) // _LATER_CHECKS) | 1]  # odd: on and off
    last = len(frame) - 2
    for row in sorted({0, *changes[:_EARLY_CHECKS], *later, last} & set(range(last + 1))):
        try:
            part = _column(function, frame.iloc[: row + 1])
        except Exception:
            if row == last:
                raise
            continue  # too few bars for this function
        if row == 0 or not numpy.isnan(part).all() or row > len(frame) // 2:
            _compare(part, values, frame)


def _compare(early: Any, late: Any, frame: Any) -> None:
    """Raise ValueError unless the values from fewer bars are the start of those from more."""
    numpy, late = _numpy(), late[: len(early)]
    if numpy.array_equal(early, late, equal_nan=True):
        return
    scale = numpy.abs(late[numpy.isfinite(late)]).max(initial=0)
    is_equal = numpy.isclose(early, late, _TOLERANCE, _TOLERANCE**1.5 * scale, equal_nan=True)
    if not is_equal.all():
        at = int(is_equal.argmin())
        raise ValueError(
            f"the indicator looks ahead: its value for {frame.index[at]:%Y-%m-%d %H:%M} is "
            f"{early[at]:.10g} with the bars until {frame.index[len(early) - 1]:%Y-%m-%d %H:%M}, "
            f"but {late[at]:.10g} with later ones. {_LOOKS_AHEAD}"
        )
