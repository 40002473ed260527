"""The blocking client of a running exchange (docs/use/bot.md).

Each method runs that of an AsyncTrader on a loop, and all waiting happens there. The loop may
therefore be that of another thread, or one in virtual time that runs only during a call.
"""

from __future__ import annotations

import inspect
import os
import ssl
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterator, Sequence
from functools import wraps
from pathlib import Path
from types import FunctionType
from typing import TYPE_CHECKING, Any, Concatenate, Self

from replicated_exchange.clients.async_trader import TIMEOUT_S, AsyncTrader
from replicated_exchange.clients.errors import ExchangeError
from replicated_exchange.clients.loop_thread import LoopThread, Run

if TYPE_CHECKING:
    from replicated_exchange.backtest import Result, Strategy


def _blocking[**Arguments, Value](
    method: Callable[Concatenate[AsyncTrader, Arguments], Coroutine[Any, Any, Value]],
) -> Callable[Concatenate[Trader, Arguments], Value]:
    @wraps(method)
    def call(self: Trader, /, *arguments: Arguments.args, **named: Arguments.kwargs) -> Value:
        return self._call(method(self._core, *arguments, **named))

    # A mock with `spec=Trader` would follow __wrapped__, and become a coroutine. get_type_hints
    # follows it too, but needs only the globals.
    stand_in = FunctionType((lambda: None).__code__, method.__globals__)
    vars(call).update(__signature__=inspect.signature(method), __wrapped__=stand_in)
    return call


def _iterating[**Arguments, Value](
    method: Callable[Concatenate[AsyncTrader, Arguments], AsyncGenerator[Value]],
) -> Callable[Concatenate[Trader, Arguments], Iterator[Value]]:
    async def next_of(items: AsyncGenerator[Value]) -> Value | None:
        return await anext(items, None)

    @wraps(method)
    def call(
        self: Trader, /, *arguments: Arguments.args, **named: Arguments.kwargs
    ) -> Iterator[Value]:
        items = method(self._core, *arguments, **named)
        while (item := self._call(next_of(items))) is not None:
            yield item

    return call


class Trader:
    """Trades for the account of an API key; see `connect`. Any thread may call it.

    It has the methods of `AsyncTrader` as blocking calls, such as `buy`, `cancel` and `quote`.
    `updates`, `watch_quotes` and `watch_books` are plain iterators. A forked child process must
    call `connect` again.
    """

    def __init__(
        self,
        url: str | Sequence[str],
        key_id: str,
        secret: str,
        *,
        timeout: float = TIMEOUT_S,
        tls: ssl.SSLContext | str | Path | None = None,
        run: Run | None = None,
    ) -> None:
        """`run` runs a coroutine on a loop and blocks until it is done. By default the trader has a
        loop in a thread of its own."""
        self._core = AsyncTrader(url, key_id, secret, timeout=timeout, tls=tls)
        self._core._orders.actions = self
        self._thread: LoopThread | None = None
        if run is None:
            self._thread = LoopThread()
            run = self._thread.run
        self._run = run
        self._is_closed = False
        self._process_id = os.getpid()
        try:
            self._call(self._core.start())
        except BaseException:
            self.close()
            raise

    buy = _blocking(AsyncTrader.buy)
    sell = _blocking(AsyncTrader.sell)
    replace = _blocking(AsyncTrader.replace)
    cancel = _blocking(AsyncTrader.cancel)
    cancel_all = _blocking(AsyncTrader.cancel_all)
    wait = _blocking(AsyncTrader.wait)
    sync = _blocking(AsyncTrader.sync)
    order = _blocking(AsyncTrader.order)
    open_orders = _blocking(AsyncTrader.open_orders)
    orders = _blocking(AsyncTrader.orders)
    fills = _blocking(AsyncTrader.fills)
    updates = _iterating(AsyncTrader.updates)

    portfolio = _blocking(AsyncTrader.portfolio)
    positions = _blocking(AsyncTrader.positions)
    position = _blocking(AsyncTrader.position)
    cash = _blocking(AsyncTrader.cash)

    instruments = _blocking(AsyncTrader.instruments)
    quote = _blocking(AsyncTrader.quote)
    book = _blocking(AsyncTrader.book)
    trades = _blocking(AsyncTrader.trades)
    candles = _blocking(AsyncTrader.candles)
    watch_quotes = _iterating(AsyncTrader.watch_quotes)
    watch_books = _iterating(AsyncTrader.watch_books)
    get = _blocking(AsyncTrader.get)

    def run(
        self,
        strategy: Strategy,
        *,
        symbols: Sequence[str] = (),
        minutes: float | None = None,
        seed: int = 1,
        keep_orders: bool = False,
        interval: str | None = None,
    ) -> Result:
        """Run a new instance of a strategy in the calling thread, for `minutes` or until Ctrl-C.

        Without `symbols` it sees all instruments. Its open orders are canceled at the end, unless
        `keep_orders` is set. Raises StrategyError after that for an exception of the strategy.
        With an `interval` such as "1m", it gets the candles of that length as bars.
        A second Ctrl-C stops the cancels, and raises KeyboardInterrupt with advice.
        """
        from replicated_exchange.backtest.strategy import warn_of_unknown_events
        from replicated_exchange.live.strategy_run import StrategyRun

        warn_of_unknown_events(type(strategy), interval is not None)
        return StrategyRun(self._core, self._call, strategy, symbols, minutes, seed, interval).run(
            keep_orders
        )

    @property
    def account(self) -> str:
        return self._core.account

    @property
    def url(self) -> str:
        """The gateway that is in use."""
        return self._core.url

    @property
    def is_connected(self) -> bool:
        """Whether updates can arrive at present."""
        return self._core.is_connected and not self._is_inherited

    @property
    def sequence(self) -> int | str:
        """The event up to which the trader has all updates."""
        return self._core.sequence

    def close(self) -> None:
        """End all connections and the thread. Open orders stay open."""
        if self._is_closed or self._is_inherited:
            return
        self._is_closed = True
        try:
            self._run(self._core.close())
        finally:
            if self._thread is not None:
                self._thread.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return repr(self._core).replace("Async", "", 1)

    @property
    def _is_inherited(self) -> bool:
        """A fork copies the sockets, which remain the parent's, but not the loop's thread."""
        return os.getpid() != self._process_id

    def _call[Value](self, work: Coroutine[Any, Any, Value]) -> Value:
        if self._is_inherited:
            work.close()
            raise ExchangeError(
                "the trader belongs to the parent of this process: connect again after the fork"
            )
        if self._is_closed:
            work.close()
            raise ExchangeError("the trader is closed: connect again")
        try:
            return self._run(work)
        except ExchangeError as error:
            raise error.with_traceback(None) from None  # the frames of the loop explain nothing


def connect(
    url: str | Sequence[str],
    key_id: str,
    secret: str,
    *,
    timeout: float = TIMEOUT_S,
    tls: ssl.SSLContext | str | Path | None = None,
) -> Trader:
    """Connect to a running exchange with an API key of `exchange users add`.

    `url` is that of a web gateway, or a list of several. A request is repeated for `timeout`
    seconds. `tls` is the file of a certificate authority, or an ssl.SSLContext; by default the
    machine's authorities count. The key of a viewer can only read. Raises Rejected for a wrong key,
    and Unavailable if no gateway answers.
    """
    return Trader(url, key_id, secret, timeout=timeout, tls=tls)
