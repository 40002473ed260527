"""`/v1/stream`: events of the account's orders from any number on, ticks and books. A client's
orders on the same connection go to stream_orders.py.

An ORDER_UPDATE is a pure function of an event, its number and its time, so every gateway sends the
same bytes, and a reader continues at any of them after the last number that it has seen.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict, defaultdict
from collections.abc import Coroutine
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import islice
from math import inf
from typing import Annotated, Any, Final, Literal

import msgspec
from msgspec import Meta, Struct

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server import bugs
from replicated_exchange.cluster.server.http_library import aiohttp, web
from replicated_exchange.cluster.server.websockets import (
    INTERVAL_MS,
    INTERVAL_MS_MAX,
    Pacer,
    SharedState,
    new_socket,
)
from replicated_exchange.gateway.http.access_log import is_recorded, record_message, record_opening
from replicated_exchange.gateway.http.authentication import Authentication
from replicated_exchange.gateway.http.decoding import invalid
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.http.readers import Reader, StreamLimit
from replicated_exchange.gateway.http.validation_texts import has_wrong_choice
from replicated_exchange.gateway.price_texts import average_text, price_text
from replicated_exchange.gateway.web import journal_queries
from replicated_exchange.gateway.web.instruments import Instruments
from replicated_exchange.gateway.web.lookup import Lookup
from replicated_exchange.gateway.web.market_data import INDICES, MarketData, Topic
from replicated_exchange.gateway.web.order_entry import NotKnown, WebOrderEntry
from replicated_exchange.gateway.web.orders import (
    ACCEPTED,
    ACTIVATED,
    ADJUSTED,
    BUSTED,
    CANCELED,
    DELAYED,
    EXECUTED,
    EXECUTED_AWAY,
    MODIFIED,
    REDUCED,
    REJECTED,
    RELEASED,
    REPLACED,
    REPORT_CLASSES,
    RESTATED,
    TRIGGERED,
    Change,
    OrderReport,
    order_id_of,
    trigger_after,
)
from replicated_exchange.gateway.web.v1.calls import CallUpdate, MarginCall, call_of
from replicated_exchange.gateway.web.v1.models import (
    LIQUIDITY_NAMES,
    SIDE_NAMES,
    STATUS_NAMES,
    TIME_NAMES,
    TYPE_NAMES,
    LinkAnswer,
    add_terms,
    add_trigger,
    link_answer,
    reason_name,
)
from replicated_exchange.gateway.web.v1.stream_orders import ACTIONS, Sender, StreamOrders
from replicated_exchange.oms import wire
from replicated_exchange.oms.events import (
    AccountCalled,
    CallEnded,
    Event,
    EventKind,
    ExecutionBusted,
    OrderCanceled,
    OrderExecuted,
    OrderExecutedAway,
    OrderReduced,
    OrderRejected,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.linked_orders import Link
from replicated_exchange.oms.price import money_text
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.oms.terms import Terms
from replicated_exchange.protocols.event_positions import Position

_FAILED: Final = "an internal error has lost an update: read all lists again"
NOT_KEPT: Final = 4410
HEARTBEAT_S: Final = 5.0
_HEARTBEATS_PER_TURN: Final = 20
_MESSAGES_PER_TURN: Final = 64
"""Of one client. Other work waits for no more than these."""
_READ_TOGETHER: Final = 500
_SYMBOLS_MAX: Final = 1_000
_TEXT: Final = aiohttp.WSMsgType.TEXT
_PING: Final = aiohttp.WSMsgType.PING
_PONG: Final = aiohttp.WSMsgType.PONG
_ENDS: Final = {aiohttp.WSMsgType.CLOSE, aiohttp.WSMsgType.CLOSING, aiohttp.WSMsgType.CLOSED}

EVENT_NAMES: Final = {
    ACCEPTED: "ACCEPTED",
    EXECUTED: "EXECUTED",
    EXECUTED_AWAY: "EXECUTED",
    CANCELED: "CANCELLED",
    REPLACED: "REPLACED",
    REJECTED: "REJECTED",
    REDUCED: "REDUCED",
    MODIFIED: "MODIFIED",
    TRIGGERED: "TRIGGERED",
    ACTIVATED: "ACTIVATED",
    RESTATED: "RESTATED",
    ADJUSTED: "ADJUSTED",
    DELAYED: "DELAYED",
    RELEASED: "RELEASED",
    BUSTED: "BUSTED",
}


class OrderUpdate(Struct, omit_defaults=True, tag_field="type", tag="ORDER_UPDATE"):
    """An event of an order, and the order as it is after it."""

    sequence: int
    event: str
    orderId: str
    clientOrderId: str
    symbol: str
    side: str
    status: str
    quantity: int
    price: str | None
    filledQty: int
    avgPrice: str
    ts: int
    orderType: str
    timeInForce: str
    session: str = ""
    stopPrice: str = ""
    trailAmount: str = ""
    trailPercent: str = ""
    displayQuantity: int = 0
    displayRange: int = 0
    minQuantity: int = 0
    hidden: bool = False
    postOnly: bool = False
    allOrNone: bool = False
    routable: bool = False
    intermarketSweep: bool = False
    peg: str = ""
    pegOffset: str = ""
    expireTime: str = ""
    lastQty: int = 0
    lastPrice: str = ""
    tradeId: str = ""
    venue: str = ""
    fee: str = ""
    reason: str = ""
    link: LinkAnswer | None = None
    liquidity: str = ""
    triggered: bool = False
    waitsFor: str = ""
    book: str = ""


class Heartbeat(Struct, tag_field="type", tag="HEARTBEAT"):
    """All events up to `sequence` were sent."""

    sequence: Position
    ts: int


class Subscribed(Struct, omit_defaults=True, tag_field="type", tag="SUBSCRIBED"):
    """The present subscriptions of a reader. If it follows orders, no event up to `sequence` is
    missing. `intervalMs` confirms that of the request."""

    symbols: list[str]
    books: list[str]
    orders: bool
    sequence: Position | None = None
    indices: bool = False
    intervalMs: int | None = None


class ErrorMessage(Struct, tag_field="type", tag="ERROR"):
    """The fault of a request."""

    code: int
    message: str


Symbols = Annotated[list[Annotated[str, Meta(max_length=8)]], Meta(max_length=_SYMBOLS_MAX)]


class From(Struct, forbid_unknown_fields=True):
    """Events after number `after`; without it those from now on."""

    after: Annotated[int, Meta(ge=0, le=2**63 - 1)] | None = None


class Subscription(Struct, forbid_unknown_fields=True):
    """A request of a reader. `intervalMs` applies to its `symbols` and `books`."""

    action: Literal["subscribe", "unsubscribe"]
    symbols: Symbols = []
    books: Symbols = []
    orders: From | None = None
    indices: bool = False
    intervalMs: Annotated[int, Meta(ge=0, le=INTERVAL_MS_MAX)] | None = None


_OF_TRADES: Final = OrderExecuted, OrderExecutedAway, ExecutionBusted
_encode: Final = msgspec.json.Encoder().encode
_decode: Final = msgspec.json.Decoder(Subscription).decode


def order_update(account: str, seq: int, time_ns: int, order: OrderReport) -> bytes:
    """The message for an event of an account's order."""
    update = OrderUpdate(
        sequence=seq,
        event=EVENT_NAMES[order.kind],
        orderId=order_id_of(order.order_id or -seq),
        clientOrderId=order.cl_ord_id,
        symbol=order.symbol,
        side=SIDE_NAMES.get(order.side) or str(order.side),
        status=STATUS_NAMES[order.ord_status],
        quantity=order.quantity,
        price=price_text(order.price) if order.price > 0 else None,
        filledQty=order.cum_qty,
        avgPrice=average_text(order.cum_value, order.cum_qty),
        ts=time_ns // 1_000_000,
        orderType=TYPE_NAMES.get(order.order_type) or str(order.order_type),
        timeInForce=TIME_NAMES.get(order.time_in_force) or str(order.time_in_force),
        session="" if order.owner == web_session(account) else order.owner,
    )
    if order.terms:
        terms = Terms(*order.terms)
        add_terms(update, terms)
        add_trigger(update, trigger_after(order), order.side, is_open=True)
        update.orderType = "TRAILING_STOP" if terms.trail_amount else update.orderType
    if order.kind != EXECUTED_AWAY and order.link:
        update.link = link_answer(Link(*order.link))
    if isinstance(order, _OF_TRADES):
        update.lastQty = order.last_qty
        update.lastPrice = price_text(order.last_price)
        update.tradeId = str(order.match_number or "")
        update.venue = "" if isinstance(order, OrderExecuted) else order.venue
        update.liquidity = (
            "" if isinstance(order, ExecutionBusted) else LIQUIDITY_NAMES[order.liquidity]
        )
        update.fee = money_text(order.fee) if order.fee else ""
    elif isinstance(order, OrderCanceled):
        update.reason = reason_name(order.reason, is_reject=False)
        # A requested cancel has the name of the request in cl_ord_id.
        update.clientOrderId = order.orig_cl_ord_id or order.cl_ord_id
    elif isinstance(order, OrderRejected):
        update.reason = reason_name(order.reason, is_reject=True)
    elif isinstance(order, OrderReduced) and order.reason:
        update.reason = reason_name(order.reason, is_reject=False)
    return _encode(update)


class Subscriber(Reader):
    """A reader of `/v1/stream`."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.topics: dict[Topic, int] = {}
        """The interval of each, in ms."""
        self.followers: list[Follower] = []
        """One for each partition, once it has subscribed to orders."""
        self.resuming: list[asyncio.Task[None]] = []
        self.silent_beats = 0
        """Heartbeats since its last message. So a stall of the gateway is no silence."""

    def follow_orders(self, follower: Follower, resume: Coroutine[Any, Any, None]) -> None:
        self.followers.append(follower)
        self.resuming.append(task := asyncio.create_task(resume))
        task.add_done_callback(self._on_resumed)

    def _on_resumed(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and isinstance(error := task.exception(), Exception):
            bugs.contain(error, f"a stream of account {self.identity.user.account} is closed")
            self.close(NOT_KEPT, _FAILED)


@dataclass(slots=True, eq=False)
class Follower:
    """A reader's place among the events of one log."""

    reader: Subscriber
    after: int
    """It has all events up to this one."""
    is_live: bool = False
    """Whether it has caught up and gets new events as they arrive."""
    held: list[Change] | None = None
    """The changes that arrive during a query of the journal."""


class UpdateFeed:
    """Sends the updates of one log to the readers of their accounts."""

    def __init__(self, entry: WebOrderEntry) -> None:
        self.entry = entry
        self.of_account: defaultdict[str, set[Follower]] = defaultdict(set)
        entry.on_changes.append(self._on_changes)
        entry.journal.on_doubt.append(self._close_readers)

    async def admits(self, follower: Follower) -> bool:
        """Close the reader unless its updates can continue at its position."""
        reader, after = follower.reader, follower.after
        try:
            if after > self.entry.last_seq:  # the reader may come from a gateway that is ahead
                await self.entry.catch_up(reader.identity.user.account)
        except NotKnown:
            reader.close(
                aiohttp.WSCloseCode.TRY_AGAIN_LATER,
                f"event {after} has not reached this gateway yet",
            )
            return False
        if after > self.entry.last_seq:
            text = f"the last event of the exchange is {self.entry.last_seq}: read all lists again"
            reader.close(NOT_KEPT, text)
            return False
        if (gap := self.entry.journal.gaps.around(after)) is not None:
            text = f"a restore has undone the events after {gap.kept}: read all lists again"
            reader.close(NOT_KEPT, text)
            return False
        self.of_account[reader.identity.user.account].add(follower)
        return True

    def remove(self, follower: Follower) -> None:
        account = follower.reader.identity.user.account
        self.of_account[account].discard(follower)
        if not self.of_account[account]:
            del self.of_account[account]

    async def resume(self, follower: Follower) -> None:
        """Send the stored events that the reader lacks, then switch it to live events. A query
        finds all events before its start, and `held` has all later ones."""
        reader, account = follower.reader, follower.reader.identity.user.account
        while follower.after < self.entry.last_seq:
            follower.held = held = list[Change]()
            query = partial(
                journal_queries.updates,
                account=account,
                after_seq=follower.after,
                limit=_READ_TOGETHER,
            )
            rows = await self.entry.journal.read(account, query)
            follower.held = None
            if isinstance(rows, int):
                reader.close(NOT_KEPT, f"the oldest available event is {rows}")
                return
            is_level = len(rows) < _READ_TOGETHER
            if is_level:
                rows += [(change.seq, change.time_ns, change.event) for change in held]
            for seq, time_ns, event in rows:
                if seq > follower.after:
                    report = wire.read(REPORT_CLASSES[event[0]], event)
                    reader.put(order_update(account, seq, time_ns, report), seq)
                    follower.after = seq
            if is_level:
                break
            await reader.level()
        follower.is_live = True

    def _on_changes(self, changes: list[Change]) -> None:
        of_account = self.of_account
        if not of_account:
            return
        updates: defaultdict[Follower, list[tuple[bytes, int]]] = defaultdict(list)
        for change in changes:
            account, message = change.order.account, b""
            for follower in of_account.get(account, ()):
                if follower.is_live:
                    message = message or self._update_or_close(change)
                    updates[follower].append((message, change.seq))
                    follower.after = change.seq
                elif follower.held is not None:
                    follower.held.append(change)
        for follower, messages in updates.items():
            follower.reader.put_all(messages)

    def _update_or_close(self, change: Change) -> bytes:
        account = change.order.account
        try:
            assert change.report is not None, "listeners get only the changes that events make"
            return order_update(account, change.seq, change.time_ns, change.report)
        except Exception as error:
            bugs.report(error, f"the streams of account {account} end at event {change.seq}")
            self._close_readers(account)
            return b""

    def _close_readers(self, account: str) -> None:
        for follower in self.of_account.get(account, ()):
            follower.reader.close(NOT_KEPT, _FAILED)


class Stream:
    """All readers of `/v1/stream` at this gateway."""

    def __init__(
        self,
        lookup: Lookup,
        authentication: Authentication,
        market_data: MarketData,
        instruments: Instruments,
        limit: StreamLimit,
        pacer: Pacer,
        orders: StreamOrders,
    ) -> None:
        self._lookup = lookup
        self._feeds = [*map(UpdateFeed, lookup.entries)]
        self._orders = orders
        self._authentication = authentication
        self._market_data = market_data
        self._instruments = instruments
        self._counters = lookup.entries[0].counters
        self._limit = limit
        self._pacer = pacer
        self._readers: OrderedDict[Subscriber, float] = OrderedDict()
        """The time of each one's next heartbeat, the earliest first."""
        self._states: dict[Topic, SharedState] = {}
        self._is_beating = False
        for feed in self._feeds:
            for kind in (EventKind.ACCOUNT_CALLED, EventKind.CALL_ENDED):
                feed.entry.on_kind[kind] = partial(self._on_call, feed)
        market_data.listeners.append(self._on_market_data)

    def routes(self) -> list[Route]:
        """The routes of this file."""
        return [
            Route(
                *(
                    "GET",
                    "/v1/stream",
                    self.serve,
                    "WebSocket: order entry and events, ticks, books",
                ),
                Access.VIEWER,
                status=101,
            )
        ]

    async def serve(self, call: Call) -> web.StreamResponse:
        """Serve one reader until it leaves."""
        if self._limit.is_reached(call.identity):
            raise ApiError(Code.TOO_MANY_REQUESTS, self._limit.refusal)
        socket = new_socket(pings=False)
        if not socket.can_prepare(call.request).ok:
            raise ApiError(Code.INVALID_FIELD, "this path is for WebSockets: ws://HOST/v1/stream")
        self._counters.streams += 1
        with self._limit.counting(call.identity):
            await socket.prepare(call.request)
            record_opening(call.request, call.identity)
            reader = Subscriber(socket, call.request.transport, call.identity, self._pacer)
            self._readers[reader] = system.monotonic() + HEARTBEAT_S
            try:
                with self._authentication.watching(reader):
                    await self._read(reader, call.request)
            finally:
                await self._leave(reader)
        return socket

    async def close(self) -> None:
        """Answer the orders that are under way, and end all connections."""
        await self._orders.close()
        for reader in list(self._readers):
            reader.close(
                aiohttp.WSCloseCode.GOING_AWAY, "the gateway is stopping: connect to another one"
            )
        await asyncio.gather(*(reader.end() for reader in list(self._readers)))

    def on_time(self) -> None:
        """Heartbeats. To be called about ten times a second."""
        if not self._is_beating:
            self._beat()

    def until_heartbeat_s(self) -> float:
        """The time until the next heartbeat is due."""
        return next(iter(self._readers.values()), inf) - system.monotonic()

    def _beat(self) -> None:
        """Send the heartbeats that are due, a few in each turn of the loop. They bypass the Pacer:
        there they would delay ticks, and come too late in a busy gateway."""
        readers, now_s = self._readers, system.monotonic()
        first = islice(readers.items(), _HEARTBEATS_PER_TURN)
        due = [reader for reader, at_s in first if at_s <= now_s]
        self._is_beating = len(due) == _HEARTBEATS_PER_TURN
        if not due:
            return
        if self._is_beating:
            asyncio.get_running_loop().call_soon(self._beat)
        beat = _encode(Heartbeat(self._lookup.position(), system.time_ns() // 1_000_000))
        with self._pacer.aside():
            for reader in due:
                readers[reader] = now_s + HEARTBEAT_S
                readers.move_to_end(reader)
                if (own := self._heartbeat(reader, beat)) is not None:
                    reader.put(own)
                reader.silent_beats += 1
                reader.on_silence(reader.silent_beats * HEARTBEAT_S)

    # --- requests of readers ---

    async def _read(self, reader: Subscriber, handshake: web.Request) -> None:
        sender, count = Sender(reader, handshake, is_recorded(handshake)), 0
        while (message := await reader.socket.receive()).type not in _ENDS and not reader.is_closed:
            reader.silent_beats, kind = 0, message.type
            if kind == _PING:
                with suppress(ConnectionError):  # the next read finds the end
                    await reader.socket.pong(message.data)
            elif kind != _PONG and not (
                kind == _TEXT and await self._orders.take(sender, message.data)
            ):
                request = self._request_in(message, reader)
                record_message(handshake, "" if request is None else request.action)
                if request is not None:
                    await self._on_request(reader, request)
            count += 1
            if count % _MESSAGES_PER_TURN == 0:  # aiohttp does not yield while it has messages
                await asyncio.tasks.sleep(0)

    def _request_in(self, message: aiohttp.WSMessage, reader: Subscriber) -> Subscription | None:
        """None for a wrong message, which is answered here."""
        if message.type != _TEXT:
            self._complain(reader, "send requests as JSON in text frames, not in binary frames")
            return None
        try:
            return self._decoded(message.data)
        except (msgspec.DecodeError, ValueError, RecursionError) as error:
            text = invalid(error, Subscription).detail
            if has_wrong_choice(error, "action"):
                text += f", {', '.join(ACTIONS)}"
            self._complain(reader, text)
            return None

    def _decoded(self, text: str) -> Subscription:
        return _decode(text)

    async def _on_request(self, reader: Subscriber, request: Subscription) -> None:
        if request.orders is not None:
            await self._follow_orders(reader, request)
        try:
            ticks, unknown_ticks = await self._instruments.resolve(request.symbols)
            levels, unknown_books = await self._instruments.resolve(request.books)
        except ApiError as error:
            reader.put(_encode(ErrorMessage(int(error.code), error.detail)))
            return
        if unknown := unknown_ticks + unknown_books:  # the rest of the request is carried out
            text = f"symbol {unknown[0]!r} is not listed: GET /v1/instruments lists all"
            reader.put(_encode(ErrorMessage(int(Code.NOT_FOUND), text)))
        topics = {("TICK", symbol) for symbol in ticks} | {("BOOK", symbol) for symbol in levels}
        if request.indices:
            topics.add(INDICES)
        if request.action == "unsubscribe":
            self._unsubscribe(reader, topics & reader.topics.keys())
        else:
            self._subscribe(reader, topics, request.intervalMs)
        symbols = sorted(symbol for kind, symbol in reader.topics if kind == "TICK")
        books = sorted(symbol for kind, symbol in reader.topics if kind == "BOOK")
        sequence = self._position(reader) if reader.followers else None
        has_orders, has_indices = sequence is not None, INDICES in reader.topics
        answer = Subscribed(symbols, books, has_orders, sequence, has_indices, request.intervalMs)
        reader.put(_encode(answer))

    def _subscribe(self, reader: Subscriber, topics: set[Topic], asked_ms: int | None) -> None:
        """A topic that the reader has keeps its interval, unless the request gives one."""
        for topic in topics:
            before_ms = reader.topics.get(topic)
            if before_ms is not None and asked_ms in (None, before_ms):
                continue
            interval_ms = INTERVAL_MS if asked_ms is None else asked_ms
            reader.topics[topic] = interval_ms = 0 if topic == INDICES else interval_ms
            self._market_data.want(topic, interval_ms)
            if before_ms is not None:
                self._market_data.unwant(topic, before_ms)
            if topic not in self._states:
                self._states[topic] = SharedState(self._pacer)
                if (newest := self._market_data.newest.get(topic)) is not None:
                    self._states[topic].publish(newest)
            reader.follow(self._states[topic], interval_ms)

    def _unsubscribe(self, reader: Subscriber, topics: set[Topic]) -> None:
        for topic in topics:
            self._market_data.unwant(topic, reader.topics.pop(topic))
            if (state := self._states.get(topic)) is not None:  # `end` may have come first
                reader.unfollow(state)
                if not state.readers:
                    del self._states[topic]

    async def _follow_orders(self, reader: Subscriber, request: Subscription) -> None:
        if request.action == "unsubscribe" or reader.followers:
            text = (
                "a subscription to orders lasts until the connection closes: open another "
                "connection"
            )
            self._complain(reader, text)
            return
        assert request.orders is not None, "asked for"
        await self._start_updates(reader, request.orders.after)

    async def _start_updates(self, reader: Subscriber, after: Any) -> None:
        (feed,) = self._feeds
        follower = Follower(reader, feed.entry.last_seq if after is None else after)
        if await feed.admits(follower):
            reader.last_sequence = follower.after
            reader.follow_orders(follower, feed.resume(follower))

    def _position(self, reader: Subscriber) -> Position:
        """The position from which on a reader of orders gets all updates."""
        return reader.followers[0].after

    def _heartbeat(self, reader: Subscriber, shared: bytes) -> bytes | None:
        """None while it would be ahead of the updates."""
        return None if reader.followers and not reader.followers[0].is_live else shared

    def _complain(self, reader: Subscriber, text: str) -> None:
        reader.put(_encode(ErrorMessage(int(Code.INVALID_FIELD), text)))

    async def _leave(self, reader: Subscriber) -> None:
        del self._readers[reader]
        self._unsubscribe(reader, set(reader.topics))
        for feed, follower in zip(self._feeds, reader.followers, strict=False):
            feed.remove(follower)
        for task in reader.resuming:
            task.cancel()
        reader.followers, reader.resuming = [], []  # they refer to the reader
        self._counters.slow_readers += reader.is_dropped
        await reader.end()

    # --- messages to readers ---

    def _on_call(self, feed: UpdateFeed, event: Event) -> None:
        """Send the start or end of a call to the readers of the account's orders. It is not sent
        again after a reconnect; the portfolio has the present call."""
        call = decode(event)
        assert isinstance(call, AccountCalled | CallEnded), call
        if call.owner == web_session(call.account):
            shown = call_of(call) if isinstance(call, AccountCalled) else None
            self._send_call(feed, call.account, shown)

    def _send_call(self, feed: UpdateFeed, account: str, call: MarginCall | None) -> None:
        message = _encode(CallUpdate(call))
        for follower in feed.of_account.get(account, ()):
            follower.reader.put(message)

    def _on_market_data(self, topic: Topic, message: bytes) -> None:
        """Pass a tick or a book on."""
        if (state := self._states.get(topic)) is not None:
            state.publish(message)
