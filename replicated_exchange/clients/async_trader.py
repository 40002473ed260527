"""The client of a running exchange for asyncio (docs/use/bot.md). `Trader` is its
blocking form."""

from __future__ import annotations

import asyncio
import re
import ssl
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from decimal import Decimal
from functools import reduce
from pathlib import Path
from typing import Any, Final, Self, Unpack
from urllib.parse import quote

from replicated_exchange.clients import values
from replicated_exchange.clients.errors import (
    ExchangeError,
    OutcomeUnknown,
    Rejected,
    Unavailable,
    UpdatesLost,
)
from replicated_exchange.clients.frames import BySymbol, Rows
from replicated_exchange.clients.gateways import Gateways
from replicated_exchange.clients.order_fields import (
    ChangeOptions,
    OrderOptions,
    Price,
    checked_text,
    new_order,
    one_of,
    order_change,
    time_text,
)
from replicated_exchange.clients.orders import Order, Orders, Update
from replicated_exchange.clients.stream import NOT_FOUND, Stream
from replicated_exchange.clients.values import (
    Book,
    Candle,
    Fill,
    Instrument,
    Json,
    Portfolio,
    Position,
    Quote,
    Trade,
)
from replicated_exchange.cluster.machine import system
from replicated_exchange.protocols.event_positions import PATTERN, later, reaches

TIMEOUT_S: Final = 60.0
_STREAM_LAG_S: Final = 5.0
_LIST_LAG_S: Final = 0.6
"""A gateway keeps its list of instruments for half a second."""
_PAGE: Final = 500
_OWN_ID: Final = re.compile(r"t([0-9a-f]{8})-[0-9a-f]{16}")
_START: Final[int | str] = 0
ORDER_IS_CLOSED: Final = 42210000
_status: Final = one_of("open", "partially_filled", "filled", "canceled", "expired", "rejected")

Time = datetime | str | None


class AsyncTrader:
    """Trades for the account of an API key. Use it with `async with`, or call `start` and `close`.

    `url` is that of a web gateway, or a list of several. A request is repeated for `timeout`
    seconds. `tls` is the file of a certificate authority, or an ssl.SSLContext.

    Amounts are `Decimal`, and times are in UTC. A float that you pass as a price is rounded to
    0.0001, and no other type is rounded. `Rows` is a list and `BySymbol` a dict. With pandas, both
    have the attribute `df`, a DataFrame of floats.
    """

    def __init__(
        self,
        url: str | Sequence[str],
        key_id: str,
        secret: str,
        *,
        timeout: float = TIMEOUT_S,
        tls: ssl.SSLContext | str | Path | None = None,
    ) -> None:
        self.account = self.role = ""
        self._gateways = Gateways(url, key_id, secret, timeout, tls)
        self._orders = Orders()
        self._stream = Stream(self._gateways, self._orders)
        self._handed_out: int | str = 0
        """The position at which `updates()` continues."""
        self._reported_loss: UpdatesLost | None = None
        self._in_doubt: dict[str, tuple[Json, int | str, str]] = {}
        """By client order ID, the orders that have raised OutcomeUnknown: the request, and the
        position and the time at which it was first sent."""

    async def start(self) -> Self:
        """Check the key, and follow the account's orders. Raises Rejected and Unavailable."""
        try:
            user = await self._gateways.open()
            self.account, self.role = user["account"], user["role"]
            await self._stream.start()
        except BaseException:
            await self.close()
            raise
        self._handed_out = self._stream.position
        return self

    async def close(self) -> None:
        """End all connections. Open orders stay open."""
        await self._stream.close()
        await self._gateways.close()

    async def __aenter__(self) -> Self:
        return await self.start()

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    @property
    def url(self) -> str:
        """The gateway that is in use."""
        return self._gateways.url

    @property
    def is_connected(self) -> bool:
        """Whether updates can arrive at present."""
        return self._stream.is_connected

    @property
    def sequence(self) -> int | str:
        """The event up to which the trader has all updates; a text with one for each partition, if
        the exchange has several."""
        return self._stream.position

    def __repr__(self) -> str:
        state = "" if self.is_connected else ", not connected"
        return f"<AsyncTrader of {self.account} at {self.url}{state}>"

    # ---- orders ----

    async def buy(
        self, symbol: str, quantity: int | None, price: Price, **options: Unpack[OrderOptions]
    ) -> Order:
        """Enter a purchase, and return it with the fills that it got at once.

        `price` is a limit, "market" or "market_to_limit". Raises Rejected.
        """
        return await self._enter(new_order(symbol, True, quantity, price, options))

    async def sell(
        self, symbol: str, quantity: int | None, price: Price, **options: Unpack[OrderOptions]
    ) -> Order:
        """Enter a sale, as `buy` enters a purchase. `short=True` marks it as a short sale."""
        return await self._enter(new_order(symbol, False, quantity, price, options))

    async def replace(
        self,
        order: Order | str,
        quantity: int | None = None,
        price: Price | None = None,
        **options: Unpack[ChangeOptions],
    ) -> Order:
        """Change an open order. `quantity` is the new total, filled shares included.

        The order keeps its `id`, and gets a new `client_order_id`. Raises Rejected.
        """
        body = {"clientOrderId": _new_id()} | order_change(quantity, price, options)
        return await self._answered(await self._gateways.ask("PATCH", _path(order), body=body))

    async def cancel(self, order: Order | str) -> Order:
        """Cancel what is left of an order, and return it when it has ended.

        It is no error if the order has ended before: its `status` and `filled` say how.
        """
        try:
            return await self._answered(await self._gateways.ask("DELETE", _path(order)))
        except Rejected as refusal:
            if refusal.code != ORDER_IS_CLOSED:
                raise
        return await self._answered(await self._gateways.ask("GET", _path(order)))

    async def cancel_all(
        self, symbol: str | None = None, *, client_order_id: str | None = None
    ) -> int:
        """Cancel the account's orders, except those of FIX and OUCH, and return their number."""
        query = {"symbol": _text("symbol", symbol)}
        query["clientOrderId"] = _text("client_order_id", client_order_id) or _new_id()
        known = self._orders.open.values()
        ending = [each for each in known if symbol in (None, each.symbol) and not each.session]
        answer = await self._gateways.ask("DELETE", "/v1/orders", query)
        if client_order_id is None:  # the copy of an earlier request leaves later orders open
            await self._let_stream_follow(lambda: not any(each.is_open for each in ending))
        return int(answer["canceled"])

    async def wait(self, order: Order | str, timeout: float | None = None) -> Order:
        """Return an order when it has ended. Raises TimeoutError, which leaves it open."""
        is_followed = isinstance(order, Order) and order in self._orders
        ending = order if isinstance(order, Order) and is_followed else await self.order(order)

        def has_ended() -> bool:
            return not ending.is_open and reaches(self._stream.position, ending.sequence)

        if not await self._stream.until(has_ended, timeout) and ending.is_open:
            raise TimeoutError(
                f"{ending} is still open after {timeout:g} s: wait longer, or cancel it"
            )
        return ending

    async def sync(self) -> None:
        """Return when the orders of this trader show all that the exchange has done until now."""
        await self.portfolio()  # it passes through the log, so the gateway is up to date after it
        await self._follow_gateway()

    async def _follow_gateway(self) -> None:
        known = list(self._orders.open.values())
        listed = {each.id: each.sequence for each in await self.orders("open")}
        ended, last = (
            [x for x in known if x.id not in listed],
            reduce(later, listed.values(), _START),
        )

        def is_level() -> bool:
            return reaches(self._stream.position, last) and not any(each.is_open for each in ended)

        if not await self._stream.until(is_level, self._gateways.timeout_s):
            raise Unavailable("the stream of updates is interrupted: try again later")

    async def order(
        self, order_id: Order | str | None = None, *, client_order_id: str | None = None
    ) -> Order:
        """Read an order by its ID, or by a client order ID of today. Raises Rejected."""
        if (order_id is None) == (client_order_id is None):
            raise TypeError("give either an order ID or client_order_id")
        if order_id is not None:
            return self._orders.take(await self._gateways.ask("GET", _path(order_id)))
        query = {"clientOrderId": _text("client_order_id", client_order_id)}
        for found in (await self._gateways.ask("GET", "/v1/orders", query))["orders"]:
            if found["status"] == "PENDING":
                raise Unavailable(f"order {client_order_id!r} is pending: ask again later")
            self._in_doubt.pop(found["clientOrderId"], None)
            return self._orders.take(found)
        raise Rejected(f"no order of today has the client order ID {client_order_id!r}", NOT_FOUND)

    async def open_orders(self, symbol: str | None = None) -> Rows[Order]:
        """The account's orders that may still trade, the oldest first."""
        return Rows.of(Order, [each for each in await self.orders("open", symbol) if each.is_open])

    async def orders(
        self,
        status: str | None = None,
        symbol: str | None = None,
        *,
        start: Time = None,
        end: Time = None,
        limit: int | None = None,
    ) -> Rows[Order]:
        """The account's orders, the oldest first; with `limit` only the latest ones. `start`
        (included) and `end` (excluded) bound the time of entry."""
        query = {"symbol": _text("symbol", symbol), **_span(start, end)}
        query["status"] = None if status is None else _status("status", status)
        rows = await self._list("/v1/orders", "orders", query, limit)
        if symbol is not None and not rows:
            await self._listed([symbol])
        return Rows.of(Order, map(self._orders.take, rows))

    async def fills(
        self, *, start: Time = None, end: Time = None, limit: int | None = None
    ) -> Rows[Fill]:
        """The account's fills, without busted ones. The arguments are those of `orders`."""
        rows = await self._list("/v1/portfolio/history", "trades", _span(start, end), limit)
        return Rows.of(Fill, [values.fill_of(row, row["quantity"], row["price"]) for row in rows])

    async def updates(
        self, after: int | str | None = None, timeout: float | None = None
    ) -> AsyncGenerator[Update]:
        """Each event of the account's orders, once and in order, until none comes for `timeout`
        seconds. Raises UpdatesLost if the exchange no longer has the next one.

        `after` is the `position` of the last update that you have. Without it, the updates continue
        where the last such call has stopped, or start at the time of the connection.
        """
        if isinstance(self._stream.position, str) and after is not None:
            if after != 0 and not (isinstance(after, str) and re.match(PATTERN, after)):
                raise ValueError(
                    f"after is {after!r}, and this exchange has partitions: give the `position` "
                    "of an update, or 0"
                )
            after = str(after)
        elif after is not None and (type(after) is not int or after < 0):
            raise ValueError(f"after is {after!r}: give the `sequence` of an update, or 0")
        stream, position = self._stream, self._handed_out if after is None else after
        known_loss = self._reported_loss if after is None else stream.loss

        def has_news() -> bool:
            return stream.has_updates_after(position) or stream.loss is not known_loss

        while await stream.until(has_news, timeout):
            reached = position
            try:
                if stream.loss is not None and stream.loss is not known_loss:
                    raise stream.loss
                updates, position = await stream.updates_after(position)
            except UpdatesLost as lost:
                if after is None:
                    self._handed_out, self._reported_loss = lost.sequence, stream.loss
                raise
            for update in updates:
                reached = later(reached, update.sequence)
                if after is None:
                    self._handed_out = reached
                yield update._replace(position=reached)

    # ---- account ----

    async def portfolio(self) -> Portfolio:
        """Cash, positions and margin, as the exchange has them now."""
        return values.portfolio_of(await self._gateways.ask("GET", "/v1/portfolio"))

    async def positions(self) -> BySymbol[Position]:
        """The positions that are not 0, by symbol."""
        return BySymbol.of(Position, (await self.portfolio()).positions)

    async def position(self, symbol: str) -> int:
        """The shares held; below 0 for shares sold short."""
        path = f"/v2/positions/{quote(checked_text('symbol', symbol), safe='')}"
        if isinstance(self._gateways.sequence, str):  # the portfolio needs all partitions
            try:
                return int((await self._gateways.ask("GET", path))["qty"])
            except Rejected as refusal:
                if refusal.code != NOT_FOUND:
                    raise
        elif found := (await self.positions()).get(symbol):
            return found.quantity
        await self._listed([symbol])
        return 0

    async def cash(self) -> Decimal:
        """The cash balance."""
        return (await self.portfolio()).cash

    # ---- market ----

    async def instruments(self) -> BySymbol[Instrument]:
        """All instruments, by symbol."""
        rows = (await self._gateways.ask("GET", "/v1/instruments"))["instruments"]
        return BySymbol.of(Instrument, {row["symbol"]: values.instrument_of(row) for row in rows})

    async def quote(self, symbol: str) -> Quote:
        """The best prices. Market data follows the orders by a moment."""
        return values.quote_of(await self._market("quotes", symbol))

    async def book(self, symbol: str, depth: int = 10) -> Book:
        """The best `depth` prices of each side."""
        return values.book_of(await self._market("book", symbol, {"depth": depth}))

    async def trades(self, symbol: str, limit: int = 100) -> Rows[Trade]:
        """The latest trades of the market, up to 1,000, the oldest first."""
        rows = (await self._market("trades", symbol, {"limit": limit}))["trades"]
        return Rows.of(Trade, [values.trade_of(symbol, row) for row in reversed(rows)])

    async def candles(
        self, symbol: str, interval: str = "1m", *, start: Time = None, end: Time = None
    ) -> Rows[Candle]:
        """Candles of "1m", "5m", "15m", "1h" or "1d", the oldest first: all from `start` on, or
        without it the latest 1,000."""
        query: Json = {"interval": interval, "limit": 1_000, **_span(start, end)}
        candles = Rows.of(Candle, ())
        while True:
            page = await self._market("history", symbol, query)
            candles += map(values.candle_of, page["candles"])
            if page["next"] is None:
                return candles
            query["from"] = page["next"]

    def watch_quotes(self, *symbols: str, timeout: float | None = None) -> AsyncGenerator[Quote]:
        """The present quotes and each change, until none comes for `timeout` seconds. A slow
        reader gets only the newest. Without symbols, those of all instruments."""
        return self._watch("symbols", self._stream.quotes, symbols, timeout)

    def watch_books(self, *symbols: str, timeout: float | None = None) -> AsyncGenerator[Book]:
        """The same as `watch_quotes`, for the best 20 prices of each side."""
        return self._watch("books", self._stream.books, symbols, timeout)

    async def get(self, path: str, /, **query: str | int) -> Any:
        """The JSON of any other GET of the API, such as `get("/v1/fees")`. It may be a list."""
        if not str(path).startswith("/"):
            raise ValueError(f'path is {path!r}: give a path of the REST API, such as "/v1/fees"')
        return await self._gateways.read(path, query)

    # ---- internal ----

    async def _enter(self, body: Json) -> Order:
        # Only the caller can know of an attempt before a restart, and an ID of ours has its time.
        stated = body.pop("firstSent", "") or _time_in(body.get("clientOrderId", ""))
        name = body.setdefault("clientOrderId", _new_id())
        first = self._in_doubt.get(name)
        is_copy = first is not None and first[0] == body
        if first is None or not is_copy:
            first = body, self._stream.position, stated or system.now(UTC).isoformat()
        _, before, sent = first

        async def find_order() -> Json | None:
            """A client order ID is free again on the next trading day, so a copy alone could
            double an order that was filled just before the day ended."""
            query = {"symbol": body["symbol"], "limit": _PAGE}
            for found in (await self._gateways.ask("GET", "/v1/orders", query))["orders"]:
                if found["clientOrderId"] == name and not reaches(before, found["sequence"]):
                    is_ours = found["side"] == body["side"] and found["status"] != "REJECTED"
                    return found if is_ours else None
            return None

        dated = body | {"firstSent": stated} if stated and not is_copy else body
        try:
            answer = await self._gateways.ask(
                "POST", "/v1/orders", None, dated, find_order, first_sent=sent, is_in_doubt=is_copy
            )
        except OutcomeUnknown:
            self._in_doubt[name] = first
            raise
        except Rejected:
            if is_copy:
                self._in_doubt.pop(name, None)
            raise
        self._in_doubt.pop(name, None)
        return await self._answered(answer)

    async def _answered(self, answer: Json) -> Order:
        """An answer counts the fills, and the stream has each of them."""
        order = self._orders.take(answer)
        await self._let_stream_follow(lambda: reaches(self._stream.position, answer["sequence"]))
        return order

    async def _let_stream_follow(self, condition: Callable[[], bool]) -> None:
        """The request has succeeded, so no fault of the stream may look like its failure."""
        with suppress(ExchangeError):
            await self._stream.until(condition, _STREAM_LAG_S)

    async def _list(self, path: str, key: str, query: Json, limit: int | None) -> list[Json]:
        if limit is not None and (type(limit) is not int or limit < 1):
            raise ValueError(f"limit is {limit!r}: give a whole number above 0, or None for all")
        rows: list[Json] = []
        while len(rows) != limit:
            query["limit"] = _PAGE if limit is None else min(_PAGE, limit - len(rows))
            page = await self._gateways.ask("GET", path, query)
            rows += page[key]
            if page["nextCursor"] is None:
                break
            query["cursor"] = page["nextCursor"]
        return rows[::-1]

    async def _market(self, folder: str, symbol: str, query: Json | None = None) -> Json:
        path = f"/v1/{folder}/{quote(checked_text('symbol', symbol), safe='')}"
        return await self._gateways.ask("GET", path, query)

    async def _listed(self, symbols: Sequence[str]) -> list[Instrument]:
        """These instruments, or all. Raises ValueError."""
        listed = await self.instruments()
        if any(checked_text("symbol", symbol) not in listed for symbol in symbols):
            await asyncio.tasks.sleep(_LIST_LAG_S)
            listed = await self.instruments()
        for symbol in symbols:
            if symbol not in listed:
                some = ", ".join([*listed][:10]) + (", ..." if len(listed) > 10 else "")
                raise ValueError(f"symbol {symbol!r} is not listed: the exchange has {some}")
        return [listed[symbol] for symbol in dict.fromkeys(symbols or listed)]

    async def _watch[Item](
        self, kind: str, newest: Mapping[str, Item], symbols: Sequence[str], timeout: float | None
    ) -> AsyncGenerator[Item]:
        shown: dict[str, Item | None] = {x.symbol: None for x in await self._listed(symbols)}
        await self._stream.watch(kind, [*shown])

        def changed() -> list[str]:
            return [symbol for symbol, last in shown.items() if newest.get(symbol) != last]

        while await self._stream.until(changed, timeout):
            for symbol in changed():
                item = shown[symbol] = newest[symbol]
                yield item


def _new_id() -> str:
    return f"t{int(system.time()):x}-{system.token_hex(8)}"


def _time_in(name: str) -> str:
    """The time at which `_new_id` has made this ID; empty for any other."""
    found = _OWN_ID.fullmatch(name)
    return datetime.fromtimestamp(int(found[1], 16), UTC).isoformat() if found else ""


def _text(name: str, value: str | None) -> str | None:
    return None if value is None else checked_text(name, value)


def _path(order: Order | str) -> str:
    order_id = order.id if isinstance(order, Order) else str(order)
    if not order_id.removeprefix("R").isdecimal():
        raise ValueError(
            f"{order!r} is not an order: give an Order or its `id`. "
            "`order(client_order_id=...)` finds one by its client order ID"
        )
    return f"/v1/orders/{order_id}"


def _span(start: Time, end: Time) -> Json:
    times = (("from", "start", start), ("to", "end", end))
    return {key: time_text(name, time) for key, name, time in times if time is not None}
