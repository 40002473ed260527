"""One instrument as the feed shows it: its orders by price and priority, its trades, its state."""

from __future__ import annotations

from collections import deque
from itertools import islice, pairwise
from typing import NamedTuple

from marketdata.feed_orders import Orders
from protocols import itch50
from protocols import itch50_messages as m
from protocols.itch50_messages import SideCode, TradingStateCode


class PriceLevel(NamedTuple):
    """Level 2: the shares and the number of orders at one price."""

    price: int
    shares: int
    orders: int


class TradePrint(NamedTuple):
    """A trade of the tape. `timestamp` is in ns since midnight UTC."""

    timestamp: int
    price: int
    shares: int
    match_number: int


class DisplayedOrder(NamedTuple):
    """Level 3: one order in the book."""

    order_reference_number: int
    side: SideCode
    price: int
    shares: int


class Side:
    """One side of a book. `stock` and `code` are as in messages, `key` is the side of
    marketdata/feed_orders.py."""

    __slots__ = ("code", "key", "stock", "stock_locate")

    def __init__(self, stock_locate: int, stock: bytes, code: SideCode) -> None:
        self.stock_locate = stock_locate
        self.stock = stock
        self.code = code.encode("ascii")
        self.key = stock_locate << 1 | (code is SideCode.SELL)


class InstrumentBook:
    """One instrument: its orders by price and priority, its trades, its state."""

    def __init__(self, symbol: str, stock_locate: int, trades_kept: int, orders: Orders) -> None:
        """`orders` holds the orders of all books."""
        self.symbol = symbol
        self.stock_locate = stock_locate
        self.trading_state = TradingStateCode.HALTED
        self.round_lot_size = 1
        self.directory: m.StockDirectory | None = None
        self.trading_action: m.StockTradingAction | None = None
        """The latest R and H, which hold the rest of the instrument's state."""
        self.last_price: int | None = None
        self.volume = 0
        """Shares traded since the start of the day."""
        self.trades_kept = trades_kept
        stock = itch50.stock_field(symbol)
        self.sides = {code: Side(stock_locate, stock, code) for code in SideCode}
        self._orders = orders
        for side in self.sides.values():
            orders.add_side(side.key, stock)
        self._last_match_before = 0  # the last trade of earlier days
        self._price_before: int | None = None  # last price before the kept trades, if known
        self._trades: deque[tuple[int, int, int, int]] = deque(maxlen=trades_kept)

    def bids(self, depth: int | None = None) -> list[PriceLevel]:
        """Price levels to buy, the highest first; at most `depth`."""
        return self._side(SideCode.BUY, depth)

    def asks(self, depth: int | None = None) -> list[PriceLevel]:
        """Price levels to sell, the lowest first; at most `depth`."""
        return self._side(SideCode.SELL, depth)

    def best_bid(self) -> PriceLevel | None:
        return next(iter(self.bids(1)), None)

    def best_ask(self) -> PriceLevel | None:
        return next(iter(self.asks(1)), None)

    def orders(self, side: SideCode) -> list[DisplayedOrder]:
        """Every order of a side, in price-time priority. Scans the orders of all books; use
        MarketDepth.orders to list them all."""
        found = [
            DisplayedOrder(reference, side, price, shares)
            for _, reference, price, shares in self._orders.in_sequence(self.sides[side].key)
        ]
        sign = -1 if side is SideCode.BUY else 1
        return sorted(found, key=lambda order: sign * order.price)  # the sort is stable

    def _side(self, code: SideCode, depth: int | None) -> list[PriceLevel]:
        return list(map(PriceLevel._make, self._orders.levels(self.sides[code].key, depth)))

    def trades(self, limit: int | None = None) -> list[TradePrint]:
        """Recent trades, newest first; at most `limit`, or all that are kept for None."""
        return [TradePrint(*trade) for trade in islice(reversed(self._trades), limit)]

    def begin_day(self) -> None:
        """Reset the day's volume; the last price and the recent trades stay."""
        self.volume = 0
        if self._trades:
            self._last_match_before = self._trades[-1][3]

    def set_totals(self, last_price: int | None, volume: int) -> None:
        """Set last price and volume without the individual trades."""
        self._trades.clear()
        self.last_price = self._price_before = last_price
        self.volume = volume

    def print_trade(self, timestamp: int, price: int, shares: int, match_number: int) -> None:
        self._trades.append((timestamp, price, shares, match_number))
        self.last_price = price
        self.volume += shares

    def break_trade(self, match_number: int) -> None:
        """Remove a broken trade, if it is still kept."""
        for trade in self._trades:
            if trade[3] == match_number:
                self._trades.remove(trade)
                if match_number > self._last_match_before:
                    self.volume -= trade[2]
                self.last_price = self._trades[-1][1] if self._trades else self._price_before
                return

    def check_invariants(self) -> None:
        """Assert that the levels of each side are in order, and that the book is not crossed."""
        for levels in (self.asks(), self.bids()[::-1]):
            is_sorted = all(one.price < other.price for one, other in pairwise(levels))
            assert is_sorted, f"{self.symbol}: levels out of order"
        bid, ask = self.best_bid(), self.best_ask()
        if bid is not None and ask is not None:
            assert bid.price < ask.price, f"{self.symbol}: crossed, {bid} and {ask}"
