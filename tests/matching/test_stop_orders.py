"""Stop orders against a list of them all, in which each is looked at for each trade."""

from __future__ import annotations

import math
import random
from fractions import Fraction

import pytest
from support.seeds import seeds

from replicated_exchange.matching.stop_orders import StopOrders
from replicated_exchange.matching.types import Side


class Stop:
    """A stop order as its owner has it: `stop_price` follows from the trail while there is one."""

    def __init__(self, number: int, side: int, stop_price: int, trail_amount: int) -> None:
        self.order_reference_number = number
        self.side = side
        self.trail_amount = trail_amount
        self.trails_by_percent, self.best_price = False, 0
        self.level = None
        self.trail = None
        self._stop_price = stop_price
        self.expected = stop_price

    @property
    def stop_price(self) -> int:
        return self._stop_price if self.trail is None else self.trail.stop_price(self.trail_amount)

    @stop_price.setter
    def stop_price(self, price: int) -> None:
        assert self.trail is None
        self._stop_price = price


def percent_away(order: Stop, price: int) -> int:
    """The first price that is the order's whole percentage away."""
    distance = math.ceil(price * Fraction(order.trail_amount, 1_000_000))
    return price + distance if order.side == Side.BUY else price - distance


def trade(waiting: list[Stop], price: int) -> list[Stop]:
    """What the trade triggers, taken out of the list; the others follow it."""
    buyers = [o for o in waiting if o.side == Side.BUY and price >= o.expected]
    sellers = [o for o in waiting if o.side == Side.SELL and price <= o.expected]
    buyers.sort(key=lambda o: (o.expected, o.order_reference_number))
    sellers.sort(key=lambda o: (-o.expected, o.order_reference_number))
    for order in buyers + sellers:
        waiting.remove(order)
    for order in waiting:
        if order.trails_by_percent:
            best = min if order.side == Side.BUY else max
            order.expected = best(order.expected, percent_away(order, price))
        elif order.trail_amount and order.side == Side.BUY:
            order.expected = min(order.expected, price + order.trail_amount)
        elif order.trail_amount:
            order.expected = max(order.expected, price - order.trail_amount)
    return buyers + sellers


@pytest.mark.parametrize("seed", seeds(range(20), in_ci=2))
def test_stop_orders_are_triggered_and_trail_as_if_each_was_looked_at(seed):
    chooser = random.Random(seed)
    stops: StopOrders[Stop] = StopOrders()
    waiting: list[Stop] = []
    price, triggered = 1_000, 0
    for number in range(1, 1_500):
        choice = chooser.random()
        if choice < 0.5:
            side = chooser.choice((Side.BUY, Side.SELL))
            away = chooser.randrange(1, 60) * (1 if side == Side.BUY else -1)
            trail_amount = chooser.choice((0, abs(away), chooser.randrange(1, 60)))
            order = Stop(number, side, price + away, trail_amount)
            if chooser.random() < 0.3:
                order.trails_by_percent, order.best_price = True, price
                order.trail_amount = chooser.randrange(1, 12) * 5_000
                order.stop_price = order.expected = percent_away(order, price)
            stops.add(order)
            waiting.append(order)
        elif choice < 0.6 and waiting:
            order = waiting.pop(chooser.randrange(len(waiting)))
            stops.remove(order)
            assert order.stop_price == order.expected
        else:
            price += chooser.randrange(-15, 16)
            expected = trade(waiting, price)
            assert stops.on_trade(price) == expected
            assert [o.stop_price for o in expected] == [o.expected for o in expected]
            triggered += len(expected)
        assert all(order.stop_price == order.expected for order in waiting)
        assert len(stops) == len(waiting)
        stops.check_invariants()
    assert triggered > 100


def test_orders_that_have_seen_the_same_best_trade_share_it():
    """So that a trade moves them all at the price of one."""
    stops: StopOrders[Stop] = StopOrders()
    orders = [Stop(n, Side.SELL, 900 + n, 100) for n in range(50)]
    for order in orders:
        stops.add(order)
    assert len({id(order.trail) for order in orders}) == 50
    stops.on_trade(1_060)
    assert len({id(order.trail) for order in orders}) == 1
    assert {order.stop_price for order in orders} == {960}
