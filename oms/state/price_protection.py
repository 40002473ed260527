"""The trade history of an instrument, used to detect runaway prices.

The window is divided into WINDOW_ROWS rows of equal duration. Each holds the lowest and highest
price, the sum of prices and the number of trades, so memory is bounded at any volume. A trade
therefore counts for the length of the window minus at most one row.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import Any, Final

from oms.price import BASIS_POINTS, HIGHEST_PRICE
from oms.state.protection_rules import SECOND_NS

WINDOW_ROWS: Final = 30

REFERENCE_HOLDS_NS = 30 * SECOND_NS
"""Minimum lifetime of a reference price (limit-up-limit-down plan, V.A)."""

_REFERENCE_MOVES_BPS: Final = 100
"""The mean of the window becomes the reference price when it differs from it by this much."""


def luld_band(price: int, band_bps: int, tick_size: int) -> tuple[int, int]:
    """Return the lowest and highest price of a limit-up-limit-down band around `price`. Each is a
    valid order price: the last one within `band_bps` or the first one beyond."""
    whole = BASIS_POINTS * tick_size
    lowest = price * (BASIS_POINTS - band_bps) // whole * tick_size
    highest = -(-price * (BASIS_POINTS + band_bps) // whole) * tick_size
    return max(lowest, tick_size), min(highest, HIGHEST_PRICE // tick_size * tick_size)


@dataclass(slots=True, eq=False)
class PriceProtection:
    """The protection settings and price history of one instrument."""

    luld_bps: int
    volatility_bps: int
    row_ns: int
    reference_price: int  # the center of the limit-up-limit-down band
    reference_since_ns: int = 0
    limit_since_ns: int = 0
    """When the best bid reached the upper edge or the best offer the lower; 0: neither is there."""
    anchor_price: int = 0
    """The last trade price; 0 before the first trade of a period, which may be at any price."""
    rows: deque[tuple[int, ...]] = field(default_factory=deque)
    """(row number, lowest price, highest price, sum of prices, trades), oldest first."""
    _total: int = field(init=False)  # of all rows
    _count: int = field(init=False)

    def __post_init__(self) -> None:
        self.rows = deque(map(tuple, self.rows))  # a snapshot has tuples or lists
        self._total = sum(row[3] for row in self.rows)
        self._count = sum(row[4] for row in self.rows)

    def values(self) -> tuple[Any, ...]:
        """The arguments of __init__."""
        settings = self.luld_bps, self.volatility_bps, self.row_ns
        reference = self.reference_price, self.reference_since_ns
        return *settings, *reference, self.limit_since_ns, self.anchor_price, tuple(self.rows)

    def record_trade(self, now_ns: int, price: int) -> None:
        self.anchor_price = price
        self._total += price
        self._count += 1
        number = now_ns // self.row_ns
        rows = self.rows
        if rows and rows[-1][0] == number:
            _, low, high, total, count = rows[-1]
            rows[-1] = (number, min(low, price), max(high, price), total + price, count + 1)
            return
        rows.append((number, price, price, price, 1))
        self.forget_old(now_ns)

    def start(self, now_ns: int, auction_price: int) -> None:
        """Start a trading period and discard the history. `auction_price` is 0 if no auction
        traded."""
        self.limit_since_ns = 0
        self.rows.clear()
        self._total = self._count = self.anchor_price = 0
        if auction_price:
            self.reference_price = auction_price
            self.record_trade(now_ns, auction_price)
        self.reference_since_ns = now_ns

    def update_reference(self, now_ns: int) -> None:
        """Set the reference price to the mean of the window, rounded down, if the mean has moved by
        1 % and the current reference price has reached its minimum lifetime."""
        self.forget_old(now_ns)
        if not self._count or now_ns - self.reference_since_ns < REFERENCE_HOLDS_NS:
            return
        mean = self._total // self._count
        moved = abs(mean - self.reference_price) * BASIS_POINTS
        if moved >= self.reference_price * _REFERENCE_MOVES_BPS:
            self.reference_price = mean
            self.reference_since_ns = now_ns

    def is_due(self, now_ns: int) -> bool:
        """Whether elapsed time may change the history, and so the reference price or the range."""
        held_ns = now_ns - self.reference_since_ns
        return self._count > 0 and (held_ns >= REFERENCE_HOLDS_NS or self.volatility_bps > 0)

    def free_range(self, now_ns: int, price: int | None) -> tuple[int, int]:
        """The range of trade prices that stay within `volatility_bps` of `price` (None: ignored),
        of the last trade however old, and of all trades in the window."""
        self.forget_old(now_ns)
        prices = [row[1] for row in self.rows] + [row[2] for row in self.rows]
        if self.anchor_price:
            prices.append(self.anchor_price)
        if price is not None:
            prices.append(price)
        if not prices:
            return 0, HIGHEST_PRICE
        lowest, highest = min(prices), max(prices)
        fallen = highest * (BASIS_POINTS - self.volatility_bps) // BASIS_POINTS
        risen = (lowest * (BASIS_POINTS + self.volatility_bps) - 1) // BASIS_POINTS
        return fallen + 1, risen

    def forget_old(self, now_ns: int) -> None:
        """Drop the rows that are out of the window."""
        number = now_ns // self.row_ns
        while self.rows and self.rows[0][0] <= number - WINDOW_ROWS:
            _, _, _, total, count = self.rows.popleft()
            self._total -= total
            self._count -= count
