"""The agent that stands for a strategy on a floor, in a backtest or on a running exchange."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from inspect import isasyncgenfunction, iscoroutinefunction, isgeneratorfunction
from traceback import format_exception_only
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any, Final, Protocol

from replicated_exchange.arguments import whole_shares
from replicated_exchange.backtest.bar_events import BarEvents
from replicated_exchange.backtest.habits import hint_for
from replicated_exchange.backtest.history import History
from replicated_exchange.backtest.orders import Order, OrderValues
from replicated_exchange.backtest.targets import Targets
from replicated_exchange.backtest.tickets import amendment, entry
from replicated_exchange.backtest.views import (
    Bar,
    Fill,
    Moment,
    Quote,
    Timeline,
    Trade,
    clock,
    day_seconds,
    fill_view,
    quote_view,
    trade_view,
)
from replicated_exchange.clients.order_fields import ChangeOptions, OrderOptions, Price
from replicated_exchange.market import floor as market_floor
from replicated_exchange.market import messages
from replicated_exchange.market.floor import Agent, Floor
from replicated_exchange.market.messages import Enter, Replace, Report, ReportKind
from replicated_exchange.matching.types import BUY, MARKET, Side, TimeInForce
from replicated_exchange.oms.linked_orders import OrderClass
from replicated_exchange.oms.terms import NO_TERMS

ACCOUNT: Final = "STRATEGY"
ORDERS_KEPT: Final = 200_000
"""Of each run, for its result. The oldest ones go."""
_NOT_RUN: Final = (CoroutineType, GeneratorType, AsyncGeneratorType)


class Listener(Protocol):
    """The methods of Strategy that the desk calls."""

    def on_start(self) -> None: ...
    def on_bar(self, bar: Bar) -> None: ...
    def on_quote(self, quote: Quote) -> None: ...
    def on_trade(self, trade: Trade) -> None: ...
    def on_fill(self, order: Order, fill: Fill) -> None: ...
    def on_cancel(self, order: Order) -> None: ...
    def on_reject(self, order: Order, reason: str) -> None: ...
    def on_stop(self) -> None: ...


class StrategyError(Exception):
    """The strategy has raised an exception, which is the `__cause__`, at `time_ns`. The text
    includes that `error`, because a pickled exception loses its cause."""

    def __init__(self, time_ns: int, error: str = "", moment: Moment = None) -> None:
        self._made_of = time_ns, error, moment
        self.summary = f"the strategy has failed at {clock(moment or day_seconds(time_ns))}"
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
    worth of the account as the strategy may know it.

    A strategy that `has_bars` derives its prices from them, so these are rounded to the tick.
    """

    def __init__(
        self,
        floor: Floor,
        listener: Listener,
        other_cash: int,
        delay_ns: int,
        depth: int,
        reason_of: Callable[[Report], str],
        equity: Callable[[], int],
        timeline: Timeline,
        *,
        has_bars: bool,
    ) -> None:
        self.equity, self.timeline, self.has_bars = equity, timeline, has_bars
        self.histories = {symbol: self._new_history(symbol) for symbol in floor.tickers}
        self.bar_events = BarEvents(self.histories, self.call, listener)
        self.targets = Targets(self)
        self._ended = deque[tuple[int, OrderValues]](maxlen=ORDERS_KEPT)
        self._names: set[str] = set()
        self._names_until_ns = 0
        self._listener, self.other_cash, self._reason_of = listener, other_cash, reason_of
        self.open_orders: dict[int, Order] = {}
        self.order_count = self.empty_orders = self.rejected_orders = 0
        self.first_rejection = ""
        self.is_stopped = False
        super().__init__(floor, ACCOUNT, list(floor.tickers), delay_ns, depth)

    def _new_history(self, symbol: str) -> History:
        return History(symbol)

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
            if hint := hint_for(error, self._listener):
                error.add_note(hint)
            text = "".join(format_exception_only(error)).strip()
            moment = self.timeline.moment(self.floor.now_ns) if self.has_bars else None
            raise StrategyError(self.floor.now_ns, text, moment) from error

    @property
    def cash(self) -> int:
        return self.other_cash + sum(self.holding(symbol).cash for symbol in self.symbols)

    def all_orders(self) -> list[OrderValues]:
        """In the order in which they were sent."""
        still_open = ((number, each._values()) for number, each in self.open_orders.items())
        return [values for _, values in sorted((*self._ended, *still_open))]

    def place(
        self, symbol: str, is_buy: bool, quantity: int | None, price: Price, options: OrderOptions
    ) -> Order:
        """Send an order. Raises TypeError and ValueError."""
        if self.is_stopped:
            raise ValueError("the market has ended: trade before on_stop, see `seconds_left`")
        rules = self._tick(symbol), self.timeline.time_ns
        if quantity == 0 and options.get("notional") is None and quantity is not False:
            return self._empty(entry(ACCOUNT, symbol, is_buy, 1, price, options, *rules))
        request = entry(ACCOUNT, symbol, is_buy, quantity, price, options, *rules)
        self.targets.forget(symbol)
        self._use_name(name := options.get("client_order_id"))
        ticket = request.ticket
        if ticket and ticket.notional:  # an estimate, until the exchange accepts it
            each = request.price or self.quote(symbol).middle or ticket.notional
            request = request._replace(quantity=max(ticket.notional // each, 1))
        if not is_buy and options.get("short") is None and self._is_short(request):
            request = request._replace(side=int(Side.SELL_SHORT))
        request = self.adopt(request)
        order = self.open_orders[request.order]
        order.client_order_id = name
        order._is_market = is_market = request.order_type == MARKET
        order._trades_at_once = is_market and request.time_in_force != TimeInForce.AT_THE_CLOSE
        if ticket and ticket.exits:
            exits = tuple(map(self.adopt, ticket.exits))
            request = request._replace(ticket=ticket._replace(exits=exits))
            order.exits = tuple(self.open_orders[each.order] for each in exits)
            for leg in order.exits:
                leg._first = order
        self.floor.unanswered[request.order] = self.floor.now_ns
        self.send(request)
        return order

    def _empty(self, request: Enter) -> Order:
        """An order for no shares has ended without being sent, so a rebalance needs no guards."""
        self.empty_orders += 1
        nothing = request._replace(quantity=0)
        order = Order(market_floor.Order(self, nothing, self.holding(request.symbol)), NO_TERMS)
        order.status = "canceled"
        return order

    def adopt(self, request: Enter) -> Enter:
        """Give an order its number, and take its reports from now on."""
        request = request._replace(order=next(self.floor.order_numbers))
        self.open_orders[request.order] = Order(self.track(request), request.terms or NO_TERMS)
        self.order_count += 1
        return request

    def change(
        self, shown: Order, quantity: int | None, price: Price | None, options: ChangeOptions
    ) -> None:
        order = shown._order
        total = order.executed + order.leaves
        new_total = total if quantity is None else whole_shares("quantity", quantity)
        limit, more = amendment(order.side == BUY, price, options, self._tick(order.symbol))
        if not order.leaves:
            return
        self._use_name(options.get("client_order_id"))
        if more or new_total > total or limit not in (None, order.price):
            self.send(Replace(ACCOUNT, order.number, new_total, limit or order.price, more))
        elif new_total < total:
            self.reduce(order, new_total)

    def _tick(self, symbol: str) -> int:
        return self.floor.tickers[symbol].instrument.tick_size if self.has_bars else 1

    def _use_name(self, name: str | None) -> None:
        if name is None:
            return
        if self.floor.now_ns >= self._names_until_ns:
            self._names = {each.client_order_id or "" for each in self.open_orders.values()}
            self._names_until_ns = self.timeline.next_midnight_ns(self.floor.now_ns)
        if name in self._names:
            raise ValueError(
                f"client_order_id {name!r} names an open order or one of today: choose another"
            )
        self._names.add(name)

    def _is_short(self, sale: Enter) -> bool:
        """Whether a sale exceeds the held shares that no other order offers."""
        if sale.ticket and (sale.ticket.reduces_only or sale.ticket.order_class == OrderClass.OCO):
            return False
        holding = self.holding(sale.symbol)
        free = holding.position - sale.quantity
        if self.has_bars and holding.buying:  # a stop may follow its purchase in one on_bar
            free += sum(
                each.remaining
                for each in self.open_orders.values()
                if (each.symbol, each.side, each.status) == (sale.symbol, "buy", "sent")
                and each._trades_at_once
            )
        if not 0 <= free < holding.selling:
            return free < 0
        offered: dict[Order, int] = {}  # the orders of a list offer their shares once
        for each in self.open_orders.values():
            if each.symbol == sale.symbol and each.side == "sell":
                first, shares = each._first or each, each._order.leaves
                is_leaving = any(x._order.is_canceling for x in (each, *first.exits))
                # A quoter's cancel may come too late, and a long sale behind it would be rejected.
                if not (is_leaving and (self.has_bars or first.exits)):
                    offered[first] = shares if first.side == "sell" else min(shares, first.filled)
        return sum(offered.values()) > free

    def take_bars(self, bars: Sequence[Bar], ends_date: bool = False) -> None:
        """The strategy acts first, because a new target takes the place of an unfinished one."""
        self.bar_events.take(bars)
        if ends_date:
            self.bar_events.end_date()
        if self.targets.are_working:
            self.call(self.targets.resume, [bar.symbol for bar in bars])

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
        was_unanswered = shown.status == "sent"
        shown._take(report)
        if not order.leaves:
            self._ended.append((number, shown._values()))
            if was_unanswered and kind is not ReportKind.EXECUTED:
                for each in shown.exits:  # the exchange has never had them
                    self.floor.deliver(Report(kind, each._order.number))
                if shown._first:
                    return
        if kind is ReportKind.REJECTED:
            reason = self._reason_of(report)
            if not self.targets.takes_rejection(shown):
                self.rejected_orders += 1
                self.first_rejection = self.first_rejection or reason
                self.call(listener.on_reject, shown, reason)
        elif kind is ReportKind.CHANGE_REJECTED:
            reason = self._reason_of(report)
            self.call(listener.on_reject, shown, f"the order is unchanged: {reason}")
        elif kind is ReportKind.EXECUTED:
            facts = order.symbol, order.side, report.quantity, report.price, report.fee, report.code
            traded_ns = self.floor.now_ns - self.delay_ns
            self.call(listener.on_fill, shown, fill_view(traded_ns, *facts))
        elif not order.leaves:
            self.call(listener.on_cancel, shown)

    def take_bust(self, order: Order, quantity: int, price: int) -> None:
        order._take_bust(quantity, price)
        for place, (number, _) in enumerate(self._ended):
            if number == order._order.number:
                self._ended[place] = number, order._values()
                break
