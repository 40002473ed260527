"""The agent that stands for a strategy on a floor, in a backtest or on a running exchange."""

from __future__ import annotations

from collections.abc import Callable
from inspect import isasyncgenfunction, iscoroutinefunction, isgeneratorfunction
from traceback import format_exception_only
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any, Final, Protocol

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
from replicated_exchange.market.floor import Agent, Floor
from replicated_exchange.market.messages import Report, ReportKind
from replicated_exchange.matching.types import BUY, SELL, Side
from replicated_exchange.oms.terms import NO_TERMS, Instruction, Terms

ACCOUNT: Final = "STRATEGY"
_NOT_RUN: Final = (CoroutineType, GeneratorType, AsyncGeneratorType)


class Order:
    """An order of the strategy, as the reports that have arrived show it.

    `status` is "sent", "open", "filled", "canceled" or "rejected".
    """

    def __init__(self, order: market_floor.Order, terms: Terms) -> None:
        self._order, self._terms = order, terms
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

    @property
    def _displayed(self) -> tuple[int, int]:
        """The price, and the most shares that a book may show there."""
        order, terms = self._order, self._terms
        if order.prices is None or terms.instructions & Instruction.HIDDEN:
            return order.price, 0
        return order.price, min(order.leaves, terms.display_qty or order.leaves)

    def _take_bust(self, quantity: int) -> None:
        """Busted shares do not return to the book, so a filled order counts as canceled."""
        self._order.executed -= quantity
        if self.status == "filled":
            self.status = "canceled"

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
    def on_stop(self) -> None: ...


class StrategyError(Exception):
    """The strategy has raised an exception, which is the `__cause__`, at `time_ns`. The text
    includes that `error`, because a pickled exception loses its cause."""

    def __init__(self, time_ns: int, error: str = "") -> None:
        self._made_of = time_ns, error
        self.summary = f"the strategy has failed at {clock(day_seconds(time_ns))}"
        super().__init__(f"{self.summary}: {error}" if error else self.summary)

    def __reduce__(self) -> tuple[object, ...]:
        return type(self), self._made_of, vars(self)


def check_callback(name: str, callback: object) -> None:
    """Raise ValueError for a function whose call would not run its body, or for the result of such
    a call, as a lambda or a decorator passes it on."""
    is_async = iscoroutinefunction(callback) or isasyncgenfunction(callback)
    if is_async or isinstance(callback, CoroutineType | AsyncGeneratorType):
        if isinstance(callback, CoroutineType):
            callback.close()
        raise ValueError(f"{name} is async, and a strategy has no event loop: write `def {name}`")
    if isgeneratorfunction(callback) or isinstance(callback, GeneratorType):
        raise ValueError(
            f"{name} is a generator, so its code would not run: write a plain function"
        )


class Desk(Agent):
    """Translates between a strategy and the floor. `other_cash` is the cash that no holding
    accounts for, `reason_of` gives the sentence for the report of a rejection, and `equity` the
    worth of the account as the strategy may know it."""

    def __init__(
        self,
        floor: Floor,
        listener: Listener,
        other_cash: int,
        delay_ns: int,
        depth: int,
        reason_of: Callable[[Report], str],
        equity: Callable[[], int],
    ) -> None:
        self.equity = equity
        self._listener, self.other_cash, self._reason_of = listener, other_cash, reason_of
        self.open_orders: dict[int, Order] = {}
        self.order_count = 0
        self.is_stopped = False
        super().__init__(floor, ACCOUNT, list(floor.tickers), delay_ns, depth)

    def call(self, action: Callable[..., object], *arguments: Any) -> None:
        """Run code of the strategy, unless it is stopped. Raises StrategyError."""
        if not self.is_stopped:
            self._call(action, *arguments)

    def stop(self) -> None:
        """Make the last call of the strategy. Raises StrategyError."""
        self.is_stopped = True
        self._call(self._listener.on_stop)

    def _call(self, action: Callable[..., object], *arguments: Any) -> None:
        try:
            result = action(*arguments)
            if isinstance(result, _NOT_RUN):
                check_callback(result.__name__, result)
        except (Exception, SystemExit) as error:
            text = "".join(format_exception_only(error)).strip()
            raise StrategyError(self.floor.now_ns, text) from error

    @property
    def cash(self) -> int:
        return self.other_cash + sum(self.holding(symbol).cash for symbol in self.symbols)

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
        order = self.open_orders[sent.number] = Order(sent, terms or NO_TERMS)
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
            self.call(listener.on_reject, shown, self._reason_of(report))
        elif kind is ReportKind.CHANGE_REJECTED:
            reason = self._reason_of(report)
            self.call(listener.on_reject, shown, f"the order is unchanged: {reason}")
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
