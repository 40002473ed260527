"""Judges each trade by the prices of other venues (docs/rules/order-protection.md).

It knows the router's reports and the events, and imports none of the rules.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable
from math import log
from typing import Any, NamedTuple

from replicated_exchange.harness.whole.displayed_orders import DisplayedOrders
from replicated_exchange.harness.whole.truth import BUY, IN_AUCTIONS, SECOND_NS
from replicated_exchange.oms import events as e
from replicated_exchange.oms.events.routing import ChildEnded, OrderRouted, RoutingSet
from replicated_exchange.oms.terms import Instruction, Terms

_LIVE_NS = 2 * SECOND_NS
_DISTINCT = log(1.04)
_DISPLAYED = (e.Liquidity.ADDED, e.Liquidity.ADDED_RESERVE)


class TradeThrough(NamedTuple):
    resting: Any
    arriving: Any
    bid: int
    ask: int


def _sign(side: int) -> int:
    return 1 if side == BUY else -1


class PricesAfterActions:
    """Passes reports on without the prices from before a corporate action
    (docs/rules/order-protection.md). The mark at the action stands for the last price."""

    def __init__(self, report: Callable[[Any, int], None]) -> None:
        self._report = report
        self._latest: dict[str, tuple[Any, int]] = {}  # by venue
        self._before: dict[tuple[str, str], int] = {}  # by venue and symbol
        self._last: dict[str, int] = {}

    def take(self, event: Any) -> None:
        if isinstance(event, e.OrderExecuted):
            self._last[event.symbol] = event.last_price
        elif isinstance(event, e.CorporateActionApplied):
            self._last[event.symbol] = event.price_after
            if _distance(event.price_before, event.price_after) >= _DISTINCT:
                for venue, (command, time_ns) in self._latest.items():
                    self._before.setdefault((venue, event.symbol), event.price_before)
                    self._report((*command[:5], ((event.symbol, 0, 0, 0, 0),)), time_ns)

    def report(self, command: Any, time_ns: int) -> None:
        self._latest[command[2]] = command, time_ns
        rows = tuple(self._row(command[2], row) for row in command[5])
        self._report((*command[:5], rows, *command[6:]), time_ns)

    def _row(self, venue: str, row: Any) -> Any:
        symbol, prices = row[0], [*filter(None, row[1::2])]
        if prices and (before := self._before.pop((venue, symbol), 0)):
            last = self._last[symbol]
            is_old = any(_distance(each, before) < _distance(each, last) for each in prices)
            if is_old and _distance(before, last) >= _DISTINCT:
                self._before[venue, symbol] = before
                return symbol, 0, 0, 0, 0
        return row


def _distance(one: int, other: int) -> float:
    return abs(log(one) - log(other))


class ProtectedPrices:
    """`report` and `take` get the reports and the events in the order of the log. All instruments
    have lots of one share, and no child is overdue."""

    def __init__(self) -> None:
        self.wrong: list[TradeThrough] = []
        self.counts: Counter[str] = Counter()
        self._rules: Any = None
        self._alive_ns: dict[str, int] = {}
        self._levels: defaultdict[tuple[str, str, int], dict[int, int]] = defaultdict(dict)
        """By venue, symbol and the sign of the taker: the shares at each price."""
        self._children: dict[int, OrderRouted] = {}
        self._missed: set[tuple[int, str, int]] = set()
        self._sweeps: set[int] = set()
        self._shown = DisplayedOrders()
        self._resting: Any = None
        self._crossed_for = 0
        """The reference number of the last order that has arrived in a crossed market."""

    def report(self, command: Any, time_ns: int) -> None:
        _, _, venue, is_up, _, rows, *more = command
        self._alive_ns[venue] = time_ns
        if not is_up:
            for key in [key for key in self._levels if key[0] == venue]:
                del self._levels[key]
            return
        depth = {symbol: sides for symbol, *sides in (more[0] if more else ())}
        for symbol, bid, bid_qty, ask, ask_qty in rows:
            bids, asks = depth.get(symbol, ((), ()))
            self._levels[venue, symbol, -1] = {bid: bid_qty, **dict(bids)} if bid_qty else {}
            self._levels[venue, symbol, 1] = {ask: ask_qty, **dict(asks)} if ask_qty else {}

    def take(self, event: Any, time_ns: int) -> None:
        match event:
            case RoutingSet():
                self._rules = event
            case OrderRouted():
                self._children[event.child_id] = event
                levels = self._levels[event.venue, event.symbol, _sign(event.side)]
                levels[event.price] = max(levels.get(event.price, 0) - event.quantity, 0)
            case ChildEnded():
                child = self._children.pop(event.child_id)
                if event.returned_qty:
                    self._missed.add((child.order_id, child.venue, child.price))
                    self._levels[child.venue, child.symbol, _sign(child.side)].pop(child.price, 0)
            case e.OrderAccepted() | e.OrderReplaced():
                if Terms(*event.terms).instructions & Instruction.INTERMARKET_SWEEP:
                    self._sweeps.add(event.order_id)
            case e.OrderExecuted() if event.liquidity not in IN_AUCTIONS:
                resting, self._resting = self._resting, None if self._resting else event
                if resting is not None:
                    if self._rules is not None and self._rules.protects:
                        self._judge(resting, event, time_ns)
                    if resting.liquidity == e.Liquidity.ADDED:
                        self._shown.lower(resting.order_reference_number, resting.last_qty)
            case e.OrderCanceled(reason=e.CancelReason.TRADE_THROUGH):
                self.counts["orders that protection has canceled"] += 1
            case _:
                self._shown.follow(event)

    def _round_lot(self, symbol: str) -> int:
        lots = dict(self._rules.round_lots)
        return int(lots.get(symbol) or lots.get("", 1))

    def _best(self, symbol: str, sign: int, time_ns: int, order_id: int = 0) -> int:
        """The protected price for a taker, without those at which this order has failed."""
        prices = [
            price
            for venue, alive_ns in self._alive_ns.items()
            if time_ns - alive_ns < _LIVE_NS
            for price, shares in self._levels[venue, symbol, sign].items()
            if shares >= self._round_lot(symbol) and (order_id, venue, price) not in self._missed
        ]
        return min(prices, key=lambda price: sign * price, default=0)

    def _judge(self, resting: Any, arriving: Any, time_ns: int) -> None:
        symbol, price, sign = arriving.symbol, arriving.last_price, _sign(arriving.side)
        bid, ask = self._best(symbol, -1, time_ns), self._best(symbol, 1, time_ns)
        if not (bid or ask) or 0 < ask < bid:
            return
        self.counts["trades under protection"] += 1
        of_arriving = self._best(symbol, sign, time_ns, arriving.order_id)
        of_resting = bid if sign == 1 else ask
        is_wrong = of_arriving and sign * price > sign * of_arriving
        is_wrong = is_wrong and arriving.order_id not in self._sweeps
        if of_resting and sign * price < sign * of_resting:
            is_wrong = is_wrong or not self._is_crossed(resting, arriving, of_resting)
        if is_wrong:
            self.wrong.append(TradeThrough(resting, arriving, bid, ask))

    def _is_crossed(self, resting: Any, arriving: Any, protected: int) -> bool:
        """Whether a displayed order is part of a round lot beyond the protected price, as the
        arriving order has found the book."""
        if resting.liquidity not in _DISPLAYED:
            return False
        if resting.liquidity == e.Liquidity.ADDED:
            locate, sign, _, _ = self._shown[resting.order_reference_number]
            of_side = (each[2:] for each in self._shown.values() if each[:2] == [locate, sign])
            beyond = sum(shares for price, shares in of_side if sign * price > sign * protected)
            if beyond >= self._round_lot(resting.symbol):
                self._crossed_for = arriving.order_reference_number
        return bool(self._crossed_for == arriving.order_reference_number)
