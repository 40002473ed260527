"""The trade history of an instrument, used to detect runaway prices.

The window is divided into WINDOW_ROWS rows of equal duration. Each holds the lowest and highest
price, the sum of prices and the number of trades, so memory is bounded at any volume. A trade
therefore counts for the length of the window minus at most one row.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import InitVar, dataclass, field
from typing import Any, Final

from replicated_exchange.oms.price import BASIS_POINTS, HIGHEST_PRICE
from replicated_exchange.oms.state.price_protection_rules import SECOND_NS

WINDOW_ROWS: Final = 30

REFERENCE_HOLDS_NS = 30 * SECOND_NS
"""Minimum lifetime of a reference price (limit-up-limit-down plan, V.A)."""

_REFERENCE_MOVES_BPS: Final = 100
"""The mean of the window becomes the reference price when it differs from it by this much."""

_NEVER: Final = 2**63 - 1


def luld_band(price: int, band_bps: int, tick_size: int) -> tuple[int, int]:
    """Return the lowest and highest price of a limit-up-limit-down band around `price`. Each is a
    valid order price: the last one within `band_bps` or the first one beyond."""
    whole = BASIS_POINTS * tick_size
    lowest = price * (BASIS_POINTS - band_bps) // whole * tick_size
    highest = -(-price * (BASIS_POINTS + band_bps) // whole) * tick_size
    return max(lowest, tick_size), min(highest, HIGHEST_PRICE // tick_size * tick_size)


@dataclass(slots=True, eq=False)
class Row:
    """The trades of one part of the window."""

    number: int  # the time of its trades, divided by `row_ns`
    low: int
    high: int
    total: int = 0  # the sum of the prices
    count: int = 0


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
    stored_rows: InitVar[Iterable[Sequence[int]]] = ()
    rows: deque[Row] = field(init=False)  # oldest first

    # These follow from the fields above. They spare a trade the walk through the rows.
    _total: int = field(init=False)  # of all rows
    _count: int = field(init=False)
    _lowest: int = field(init=False)  # of the rows and the anchor; 0 without any
    _highest: int = field(init=False)
    _last_row: Row | None = field(init=False)
    _last_row_ends_ns: int = field(init=False)
    _first_row_leaves_ns: int = field(init=False)
    _steady_band: tuple[int, ...] = field(default=(), init=False)
    """The last band that `is_steady` has found right, with all that it follows from."""

    def __post_init__(self, stored_rows: Iterable[Sequence[int]]) -> None:
        self.rows = deque(Row(*row) for row in stored_rows)
        self._summarize()

    def _summarize(self) -> None:
        self._total, self._count, self._lowest, self._highest = self._sums()
        rows = self.rows
        self._last_row = rows[-1] if rows else None
        self._last_row_ends_ns = (rows[-1].number + 1) * self.row_ns if rows else 0
        self._first_row_leaves_ns = (rows[0].number + WINDOW_ROWS) * self.row_ns if rows else _NEVER

    def _sums(self) -> tuple[int, int, int, int]:
        rows = self.rows
        prices = [row.low for row in rows] + [row.high for row in rows]
        if self.anchor_price:
            prices.append(self.anchor_price)
        sums = sum(row.total for row in rows), sum(row.count for row in rows)
        return *sums, min(prices, default=0), max(prices, default=0)

    def values(self) -> tuple[Any, ...]:
        """The arguments of __init__."""
        settings = self.luld_bps, self.volatility_bps, self.row_ns
        reference = self.reference_price, self.reference_since_ns
        rows = tuple((row.number, row.low, row.high, row.total, row.count) for row in self.rows)
        return *settings, *reference, self.limit_since_ns, self.anchor_price, rows

    def record_trade(self, now_ns: int, price: int) -> None:
        """Add a trade. `now_ns` is not before that of the previous trade."""
        self.anchor_price = price
        row = self._last_row
        if row is None or now_ns >= self._last_row_ends_ns:
            self.rows.append(row := Row(now_ns // self.row_ns, price, price))
            self._drop_rows(now_ns)
        row.low, row.high = min(row.low, price), max(row.high, price)
        row.total += price
        row.count += 1
        self._lowest, self._highest = min(self._lowest, price), max(self._highest, price)
        self._total += price
        self._count += 1

    def start(self, now_ns: int, auction_price: int) -> None:
        """Start a trading period and discard the history. `auction_price` is 0 if no auction
        traded."""
        self.limit_since_ns = self.anchor_price = 0
        self.rows.clear()
        self._summarize()
        if auction_price:
            self.reference_price = auction_price
            self.record_trade(now_ns, auction_price)
        self.reference_since_ns = now_ns

    def update_reference(self, now_ns: int) -> None:
        """Set the reference price to the mean of the window, rounded down, if the mean has moved by
        1 % and the current reference price has reached its minimum lifetime."""
        self.forget_old(now_ns)
        if self._count and self._mean_has_moved(now_ns):
            self.reference_price = self._total // self._count
            self.reference_since_ns = now_ns

    def _mean_has_moved(self, now_ns: int) -> bool:
        moved = abs(self._total // self._count - self.reference_price) * BASIS_POINTS
        is_far = moved >= self.reference_price * _REFERENCE_MOVES_BPS
        return is_far and now_ns - self.reference_since_ns >= REFERENCE_HOLDS_NS

    def is_steady(self, now_ns: int, low: int, high: int, width: int, tick_size: int) -> bool:
        """Whether there is no limit state, `update_reference` would change nothing, and a
        limit-up-limit-down band of so many times the usual width would have these edges."""
        if self.limit_since_ns or now_ns >= self._first_row_leaves_ns:
            return False
        if self._count and self._mean_has_moved(now_ns):
            return False
        band = low, high, self.reference_price, self.luld_bps, width, tick_size
        if band != self._steady_band and self.luld_bps:
            if (low, high) != luld_band(self.reference_price, self.luld_bps * width, tick_size):
                return False
            self._steady_band = band
        return True

    def is_due(self, now_ns: int) -> bool:
        """Whether elapsed time may change the history, and so the reference price or the range."""
        held_ns = now_ns - self.reference_since_ns
        return self._count > 0 and (held_ns >= REFERENCE_HOLDS_NS or self.volatility_bps > 0)

    def free_range(self, now_ns: int, price: int | None) -> tuple[int, int]:
        """The range of trade prices that stay within `volatility_bps` of `price` (None: ignored),
        of the last trade however old, and of all trades in the window."""
        self.forget_old(now_ns)
        lowest, highest = self._lowest, self._highest
        if price:
            lowest, highest = min(lowest or price, price), max(highest, price)
        if not highest:
            return 0, HIGHEST_PRICE
        fallen = highest * (BASIS_POINTS - self.volatility_bps) // BASIS_POINTS
        risen = (lowest * (BASIS_POINTS + self.volatility_bps) - 1) // BASIS_POINTS
        return fallen + 1, risen

    def forget_old(self, now_ns: int) -> None:
        """Drop the rows that are out of the window."""
        if now_ns >= self._first_row_leaves_ns:
            self._drop_rows(now_ns)

    def _drop_rows(self, now_ns: int) -> None:
        number = now_ns // self.row_ns
        while self.rows and self.rows[0].number <= number - WINDOW_ROWS:
            self.rows.popleft()
        self._summarize()

    def check_invariants(self) -> None:
        sums = self._total, self._count, self._lowest, self._highest
        assert sums == self._sums(), f"the rows sum to {self._sums()}, not to {sums}"
