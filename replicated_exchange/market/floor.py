"""Agents, and the floor that connects them with a driver. Pure: no clock, socket or thread.

A driver passes reports and market data to the floor, calls `run` at `next_ns`, and sends the
requests that `run` returns. The floor delays every message of an agent, in both directions, and
keeps the agent's orders and its account's holdings up to date.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from heapq import heappop, heappush
from itertools import count
from typing import Any, Final

from replicated_exchange.market.messages import (
    SECOND_NS,
    Cancel,
    Enter,
    Levels,
    Quote,
    Reduce,
    Replace,
    Report,
    ReportKind,
    Request,
    Trade,
)
from replicated_exchange.market.ticker import Ticker
from replicated_exchange.matching.types import BUY, DAY, LIMIT, MARKET, TimeInForce
from replicated_exchange.oms.state.reference_data import Instrument
from replicated_exchange.oms.terms import Terms

PATIENCE_NS: Final = 10 * SECOND_NS
"""An order or a cancel without an answer is canceled again after this long, and lost after twice
as long. The agent's delays come on top."""
LOST_ORDERS_KEPT: Final = 10_000
"""Late executions of this many lost orders still reach the holdings."""

_NEVER_RESTING: Final = (int(TimeInForce.IOC), int(TimeInForce.FOK))
_ACCEPTED, _EXECUTED = ReportKind.ACCEPTED, ReportKind.EXECUTED
_ENDINGS: Final = (ReportKind.CANCELED, ReportKind.REJECTED, ReportKind.LOST)


class Holding:
    """One account in one instrument, as its reports show it. Its agents share it.

    `cash` is the sum of its sales, less purchases and fees. `buying` and `selling` are the open
    shares. `bids` and `asks` count the orders that may rest, by price.
    """

    __slots__ = ("asks", "bids", "buying", "cash", "fees", "position", "selling")

    def __init__(self) -> None:
        self.position = self.cash = self.fees = self.buying = self.selling = 0
        self.bids: dict[int, int] = {}
        self.asks: dict[int, int] = {}


class Order:
    """An order as its agent knows it. `leaves` is 0 once it has ended."""

    __slots__ = (
        "agent",
        "executed",
        "holding",
        "is_canceling",
        "leaves",
        "number",
        "price",
        "prices",
        "side",
        "symbol",
    )

    def __init__(self, agent: Agent, request: Enter, holding: Holding) -> None:
        self.agent, self.holding = agent, holding
        _, self.number, self.symbol, self.side, quantity, self.price, time_in_force = request[:7]
        self.leaves = self.executed = 0
        self.is_canceling = False
        self.prices: dict[int, int] | None = None
        if self.price and time_in_force not in _NEVER_RESTING:
            self.prices = holding.bids if self.side == BUY else holding.asks
        self.set_leaves(quantity)

    def set_leaves(self, leaves: int) -> None:
        """Change the open shares, here and in the holding."""
        before, self.leaves = self.leaves, leaves
        if self.side == BUY:
            self.holding.buying += leaves - before
        else:
            self.holding.selling += leaves - before
        prices, price = self.prices, self.price
        if prices is None or bool(before) == bool(leaves):
            return
        if orders := prices.get(price, 0) + (1 if leaves else -1):
            prices[price] = orders
        else:
            del prices[price]

    def take(self, report: Report) -> None:
        """Apply a report to the order and its holding."""
        kind, _, quantity, price, fee, _ = report
        if kind in _ENDINGS:
            self.set_leaves(0)
        elif kind is _EXECUTED:
            holding, bought = self.holding, quantity if self.side == BUY else -quantity
            holding.position += bought
            holding.cash -= bought * price + fee
            holding.fees += fee
            self.executed += quantity
            self.set_leaves(max(self.leaves - quantity, 0))
        elif kind is ReportKind.REDUCED:
            self.set_leaves(max(self.leaves - quantity, 0))
        elif kind is ReportKind.REPLACED and self.leaves:
            self.set_leaves(0)
            self.price = price
            self.set_leaves(quantity)


class Agent:
    """A trader. A subclass overrides the `on_` methods and calls the others.

    It gets `on_quote` and `on_trade` only if it overrides them; `quote` gives the present prices at
    less cost. The constructor joins the floor. `depth` asks for this many levels in each quote.
    """

    def __init__(
        self, floor: Floor, account: str, symbols: Sequence[str], delay_ns: int = 0, depth: int = 0
    ) -> None:
        self.floor, self.account, self.symbols = floor, account, tuple(symbols)
        self.delay_ns = delay_ns if floor.has_delays else 0
        self.orders: dict[int, Order] = {}
        """The orders that have not ended, by number, the oldest first."""
        floor.join(self, depth)

    def on_start(self) -> None:
        """The floor runs for the first time since the agent has joined."""

    def on_report(self, order: Order, report: Report) -> None:
        """A report has arrived. The order and the holding already include it."""

    def on_quote(self, quote: Quote) -> None:
        """The best prices or their sizes have changed, or the depth that any agent asked for."""

    def on_trade(self, trade: Trade) -> None:
        """Anybody has traded."""

    def on_state(self, quote: Quote) -> None:
        """The trading state has changed."""

    def on_reference(self, quote: Quote) -> None:
        """The last price has changed without a trade, as after a split."""

    def quote(self, symbol: str) -> Quote:
        """The latest quote that has reached this agent."""
        floor = self.floor
        return floor.tickers[symbol].at(floor.now_ns - self.delay_ns)

    def holding(self, symbol: str) -> Holding:
        return self.floor.holding(self.account, symbol)

    def wake_at(self, time_ns: int, action: Callable[..., None], *arguments: Any) -> None:
        """Call `action(*arguments)` at a time, or at once if the time has passed."""
        self.floor.schedule(time_ns, action, arguments)

    def wake_in(self, seconds: float, action: Callable[..., None], *arguments: Any) -> None:
        floor = self.floor
        floor.schedule(floor.now_ns + int(seconds * SECOND_NS) + 1, action, arguments)

    def enter(
        self,
        symbol: str,
        side: int,
        quantity: int,
        price: int,
        time_in_force: int = DAY,
        order_type: int = 0,
        terms: Terms | None = None,
    ) -> Order:
        """Send an order. Without `order_type` it is a limit order, or a market order at price 0."""
        floor, account = self.floor, self.account
        kind = order_type or (LIMIT if price else MARKET)
        number = next(floor.order_numbers)
        request = Enter(account, number, symbol, side, quantity, price, time_in_force, kind, terms)
        floor.unanswered[number] = floor.now_ns
        self.send(request)
        return self.track(request)

    def track(self, request: Enter) -> Order:
        """Take the reports of an order from now on."""
        order = Order(self, request, self.floor.holding(self.account, request.symbol))
        self.orders[order.number] = self.floor.orders[order.number] = order
        return order

    def cancel(self, order: Order) -> None:
        """Cancel an order, unless it has ended or a cancel is on its way."""
        if order.leaves and not order.is_canceling:
            order.is_canceling = True
            self.floor.unanswered[order.number] = self.floor.now_ns
            self.send(Cancel(self.account, order.number))

    def reduce(self, order: Order, quantity: int) -> None:
        """Lower the total of an order, executed shares included. It keeps its priority."""
        if order.leaves:
            self.send(Reduce(self.account, order.number, quantity))

    def replace(self, order: Order, quantity: int, price: int) -> None:
        """Change the total and the price of an order. It loses its priority."""
        if order.leaves:
            self.send(Replace(self.account, order.number, quantity, price))

    def send(self, request: Request) -> None:
        floor = self.floor
        floor.schedule(floor.now_ns + self.delay_ns, None, request)


class Floor:
    """All agents of one driver. Messages of the same time keep the order of their creation.

    A live driver sets `has_delays` to False, because its network has real ones. Market data for a
    symbol that is not in `instruments` is ignored, and so is a report for an unknown order.
    """

    def __init__(
        self, instruments: Iterable[Instrument], start_ns: int, has_delays: bool = True
    ) -> None:
        self.start_ns = self.now_ns = start_ns
        self.has_delays = has_delays
        self.tickers: dict[str, Ticker] = {}
        self.agents: list[Agent] = []
        self.holdings: dict[tuple[str, str], Holding] = {}
        """By account and symbol."""
        self.orders: dict[int, Order] = {}
        self.order_numbers = count(1)
        self.unanswered: dict[int, int] = {}
        """The time of the request that awaits an answer, by order."""
        self.patience_ns = PATIENCE_NS
        """An order whose answer takes longer is canceled, and later counts as lost."""
        self._lost: dict[int, Order] = {}
        self._agenda: list[tuple[int, int, Callable[..., None] | None, Any]] = []
        self._places = count()
        self._listeners: dict[tuple[str, str], list[tuple[int, Callable[..., None]]]] = {}
        for instrument in instruments:
            self.add_instrument(instrument)
        self.schedule(start_ns + PATIENCE_NS, self._chase_answers, ())

    def add_instrument(self, instrument: Instrument) -> None:
        self.tickers[instrument.symbol] = Ticker(instrument)

    # ---- for agents ----

    def join(self, agent: Agent, depth: int) -> None:
        self.agents.append(agent)
        for symbol in agent.symbols:
            ticker = self.tickers[symbol]
            ticker.kept_ns = max(ticker.kept_ns, agent.delay_ns)
            ticker.depth = max(ticker.depth, depth)
            for name in ("on_quote", "on_trade", "on_state", "on_reference"):
                if getattr(type(agent), name) is not getattr(Agent, name):
                    listener = agent.delay_ns, getattr(agent, name)
                    self._listeners.setdefault((name, symbol), []).append(listener)
        self.schedule(self.now_ns + agent.delay_ns, agent.on_start, ())

    def holding(self, account: str, symbol: str) -> Holding:
        """A driver sets its `position` if the account has shares at the start."""
        holding = self.holdings.get((account, symbol))
        if holding is None:
            holding = self.holdings[account, symbol] = Holding()
        return holding

    def schedule(self, time_ns: int, action: Callable[..., None] | None, what: Any) -> None:
        """Call `action(*what)` at a time. Without an action, `what` is a request to send."""
        heappush(self._agenda, (max(time_ns, self.now_ns), next(self._places), action, what))

    # ---- for the driver: time ----

    @property
    def next_ns(self) -> int:
        """The time at which `run` has work. Any other call may bring it forward."""
        return self._agenda[0][0]

    def run(self, now_ns: int) -> list[Request]:
        """Let the agents do all that is due, and return the requests to send, in their order.

        Overdue work runs at `now_ns`, so agents do not make up for the time of an outage.
        """
        self.now_ns = now_ns = max(now_ns, self.now_ns)
        agenda, requests = self._agenda, []
        while agenda[0][0] <= now_ns:
            _, _, action, what = heappop(agenda)
            if action is None:
                requests.append(what)
            else:
                action(*what)
        return requests

    # ---- for the driver: orders ----

    def report(self, now_ns: int, report: Report) -> None:
        """The exchange has sent an event of an order."""
        order = self.orders.get(report.order) or self._lost.get(report.order)
        if order is not None:
            self.schedule(now_ns + order.agent.delay_ns, self._deliver, (order, report))

    def deliver(self, report: Report) -> None:
        """The same at once, for a driver that has scheduled the event itself."""
        if (order := self.orders.get(report.order)) is not None:
            self._deliver(order, report)

    def lose_orders(self, now_ns: int, account: str) -> None:
        """End all orders of an account, for example after a cancel on disconnect."""
        for order in self.orders.values():
            if order.agent.account == account:
                self.report(now_ns, Report(ReportKind.LOST, order.number))

    def _deliver(self, order: Order, report: Report) -> None:
        number, agent, kind = order.number, order.agent, report.kind
        if number not in self.orders:
            if kind is _EXECUTED:
                order.take(report)
            elif kind is _ACCEPTED:
                agent.send(Cancel(agent.account, number))
            return
        if kind is not _ACCEPTED:
            order.take(report)
        if not order.leaves:
            del self.orders[number], agent.orders[number]
            self.unanswered.pop(number, None)
            if kind is ReportKind.LOST:
                self._lost[number] = order
                if len(self._lost) > LOST_ORDERS_KEPT:
                    del self._lost[next(iter(self._lost))]
        elif not order.is_canceling:
            self.unanswered.pop(number, None)
        agent.on_report(order, report)

    def _chase_answers(self) -> None:
        self.schedule(self.now_ns + self.patience_ns, self._chase_answers, ())
        for number, since_ns in self.unanswered.items():
            order = self.orders[number]
            agent = order.agent
            waited_ns = self.now_ns - since_ns - 2 * agent.delay_ns
            if waited_ns >= self.patience_ns:
                order.is_canceling = True
                agent.send(Cancel(agent.account, number))
            if waited_ns >= 2 * self.patience_ns:
                self.report(self.now_ns, Report(ReportKind.LOST, number))

    # ---- for the driver: market data ----

    def set_book(
        self,
        now_ns: int,
        symbol: str,
        best: tuple[int, int, int, int],
        bids: Levels = (),
        asks: Levels = (),
    ) -> None:
        """`best` is (bid, its size, ask, its size), with 0 for an empty side. `bids` and `asks`
        have up to `tickers[symbol].depth` levels. A call without a change has no effect."""
        if ticker := self.tickers.get(symbol):
            old = ticker.latest
            if best != old[2:6] or bids != old.bids or asks != old.asks:
                self._publish("on_quote", ticker.set_book(now_ns, best, bids, asks))

    def add_trade(self, trade: Trade) -> None:
        if ticker := self.tickers.get(trade.symbol):
            ticker.set_last(trade.time_ns, trade.price, trade.quantity)
            self._publish("on_trade", trade)

    def set_state(self, now_ns: int, symbol: str, state: int) -> None:
        """`state` is a TradingState. Instruments start closed."""
        if (ticker := self.tickers.get(symbol)) and ticker.latest.state != state:
            self._publish("on_state", ticker.set_state(now_ns, state))

    def set_band(self, now_ns: int, symbol: str, low: int, high: int) -> None:
        """The limit-up-limit-down band; 0 and 0 remove it."""
        if ticker := self.tickers.get(symbol):
            ticker.set_band(now_ns, low, high)

    def set_reference(self, now_ns: int, symbol: str, price: int) -> None:
        """The last price has changed without a trade, as after a split."""
        if (ticker := self.tickers.get(symbol)) and ticker.latest.last != price:
            self._publish("on_reference", ticker.set_last(now_ns, price, 0))

    def _publish(self, name: str, news: Quote | Trade) -> None:
        for delay_ns, action in self._listeners.get((name, news.symbol), ()):
            self.schedule(news.time_ns + delay_ns, action, (news,))
