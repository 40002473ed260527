"""The part of a live strategy that runs on the trader's loop: it sends the requests in their order,
and collects what the stream does not have. strategy_run.py is the part in the strategy's thread."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from decimal import Decimal
from functools import partial
from typing import Any, Final, NamedTuple
from zoneinfo import ZoneInfo

from replicated_exchange.arguments import DECIMALS, UNIT
from replicated_exchange.backtest.views import Bar
from replicated_exchange.clients import tasks
from replicated_exchange.clients.async_trader import ORDER_IS_CLOSED, AsyncTrader
from replicated_exchange.clients.errors import (
    ExchangeError,
    OutcomeUnknown,
    Rejected,
    Unavailable,
)
from replicated_exchange.clients.orders import Order, Update
from replicated_exchange.clients.values import Book, Instrument, Portfolio, Quote, Trade, time_of
from replicated_exchange.cluster.machine import system
from replicated_exchange.live.strategy_bars import Ended, LiveBars
from replicated_exchange.market.messages import Cancel, Enter, Reduce, Replace, Request, SetState
from replicated_exchange.matching.types import BUY, OrderType, Side
from replicated_exchange.protocols.event_positions import Position, reaches

STALE_S: Final = 5.0
"""An order or a change that has waited this long for its turn is not sent."""
WAITING_MAX: Final = 10_000
"""Of the requests that wait for their turn, and of the trades that wait for the strategy."""
WOULD_TRADE: Final = "POST_ONLY_WOULD_TRADE"
_CANCELS_AT_ONCE: Final = 32
_ACCOUNT_S: Final = 5.0
_LAST_TRADES_S: Final = 5.0
_TRADES_S: Final = 0.25
"""The pause between two reads of trades, which count against the key's rate limit."""
_TRADES_READ: Final = 1_000
_STALE: Final = (
    f"the request was not sent, because it has waited for {STALE_S:g} s behind earlier ones: the "
    "exchange was unavailable, or the strategy is faster than the rate limit of its key"
)

logger = system.logger(__name__)


class Refusal(NamedTuple):
    """A request that has changed nothing. Equal `reason`s are counted together. It follows the
    update with `sequence`."""

    request: Enter | Reduce | Replace | Cancel
    reason: str
    text: str
    sequence: Position


class Statement(NamedTuple):
    """The account at some time after event `sequence`."""

    portfolio: Portfolio
    sequence: Position


class Start(NamedTuple):
    """The exchange at the start. `time` is in its zone, and `loop_s` is the same moment."""

    time: datetime
    loop_s: float
    statement: Statement
    bars: list[Bar]


class News(NamedTuple):
    """The new updates, and how many of `StrategyLink.notes` are older than these."""

    loop_s: float
    updates: list[Update]
    position: Position
    notes: int
    markets: list[tuple[Quote, Book]]
    statement: Statement | None
    """The latest one, if `updates` reach the time at which it was made."""


class StrategyLink:
    """Only `notes`, `number_of` and `warning` are used by the strategy's thread."""

    def __init__(self, trader: AsyncTrader) -> None:
        self.notes = deque[Refusal | Trade | Ended]()
        self._statement: Statement | None = None
        self._trader, self._stream = trader, trader._stream
        self._prefix = f"strategy-{system.token_hex(8)}-"
        self._requests = deque[tuple[float, Request]]()
        """The first one is under way."""
        self._orders: dict[int, Order] = {}
        """The entered orders that may be open, by their number on the floor."""
        self._named: dict[str, int] = {}
        """The numbers of the orders by the client order IDs that the strategy has chosen."""
        self._changes = 0
        self._shown: dict[str, tuple[Quote, Book] | None] = {}
        self._volumes: dict[str, int] = {}
        """The volume of each instrument at the last read of its trades."""
        self._last_trade_ids: dict[str, int] = {}
        self._since = datetime.min.replace(tzinfo=UTC)
        self._loss = self._stream.loss
        self._tasks: list[asyncio.Task[None]] = []

    def number_of(self, order: Order) -> int:
        """The number of an order of this strategy on its floor; 0 for any other order."""
        if order.client_order_id in self._named:
            return self._named[order.client_order_id]
        before, _, rest = order.client_order_id.partition(self._prefix)
        return 0 if before or not rest else int(rest.partition("-")[0])

    def warning(self, why: object) -> str:
        """The sentence for an end at which not all cancels were answered."""
        return (
            f"orders of the strategy may still be open ({why}): cancel those whose client order "
            f"ID starts with {self._prefix}. `trader.cancel_all()` or DELETE /v1/orders cancels "
            f"them together with the other web orders of account {self._trader.account}"
        )

    async def listed(self, symbols: Sequence[str]) -> list[Instrument]:
        if self._trader.role != "trader":
            raise ValueError(f"the key belongs to a {self._trader.role}: use the key of a trader")
        return await self._trader._listed(symbols)

    async def start(
        self, instruments: list[Instrument], trades: bool, interval: str | None
    ) -> Start:
        """Raises Unavailable without market data."""
        stream, symbols = self._stream, [each.symbol for each in instruments]
        self._shown = dict.fromkeys(symbols)
        await stream.watch("symbols", symbols)
        await stream.watch("books", symbols)
        if not await stream.until(lambda: all(map(self._market, symbols)), self._patience_s):
            raise Unavailable("no quotes arrive: check the market data with `exchange status`")
        statement = await self._read_account()
        clock = await self._trader.get("/v1/time")
        now = time_of(clock).astimezone(ZoneInfo(clock["timeZone"]))
        loop_s = asyncio.get_running_loop().time()
        bars = LiveBars(self._trader, symbols, interval, now) if interval else None
        history = await bars.history() if bars else []
        self._spawn(self._send_requests())
        if bars:
            self._spawn(self._follow_bars(bars))
        self._spawn(self._follow_account())
        if trades:
            self._since, self._volumes = now, {x: stream.quotes[x].volume for x in symbols}
            self._spawn(self._follow_trades())
        return Start(now, loop_s, statement, history)

    async def step(self, requests: list[Request], position: Position, until_s: float) -> News:
        """Queue requests, and wait for news until a time of the loop. Raises ExchangeError."""
        loop, stream = asyncio.get_running_loop(), self._stream
        if requests:
            if len(self._requests) + len(requests) > WAITING_MAX:
                raise ExchangeError(f"more than {WAITING_MAX:,} requests are queued: send fewer")
            self._requests.extend((loop.time(), each) for each in requests)
            stream.wake()

        def has_news() -> object:
            return self.notes or stream.has_updates_after(position) or self._changed_markets()

        await stream.until(has_news, until_s - loop.time())
        self._raise_failure()
        if stream.loss is not None and stream.loss is not self._loss:
            raise stream.loss
        return await self.news(position)

    async def news(self, position: Position) -> News:
        updates, position = await self._stream.updates_after(position)
        markets = self._changed_markets()
        self._shown |= {quote.symbol: (quote, book) for quote, book in markets}
        statement = self._statement if reaches(position, self._stream.position) else None
        now_s = asyncio.get_running_loop().time()
        return News(now_s, updates, position, len(self.notes), markets, statement)

    async def finish(self, requests: list[Request], keep_orders: bool) -> None:
        """Send these requests and those that wait; or drop them all, and cancel the open orders.
        Raises OutcomeUnknown."""
        stream, now_s = self._stream, asyncio.get_running_loop().time()
        if keep_orders:
            self._requests.extend((now_s, each) for each in requests)
            stream.wake()
        while not keep_orders and len(self._requests) > 1:
            self._requests.pop()
        try:
            if not keep_orders:
                await self._cancel_open()
            while left := len(self._requests):
                self._raise_failure()
                if not await stream.until(partial(self._is_past, left), self._patience_s):
                    raise Unavailable("the exchange does not answer")
            if not keep_orders:
                await self._cancel_open()  # the request that was under way may have entered one
        except ExchangeError as error:
            raise OutcomeUnknown(self.warning(error)) from error

    async def _cancel_open(self) -> None:
        """A mass cancel would take the account's other orders, too."""
        waiting = deque(each for each in self._orders.values() if each.is_open)
        failures: list[ExchangeError] = []

        async def cancel_waiting() -> None:
            while waiting:
                try:
                    await self._trader.cancel(waiting.popleft())
                except Rejected as refusal:
                    failures.append(refusal)
                except ExchangeError as error:
                    failures.append(error)
                    return

        await asyncio.gather(*(cancel_waiting() for _ in range(_CANCELS_AT_ONCE)))
        if failures and any(each.is_open for each in self._orders.values()):
            raise failures[0]

    async def last_trades(self) -> list[Trade]:
        """The trades that the strategy has not got yet. Call it after `close`."""
        if self._volumes:
            with suppress(TimeoutError, ExchangeError):
                async with asyncio.timeout(_LAST_TRADES_S):
                    await asyncio.tasks.sleep(_TRADES_S)  # the quotes follow the trades by a moment
                    for symbol in self._traded():
                        await self._read_trades(symbol)
        return [each for each in self.notes if isinstance(each, Trade)]

    async def pause(self, seconds: float) -> None:
        await asyncio.tasks.sleep(seconds)

    async def close(self) -> None:
        for task in self._tasks:
            await tasks.cancel(task)

    @property
    def _patience_s(self) -> float:
        return self._trader._gateways.timeout_s

    def _is_past(self, waiting: int) -> bool:
        return len(self._requests) < waiting or self._tasks[0].done()

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        self._tasks.append(asyncio.create_task(work))

    def _raise_failure(self) -> None:
        for task in self._tasks:
            if task.done():
                task.result()

    def _market(self, symbol: str) -> tuple[Quote, Book] | None:
        quote, book = self._stream.quotes.get(symbol), self._stream.books.get(symbol)
        return (quote, book) if quote and book else None

    def _changed_markets(self) -> list[tuple[Quote, Book]]:
        found = ((self._market(symbol), shown) for symbol, shown in self._shown.items())
        return [market for market, shown in found if market and market != shown]

    # ---- requests ----

    async def _send_requests(self) -> None:
        """One at a time, so a cancel cannot overtake its order."""
        try:
            while await self._stream.until(lambda: self._requests, None):
                await self._send(*self._requests[0])
                self._requests.popleft()
                self._stream.wake()
        finally:
            self._stream.wake()

    async def _send(self, since_s: float, request: Request) -> None:
        assert not isinstance(request, SetState), "a strategy is no operator"
        order = self._orders.get(request.order)
        if not isinstance(request, Enter) and not (order and order.is_open):
            return
        if isinstance(request, Reduce) and order and request.quantity >= order.quantity:
            return  # an earlier request has lowered it further
        try:
            if isinstance(request, Cancel):
                while order and order.is_open:
                    with suppress(Unavailable, OutcomeUnknown):
                        await self._trader.cancel(order)
                return
            if asyncio.get_running_loop().time() - since_s > STALE_S:
                raise Rejected(_STALE, reason="STALE")
            if name := _options(request).get("client_order_id"):
                await self._reserve(name, request.order)
            order = self._orders[request.order] = await _until_known(self._call_for(request, order))
            if isinstance(request, Enter) and request.ticket:
                for leg, order_id in zip(request.ticket.exits, order.linked_ids, strict=True):
                    while leg.order not in self._orders:
                        with suppress(Unavailable):
                            self._orders[leg.order] = await self._trader.order(order_id)
        except Rejected as refusal:
            if refusal.code != ORDER_IS_CLOSED:
                self._refuse(request, refusal.reason or str(refusal), refusal)
            if refusal.reason == WOULD_TRADE:  # as in a backtest, a replace ends such an order
                await self._send(since_s, Cancel("", request.order))
        except Unavailable as error:
            self._refuse(request, "UNAVAILABLE", error)

    async def _reserve(self, name: str, number: int) -> None:
        """The exchange would answer a used ID with its first order, as after a restart."""
        try:
            await self._trader.order(client_order_id=name)
        except Rejected:
            self._named[name] = number
            if len(self._named) > WAITING_MAX:
                del self._named[next(iter(self._named))]
        else:
            text = f"an order of today has the client order ID {name!r}: choose another"
            raise Rejected(text, reason="DUPLICATE_CL_ORD_ID")

    def _refuse(
        self, request: Enter | Reduce | Replace | Cancel, reason: str, error: ExchangeError
    ) -> None:
        self.notes.append(Refusal(request, reason, str(error), self._stream.position))

    def _call_for(
        self, request: Enter | Reduce | Replace, order: Order | None
    ) -> Callable[[], Awaitable[Order]]:
        trader, name = self._trader, f"{self._prefix}{request.order}"
        if isinstance(request, Enter):
            send = trader.buy if request.side == BUY else trader.sell
            is_to_limit = request.order_type == OrderType.MARKET_TO_LIMIT
            limit = _amount(request.price) or ("market_to_limit" if is_to_limit else "market")
            usual = {"client_order_id": name, "short": request.side == Side.SELL_SHORT}
            options: dict[str, Any] = usual | _options(request)
            quantity = None if "notional" in options else request.quantity
            return partial(send, request.symbol, quantity, limit, **options)
        assert order is not None, "a change has its order"
        self._changes += 1
        price = _amount(request.price) if isinstance(request, Replace) else None
        name += f"-{self._changes}"
        options = {"client_order_id": name} | _options(request)
        return partial(trader.replace, order, request.quantity, price, **options)

    # ---- what the stream does not have ----

    async def _read_account(self) -> Statement:
        sequence = self._stream.position
        portfolio = await self._trader.portfolio()
        await self._trader._follow_gateway()
        return Statement(portfolio, sequence)

    async def _follow_account(self) -> None:
        """Deposits, dividends and splits change the account without an update."""
        while True:
            await asyncio.tasks.sleep(_ACCOUNT_S)
            for number in [number for number, each in self._orders.items() if not each.is_open]:
                del self._orders[number]
            with suppress(Unavailable):
                self._statement = await self._read_account()

    async def _follow_bars(self, bars: LiveBars) -> None:
        def takes_orders() -> bool:
            markets = filter(None, map(self._market, self._shown))
            return any(quote.state != "halted" for quote, _ in markets)

        async for ended in bars.follow(takes_orders):
            self.notes.append(ended)
            self._stream.wake()

    async def _follow_trades(self) -> None:
        """The stream has only the volume, so the trades are read when that has changed."""
        while await self._stream.until(self._traded, None):
            for symbol in self._traded():
                with suppress(Unavailable):
                    await self._read_trades(symbol)
                await asyncio.tasks.sleep(_TRADES_S)

    def _traded(self) -> list[str]:
        quotes = self._stream.quotes
        return [each for each, volume in self._volumes.items() if quotes[each].volume != volume]

    async def _read_trades(self, symbol: str) -> None:
        volume, last_id = self._stream.quotes[symbol].volume, self._last_trade_ids.get(symbol, 0)
        trades = await self._trader.trades(symbol, _TRADES_READ)
        new = [x for x in trades if int(x.trade_id) > last_id and x.time >= self._since]
        if len(new) == _TRADES_READ or len(self.notes) > WAITING_MAX:
            logger.warning("the strategy is too slow for all trades of %s", symbol)
        self.notes.extend(new[: max(WAITING_MAX - len(self.notes), 0)])
        self._last_trade_ids[symbol] = max((int(x.trade_id) for x in new), default=last_id)
        self._volumes[symbol] = volume
        self._stream.wake()


async def _until_known(call: Callable[[], Awaitable[Order]]) -> Order:
    """Repeat a request that may have taken effect, for as long as it has no result."""
    with suppress(OutcomeUnknown):
        return await call()
    while True:
        with suppress(OutcomeUnknown, Unavailable):
            return await call()


def _amount(units: int) -> Decimal | None:
    return DECIMALS.divide(units, UNIT) if units else None


def _options(request: Enter | Reduce | Replace) -> dict[str, Any]:
    more = request.ticket if isinstance(request, Enter) else getattr(request, "amendment", None)
    return {name: x for name, x in more.options.items() if x is not None} if more else {}
