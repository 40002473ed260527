"""An independent model of routing, for limit orders in one instrument with a lot of one share.

It shares no code with oms. It lists every share on offer, here and elsewhere, sorts the list and
takes from its front. `told` has what each step must report.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from fractions import Fraction

HERE = ""
TICK = 100


@dataclass(eq=False)
class NaiveOrder:
    name: str
    sign: int  # 1: buys; -1: sells
    left: int  # the shares that are here
    limit: int
    is_ioc: bool
    how: str  # "", "routable", "auto" or "sweep"
    missed: list = field(default_factory=list)
    is_canceling: bool = False
    awaits: str | None = None  # a venue


@dataclass(eq=False)
class NaiveChild:
    order: NaiveOrder
    venue: str
    shares: int
    price: int


class NaiveRouting:
    def __init__(self, fees: dict[str, Fraction], protects: bool) -> None:
        """`fees` has the fee of a share at each venue and HERE, in 1/10,000."""
        self.fees, self.protects = fees, protects
        self.quotes: dict[tuple[str, int], dict[int, int]] = {}
        """Shares by price, by venue and the taker's sign."""
        self.latency: dict[str, int] = {}
        self.book: list[NaiveOrder] = []
        self.children: list[NaiveChild] = []
        self.told: list[tuple] = []

    def _offers(self, sign: int) -> list[tuple[str, int, int]]:
        sides = [(venue, side) for (venue, taker), side in self.quotes.items() if taker == sign]
        return [(venue, *level) for venue, side in sides for level in side.items() if level[1]]

    def _unknown(self, order: NaiveOrder) -> list[tuple[str, int, int]]:
        """Each venue may have any number of shares right behind its known prices."""
        return [
            (venue, sign * (max(sign * price for price in side) + TICK), order.left)
            for (venue, sign), side in self.quotes.items()
            if sign == order.sign and side
        ]

    def _is_crossed(self) -> bool:
        bids, asks = ([price for _, price, _ in self._offers(sign)] for sign in (-1, 1))
        return bool(bids and asks) and max(bids) > min(asks)

    def turn(self, order: NaiveOrder) -> None:
        sign = order.sign
        away = [each for each in self._offers(sign) if each[:2] not in order.missed]
        away = [each for each in away if sign * each[1] <= sign * order.limit]
        bound = order.limit
        if self.protects and not order.how and away and not self._is_crossed():
            bound = sign * min(sign * price for _, price, _ in away)
        shares = [
            (HERE, each.limit, each)
            for each in self.book
            for _ in range(each.left)
            if each.sign != sign and sign * each.limit <= sign * bound
        ]
        unknown = [each for each in self._unknown(order) if each[:2] not in order.missed]
        away += [each for each in unknown if sign * each[1] <= sign * order.limit]
        if order.how == "auto":
            away = [each for each in away if self.protects and each[1] != order.limit]
        if order.how in ("routable", "auto"):
            shares += [(venue, price, None) for venue, price, count in away for _ in range(count)]

        def rank(share: tuple) -> tuple:
            venue, price, _ = share
            before_fees = sign * price * self.protects
            return before_fees, sign * price + self.fees[venue], self.latency.get(venue, -1), venue

        taken = sorted(shares, key=rank)[: order.left]
        for share in dict.fromkeys(taken):
            is_unknown = share[2] is None and share[1] not in self.quotes[share[0], sign]
            if is_unknown and any(each.venue == share[0] for each in self._children_of(order)):
                order.awaits = share[0]
                return
            self._take(order, *share, taken.count(share))
        if self._children_of(order) or not order.left:
            return
        if bound != order.limit or order.is_ioc:
            self._end(order)
        else:
            order.missed = []
            self.book.append(order)
            self.told.append(("rests", order.left, order.limit))

    def follow_prices(self) -> None:
        """A venue has reported. Each resting order that may route, and that a protected price has
        passed, sends one child to the best price that is left."""
        if not self.protects or self._is_crossed():
            return
        passed = [
            order
            for order in sorted(self.book, key=lambda each: (-each.sign, -each.sign * each.limit))
            if order.how in ("routable", "auto")
            if any(order.sign * (order.limit - each[1]) > 0 for each in self._offers(order.sign))
        ]
        for order in passed:
            sign, least = order.sign, order.how == "auto"
            away = self._offers(sign) + self._unknown(order)
            if away := [each for each in away if sign * (order.limit - each[1]) >= least]:
                ranks = ((sign * p, self.fees[v], self.latency[v], v, n) for v, p, n in away)
                price, _, _, venue, shares = min(ranks)
                self.book.remove(order)
                self._take(order, venue, sign * price, None, min(shares, order.left))

    def _take(self, order, venue, price, resting, count) -> None:
        order.left -= count
        if resting is None:
            if price in self.quotes[venue, order.sign]:
                self.quotes[venue, order.sign][price] -= count
            self.children.append(NaiveChild(order, venue, count, price))
            self.told.append(("routed", venue, count, price))
            return
        resting.left -= count
        self.book = [each for each in self.book if each.left]
        self.told += [("filled", each.name, count, price, HERE) for each in (resting, order)]

    def _children_of(self, order: NaiveOrder) -> list[NaiveChild]:
        return [each for each in self.children if each.order is order]

    def _end(self, order: NaiveOrder) -> None:
        self.told.append(("canceled", order.name, order.left))
        order.left = 0

    def answer(self, child: NaiveChild, filled: int) -> None:
        """A venue fills so many shares of a child, and ends it."""
        order = child.order
        self.children.remove(child)
        if filled:
            self.told.append(("filled", order.name, filled, child.price, child.venue))
        order.left += child.shares - filled
        if filled < child.shares:
            order.missed.append((child.venue, child.price))
        side = self.quotes[child.venue, order.sign]
        if filled < child.shares or not side.get(child.price):
            side.pop(child.price, None)
        if any(each.venue == order.awaits for each in self._children_of(order)):
            return
        order.awaits = None
        if not order.is_canceling:
            self.turn(order)
        elif order.left and not self._children_of(order):
            self._end(order)

    def cancel(self, order: NaiveOrder) -> None:
        if self._children_of(order):
            order.is_canceling = True
        elif order in self.book:
            self.book.remove(order)
            self._end(order)
