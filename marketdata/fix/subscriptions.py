"""Subscriptions: requests and changes of the Market -> messages to peers. No I/O.

A change only marks subscriptions as due. Subscribers are then served in turn, each for a bounded
amount of work, and only while their connections have room. A message is built when it is sent, from
the state of that moment. So a subscriber with thousands of instruments does not delay the others,
and one that reads slowly skips states of the books. Only its trades wait in a queue.
"""

from __future__ import annotations

from collections import Counter, OrderedDict, deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import chain, count
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server import bugs
from replicated_exchange.marketdata.fix import requests, securities
from replicated_exchange.marketdata.fix.market import Instrument, Market, Print
from replicated_exchange.marketdata.fix.refreshes import (
    FULL,
    INDEX,
    PRINTS_PER_MESSAGE,
    Terms,
    Topic,
    View,
)
from replicated_exchange.marketdata.fix.requests import (
    DEFINITION,
    ID_TAGS,
    LIST,
    MARKET_DATA,
    SESSION_STATUS,
    STATUS,
    Refusal,
)
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.queries.trading_session import (
    TRADING_SESSION,
    session_status,
    unknown_session,
)
from replicated_exchange.protocols.fix import FixMessage, format_utc_timestamp
from replicated_exchange.protocols.fix_application import Peer
from replicated_exchange.protocols.fix_dictionary import FIX50SP2
from replicated_exchange.protocols.fix_validation import printable

MAX_SUBSCRIPTIONS: Final = 100_000
"""Of one session, counted for each request and instrument."""
MAX_PER_INSTRUMENT: Final = 8
"""Subscriptions of one session to the market data of one instrument. Each may hold its own copy of
the book."""
MAX_SESSION_STATUSES: Final = 8
"""Subscriptions of one session to the status of the market."""
SNAPSHOTS_REPEATED: Final = 100
"""The latest requests for snapshots that are answered again when the client rejects their form."""
MAX_WAITING_REQUESTS: Final = 10_000
MAX_WAITING_FIELDS: Final = 200_000
"""Of all waiting requests of a session together."""

# Work is counted in units of about a microsecond.
_TURN: Final = 4_000
"""Between two turns of the event loop, in which the feed is read."""
_SHARE: Final = 400
"""Of one subscriber, before the next one is served."""
_MESSAGE: Final = 4
_WRITE: Final = 10

_OTHER, _UNSUPPORTED_MESSAGE = 0, 3  # BusinessRejectReason(380)
_CURRENT: Final = "Market data is current again"
_DELAYED: Final = "Market data is delayed"


@dataclass(eq=False, slots=True)
class _Request:
    """A request that is being answered, or a subscribing one that has not been ended. `head` is
    its encoded ID."""

    msg_type: str
    head: str
    terms: Terms | None
    is_for_all: bool
    subscriptions: list[_Subscription] = field(default_factory=list)

    def among_all(self, instruments: Iterable[Instrument]) -> list[Instrument]:
        """Those that a request for all includes: indices if it names their entry type, and
        instruments unless it names no other."""
        types = frozenset() if self.terms is None else self.terms.entry_types
        wants = {True: INDEX in types, False: types != {INDEX}}
        return [each for each in instruments if wants[each.is_index]]


@dataclass(eq=False, slots=True)
class _Subscription:
    """One instrument of a request. Market data has a `topic`, and the client holds `view` and lacks
    `prints`. For other requests it holds `facts`. None: it holds nothing."""

    subscriber: Subscriber
    request: _Request
    instrument: Instrument
    topic: Topic | None
    view: View | None = None
    prints: list[Print] = field(default_factory=list)
    facts: object = None


class Subscriptions:
    """All subscribers of one Market. Call `wake` after the market has changed."""

    def __init__(
        self,
        market: Market,
        max_waiting_trades: int,
        clock_ns: Callable[[], int],
        call_soon: Callable[[Callable[[], None]], object],
        where: str = "",
    ) -> None:
        self.market = market
        self.where = where
        """The partition, as lists of instruments name it; "" if there is only one."""
        self.max_waiting_trades = max_waiting_trades
        self.subscribers: dict[Subscriber, None] = {}
        self.delay = ""
        """The reason why the market may be out of date; "" while it is current."""
        self.now_ns = 0
        self.now = ""
        """The time of the current turn."""
        self.sending_time = ""
        """The same on the clock of the clients."""
        self.response_ids = count(1)
        self._clock_ns = clock_ns
        self._call_soon = call_soon
        self._is_awake = False
        self._in_turn: OrderedDict[Subscriber, None] = OrderedDict()
        self._topics: dict[Instrument, dict[Terms, tuple[Topic, dict[_Subscription, None]]]] = {}
        self._watchers: dict[Instrument, dict[_Subscription, None]] = {}
        """The subscriptions to states and terms."""
        self._status: tuple[int, str] | None = None

    @property
    def status(self) -> tuple[int, str]:
        """TradSesStatus(340) and Text(58). O(instruments) once after a change of states."""
        if self._status is None:
            counts = Counter(each.trading_state for each in self.market.listed.values())
            self._status = session_status([counts[state] for state in TradingState])
        return self._status

    def open(self, peer: Peer) -> Subscriber:
        """Start serving a peer."""
        subscriber = Subscriber(self, peer)
        self.subscribers[subscriber] = None
        self.give_turn(subscriber)
        return subscriber

    def leave(self, subscriber: Subscriber) -> None:
        """Stop serving a subscriber that has no subscriptions left."""
        self.subscribers.pop(subscriber, None)
        self._in_turn.pop(subscriber, None)

    def log_out_all(self, text: str) -> None:
        """End every session."""
        for subscriber in list(self.subscribers):
            subscriber.peer.log_out(text)

    def set_delay(self, reason: str) -> None:
        """Set `delay`. Subscribers get News(B) when it starts and when it ends."""
        if reason != self.delay:
            self.delay = reason
            for subscriber in self.subscribers:
                self.give_turn(subscriber)

    # --- turns ------------------------------------------------------------------------------------

    def wake(self) -> None:
        """Serve subscribers in the next turn of the loop."""
        if not self._is_awake:
            self._is_awake = True
            self._call_soon(self._serve)

    def give_turn(self, subscriber: Subscriber) -> None:
        """Note that a subscriber has work."""
        self._in_turn[subscriber] = None
        self.wake()

    def _serve(self) -> None:
        self._take_changes()
        self.now_ns = self._clock_ns()
        self.now = self.sending_time = format_utc_timestamp(self.now_ns)
        if ahead_ns := system.ahead_of_clients_ns():
            self.sending_time = format_utc_timestamp(self.now_ns - ahead_ns)
        in_turn, work = self._in_turn, 0
        while in_turn and work < _TURN:
            subscriber, _ = in_turn.popitem(last=False)
            if subscriber.peer.has_room:
                try:
                    work += subscriber.serve() + _WRITE
                except Exception as error:
                    bugs.contain(error, "a subscriber of market data is logged out")
                    subscriber.peer.log_out("An internal error has occurred; subscribe again")
                    continue
                if subscriber.has_work:
                    in_turn[subscriber] = None
        self._is_awake = False
        if in_turn:
            self.wake()

    def _take_changes(self) -> None:
        """Mark subscriptions as due. Views are only built after this, in the same turn, so a view
        and the prints that follow it always meet at one message of the feed."""
        market, in_turn = self.market, self._in_turn
        too_slow: dict[Subscriber, None] = {}
        for instrument in market.changed:
            if (topics := self._topics.get(instrument)) is None:
                continue
            prints = instrument.prints
            for topic, subscriptions in topics.values():
                topic.outdate()
                for each in subscriptions:
                    subscriber = each.subscriber
                    subscriber.due[each] = in_turn[subscriber] = None
                    if prints and topic.has_trades:
                        each.prints += prints
                        subscriber.waiting_trades += len(prints)
                        if subscriber.waiting_trades > self.max_waiting_trades:
                            too_slow[subscriber] = None
            if prints:
                prints.clear()
        market.changed.clear()
        if market.restated:
            self._take_restatements()
        for subscriber in too_slow:
            waiting = subscriber.waiting_trades
            subscriber.peer.log_out(
                f"The client reads too slowly: {waiting} trades are queued for it"
            )

    def _take_restatements(self) -> None:
        market = self.market
        for instrument in market.restated:
            for each in self._watchers.get(instrument, ()):
                each.subscriber.due[each] = self._in_turn[each.subscriber] = None
        self._status = None
        for subscriber in self.subscribers:
            if subscriber.statuses:
                self._in_turn[subscriber] = None
            if market.newly_listed:
                subscriber.on_listed(market.newly_listed)
        market.restated.clear()
        market.newly_listed.clear()

    # --- the index of subscriptions ---------------------------------------------------------------

    def add(
        self, subscriber: Subscriber, request: _Request, instrument: Instrument
    ) -> _Subscription:
        """Start a subscription."""
        if (terms := request.terms) is None:
            topic, others = None, self._watchers.setdefault(instrument, {})
        else:
            topics = self._topics.setdefault(instrument, {})
            if terms not in topics:
                topics[terms] = Topic(instrument, terms), {}
            topic, others = topics[terms]
            if topic.has_trades and instrument.prints is None:
                instrument.prints = []
        subscription = _Subscription(subscriber, request, instrument, topic)
        others[subscription] = None
        return subscription

    def remove(self, subscription: _Subscription) -> None:
        """End a subscription."""
        instrument, topic = subscription.instrument, subscription.topic
        if topic is None:
            del self._watchers[instrument][subscription]
            return
        topics = self._topics[instrument]
        _, others = topics[topic.terms]
        del others[subscription]
        if not others:
            del topics[topic.terms]
        if not topics:
            del self._topics[instrument]
            instrument.prints = None


class Subscriber:
    """The requests and subscriptions of one session. Requests are answered in order, each by a job
    that yields the work of its steps."""

    def __init__(self, hub: Subscriptions, peer: Peer) -> None:
        self.peer = peer
        self.due: OrderedDict[_Subscription, None] = OrderedDict()
        self.subscriptions = 0
        self.waiting_trades = 0
        self.statuses: dict[_Request, int] = {}
        """The subscriptions to the market's status, with the TradSesStatus(340) that they hold."""
        self._hub = hub
        self._snapshots: deque[tuple[_Request, list[str] | None]] = deque(maxlen=SNAPSHOTS_REPEATED)
        self._requests: dict[tuple[int, str], _Request] = {}
        """The subscribing requests, by the tag and the value of their IDs."""
        self._for_all: dict[_Request, None] = {}
        self._per_instrument: Counter[Instrument] = Counter()
        self._jobs: deque[Iterator[int]] = deque()
        self._waiting_fields = 0
        self._to_repeat: Iterator[_Subscription] | None = None
        """After a loss: those whose state is not due yet. Jobs wait, as they change the list."""
        self._knows_of_delay = False

    # --- calls of the acceptor --------------------------------------------------------------------

    def receive(self, message: FixMessage, seq: int) -> None:
        """Queue a request, or reject it."""
        peer, msg_type = self.peer, message.msg_type
        if msg_type not in ID_TAGS:
            accepted = " ".join(filter(peer.dictionary.supports, ID_TAGS))
            text = f"MsgType(35)={msg_type} is not supported; this session accepts {accepted}"
            peer.reject(message, seq, _UNSUPPORTED_MESSAGE, text)
        elif len(message.get(ID_TAGS[msg_type]) or "") > requests.MAX_ID_LENGTH:
            name = peer.dictionary.field_name(ID_TAGS[msg_type])
            peer.reject(
                message, seq, _OTHER, f"{name} has more than {requests.MAX_ID_LENGTH} bytes"
            )
        elif len(self._jobs) >= MAX_WAITING_REQUESTS or self._waiting_fields >= MAX_WAITING_FIELDS:
            text = (
                f"{len(self._jobs)} requests are pending; read their answers and send this one "
                "again"
            )
            peer.reject(message, seq, _OTHER, text)
        else:
            self._waiting_fields += len(message.tags)
            self._jobs.append(self._answer(message, seq))
            self._hub.give_turn(self)

    def on_room(self) -> None:
        """Continue after a pause."""
        if self.has_work:
            self._hub.give_turn(self)

    def on_loss(self) -> None:
        """Send the state of every subscription again."""
        self._to_repeat = self._all_subscriptions()
        self._knows_of_delay = False
        self.statuses = dict.fromkeys(self.statuses, 0)
        self._hub.give_turn(self)

    def on_other_form(self) -> None:
        """Send the full refreshes again, which the client has rejected."""
        self._jobs.append(self._repeat(list(self._snapshots)))
        self.on_loss()

    def close(self) -> None:
        """End all subscriptions."""
        for subscription in self._all_subscriptions():
            self._hub.remove(subscription)
        self._requests.clear()
        self.statuses.clear()
        self._to_repeat, self._knows_of_delay = None, bool(self._hub.delay)
        self._jobs.clear()
        self.due.clear()
        self.subscriptions = 0
        self._hub.leave(self)

    # --- turns ------------------------------------------------------------------------------------

    @property
    def has_work(self) -> bool:
        """Whether `serve` has anything to do."""
        has_news = self._knows_of_delay != bool(self._hub.delay)
        has_news = has_news or any(held != self._hub.status[0] for held in self.statuses.values())
        return has_news or bool(self.due or self._jobs or self._to_repeat)

    def serve(self) -> int:
        """Use one share, and return the work done. Updates and answers both make progress."""
        if self._knows_of_delay != bool(self._hub.delay):
            self._report_delay()
        for request in self.statuses:
            self._update_status(request)
        due, jobs, work = self.due, self._jobs, 0
        while due and work < _SHARE:
            work += self._update(due.popitem(last=False)[0])
        limit = max(_SHARE, work + _SHARE // 2)
        while self._to_repeat and work < limit:
            if (subscription := next(self._to_repeat, None)) is None:
                self._to_repeat = None
            else:
                subscription.view = subscription.facts = due[subscription] = None
                work += 1
        while jobs and work < limit:
            if (step := next(jobs[0], None)) is None:
                jobs.popleft()
            work += step or 1
        self.peer.flush()
        return work

    def on_listed(self, instruments: list[Instrument]) -> None:
        """Extend the subscriptions to all instruments."""
        if self._for_all:
            self._jobs.append(self._extend(list(self._for_all), list(instruments)))
            self._hub.give_turn(self)

    def _report_delay(self) -> None:
        delay = self._hub.delay
        self._knows_of_delay = bool(delay)
        text = f"Books may be out of date: {delay}" if delay else "No update was lost"
        self._send("B", f"148={_DELAYED if delay else _CURRENT}\x0133=1\x0158={text}\x01")

    def _send(self, msg_type: str, body: str) -> None:
        self.peer.send(msg_type, body, self._hub.sending_time)

    def _send_refresh(self, request: _Request, msg_type: str, body: str) -> None:
        peer, now = self.peer, self._hub.now
        if msg_type == FULL and peer.has_extension_packs and peer.dictionary is FIX50SP2:
            body = body.replace("\x01268=", f"\x01779={now}\x01268=", 1)
        peer.send(msg_type, request.head + body, self._hub.sending_time)

    def _send_status(self, head: str, *, is_update: bool) -> int:
        """Send TradingSessionStatus(h), and return its code."""
        (code, text), flag = self._hub.status, "Y" if is_update else "N"
        self._send("h", f"{head}336={TRADING_SESSION}\x01325={flag}\x01340={code}\x0158={text}\x01")
        return code

    def _update_status(self, request: _Request) -> None:
        if self.statuses[request] != self._hub.status[0]:
            self.statuses[request] = self._send_status(request.head, is_update=True)

    def _update(self, subscription: _Subscription) -> int:
        """Send what has changed, if anything."""
        topic, prints, hub = subscription.topic, subscription.prints, self._hub
        if topic is None:
            if self._note_facts(subscription):
                self._describe(subscription.request, [subscription.instrument], is_update=True)
            return 2 * _MESSAGE
        before = topic.work
        (msg_type, body), subscription.view = topic.refresh(subscription.view, prints, hub.now_ns)
        if msg_type:
            self._send_refresh(subscription.request, msg_type, body)
        if prints:
            self.waiting_trades -= min(len(prints), PRINTS_PER_MESSAGE)
            del prints[:PRINTS_PER_MESSAGE]
            if prints:
                self.due[subscription] = None
        return _MESSAGE + topic.work - before + len(body) // 200

    def _note_facts(self, subscription: _Subscription) -> bool:
        """Note the state or the terms of an instrument as sent; return whether they are new."""
        is_status = subscription.request.msg_type == STATUS
        facts_of = securities.status_of if is_status else securities.terms_of
        held = subscription.facts
        subscription.facts = facts_of(subscription.instrument, self.peer.dictionary)
        return subscription.facts != held

    # --- jobs -------------------------------------------------------------------------------------

    def _answer(self, message: FixMessage, seq: int) -> Iterator[int]:
        self._waiting_fields -= len(message.tags)
        tag = ID_TAGS[message.msg_type]
        key = tag, message.get(tag) or ""
        head, kind = f"{tag}={key[1]}\x01", message.get(263) or requests.SNAPSHOT
        name = f"{self.peer.dictionary.field_name(tag)} {printable(key[1])}"
        try:
            if kind == requests.UNSUBSCRIBE:
                if key not in self._requests:
                    raise Refusal(requests.UNKNOWN_ID, f"{name} matches no active subscription")
                yield from self._unsubscribe(key)
                return
            if key in self._requests:
                text = f"{name} is in use by a subscription; end it with 263=2, or use another ID"
                raise Refusal(requests.DUPLICATE_ID, text)
            if message.msg_type == SESSION_STATUS:
                self._answer_status(message, key, head, subscribes=kind == requests.SUBSCRIBE)
                yield 2 * _MESSAGE
                return
            symbols, terms = requests.selection_of(message, self.peer)
            request = _Request(message.msg_type, head, terms, is_for_all=symbols is None)
            instruments = self._instruments(request, symbols)
            yield _MESSAGE + len(instruments) // 20
            if kind == requests.SUBSCRIBE:
                self._check_limits(request, instruments)
        except Refusal as refusal:
            self._refuse(message, seq, head, refusal)
            yield _MESSAGE + len(self._hub.market.listed) // 20
            return
        if kind == requests.SUBSCRIBE:
            self._requests[key] = request
            if request.is_for_all:
                self._for_all[request] = None
                instruments = self._instruments(request, None)  # one may have been listed meanwhile
        elif terms is not None and self.peer.dictionary is FIX50SP2:
            self._snapshots.append((request, symbols))
        yield from self._start(request, instruments, subscribes=kind == requests.SUBSCRIBE)

    def _answer_status(
        self, message: FixMessage, key: tuple[int, str], head: str, *, subscribes: bool
    ) -> None:
        """Answer a TradingSessionStatusRequest(g). Raises Refusal."""
        if text := unknown_session(message.get(336)):
            raise Refusal(requests.UNSUPPORTED, text)
        if subscribes and len(self.statuses) >= MAX_SESSION_STATUSES:
            text = f"This session has {MAX_SESSION_STATUSES} subscriptions to the market's status"
            raise Refusal(requests.TOO_MUCH, f"{text}; end one with 263=2")
        code = self._send_status(head, is_update=False)
        if subscribes:
            request = self._requests[key] = _Request(SESSION_STATUS, head, None, is_for_all=False)
            self.statuses[request] = code

    def _repeat(self, snapshots: list[tuple[_Request, list[str] | None]]) -> Iterator[int]:
        for request, symbols in snapshots:
            with suppress(Refusal):  # an index has been removed since
                yield from self._start(
                    request, self._instruments(request, symbols), subscribes=False
                )

    def _instruments(self, request: _Request, symbols: list[str] | None) -> list[Instrument]:
        """Only MarketDataRequest(V) knows indices."""
        market = self._hub.market
        listed, indices = market.listed, market.indices if request.terms else {}
        if symbols is None:
            return request.among_all(chain(listed.values(), indices.values()))
        for symbol in symbols:
            if symbol not in listed and symbol not in indices:
                text = f"Symbol(55) {printable(symbol)} is not listed here"
                raise Refusal(requests.UNKNOWN_SYMBOL, text)
        return [listed.get(symbol) or indices[symbol] for symbol in symbols]

    def _check_limits(self, request: _Request, instruments: list[Instrument]) -> None:
        if self.subscriptions + len(instruments) > MAX_SUBSCRIPTIONS:
            text = (
                f"This session has {self.subscriptions} subscriptions and asks for "
                f"{len(instruments)} more; at most {MAX_SUBSCRIPTIONS} are allowed"
            )
            raise Refusal(requests.TOO_MUCH, text)
        for each in instruments if request.terms else ():
            if self._per_instrument.get(each, 0) >= MAX_PER_INSTRUMENT:
                text = f"This session has {MAX_PER_INSTRUMENT} subscriptions to {each.symbol}"
                raise Refusal(requests.TOO_MUCH, f"{text}; end one with 263=2")

    def _start(
        self,
        request: _Request,
        instruments: list[Instrument],
        *,
        subscribes: bool,
        is_update: bool = False,
    ) -> Iterator[int]:
        """Send the state of each instrument. Its subscription starts in the same step."""
        hub, total = self._hub, len(instruments)
        step = securities.SYMBOLS_PER_LIST if request.msg_type == LIST else 1
        for first in range(0, total, step):
            some = instruments[first : first + step]
            started = [self._subscribe(request, each) for each in some] if subscribes else []
            if request.terms is None:
                for subscription in started:
                    self._note_facts(subscription)
                is_last = first + step >= total
                self._describe(request, some, is_update=is_update, total=total, is_last=is_last)
                yield 2 * _MESSAGE * len(some)
            elif started:
                yield 2 * _MESSAGE + self._update(started[0])
            else:
                topic = Topic(some[0], request.terms)
                (msg_type, body), _ = topic.refresh(None, [], hub.now_ns)
                self._send_refresh(request, msg_type, body)
                yield 2 * _MESSAGE + topic.work

    def _extend(self, for_all: list[_Request], instruments: list[Instrument]) -> Iterator[int]:
        for request in for_all:
            if request in self._for_all:
                wanted = request.among_all(instruments)
                yield from self._start(request, wanted, subscribes=True, is_update=True)

    def _subscribe(self, request: _Request, instrument: Instrument) -> _Subscription:
        subscription = self._hub.add(self, request, instrument)
        request.subscriptions.append(subscription)
        self.subscriptions += 1
        self._per_instrument[instrument] += request.terms is not None
        return subscription

    def _unsubscribe(self, key: tuple[int, str]) -> Iterator[int]:
        request = self._requests[key]
        self._for_all.pop(request, None)
        self.statuses.pop(request, None)
        while request.subscriptions:
            subscription = request.subscriptions.pop()
            self._hub.remove(subscription)
            self.due.pop(subscription, None)
            self.subscriptions -= 1
            self.waiting_trades -= len(subscription.prints)
            self._per_instrument[subscription.instrument] -= request.terms is not None
            yield 2
        del self._requests[key]

    def _all_subscriptions(self) -> Iterator[_Subscription]:
        for request in self._requests.values():
            yield from request.subscriptions

    # --- messages ---------------------------------------------------------------------------------

    def _describe(
        self,
        request: _Request,
        instruments: list[Instrument],
        *,
        is_update: bool,
        total: int = 1,
        is_last: bool = True,
    ) -> None:
        """Send the answer to another request than V."""
        dictionary, head, first = self.peer.dictionary, request.head, instruments[0]
        where = self._hub.where
        if request.msg_type == STATUS:
            self._send("f", head + securities.status(first, dictionary, self._hub.now, is_update))
        elif request.msg_type == LIST:
            body = securities.list_fragment(instruments, dictionary, total, is_last, where)
            self._send("y", self._response(head) + body)
        else:
            body = securities.definition(first, dictionary, total, request.is_for_all, where)
            self._send("d", self._response(head) + body)

    def _response(self, head: str) -> str:
        return f"{head}322={next(self._hub.response_ids)}\x01"

    def _refuse(self, message: FixMessage, seq: int, head: str, refusal: Refusal) -> None:
        """Answer with the request's own kind of message where that can state the reason."""
        msg_type, reason, text = message.msg_type, refusal.reason, str(refusal)
        dictionary, is_unknown = self.peer.dictionary, reason == requests.UNKNOWN_SYMBOL
        if msg_type == MARKET_DATA:
            self._send("Y", head + (f"281={reason}\x01" if reason else "") + f"58={text}\x01")
        elif msg_type == STATUS and is_unknown:
            self._send("f", head + securities.no_status(message.get(55) or "", dictionary, text))
        elif msg_type == LIST and (is_unknown or reason == requests.UNSUPPORTED):
            self._send("y", f"{self._response(head)}560={2 if is_unknown else 1}\x01")
        elif msg_type == DEFINITION and (is_unknown or reason == requests.UNSUPPORTED):
            body = securities.no_definition(dictionary, 6 if is_unknown else 5, text)
            self._send("d", self._response(head) + body)
        else:
            self.peer.reject(message, seq, _OTHER, text)
