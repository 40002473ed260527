"""The agent that stands for a strategy on the floor of the offline market."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, Final, Protocol

from gateway.web.refusals import rejected
from matching.types import BUY, SELL, Side
from oms.events import Event, EventKind, RejectReason
from oms.events.table import decode
from oms.terms import Terms
from replicated_exchange.arguments import UNIT, price_units, whole_shares
from replicated_exchange.backtest.views import (
    Fill,
    Quote,
    Trade,
    clock,
    day_seconds,
    fill_view,
    quote_view,
    side_name,
    trade_view,
)
from replicated_exchange.market import floor as market_floor
from replicated_exchange.market import messages
from replicated_exchange.market.floor import Agent
from replicated_exchange.market.messages import Report, ReportKind
from replicated_exchange.market.offline import OfflineMarket

ACCOUNT: Final = "STRATEGY"


class Order:
    """An order of the strategy, as the reports that have arrived show it.

    `status` is "sent", "open", "filled", "canceled" or "rejected".
    """

    def __init__(self, order: market_floor.Order) -> None:
        self._order = order
        self.symbol = order.symbol
        self.side = side_name(order.side)
        self.status = "sent"

    @property
    def price(self) -> float | None:
        """The limit; None for a market order."""
        return self._order.price / UNIT or None

    @property
    def remaining(self) -> int:
        """The shares that may still trade."""
        return self._order.leaves

    @property
    def filled(self) -> int:
        return self._order.executed

    @property
    def is_open(self) -> bool:
        """Whether it may still trade. That includes the time in which a cancel is on its way."""
        return self._order.leaves > 0

    def cancel(self) -> None:
        """Send a cancel, unless the order has ended or a cancel is on its way."""
        self._order.agent.cancel(self._order)

    def replace(self, quantity: int | None = None, price: float | None = None) -> None:
        """Change the total, filled shares included, or the price.

        The order keeps its place in the queue only if its price stays and its total falls.
        """
        order = self._order
        total = order.executed + order.leaves
        new_total = total if quantity is None else whole_shares("quantity", quantity)
        new_price = order.price if price is None else price_units("price", price)
        if new_price != order.price or new_total > total:
            order.agent.replace(order, new_total, new_price)
        elif new_total < total:
            order.agent.reduce(order, new_total)

    def __repr__(self) -> str:
        limit = "market" if self.price is None else self.price
        shares = f"{self.filled} filled, {self.remaining} remaining"
        return f"<{self.status} order: {self.side} {self.symbol} at {limit}, {shares}>"


class Listener(Protocol):
    """The methods of Strategy that the desk calls."""

    def on_start(self) -> None: ...
    def on_quote(self, quote: Quote) -> None: ...
    def on_trade(self, trade: Trade) -> None: ...
    def on_fill(self, order: Order, fill: Fill) -> None: ...
    def on_cancel(self, order: Order) -> None: ...
    def on_reject(self, order: Order, reason: str) -> None: ...


class StrategyError(Exception):
    """The strategy has raised an exception, which is the `__cause__`, at `time_ns`."""

    def __init__(self, time_ns: int) -> None:
        super().__init__(f"the strategy has failed at {clock(day_seconds(time_ns))}")


class Desk(Agent):
    """Translates between a strategy and the floor. `cash` is that at the start."""

    def __init__(
        self, market: OfflineMarket, listener: Listener, cash: int, delay_ns: int, depth: int
    ) -> None:
        self._listener, self._cash = listener, cash
        self.open_orders: dict[int, Order] = {}
        self.order_count = 0
        self.is_stopped = False
        self._rejections: deque[str] = deque()
        market.observers.append(self._note_rejections)
        super().__init__(market.floor, ACCOUNT, list(market.floor.tickers), delay_ns, depth)

    def call(self, action: Callable[..., object], *arguments: Any) -> None:
        """Run code of the strategy. Raises StrategyError."""
        try:
            action(*arguments)
        except (Exception, SystemExit) as error:
            raise StrategyError(self.floor.now_ns) from error

    @property
    def cash(self) -> int:
        return self._cash + sum(self.holding(symbol).cash for symbol in self.symbols)

    def place(
        self,
        symbol: str,
        is_buy: bool,
        quantity: int,
        price: int,
        time_in_force: int,
        order_type: int,
        terms: Terms | None,
    ) -> Order:
        """Send an order. A sale of more than the free shares is marked short."""
        if self.is_stopped:
            raise ValueError("the market has ended: trade before on_stop, see `seconds_left`")
        holding = self.holding(symbol)
        is_short = holding.selling + quantity > holding.position
        side = BUY if is_buy else int(Side.SELL_SHORT) if is_short else SELL
        sent = self.enter(symbol, side, quantity, price, time_in_force, order_type, terms)
        self.order_count += 1
        order = self.open_orders[sent.number] = Order(sent)
        return order

    def on_start(self) -> None:
        self.call(self._listener.on_start)

    def on_quote(self, quote: messages.Quote) -> None:
        self.call(self._listener.on_quote, quote_view(quote))

    def on_state(self, quote: messages.Quote) -> None:
        self.on_quote(quote)

    def on_trade(self, trade: messages.Trade) -> None:
        self.call(self._listener.on_trade, trade_view(trade))

    def on_report(self, order: market_floor.Order, report: Report) -> None:
        kind, number, listener = report.kind, order.number, self._listener
        shown = self.open_orders[number] if order.leaves else self.open_orders.pop(number)
        if kind is ReportKind.REJECTED:
            shown.status = "rejected"
            self.call(listener.on_reject, shown, self._rejections.popleft())
        elif kind is ReportKind.CHANGE_REJECTED:
            reason = RejectReason(report.code).name.lower().replace("_", " ")
            self.call(listener.on_reject, shown, f"the order stays as it was: {reason}")
        elif kind is ReportKind.EXECUTED:
            shown.status = "open" if order.leaves else "filled"
            facts = order.symbol, order.side, report.quantity, report.price, report.fee, report.code
            traded_ns = self.floor.now_ns - self.delay_ns
            self.call(listener.on_fill, shown, fill_view(traded_ns, *facts))
        elif order.leaves:
            shown.status = "open"
        else:
            shown.status = "canceled"
            self.call(listener.on_cancel, shown)

    def _note_rejections(self, now_ns: int, events: Sequence[Event]) -> None:
        """A report has only the code of a rejection. Reports arrive in the order of the events."""
        for event in events:
            if event[0] == EventKind.ORDER_REJECTED and event[1] == ACCOUNT:
                self._rejections.append(rejection_text(event))


def rejection_text(event: Event) -> str:
    """The sentence that a client of the web gateway gets for an OrderRejected."""
    return rejected(decode(event)).detail
