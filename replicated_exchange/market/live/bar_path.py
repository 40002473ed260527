"""The invented prices within one bar of a running exchange. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import accumulate, pairwise
from math import sqrt
from random import Random
from typing import Final

from replicated_exchange.arguments import UNIT
from replicated_exchange.bars.series import Bar
from replicated_exchange.bars.shape import turning_points
from replicated_exchange.market.messages import SECOND_NS
from replicated_exchange.oms.price import HIGHEST_PRICE

LOW_PRICE: Final = 2 * UNIT
"""Below it, a tick of a cent would hide the shape of a bar."""
_STEPS_MAX: Final = 4_680
"""One in five seconds of a trading day. A shorter bar has at most one a second."""
_CLOSE_EARLY_NS: Final = 3 * SECOND_NS
"""The close still falls into its candle if an election delays it."""
_NOISE: Final = 0.5
"""The standard deviation over a whole bar, as a share of its range."""
_TURNS: Final = 4
_STRIDE: Final = 0.002
_LATEST_TURN: Final = 0.9
"""Both extremes come before the call of a closing auction."""


def on_tick(price: float, tick: int) -> int:
    """The nearest valid price."""
    return min(max(round(price / tick), 1), HIGHEST_PRICE // tick) * tick


def played_lots(bar: Bar, lot: int) -> int:
    """The lots that trade in a whole bar: at least one for each turn, and one for each place if the
    bar has no volume."""
    return max(round(bar.volume / lot) or _last_place(bar) + 1, _TURNS)


def _span_ns(bar: Bar) -> int:
    length_ns = bar.end_ns - bar.start_ns
    return length_ns - min(_CLOSE_EARLY_NS, length_ns // 2)


def _last_place(bar: Bar) -> int:
    return min(max(_span_ns(bar) // SECOND_NS, _TURNS - 1), _STEPS_MAX)


class BarPath:
    """`prices` are evenly spaced in time, and stay within the bar's range. `turns` are the places
    of the open, both extremes and the close among them."""

    def __init__(self, bar: Bar, seed: str) -> None:
        self.bar = bar
        self._span_ns = _span_ns(bar)
        self.last = last = _last_place(bar)
        random, points = Random(seed), turning_points(bar)
        width = bar.high - bar.low
        legs = [(abs(b - a) + width / 4 + 1) * random.uniform(0.5, 2) for a, b in pairwise(points)]
        one, two, _ = (each * _LATEST_TURN * (last - 3) for each in accumulate(legs))
        self.turns = (0, 1 + int(one / sum(legs)), 2 + int(two / sum(legs)), last)
        self.prices = [bar.open]
        for (first, start), (end, goal) in pairwise(zip(self.turns, points, strict=True)):
            steps = (random.gauss(0, _NOISE * width / sqrt(last)) for _ in range(first, end))
            *walk, total = accumulate(steps)
            for step, noise in enumerate(walk, 1):
                price = round(start + noise + (goal - start - total) * step / (end - first))
                mirrored = abs((price - bar.low) % (2 * width or 1) - width)
                self.prices.append(bar.high - mirrored)
            self.prices.append(goal)

    def time_of(self, place: int) -> int:
        return self.bar.start_ns - (-place * self._span_ns // self.last)

    def place_at(self, time_ns: int) -> int:
        """The last place that is due; negative before the bar."""
        return min((time_ns - self.bar.start_ns) * self.last // self._span_ns, self.last)

    def landmarks(self, done: int, due: int, lot: int) -> list[int]:
        """The places after `done` that decide the candle at `due`: of those with a trade, the
        highest, the lowest and the last one. `due` follows, for the quotes."""
        places: Sequence[int] = range(done + 1, due + 1)
        if played_lots(self.bar, lot) - _TURNS <= self.last:  # some places have no trade
            places = [e for e in places if self.volume_by(e, lot) > self.volume_by(e - 1, lot)]
        if not places:
            return [due]
        price_at = self.prices.__getitem__
        return sorted({max(places, key=price_at), min(places, key=price_at), places[-1], due})

    def next_place(self, done: int, due: int, *, has_strides: bool) -> int:
        """The place at which a market goes on that has fallen behind. It leaves out no turn. With
        strides it also trades on the way there, so that stop orders get prices near their own."""
        goal = min(due, *(each for each in self.turns if each > done))
        if has_strides and done >= 0:
            start = self.prices[done]
            sign = 1 if self.prices[goal] > start else -1
            for place in range(done + 1, goal):
                if sign * (self.prices[place] - start) >= _STRIDE * start:
                    return place
        return goal

    def volume_by(self, place: int, lot: int) -> int:
        """The shares that have traded after a place. It keeps a lot for each later turn."""
        spread_lots = played_lots(self.bar, lot) - _TURNS
        turns = sum(each <= place for each in self.turns)
        return (turns + spread_lots * (place + 1) // (self.last + 1)) * lot
