"""Turns a wanted position into market orders, and follows them until the position is reached."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Final, Protocol

from replicated_exchange.arguments import UNIT
from replicated_exchange.backtest.orders import Order
from replicated_exchange.backtest.target_exits import TargetExits
from replicated_exchange.clients.order_fields import OrderOptions, Price
from replicated_exchange.market.floor import Floor, Holding
from replicated_exchange.market.messages import Quote

LARGEST_WEIGHT: Final = 4
_WITHOUT_CREDIT: Final = 1.25
"""A purchase for more than this multiple of the equity was meant to use credit."""
_DEEPEST_PRICE: Final = 1.015
"""The last level of the book of a backtest on bars, with the fees, as a multiple of the offer."""
_FUNDED: Final = 0.9
"""A purchase that gets less of its cost has lacked more than the rise of one night."""


class _Desk(Protocol):
    floor: Floor
    open_orders: dict[int, Order]
    equity: Callable[[], int]

    @property
    def cash(self) -> int: ...
    def quote(self, symbol: str) -> Quote: ...
    def holding(self, symbol: str) -> Holding: ...
    def call(self, action: Callable[..., object]) -> None: ...
    def place(
        self, symbol: str, is_buy: bool, quantity: int | None, price: Price, options: OrderOptions
    ) -> Order: ...


@dataclass(slots=True)
class _Target:
    """`orders` were sent to get from the position `before` to `shares`. A purchase `awaits_sales`
    if it lacked the cash of other targets' sales."""

    shares: int
    exits: OrderOptions
    before: int
    orders: list[Order]
    is_fitted: bool = False
    awaits_sales: bool = False

    @property
    def reached(self) -> int:
        return self.before + sum(_signed(each, each.filled) for each in self.orders)

    @property
    def has_to_close(self) -> bool:
        return self.reached != _kept(self.reached, self.shares)


class Targets:
    """`fitted` counts the purchases that were lowered a little to the cash, and `unfunded` those
    that lacked more. `unpriced` and `tiny` count the weights that gave no shares, because their
    instrument had no price yet, or because one lot costs more."""

    def __init__(self, desk: _Desk) -> None:
        self._desk = desk
        self._working: dict[str, _Target] = {}
        self._too_costly: list[Order] = []
        self.exits = TargetExits(desk.place, self._orders)
        self.fitted = self.unfunded = self.unpriced = self.tiny = 0

    @property
    def are_working(self) -> bool:
        return bool(self._working)

    def shares_of(self, symbol: str, weight: float, equity: int) -> int:
        """Whole lots at the last price. Raises ValueError."""
        if not abs(weight) <= LARGEST_WEIGHT:
            raise ValueError(
                f"the weight of {symbol} is {weight!r}: give a fraction of the equity from "
                f"-{LARGEST_WEIGHT} to {LARGEST_WEIGHT}, such as 0.25 for a quarter"
            )
        quote = self._desk.quote(symbol)
        if not (price := quote.last or quote.middle):
            self.unpriced += bool(weight)
            return 0
        lot = self._desk.floor.tickers[symbol].instrument.lot_size
        shares = int(float(weight) * max(equity, 0) / price / lot) * lot
        self.tiny += bool(weight) and not shares
        return shares

    def set(self, wanted: Mapping[str, int]) -> list[Order]:
        return self._send({x: self._target(x, shares, {}) for x, shares in wanted.items()})

    def set_with_exits(
        self, symbol: str, shares: int, stop_loss: Price | None, take_profit: Price | None
    ) -> list[Order]:
        """The exits also apply to the shares that stay. Raises ValueError."""
        if stop_loss is None and take_profit is None:
            return self.set({symbol: shares})
        held, last = self._desk.holding(symbol).position, self._desk.quote(symbol).last
        expected = self._expected(symbol)
        kept = _kept(held, staying := _kept(expected, shares))
        exits = self.exits.wanted(symbol, kept, last, stop_loss, take_profit)
        tick = self._desk.floor.tickers[symbol].instrument.tick_size
        covered = self.exits.move(symbol, kept, exits, tick, self._shrink_exits(symbol, shares))
        orders = self._send({symbol: _Target(shares, exits, self._expected(symbol), [])})
        # Shares that are on their way bring their own exits, which have shrunk like the others.
        bare = kept and abs(held) * staying // expected - covered
        if (bare := min(bare, abs(kept))) > 0:
            working = dict(self._working)  # the desk forgets a target when it places an order
            self.exits.protect(symbol, bare if kept > 0 else -bare, exits)
            self._working = working
        return orders

    def _target(self, symbol: str, shares: int, exits: OrderOptions) -> _Target:
        self._shrink_exits(symbol, shares)
        return _Target(shares, exits, self._expected(symbol), [])

    def _send(self, targets: Mapping[str, _Target]) -> list[Order]:
        """Return the orders. Those that close come first, and so pay for the others."""
        for symbol, target in targets.items():
            if closed := target.before - _kept(target.before, target.shares):
                target.orders.append(self._close(symbol, closed))
        sent = [order for each in targets.values() for order in each.orders]
        for symbol, target in targets.items():
            if opened := target.shares - _kept(target.before, target.shares):
                order = self._desk.place(symbol, opened > 0, abs(opened), "market", target.exits)
                target.orders.append(order)
                sent.append(order)
            if target.orders:
                self._working[symbol] = target
            elif symbol in self._working and not self._is_on_its_way(symbol):
                del self._working[symbol]  # the position is right, so send nothing again
        return sent

    def forget(self, symbol: str) -> None:
        """The strategy has sent an order of its own, which takes the place of the target."""
        self._working.pop(symbol, None)

    def resume(self, symbols: Iterable[str]) -> None:
        """Send again what the market has not filled, unless another trade has come between. A
        purchase that awaits sales goes along with them, or when none is left."""
        working = self._working
        ended = [x for x in symbols if x in working and not working[x].awaits_sales]
        again = self._take_unfinished(ended)
        if any(each.has_to_close for each in again.values()) or not self._has_sales():
            again |= self._take_unfinished([x for x in working if working[x].awaits_sales])
        self._send({x: self._target(x, each.shares, each.exits) for x, each in again.items()})

    def _take_unfinished(self, symbols: Iterable[str]) -> dict[str, _Target]:
        """Forget the targets whose orders have ended, and return those that need further ones."""
        unfinished = {}
        for symbol in symbols:
            if self._is_on_its_way(symbol):
                continue
            target = self._working.pop(symbol)
            is_cut = any(x.status == "canceled" and not _is_leaving(x) for x in target.orders)
            is_untouched = target.reached == self._desk.holding(symbol).position
            if (is_cut or target.awaits_sales) and is_untouched:
                unfinished[symbol] = target
        return unfinished

    def _is_on_its_way(self, symbol: str) -> bool:
        return any(each.is_open for each in self._working[symbol].orders)

    def _has_sales(self) -> bool:
        return any(each.has_to_close for each in self._working.values())

    def takes_rejection(self, order: Order) -> bool:
        """Whether this is a purchase that the cash no longer covers, because the price has risen
        since it was sized. It is sent once more, after the reports that are on their way."""
        desk, target = self._desk, self._working.get(order.symbol)
        if target is None or target.is_fitted or order is not target.orders[-1]:
            return False
        cost = order.quantity * desk.quote(order.symbol).ask
        is_for_cash = desk.cash < cost * _DEEPEST_PRICE and cost < desk.equity() * _WITHOUT_CREDIT
        if order.side != "buy" or target.shares <= 0 or not is_for_cash:
            return False
        target.is_fitted = True
        self._too_costly.append(order)
        desk.floor.schedule(desk.floor.now_ns, desk.call, (self._fit_to_cash,))
        return True

    def _fit_to_cash(self) -> None:
        desk, cash = self._desk, self._desk.cash
        orders, self._too_costly = self._too_costly, []
        for order in orders:
            symbol, ask = order.symbol, desk.quote(order.symbol).ask
            target = self._working.get(symbol)
            if target is None or order is not target.orders[-1] or not ask:
                continue
            amount = min(order.quantity * ask, cash)
            target.awaits_sales = self._has_sales() and not target.has_to_close
            if amount < _FUNDED * order.quantity * ask:
                self.unfunded += 1
            else:
                self.fitted += 1
            if not (shares := max(int(amount / ask / _DEEPEST_PRICE), 0)):
                continue
            cash -= amount
            if target.exits:  # they need a number of shares
                target.orders.append(desk.place(symbol, True, shares, "market", target.exits))
            else:
                options = OrderOptions(notional=amount / UNIT)
                target.orders.append(desk.place(symbol, True, None, "market", options))
            self._working[symbol] = target

    def _orders(self, symbol: str) -> list[Order]:
        orders = self._desk.open_orders.values()
        return [each for each in orders if each.symbol == symbol and not _is_leaving(each)]

    def _expected(self, symbol: str) -> int:
        """The position after the market orders that are on their way."""
        on_the_way = (_signed(x, x.remaining) for x in self._orders(symbol) if x._is_market)
        return self._desk.holding(symbol).position + sum(on_the_way)

    def _shrink_exits(self, symbol: str, shares: int) -> dict[Order, int]:
        """An order that closes the present position must not later open the opposite one. Return
        the shares that will remain of each order that shrinks."""
        held = self._expected(symbol)
        kept, offered, shrunk = _kept(held, shares), 0, {}
        offered_before: dict[Order, int] = {}  # rounding the running total loses no share
        for order in self._orders(symbol) if kept != held else ():
            entry = order._first
            waits_for_entry = entry and entry.side != order.side and not entry.filled
            if order._is_market or (order.side == "buy") == (held > 0):
                continue
            if entry and waits_for_entry and not entry._is_market:
                continue
            before = offered_before.setdefault(entry or order, offered)
            offered = max(offered, after := before + order.remaining)
            if left := after * kept // held - before * kept // held:
                order.replace(order.filled + left)
                shrunk[order] = left
            else:
                order.cancel()
        return shrunk

    def _close(self, symbol: str, shares: int) -> Order:
        options = OrderOptions(short=False) if shares > 0 else OrderOptions()
        return self._desk.place(symbol, shares < 0, abs(shares), "market", options)


def _kept(held: int, wanted: int) -> int:
    """The shares of a position that stay."""
    if held > 0:
        return min(max(wanted, 0), held)
    return max(min(wanted, 0), held)


def _signed(order: Order, shares: int) -> int:
    return shares if order.side == "buy" else -shares


def _is_leaving(order: Order) -> bool:
    """The cancel of an exit also ends an entry that has not traded."""
    return any(each._order.is_canceling for each in (order, *order.exits))
