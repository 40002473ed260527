"""The class that a user's strategy extends (docs/reference/backtest.md)."""

from __future__ import annotations

import warnings
from collections.abc import Callable
from random import Random
from typing import Final, TypedDict, Unpack

from replicated_exchange.arguments import UNIT, price_units, whole_shares
from replicated_exchange.backtest.desk import Desk, Order, check_callback
from replicated_exchange.backtest.views import Fill, Quote, Trade, day_seconds, quote_view
from replicated_exchange.market.messages import SECOND_NS
from replicated_exchange.matching.types import OrderType, TimeInForce
from replicated_exchange.oms.terms import NO_TERMS, Instruction, Terms

SHORTEST_INTERVAL_S: Final = 0.001
_TIMES_IN_FORCE: Final = {"day": TimeInForce.DAY, "ioc": TimeInForce.IOC, "fok": TimeInForce.FOK}


class OrderOptions(TypedDict, total=False):
    """The keyword arguments of `buy` and `sell`."""

    time_in_force: str
    post_only: bool
    hidden: bool
    display: int
    stop_price: float


class Strategy:
    """Override the `on_` methods, and call the others.

    The same class runs in a backtest and on a running exchange. In a backtest, everything that it
    sees is as old as its delay, each request takes the same time to reach the exchange, and its own
    code takes no time. Class attributes with numbers, texts or truth values are parameters, which
    `--set` changes.
    """

    depth = 0
    """The number of price levels in `Quote.bids` and `Quote.asks`."""

    _desk: Desk
    _end_ns: float
    random: Random
    """Random numbers that follow from the seed."""

    # ---- events ----

    def on_start(self) -> None:
        """The run starts. The books may still be empty."""

    def on_quote(self, quote: Quote) -> None:
        """The best prices, their sizes, the levels within `depth` or the state have changed."""

    def on_trade(self, trade: Trade) -> None:
        """Anybody has traded."""

    def on_fill(self, order: Order, fill: Fill) -> None:
        """An order has traded. Position and cash already include the fill."""

    def on_cancel(self, order: Order) -> None:
        """An order has ended before it was filled, on request or by its time in force."""

    def on_reject(self, order: Order, reason: str) -> None:
        """The exchange has rejected an order, or a change of an order that stays open."""

    def on_stop(self) -> None:
        """The run has ended. No order can be sent any more."""

    # ---- orders ----

    def buy(
        self, symbol: str, quantity: int, price: float | str, **options: Unpack[OrderOptions]
    ) -> Order:
        """Send a limit order, or a market order with the price "market"."""
        return self._place(symbol, True, quantity, price, options)

    def sell(
        self, symbol: str, quantity: int, price: float | str, **options: Unpack[OrderOptions]
    ) -> Order:
        """The same for a sale. A sale is short if it exceeds the held shares that are not yet
        offered."""
        return self._place(symbol, False, quantity, price, options)

    def orders(self, symbol: str | None = None) -> list[Order]:
        """The orders that may still trade, the oldest first."""
        orders = self._running.open_orders.values()
        return [each for each in orders if symbol is None or each.symbol == self._known(symbol)]

    def cancel_all(self, symbol: str | None = None) -> None:
        for order in Strategy.orders(self, symbol):  # a subclass may use the name for a list
            order.cancel()

    # ---- market and account ----

    @property
    def symbols(self) -> tuple[str, ...]:
        return self._running.symbols

    def quote(self, symbol: str) -> Quote:
        """The latest quote that has arrived."""
        return quote_view(self._running.quote(self._known(symbol)))

    def tick_size(self, symbol: str) -> float:
        """Each price must be a multiple of this."""
        return self._running.floor.tickers[self._known(symbol)].instrument.tick_size / UNIT

    def position(self, symbol: str) -> int:
        """Shares held; below 0 for shares sold short."""
        return self._running.holding(self._known(symbol)).position

    @property
    def cash(self) -> float:
        return self._running.cash / UNIT

    @property
    def equity(self) -> float:
        """Cash, and all positions at what the displayed orders of others would pay for them."""
        return self._running.equity() / UNIT

    # ---- time ----

    @property
    def now(self) -> float:
        """Seconds since midnight: 34200.0 is 09:30."""
        return day_seconds(self._running.floor.now_ns)

    @property
    def seconds_left(self) -> float:
        return (self._end_ns - self._running.floor.now_ns) / SECOND_NS

    def after(self, seconds: float, action: Callable[[], object]) -> None:
        """Call `action()` once, after this time."""
        desk = self._running
        if not callable(action):
            raise TypeError(f"{action!r} cannot be called: pass the method without parentheses")
        check_callback(getattr(action, "__name__", "action"), action)
        if not SHORTEST_INTERVAL_S <= seconds < 1e9:
            raise ValueError(f"seconds is {seconds!r}: give at least {SHORTEST_INTERVAL_S}")
        desk.wake_at(desk.floor.now_ns + round(seconds * SECOND_NS), desk.call, action)

    def every(self, seconds: float, action: Callable[[], object]) -> None:
        """Call `action()` at this interval, for the first time after one interval."""

        def again() -> None:
            self.after(seconds, action)
            self.after(seconds, again)

        again()

    # ---- internal ----

    @property
    def _running(self) -> Desk:
        try:
            return self._desk
        except AttributeError:
            raise RuntimeError("the market does not exist yet: do this in on_start") from None

    def _known(self, symbol: str) -> str:
        if symbol not in self._running.floor.tickers:
            raise ValueError(f"{symbol!r} is not in this market: use one of self.symbols")
        return symbol

    def _place(
        self, symbol: str, is_buy: bool, quantity: int, price: float | str, options: OrderOptions
    ) -> Order:
        if unknown := options.keys() - OrderOptions.__optional_keys__:
            known = ", ".join(OrderOptions.__annotations__)
            raise TypeError(f"an order has no option {min(unknown)!r}: the options are {known}")
        if price is None:  # a market order by accident would be expensive
            raise ValueError(
                'price is None, perhaps from an empty side of a quote: give a price, or "market"'
            )
        limit = 0 if price == "market" else price_units("price", price)
        named = options.get("time_in_force", "day")
        if (time_in_force := _TIMES_IN_FORCE.get(str(named).lower())) is None:
            raise ValueError(f'time_in_force is {named!r}: give "day", "ioc" or "fok"')
        terms = _terms(options)
        order_type = 0
        if terms.stop_price:
            order_type = OrderType.STOP_LIMIT if limit else OrderType.STOP
        return self._running.place(
            *(self._known(symbol), is_buy, whole_shares("quantity", quantity), limit),
            *(int(time_in_force), int(order_type), None if terms == NO_TERMS else terms),
        )


def check_new(strategy: Strategy) -> None:
    """Raise ValueError unless this strategy can start."""
    if not isinstance(strategy, Strategy) or hasattr(strategy, "_desk"):
        raise ValueError("each run needs a new instance of a Strategy, such as MyStrategy()")
    for name in dir(Strategy):
        if name.startswith("on_"):
            check_callback(name, getattr(strategy, name))


def unknown_events(strategy: type[Strategy]) -> list[str]:
    """A warning for each method that looks like an event, such as `on_tick`, but is none."""
    return [
        f"{name} is not an event handler, so only a timer such as `every` can call it"
        for name in sorted(set(dir(strategy)) - set(dir(Strategy)))
        if (name.startswith("on_") or name == "next")
        and not isinstance(getattr(strategy, name), int | float | str)  # a parameter
    ]


def warn_of_unknown_events(strategy: Strategy) -> None:
    """For the functions that users call. The commands print these warnings themselves."""
    for sentence in unknown_events(type(strategy)):
        warnings.warn(sentence, stacklevel=3)


def attach(strategy: Strategy, desk: Desk, end_ns: float, seed: int) -> None:
    """Give a strategy its market."""
    strategy._desk, strategy._end_ns = desk, end_ns
    strategy.random = Random(f"{seed} strategy")


def _terms(options: OrderOptions) -> Terms:
    stop_price, display = options.get("stop_price"), options.get("display")
    return Terms(
        stop_price=0 if stop_price is None else price_units("stop_price", stop_price),
        display_qty=0 if display is None else whole_shares("display", display),
        instructions=Instruction.POST_ONLY * bool(options.get("post_only"))
        + Instruction.HIDDEN * bool(options.get("hidden")),
    )
