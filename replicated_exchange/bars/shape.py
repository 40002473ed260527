"""The part of a market that bars do not state: the path within a bar, the spread and the depth.

Backtests and the simulated traders of a running exchange share these rules. Pure.
"""

from __future__ import annotations

from collections import deque
from math import sqrt
from typing import Final, NamedTuple

from replicated_exchange.arguments import UNIT
from replicated_exchange.bars.series import Bar

RECENT_BARS: Final = 20
ASSUMED_TURNOVER: Final = 100_000_000
"""The value that trades in a day, in currency, while the bars have no volume."""
_SESSION_NS: Final = 23_400 * 10**9
_SPREAD_AT_A_MILLION: Final = 0.003
_SPREAD_MIN, _SPREAD_MAX = 0.0001, 0.02
_LEVELS: Final = (
    (0.0, 0.0002),
    (0.0006, 0.0008),
    (0.0015, 0.003),
    (0.003, 0.012),
    (0.006, 0.044),
    (0.012, 0.19),
)
"""The distance from the best price, and the share of a day's volume. The cost of an order is then
about 2 % times the root of its share, the square-root law for a daily volatility of 2 %."""


def turning_points(bar: Bar) -> tuple[int, int, int, int]:
    """The open, the extreme that is nearer to it, the other extreme, and the close."""
    if bar.high - bar.open < bar.open - bar.low:
        return bar.open, bar.high, bar.low, bar.close
    return bar.open, bar.low, bar.high, bar.close


class Depth(NamedTuple):
    """One side of a book. `half_spread` is a share of the price."""

    half_spread: float
    daily_shares: float

    def levels(self, price: int, sign: int, tick: int) -> list[tuple[int, int]]:
        """(price, shares) of the asks around a price, or of the bids for a `sign` of -1. The best
        comes first. All are on the tick, and none is at `price` itself."""
        levels, last = [], sign * price // tick
        for distance, share in _LEVELS:
            wanted = (sign + self.half_spread + distance) * price
            last = max(round(wanted / tick), last + 1)
            if sign * last > 0:
                levels.append((sign * last * tick, max(round(share * self.daily_shares), 1)))
        return levels


class RecentVolume:
    """Gives the depth from the bars that have ended, so that no quote tells of a bar in advance."""

    def __init__(self) -> None:
        self._rates = deque[float](maxlen=RECENT_BARS)

    def add(self, bar: Bar) -> None:
        self._rates.append(bar.volume * _SESSION_NS / (bar.end_ns - bar.start_ns))

    @property
    def has_volume(self) -> bool:
        return any(self._rates)

    def usual(self, bar: Bar) -> float:
        """The shares that trade in the time of a bar."""
        return self.depth(bar.close).daily_shares * (bar.end_ns - bar.start_ns) / _SESSION_NS

    def depth(self, price: int) -> Depth:
        total = sum(self._rates)
        shares = total / len(self._rates) if total else ASSUMED_TURNOVER * UNIT / price
        spread = _SPREAD_AT_A_MILLION / sqrt(shares * price / UNIT / 1e6)
        return Depth(min(max(spread, _SPREAD_MIN), _SPREAD_MAX) / 2, shares)
