"""The class that a user's strategy extends (docs/use/backtest.md)."""

from __future__ import annotations

import warnings
from collections.abc import Callable, Mapping
from datetime import datetime
from inspect import isfunction
from itertools import islice
from random import Random
from typing import Any, Final, Unpack, cast

from replicated_exchange.arguments import UNIT, whole_shares
from replicated_exchange.backtest.bar_events import PERIODS, BarEvents
from replicated_exchange.backtest.desk import Desk, check_callback
from replicated_exchange.backtest.habits import HANDLERS, OnlyPosition, OpenOrders, also_uncalled
from replicated_exchange.backtest.history import BARS_KEPT
from replicated_exchange.backtest.indicators import Indicator
from replicated_exchange.backtest.orders import Order
from replicated_exchange.backtest.parameters import (
    no_such_parameter,
    set_parameters,
    taking_parameters,
)
from replicated_exchange.backtest.views import Bar, Fill, Quote, Trade, day_seconds, quote_view
from replicated_exchange.bars.symbols import full_symbol, shortened
from replicated_exchange.clients.order_fields import OrderOptions, Price
from replicated_exchange.market.messages import SECOND_NS

SHORTEST_INTERVAL_S: Final = 0.001
_ADD_BARS: Final = (
    "add --interval 1m, or in a backtest --bars FILE. Python has the arguments `interval` and "
    "`bars`"
)
_NO_BARS: Final = f"on_bar is not an event handler in this run, which has no bars: {_ADD_BARS}"


class _Time:
    """Unlike a property, it yields to an attribute that a strategy has given the same name."""

    def __get__(self, strategy: Strategy | None, owner: type) -> datetime:
        if strategy is None:
            return cast(datetime, self)
        return strategy._running.timeline.moment(strategy._running.floor.now_ns)


class Strategy:
    """Override the `on_` methods, and call the others.

    The same class runs in a backtest and on a running exchange. In a backtest, everything that it
    sees is as old as its delay, each request takes the same time to reach the exchange, and its own
    code takes no time. Class attributes are parameters, which `MyStrategy(days=20)` changes.
    `--set` changes those with numbers, texts or truth values.

    A strategy can trade up to 100 instruments. Prices are floats, which are rounded to 0.0001. A
    price between two ticks is rejected, or on bars rounded to a tick. Handlers and actions must be
    plain functions, without `async` or `yield`. An exception in one of them ends the run.
    """

    depth = 0
    """The number of price levels in `Quote.bids` and `Quote.asks`."""

    _desk: Desk
    _end_ns: float
    random: Random
    """Random numbers that follow from the seed."""

    def __init__(self, *arguments: Any, **parameters: Any) -> None:
        others, classes = set_parameters(self, parameters), type(self).__mro__
        has_mixin = any("__init__" in vars(x) for x in classes[classes.index(Strategy) + 1 : -1])
        if arguments and not has_mixin:
            raise TypeError(f"give parameters by name, as in {type(self).__name__}(days=20)")
        if others and not has_mixin:
            raise TypeError(no_such_parameter(type(self), min(others)))
        super().__init__(*arguments, **others)

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        if isfunction(constructor := vars(cls).get("__init__")):
            cls.__init__ = taking_parameters(constructor)  # type: ignore[method-assign]

    # ---- events ----

    def on_start(self) -> None:
        """The run starts. The books may still be empty."""

    def on_bar(self, bar: Bar) -> None:
        """A bar has ended. A run has bars if it is given a file of them, or an interval."""

    def on_quote(self, quote: Quote) -> None:
        """The best prices, their sizes, the levels within `depth` or the state have changed."""

    def on_trade(self, trade: Trade) -> None:
        """Anybody has traded, also with a hidden order."""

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
        self,
        symbol: str,
        quantity: int | None,
        price: Price = "market",
        **options: Unpack[OrderOptions],
    ) -> Order:
        """Send a limit order, or a market order with the price "market". The options are those of
        `Trader.buy`. An order for 0 shares is canceled without being sent."""
        return self._running.place(self._known(symbol), True, quantity, price, options)

    def sell(
        self,
        symbol: str,
        quantity: int | None,
        price: Price = "market",
        **options: Unpack[OrderOptions],
    ) -> Order:
        """The same for a sale. A sale is short if it exceeds the held shares that are not yet
        offered."""
        return self._running.place(self._known(symbol), False, quantity, price, options)

    def target_position(
        self,
        symbol: str,
        shares: int,
        *,
        stop_loss: Price | None = None,
        take_profit: Price | None = None,
    ) -> list[Order]:
        """Send the market orders that give this position, below 0 for a short one, and return them.

        Shares that the market does not fill are sent again after each bar. Orders that would close
        the position shrink with it. The exits protect the whole position, and move earlier ones.
        """
        whole = shares and whole_shares("shares", abs(shares)) * (1 if shares > 0 else -1)
        targets = self._running.targets
        return targets.set_with_exits(self._known(symbol), int(whole), stop_loss, take_profit)

    def target_weight(
        self,
        symbol: str,
        weight: float,
        *,
        stop_loss: Price | None = None,
        take_profit: Price | None = None,
    ) -> list[Order]:
        """The same for a fraction of the equity, in whole shares at the last price."""
        desk, symbol = self._running, self._known(symbol)
        shares = desk.targets.shares_of(symbol, weight, desk.equity())
        return desk.targets.set_with_exits(symbol, shares, stop_loss, take_profit)

    def target_weights(self, weights: Mapping[str, float]) -> list[Order]:
        """Rebalance to these fractions of the equity, and close all other positions. The orders
        that close come first, so that they pay for the others."""
        desk, equity = self._running, self._running.equity()
        wanted = dict.fromkeys(desk.symbols, 0)
        for name, weight in weights.items():
            symbol = self._known(name)
            wanted[symbol] = desk.targets.shares_of(symbol, weight, equity)
        return desk.targets.set(wanted)

    def close_position(self, symbol: str | None = None) -> list[Order]:
        """Close a position, or all of them, and cancel the exits."""
        symbols = self._running.symbols if symbol is None else [self._known(symbol)]
        return self._running.targets.set(dict.fromkeys(symbols, 0))

    @also_uncalled(OpenOrders)
    def orders(self, symbol: str | None = None) -> list[Order]:
        """The orders that may still trade, the oldest first."""
        orders = self._running.open_orders.values()
        return [each for each in orders if symbol is None or each.symbol == self._known(symbol)]

    def cancel_all(self, symbol: str | None = None) -> None:
        """Cancel the strategy's open orders."""
        for order in Strategy.orders(self, symbol):  # a subclass may use the name for a list
            order.cancel()

    # ---- market and account ----

    @property
    def symbols(self) -> tuple[str, ...]:
        return self._running.symbols

    def quote(self, symbol: str) -> Quote:
        """The latest quote that has arrived."""
        return quote_view(self._running.quote(self._known(symbol)))

    def bars(self, symbol: str, count: int = BARS_KEPT) -> list[Bar]:
        """The latest `count` bars that have ended, or all if they are fewer; the oldest first."""
        if isinstance(count, float) or not 0 <= count <= BARS_KEPT:
            raise ValueError(f"count is {count!r}: give a whole number up to {BARS_KEPT:,}")
        bars = self._running.histories[self._known(symbol)].bars
        return list(bars) if count >= len(bars) else list(islice(reversed(bars), count))[::-1]

    def indicator(self, function: Callable[[Any], object], symbol: str | None = None) -> Indicator:
        """A column that `function` computes from a DataFrame of the instrument's bars. Call this in
        `on_start`. `on_bar` gets the instrument's bars when all its indicators have a value.

        Raises ValueError if a value depends on a later bar.
        """
        if not callable(function):
            raise TypeError(
                "an indicator needs a function of the bars, as in "
                "self.indicator(lambda bars: bars.close.rolling(20).mean())"
            )
        return self._with_bars("indicator").add_indicator(self._chosen(symbol), function)

    def tick_size(self, symbol: str) -> float:
        """Each price must be a multiple of this."""
        return self._running.floor.tickers[self._known(symbol)].instrument.tick_size / UNIT

    @also_uncalled(OnlyPosition)
    def position(self, symbol: str | None = None) -> int:
        """Shares held; below 0 for shares sold short. A run of one instrument needs no symbol."""
        return self._running.holding(self._chosen(symbol)).position

    @property
    def cash(self) -> float:
        return self._running.cash / UNIT

    @property
    def equity(self) -> float:
        """Cash, and all positions at what the displayed orders of others would pay for them."""
        return self._running.equity() / UNIT

    # ---- time ----

    time = _Time()
    """The present date and time, in the zone of the market."""

    @property
    def now(self) -> float:
        """Seconds since midnight of the first day: 34200.0 is 09:30."""
        return day_seconds(self._running.floor.now_ns)

    @property
    def seconds_left(self) -> float:
        return (self._end_ns - self._running.floor.now_ns) / SECOND_NS

    def after(self, seconds: float, action: Callable[[], object]) -> None:
        """Call `action()` once, after this time."""
        desk = self._running
        _check_action(action)
        if not SHORTEST_INTERVAL_S <= seconds < 1e9:
            raise ValueError(f"seconds is {seconds!r}: give at least {SHORTEST_INTERVAL_S}")
        desk.wake_at(desk.floor.now_ns + round(seconds * SECOND_NS), desk.call, action)

    def every(self, seconds: float | str, action: Callable[[], object]) -> None:
        """Call `action()` at this interval, for the first time after one interval.

        With "day", "week", "month", "quarter" or "year", call it once in each such period, when all
        bars of the period's first date have ended.
        """
        if isinstance(seconds, str):
            if seconds not in PERIODS:
                raise ValueError(f"{seconds!r} is no period: give seconds, or {', '.join(PERIODS)}")
            _check_action(action)
            self._with_bars(f"every({seconds!r})").add_routine(seconds, action)
            return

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

    def _with_bars(self, what: str) -> BarEvents:
        if not self._running.has_bars:
            raise ValueError(f"{what} needs bars, and this run has none: {_ADD_BARS}")
        return self._running.bar_events

    def _chosen(self, symbol: str | None) -> str:
        """The given instrument, or else the only one."""
        if symbol is not None:
            return self._known(symbol)
        if len(symbols := self._running.symbols) > 1:
            raise ValueError(
                f"this run has {len(symbols)} instruments: name one, as in "
                "self.position(bar.symbol) or self.indicator(function, symbol)"
            )
        return symbols[0]

    def _known(self, symbol: str) -> str:
        """The market's name of an instrument. An exchange shortens RELIANCE.NS to RELIANCE."""
        tickers = self._running.floor.tickers
        if symbol in tickers:
            return symbol
        known = isinstance(symbol, str) and (full_symbol(symbol, tickers) or shortened(symbol))
        if not known or known not in tickers:
            raise ValueError(f"{symbol!r} is not in this market: use one of self.symbols")
        return known


def _check_action(action: Callable[[], object]) -> None:
    if not callable(action):
        raise TypeError(f"{action!r} cannot be called: pass the method without parentheses")
    check_callback(getattr(action, "__name__", "action"), action)


def check_new(strategy: Strategy, has_bars: bool) -> None:
    """Raise ValueError unless this strategy can start."""
    if not isinstance(strategy, Strategy) or hasattr(strategy, "_desk"):
        raise ValueError("each run needs a new instance of a Strategy, such as MyStrategy()")
    for name in dir(Strategy):
        if name.startswith("on_") and (has_bars or name != "on_bar"):
            check_callback(name, getattr(strategy, name))


def unknown_events(strategy: type[Strategy], has_bars: bool) -> list[str]:
    """A warning for each method that looks like an event, such as `on_tick`, but is none."""
    lacks_bars = (
        not has_bars and callable(strategy.on_bar) and strategy.on_bar is not Strategy.on_bar
    )
    return [_NO_BARS] * lacks_bars + [
        f"{name} is not an event handler, so only a timer such as `every` can call it"
        + (f": {HANDLERS[name]}" if name in HANDLERS else "")
        for name in sorted(set(dir(strategy)) - set(dir(Strategy)))
        if (name.startswith("on_") or name in HANDLERS)
        and not isinstance(getattr(strategy, name), int | float | str)  # a parameter
    ]


def warn_of_unknown_events(strategy: type[object], has_bars: bool) -> None:
    """For the functions that users call. The commands print these warnings themselves."""
    for sentence in unknown_events(strategy, has_bars) if issubclass(strategy, Strategy) else ():
        warnings.warn(sentence, stacklevel=3)


def attach(strategy: Strategy, desk: Desk, end_ns: float, seed: int) -> None:
    """Give a strategy its market."""
    strategy._desk, strategy._end_ns = desk, end_ns
    strategy.random = Random(f"{seed} strategy")
