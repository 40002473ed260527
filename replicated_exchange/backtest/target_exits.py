"""Keeps the stop-loss and the take-profit of a position at the prices that its target names.

A stop is changed, and never canceled and sent again. The exchange may reject the new order, for
example in a halt, which would leave the position without a stop.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from replicated_exchange.arguments import UNIT
from replicated_exchange.backtest.orders import Order
from replicated_exchange.clients.order_fields import OrderOptions, Price

_FRACTION: Final = 0.1
"""An exit below 1.00 and below this part of the last price was meant as a fraction."""


class TargetExits:
    """`orders_of` returns the open orders of an instrument that are not being canceled. `kept` is
    always the part of the present position that stays, below 0 for a short one.
    `unlinked` counts the stops beside which a take-profit could not be added."""

    def __init__(
        self,
        place: Callable[[str, bool, int, Price, OrderOptions], Order],
        orders_of: Callable[[str], list[Order]],
    ) -> None:
        self._place, self._orders_of = place, orders_of
        self._placed: set[Order] = set()
        self.unlinked = 0

    def wanted(
        self, symbol: str, kept: int, last: int, stop_loss: Price | None, take_profit: Price | None
    ) -> OrderOptions:
        """An exit that is not given stays as it is. Raises ValueError."""
        for name, price in (("stop_loss", stop_loss), ("take_profit", take_profit)):
            if isinstance(price, float) and 0 < price < min(1, _FRACTION * last / UNIT):
                raise ValueError(
                    f"{name} is {price!r}, but the last price is {last / UNIT:g}: give a price "
                    "instead of a fraction, such as bar.close * 0.95 or bar.close * 1.1"
                )
        for each in reversed(self._present(symbol, kept)):
            if each.stop_price is None and take_profit is None:
                take_profit = each.price
            elif stop_loss is None:
                stop_loss = each.stop_price
        return OrderOptions(stop_loss=stop_loss, take_profit=take_profit, time_in_force="gtc")

    def move(
        self, symbol: str, kept: int, exits: OrderOptions, tick: int, shrunk: Mapping[Order, int]
    ) -> int:
        """Give the present exits these prices. Return the number of shares that they cover.
        `shrunk` has the remaining shares of those whose reduction is on its way."""
        stop_loss, take_profit = exits["stop_loss"], exits["take_profit"]
        linked: dict[Order, list[Order]] = {}
        for each in self._present(symbol, kept):
            linked.setdefault(each._first or each, []).append(each)
        covered = 0
        for orders in linked.values():
            stop = next((each for each in orders if each.stop_price is not None), None)
            limit = next((each for each in orders if each.stop_price is None), None)
            if limit and not stop and stop_loss is not None:
                limit.cancel()  # only a new pair can link it with a stop
                continue
            left = max(shrunk.get(each, each.remaining) for each in orders)
            if stop and _differs(stop.stop_price, stop_loss, tick):
                stop.replace(stop.filled + left, stop_price=stop_loss)
            if limit and _differs(limit.price, take_profit, tick):
                limit.replace(limit.filled + left, take_profit)
            self.unlinked += not limit and take_profit is not None
            covered += left
        return covered

    def protect(self, symbol: str, kept: int, exits: OrderOptions) -> None:
        stop, limit = exits["stop_loss"], exits["take_profit"]
        options = OrderOptions(time_in_force="gtc")
        if kept > 0:
            options["short"] = False
        if limit is None:
            options["stop_price"] = stop
        elif stop is not None:
            options |= OrderOptions(stop_loss=stop, oco=True)
        order = self._place(symbol, kept < 0, abs(kept), limit or "market", options)
        self._placed = {each for each in self._placed if each.is_open} | {order}

    def _present(self, symbol: str, kept: int) -> list[Order]:
        """The exits that have come with an entry, and those of `protect`. Other orders are the
        strategy's own business."""
        side, found = "sell" if kept > 0 else "buy", []
        for each in self._orders_of(symbol) if kept else ():
            first = each._first or each
            follows_entry = first.side != side and not first.is_open
            if each.side == side and (first in self._placed or follows_entry):
                found.append(each)
        return found


def _differs(present: float | None, wanted: Price | None, tick: int) -> bool:
    """The present price has been rounded to the tick."""
    return round(abs(float(present or 0) - float(wanted or 0)) * UNIT) >= tick
