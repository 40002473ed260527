"""Keeps the stop-loss and the take-profit of a position at the prices that its target names."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from replicated_exchange.arguments import UNIT
from replicated_exchange.backtest.orders import Order
from replicated_exchange.clients.order_fields import OrderOptions, Price

_FRACTION: Final = 0.1
"""An exit below 1.00 and below this part of the last price was meant as a fraction."""


class TargetExits:
    """`orders_of` returns the open orders of an instrument that are not being canceled. `kept` is
    always the part of the present position that stays, below 0 for a short one."""

    def __init__(
        self,
        place: Callable[[str, bool, int, Price, OrderOptions], Order],
        orders_of: Callable[[str], list[Order]],
    ) -> None:
        self._place, self._orders_of = place, orders_of
        self._placed: dict[str, Order] = {}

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

    def withdraw_others(self, symbol: str, kept: int, exits: OrderOptions, tick: int) -> bool:
        """Cancel the present exits unless they are these. Return whether `protect` must follow."""
        present = self._present(symbol, kept)
        stops = [each for each in present if each.stop_price is not None]
        limits = [each for each in present if each.stop_price is None]
        has_stop = _covers(stops, abs(kept), exits["stop_loss"], tick)
        if not kept or (has_stop and _covers(limits, abs(kept), exits["take_profit"], tick)):
            return False
        for each in present:
            each.cancel()
        return True

    def protect(self, symbol: str, kept: int, exits: OrderOptions) -> None:
        stop, limit = exits["stop_loss"], exits["take_profit"]
        options = OrderOptions(time_in_force="gtc")
        if kept > 0:
            options["short"] = False
        if limit is None:
            options["stop_price"] = stop
        elif stop is not None:
            options |= OrderOptions(stop_loss=stop, oco=True)
        self._placed[symbol] = self._place(symbol, kept < 0, abs(kept), limit or "market", options)

    def _present(self, symbol: str, kept: int) -> list[Order]:
        """The exits that have come with an entry, and those of `protect`. Other orders are the
        strategy's own business."""
        side, placed = "sell" if kept > 0 else "buy", self._placed.get(symbol)
        found = []
        for each in self._orders_of(symbol) if kept else ():
            first = each._first or each
            follows_entry = first.side != side and not first.is_open
            if each.side == side and (first is placed or follows_entry):
                found.append(each)
        return found


def _covers(orders: list[Order], shares: int, price: Price | None, tick: int) -> bool:
    """Whether the orders close exactly these shares at this price, or are absent without one."""
    if price is None:
        return not orders
    prices = (each.stop_price or each.price or 0 for each in orders)
    is_there = all(round(abs(each - float(price)) * UNIT) < tick for each in prices)
    return is_there and sum(each.remaining for each in orders) == shares
