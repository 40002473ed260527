"""The other side of a backtest on bars, in one instrument (docs/reference/fill-model.md).

Others quote around a price that follows the bars. Their orders enter the exchange only while an
order of the strategy can meet them, so a bar in which nothing can trade costs no command. The
exchange cannot set a last price without a trade, so this class writes it into the listing.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from replicated_exchange.backtest.desk import ACCOUNT
from replicated_exchange.bars.series import Bar
from replicated_exchange.bars.shape import RecentVolume, turning_points
from replicated_exchange.market.messages import Quote
from replicated_exchange.market.offline import OfflineMarket
from replicated_exchange.matching.types import BUY, DAY, LIMIT, SELL, TimeInForce, opposite_side
from replicated_exchange.oms.commands import (
    CHANNEL_BITS,
    CommandKind,
    EnterNumberedOrder,
    ReduceNumberedOrder,
)
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.state.reference_data import HIGHEST_QUANTITY
from replicated_exchange.oms.state.trading_state import TRADING

OTHERS: Final = {BUY: "BUYERS", SELL: "SELLERS"}
REFILL: Final = 0.25
"""The share of a bar's volume that returns to a side from which the strategy has taken."""
ALL: Final = 2**62
_SIGNS: Final = {BUY: -1, SELL: 1}
"""The direction in which the orders of a side lie from the price."""
_IOC: Final = int(TimeInForce.IOC)
_VALUE_MAX: Final = 10**14


@dataclass(slots=True)
class BookCounts:
    """The cases for the caveats of one instrument."""

    cut_orders: int = 0
    cut_orders_shares: int = 0
    cut_shares: int = 0
    """Those of `cut_orders_shares` that were canceled."""
    idle_bars: int = 0
    idle_bars_with_orders: int = 0
    idle_cancels: int = 0
    assumed_bars: int = 0
    """The strategy has traded in them on an assumed depth, although other bars have volumes."""
    thin_bars: int = 0
    """The strategy has traded more than their volume."""


class BarBook:
    """`price` is the present point of the path, and 0 before the first bar. `seen_price` is the
    close of the bar before. `bar` is None between two bars. While a bar without trades is open,
    the book `is_idle`: its price stands still, and others send no orders."""

    def __init__(self, market: OfflineMarket, symbol: str, new_number: Callable[[], int]) -> None:
        self.symbol, self.listing = symbol, market.machine.state.listings[symbol]
        self.holding = market.floor.holding(ACCOUNT, symbol)
        self.price = self.seen_price = self.day_volume = self.opened_ns = 0
        self.bar: Bar | None = None
        self.has_volumes = self.is_idle = False
        self.counts = BookCounts()
        self._points = 0, 0, 0, 0
        self._is_inside = False
        """Between the open and the close."""
        self.recent = RecentVolume()
        self._market, self._new_number = market, new_number
        self._taken = {BUY: 0, SELL: 0}
        """The shares that the strategy has taken from each side of the others."""
        self._traded = 0
        """The strategy's shares in this bar."""
        self._last = 0
        """The price of the strategy's last trade, until the path moves on."""
        self._standing: list[tuple[int, int]] = []
        """Side and number of the orders of others that are in the exchange."""

    # ---- the path ----

    def open(self, bar: Bar) -> None:
        """Jump to the open. Nothing trades on the way."""
        self.withdraw()
        if not self.price:
            self.recent.add(bar)
        self.seen_price = self.price or bar.open
        self.is_idle = not bar.volume and self._had_no_trades(bar)
        self.price = self.seen_price if self.is_idle else bar.open
        self.bar, self._traded, self._last = bar, 0, 0
        self.opened_ns = self._market.floor.now_ns
        if self.is_idle:
            self.counts.idle_bars += 1
            self.counts.idle_bars_with_orders += bool(self.holding.buying or self.holding.selling)

    def _had_no_trades(self, bar: Bar) -> bool:
        """Of a bar without volume. The files of some indices lack the volumes of whole years, so a
        price that moves after a long time without volumes counts as traded."""
        stands_still = bar.low == bar.high == self.seen_price
        return self.has_volumes and (stands_still or self.recent.has_volume)

    def step(self, number: int) -> None:
        """Move to point 1, 2 or 3 of the bar. Its straight lines would flatter stops. So the path
        goes first to a stop that protects the position, and trails move only at its ends."""
        bar, held = self.bar, self.holding.position
        assert bar is not None, "only an open bar has a path"
        if self.is_idle:
            return
        if number == 1:
            self._points, self._is_inside = turning_points(bar), True
            worst, best = (bar.low, bar.high) if held > 0 else (bar.high, bar.low)
            if held and self.listing.stops and any(self.listing.stops.reached(held < 0, worst)):
                self._points = bar.open, worst, best, bar.close
        self._move(self._points[number])
        if number == 3:
            self._is_inside = False
            if self._wakes_stops():
                self.trade(self.price)

    def skip_path(self) -> None:
        """The bar closes next, because no order could meet its path."""
        self._last = 0

    def lies_behind(self, price: int) -> bool:
        """Whether the bar has this price on the side from which the path has come. The bar does not
        say whether it returned there."""
        if self.bar is None or not self.may_have_passed(price):
            return False
        return (price < self.price) == (self.bar.open < self.price)

    def may_have_passed(self, price: int) -> bool:
        """Whether the path is within a bar that has this price."""
        return self.bar is not None and self._is_inside and self.bar.low <= price <= self.bar.high

    def _move(self, target: int) -> None:
        """Pass through each price at which an order of the strategy waits."""
        while self.holding.buying or self.holding.selling:
            side = BUY if target < self.price else SELL
            sign, stops = _SIGNS[side], self.listing.stops
            stop = next(stops.reached(side == SELL, target), None)
            waiting = self._best_limit(side), stop.stop_price if stop else 0
            ahead = [sign * x for x in waiting if x and sign * x > sign * self.price]
            self.price = sign * min([sign * target, *ahead])
            self.trade(target)
            if self.price == target:
                break
        self.price, self._last = target, 0

    def trade(self, target: int) -> None:
        """Let others trade at the present price, on their way to `target`."""
        listing, price = self.listing, self.price
        if self.is_idle:
            return
        if listing.pegs:  # they have a price only while the earlier quotes stand
            self._hit(target)
        elif not (listing.collected or self._wakes_stops() or self._reached()):
            return
        with self.quoted():
            while True:
                self._hit(target)
                if not self._wakes_stops() or self._firm_limit(BUY) >= price:
                    break
                if 0 < self._firm_limit(SELL) <= price:
                    break  # a large order of the strategy holds the price
                before = listing.stops.quiet_low, listing.stops.quiet_high
                self._send(BUY, 1, price, DAY)
                self._send(SELL, 1, price, _IOC)
                if before == (listing.stops.quiet_low, listing.stops.quiet_high):
                    break

    def close(self, ends_day: bool) -> Bar:
        bar = self.bar
        assert bar is not None, "only an open bar closes"
        self.withdraw()
        self.bar, self.is_idle, self.price = None, False, bar.close
        if self._traded:
            self.counts.thin_bars += 0 < bar.volume < self._traded
            self.counts.assumed_bars += self.has_volumes and not self.recent.has_volume
        self.recent.add(bar)
        self.day_volume += bar.volume
        for side, taken in self._taken.items():
            if taken:
                back = max(int(REFILL * (bar.volume or self.recent.usual(bar))), 1)
                self._taken[side] = 0 if ends_day else max(taken - back, 0)
        return bar

    def note_fill(self, is_buy: bool, quantity: int, price: int) -> None:
        self._taken[SELL if is_buy else BUY] += quantity
        self._traded += quantity
        self._last = price

    def note_cut(self, quantity: int, canceled: int) -> None:
        """The orders of others were too few for an order of `quantity` shares."""
        counts = self.counts
        if self.is_idle:
            counts.idle_cancels += 1
        else:
            counts.cut_orders += 1
            counts.cut_orders_shares += quantity
            counts.cut_shares += canceled

    def is_crossed(self) -> bool:
        """Whether the price has jumped over a limit of the strategy."""
        return self._firm_limit(BUY) > self.price or 0 < self._firm_limit(SELL) < self.price

    def quote(self, now_ns: int, depth: int) -> Quote:
        """The orders of others together with the displayed ones of the strategy."""
        sides = []
        for side, sign in _SIGNS.items():
            shares = dict(self._levels(side)) if self.price else {}
            has_own = self.holding.buying if side == BUY else self.holding.selling
            for order in self.listing.book.orders(side) if has_own else ():
                if order.account == ACCOUNT:
                    shown = min(getattr(order, "shown_qty", 0) or ALL, order.leaves_qty)
                    shares[order.price] = shares.get(order.price, 0) + shown
            sides.append(tuple(sorted(shares.items(), reverse=sign < 0)))
        bids, asks = sides
        return Quote(
            *(now_ns, self.symbol, *(bids[0] if bids else (0, 0)), *(asks[0] if asks else (0, 0))),
            *(self._last or self.price, self.day_volume, TRADING, 1, HIGHEST_PRICE),
            *(bids[:depth], asks[:depth]),
        )

    # ---- the orders of others ----

    def set_last_price(self) -> None:
        self.listing.last_price = self.price
        self.listing.quoted_price = None
        self.listing.set_collar()

    @contextmanager
    def quoted(self, more: int = 0) -> Iterator[None]:
        """Others quote as many levels as the strategy's orders, and `more` shares, could take."""
        self.withdraw()
        edges = self._market.machine.state.stop_edges
        edges.prices.clear()  # the bars are the public market, so a stop-loss may follow them
        edges.reaches.clear()
        more += bool(self.listing.pegs)
        for side, wanted in ((BUY, self.holding.selling), (SELL, self.holding.buying)):
            left = wanted + more
            for price, shares in list(self._levels(side)) if left else ():
                self._send(side, shares, price, DAY)
                if (left := left - shares) <= 0:
                    break
        self.set_last_price()
        yield
        if not self.listing.pegs:
            self.withdraw()

    def join_auction(self) -> None:
        """An auction has no spread: the first level of each side is at the price itself."""
        self.withdraw()
        collected = self.listing.collected
        for side, sign in _SIGNS.items():
            own = opposite_side(side)
            has_market = any(each.account == ACCOUNT for each in collected.queue(own))
            if has_market or self._best_limit(own):
                whole = self._whole(side)
                levels = [(self.price, shares) for _, shares in whole[:1]] + whole[1:]
                for price, shares in _without(levels, self._taken[side]):
                    if has_market or sign * price <= sign * self._best_limit(own):
                        self._send(side, shares, price, DAY)
        self.set_last_price()

    def withdraw(self) -> None:
        while self._standing:
            side, number = self._standing.pop()
            kind = CommandKind.REDUCE_NUMBERED_ORDER
            self._market.command(ReduceNumberedOrder(kind, OTHERS[side], self._channel, number, 0))

    def _whole(self, side: int) -> list[tuple[int, int]]:
        levels = self.recent.depth(self.price).levels(self.price, _SIGNS[side], 1)
        return [each for each in levels if each[0] <= HIGHEST_PRICE]

    def _levels(self, side: int) -> Iterator[tuple[int, int]]:
        """What the strategy has left of a side, beyond its own resting orders."""
        sign, own = _SIGNS[side], self._firm_limit(opposite_side(side))
        for price, shares in _without(self._whole(side), self._taken[side]):
            if not own or sign * price > sign * own:
                yield price, shares

    def _hit(self, target: int) -> None:
        """Others trade with the limits that the price has reached. They bring the shares that they
        would quote within the distance by which the path passes the limit."""
        assert self.bar is not None, "nothing trades between two bars"
        for own in self._reached():
            side, limit = opposite_side(own), self._best_limit(own)
            sign, levels = _SIGNS[side], self._whole(side)
            passed = max(sign * (limit - target), sign * (limit - self.price))
            offered = sum(n for price, n in levels if sign * (price - levels[0][0]) <= passed)
            shares = min(offered - self._taken[side], (self.bar.volume or ALL) - self._traded)
            if limit and shares > 0:
                ahead = sum(
                    each.leaves_qty
                    for each in (self.listing.book.orders(own) if self.listing.pegs else ())
                    if each.account != ACCOUNT and sign * each.price >= sign * limit
                )
                self._send(side, shares + ahead, self.price, _IOC)

    def _send(self, side: int, shares: int, price: int, time_in_force: int) -> None:
        if self.is_idle:
            return
        self.set_last_price()
        number = self._new_number()
        order = EnterNumberedOrder(
            CommandKind.ENTER_NUMBERED_ORDER,
            session=OTHERS[side],
            channel=self._channel,
            number=number,
            symbol=self.symbol,
            side=side,
            order_type=LIMIT,
            time_in_force=time_in_force,
            quantity=min(shares, HIGHEST_QUANTITY, _VALUE_MAX // price),
            price=price,
            group_id=0,
            refusal=0,
            found="",
            memo=b"",
        )
        self._market.command(order)
        if time_in_force == DAY:
            self._standing.append((side, number))

    @property
    def _channel(self) -> int:
        return self._market.machine.state.days_before << CHANNEL_BITS

    # ---- the orders of the strategy ----

    def _wakes_stops(self) -> bool:
        stops, price = self.listing.stops, self.price
        if stops.quiet_low <= price <= stops.quiet_high:
            return False
        return not self._is_inside or any(any(stops.reached(x, price)) for x in (True, False))

    def _reached(self) -> list[int]:
        bid, ask = self._best_limit(BUY), self._best_limit(SELL)
        return [BUY] * (bid >= self.price) + [SELL] * (0 < ask <= self.price)

    def _best_limit(self, side: int) -> int:
        """0 if no order rests on that side."""
        books = self.listing.books
        if not self._standing:
            return books.best_price(side) or 0
        return _better(side, self._firm_limit(side), books.minimum_quantity.best_price(side))

    def _firm_limit(self, side: int) -> int:
        """The same without the orders that have a minimum quantity."""
        if not (self.holding.buying if side == BUY else self.holding.selling):
            return 0
        displayed = (x.price for x in self.listing.book.orders(side) if x.account == ACCOUNT)
        return _better(side, next(displayed, 0), self.listing.books.hidden.best_price(side))


def _better(side: int, one: int, other: int | None) -> int:
    return (max if side == BUY else min)(one, other) if one and other else one or other or 0


def _without(levels: list[tuple[int, int]], taken: int) -> Iterator[tuple[int, int]]:
    for price, shares in levels:
        if shares > taken:
            yield price, shares - taken
        taken = max(taken - shares, 0)
