"""The web gateway towards the cluster: it sends commands and matches events to requests.

A request is answered when all events of its command have arrived, so an answer has the fills. If
its order is delayed, it also waits for that order's turn. The command waits through a failover, and
is sent again under its number. Without a majority the request gives up after PATIENCE_S, while its
command stays queued.
"""

from __future__ import annotations

import asyncio
import itertools
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from typing import Final, TypeAlias
from weakref import WeakKeyDictionary

from replicated_exchange.cluster.client import ClientRefused, ClusterClient, EventBatch, QueueFull
from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.http.counters import Counters
from replicated_exchange.gateway.http.endpoint import ARRIVED_S, TRANSPORT
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.outage import OutageMonitor, expire_stale
from replicated_exchange.gateway.web.journal import Journal
from replicated_exchange.gateway.web.memos import name_in
from replicated_exchange.gateway.web.orders import DELAYED, Change
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import Command, CommandKind, QueryOrder
from replicated_exchange.oms.events import (
    AllocationAnswered,
    CancelPending,
    CancelRejected,
    Event,
    EventKind,
    FirmRequestAnswered,
    OrderListed,
    OrderReplaced,
    OrdersCanceled,
)
from replicated_exchange.oms.events.order_fields import OrderFields
from replicated_exchange.oms.events.table import EVENT_TYPES, decode
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.oms.wire import EventRecord, owner_of

PATIENCE_S: Final = 10.0
"""How long a request waits for the exchange."""
DOUBT_S: Final = 2.0
"""With a command unanswered for this long, the gateway assumes that it may be missing events."""
_RETRY: Final = {"Retry-After": "1"}
_QUEUED: Final = "earlier requests of this account are still queued"
_NAME_FIELDS: Final = {"cl_ord_id", "request_id", "change_id", "alloc_id"}
_MAY_ANSWER: Final = frozenset(
    kind for kind, row in EVENT_TYPES.items() if _NAME_FIELDS & set(row.tuple_class._fields)
)
"""The kinds that can have the name of a request. No other event needs to be converted."""
_NAMED_APART: Final = OrderReplaced, CancelPending, OrderListed
"""The order events whose request may have another name than the order."""

_SESSION_WAITS: Final = int(EventKind.SESSION_WAITS)
_SESSION_CONTINUES: Final = int(EventKind.SESSION_CONTINUES)
_WAITING_MAX: Final = 1_000
"""Requests of one account that may wait in the state machine. Cancels have as much room again."""
_CANCEL: Final = int(CommandKind.CANCEL_ORDER_BY_ID)
_CANCELS: Final = _CANCEL, int(CommandKind.CANCEL_ORDERS)

Submit: TypeAlias = Callable[[Command], int]
MeetFaults: TypeAlias = Callable[
    [Command, str, Callable[[], Awaitable[bool]]], Awaitable[Submit | None]
]

_names: Final = WeakKeyDictionary[system.System, tuple[str, Iterator[int]]]()
"""The prefix and the numbers of each gateway in this process."""


def new_name() -> str:
    """A name that no other request has. Successive ones are adjacent in the journal's index."""
    if (own := _names.get(gateway := system.CURRENT.get())) is None:
        own = _names[gateway] = system.token_hex(8), itertools.count()
    return f"{own[0]}{next(own[1]):08x}"


def allocation_name(alloc_id: str) -> str:
    """The name of an allocation's request. No order can have it."""
    return f"allocation\n{alloc_id}"


class NotSent(ApiError):
    """A command was not sent, and will not be."""

    def __init__(self, cause: str = "the exchange cannot be reached") -> None:
        detail = f"{cause}, so this request was not sent: send it again"
        super().__init__(Code.EXCHANGE_AWAY, detail, headers=_RETRY)


class NotKnown(ApiError):
    """The gateway cannot know the answer at present."""

    def __init__(self, detail: str) -> None:
        super().__init__(Code.OUTCOME_UNKNOWN, detail, headers=_RETRY)


class Unanswered(NotKnown):
    """The command of the request `name` is under way, and may still take effect."""

    def __init__(self, name: str, advice: str) -> None:
        super().__init__(
            f"the exchange has not answered this request yet, and may still carry it out: {advice}"
        )
        self.name = name


class Request:
    """A command that is under way. `events` are those with its name, and `changes` the changes that
    these have made. Commands of other gateways may have the same name."""

    __slots__ = (
        "answered_ns",
        "arrived_s",
        "changes",
        "command",
        "events",
        "key",
        "last_kind",
        "number",
        "on_event",
        "sent_s",
        "waiters",
    )

    def __init__(self, command: Command, key: tuple[str, str], number: int, sent_s: float) -> None:
        self.command = command
        self.key = key
        """Session and name."""
        self.number = number
        self.sent_s = sent_s
        self.arrived_s = 0.0
        """If not 0, the time from then to the answer goes into the metrics."""
        self.events: list[tuple[int, EventRecord]] = []
        self.changes: list[Change] = []
        self.waiters: list[asyncio.Future[bool]] = []
        self.answered_ns: int | None = None
        """The time of the batch that has completed the command."""
        self.last_kind = 0
        """If not 0, the request also waits for an event of this kind, which may come later."""
        self.on_event: Callable[[int, int, EventRecord], None] | None = None
        """Called with number, time and event, before the journal takes the next event."""

    def end_waits(self, *, is_answered: bool) -> None:
        for waiter in self.waiters:
            if not waiter.done():
                waiter.set_result(is_answered)


class WebOrderEntry:
    """The requests of one gateway, without sockets. Everything runs on the event loop."""

    def __init__(self, journal: Journal, connect: Callable[..., ClusterClient]) -> None:
        """`connect` makes the client of the cluster from its argument `on_batch`."""
        self.journal = journal
        self.cluster = connect(on_batch=self.on_batch)
        self.cluster.on_invalid = self._on_invalid
        self.counters = Counters()
        self.observe_latency_s: Callable[[float], None] = lambda latency_s: None
        self.now_ns = 0
        """Time of the last events, in ns since 1970."""
        self.on_batches: list[Callable[[EventBatch], None]] = []
        """Called with each batch, before the journal takes it."""
        self.on_kind: dict[int, Callable[[Event], None]] = {}
        """Called with each event of a kind that changes no order, in its turn."""
        self.on_changes: list[Callable[[list[Change]], None]] = []
        """Called with the changes of each batch."""
        self.meet_faults: MeetFaults | None = None
        """On a test exchange, it gets a client's command, its name, and a test for a copy. It may
        wait, raise ApiError, or return the `submit` for `send`."""
        self._loop = asyncio.get_running_loop()
        self._clock_s = system.current().monotonic
        self.cluster.trace.after_reports = self._loop.call_soon  # behind the waiting handlers
        self._requests: dict[tuple[str, str], Request] = {}
        self._unanswered: deque[Request] = deque()
        self._waiting: set[str] = set()
        """The sessions whose commands wait in the state machine (SessionWaits)."""
        self._in_log: dict[str, list[Request]] = {}
        """Their requests that are in the log, and are answered when the session continues."""
        self._delayed: dict[int, list[Request]] = {}
        """The delayed orders by their key, each with the requests that wait for its turn."""
        self._waits: deque[tuple[float, asyncio.Future[bool]]] = deque()
        self._outage = OutageMonitor()
        self._is_abandoned = False
        journal.on_doubt.append(self._on_doubt)

    @property
    def last_seq(self) -> int:
        """The last event that the gateway has seen."""
        return self.journal.last_seq

    @property
    def is_current(self) -> bool:
        """False if the gateway has lost the leader, or the leader does not answer."""
        unanswered = self._unanswered
        is_stuck = bool(unanswered) and self._clock_s() - unanswered[0].sent_s > DOUBT_S
        return not (self._outage.is_long or is_stuck)

    # --- called by the process ---

    def on_batch(self, batch: EventBatch) -> None:
        """Take events from the cluster, then answer the requests that they complete."""
        if self._is_abandoned:
            return
        for on_batch in self.on_batches:
            on_batch(batch)
        self.counters.batches += 1
        self.counters.events += len(batch.events)
        time_ns = self.now_ns = batch.time_ns or self.now_ns
        changes: list[Change] = []
        released: list[Request] = []
        requests = self._requests
        take = self.journal.take
        record: EventRecord | None
        for seq, event in batch.events:
            kind = event[0]
            if kind == _SESSION_WAITS:
                self._waiting.add(owner_of(event))
                continue
            if kind == _SESSION_CONTINUES:
                self._waiting.discard(owner_of(event))
                continue
            change = take(seq, time_ns, event)
            try:
                if change is not None:
                    changes.append(change)
                    if kind == DELAYED or self._delayed:
                        released += self._note_delay(kind, change)
                    record = change.report
                else:
                    if kind in self.on_kind:
                        self.on_kind[kind](event)
                    record = decode(event) if kind in _MAY_ANSWER else None
                if record is None:
                    continue
                session = record.owner
                request = requests.get((session, _name_of(record)))
                if request is None:
                    continue
                request.events.append((seq, record))
                if change is not None:
                    request.changes.append(change)
                    if request.command[0] == _CANCEL and request in self._in_log.get(session, ()):
                        self._in_log[session].remove(request)  # it has passed the others
                        self._unanswered.appendleft(request)
                elif request.on_event is not None:
                    request.on_event(seq, time_ns, record)
                elif kind == request.last_kind:
                    request.last_kind = 0
                    if request.answered_ns is not None:
                        self._complete(request)
            except Exception as error:
                self.journal.doubt(self.journal.orders.whose(event), seq, error)
        self.journal.passed(batch.last_event_seq)
        if changes:
            for listener in self.on_changes:
                listener(changes)
        for request in released:
            self._complete(request)
        if self._in_log:
            for session in [each for each in self._in_log if each not in self._waiting]:
                for request in self._in_log.pop(session):
                    self._note_answer(request)
        unanswered = self._unanswered
        while unanswered and unanswered[0].number <= batch.answered:
            request = unanswered.popleft()
            # A cancel may have passed the commands that wait.
            if request.key[0] in self._waiting and not (
                request.command[0] == _CANCEL and request.changes
            ):
                self._in_log.setdefault(request.key[0], []).append(request)
            else:
                self._note_answer(request)

    def _on_doubt(self, account: str) -> None:
        """The open requests of the account may lack an event, so their outcome is unknown."""
        for request in self.all_under_way(web_session(account)):
            request.end_waits(is_answered=False)

    def _on_invalid(self, number: int, problem: str) -> None:
        """A bug has made a command that the leader does not take, so it gets no event."""
        for request in self._unanswered:
            if request.number == number:
                request.last_kind = 0
                for _, waiter in self._waits:  # those of clients; the gateway's own are patient
                    if waiter in request.waiters and not waiter.done():
                        waiter.set_exception(ApiError(Code.FAILED))

    def _note_delay(self, kind: int, change: Change) -> list[Request]:
        """Return the requests whose wait ends with this change. Any event ends a delay."""
        if kind == DELAYED:
            self._delayed.setdefault(change.order.key, [])
            return []
        return self._delayed.pop(change.order.key, [])

    def _note_answer(self, request: Request) -> None:
        request.answered_ns = self.now_ns
        if request.arrived_s:  # without the wait of a delayed order, which is intended
            self.observe_latency_s(self._clock_s() - request.arrived_s)
        if self._delayed and request.changes and request.changes[-1].order.key in self._delayed:
            self._delayed[request.changes[-1].order.key].append(request)
        elif not request.last_kind:
            self._complete(request)

    def on_time(self) -> None:
        """End the waits that have lasted too long. To be called about ten times a second."""
        self._outage.tick(self.cluster.state)
        if self._outage.expires_orders:
            self.cluster.change_pending(expire_stale)
        waits, since_s = self._waits, self._clock_s() - PATIENCE_S
        while waits and (waits[0][1].done() or waits[0][0] <= since_s):
            _, waiter = waits.popleft()
            if not waiter.done():
                waiter.set_result(False)
        self.journal.on_time()

    @property
    def has_waits(self) -> bool:
        return bool(self._waits)

    def give_up(self) -> None:
        """End all waits as if they had lasted too long. For a gateway that stops."""
        while self._waits:
            _, waiter = self._waits.popleft()
            if not waiter.done():
                waiter.set_result(False)

    def abandon(self) -> None:
        """After a failure: write and answer nothing more."""
        self._is_abandoned = True
        self.journal.abandon()

    def _complete(self, request: Request) -> None:
        del self._requests[request.key]
        request.end_waits(is_answered=True)

    # --- commands ---

    def under_way(self, session: str, name: str) -> Request | None:
        """The request of this name that has no answer yet."""
        return self._requests.get((session, name))

    def all_under_way(self, session: str) -> Iterator[Request]:
        """The requests of a session that have no answer yet, the newest first."""
        return (each for each in reversed(self._requests.values()) if each.key[0] == session)

    def send(self, command: Command, name: str, submit: Submit | None = None) -> Request:
        """Put a command of a web session into the log. No request of this name may be under way.
        Raises NotSent."""
        key = (wire.session_of(command), name)
        assert key not in self._requests, f"{name} is under way already"
        waiting = self._in_log.get(key[0], ())
        if command[0] in _CANCELS and len(waiting) >= _WAITING_MAX:
            waiting = [each for each in waiting if each.command[0] in _CANCELS]
        if self._outage.is_long:
            raise NotSent
        if len(waiting) >= _WAITING_MAX:
            raise NotSent(_QUEUED)
        try:
            number = self.cluster.submit(command) if submit is None else submit(command)
        except (QueueFull, ClientRefused) as error:
            raise NotSent from error
        request = self._requests[key] = Request(command, key, number, self._clock_s())
        self._unanswered.append(request)
        if number >= self.cluster.trace.next_number:
            age_s = request.sent_s - ARRIVED_S.get(request.sent_s)
            self.cluster.trace.submitted(number, 1, age_s, TRANSPORT.get())
        return request

    def answer(self, request: Request, *, is_patient: bool = False) -> asyncio.Future[bool]:
        """True when a request that is under way has all its events. False after PATIENCE_S, unless
        the caller is patient."""
        waiter: asyncio.Future[bool] = self._loop.create_future()
        request.waiters.append(waiter)
        if not is_patient:
            self._waits.append((self._clock_s(), waiter))
        return waiter

    async def ask(
        self, command: Command, name: str, *, changes: bool = False
    ) -> list[tuple[int, EventRecord]]:
        """Send a command, and return the events with its name. Raises NotSent. Without an answer in
        time it raises Unanswered if the command `changes` something."""
        request = self.send(command, name)
        if await self.answer(request):
            return request.events
        if changes:
            raise Unanswered(
                name, "check at this gateway whether it has taken effect before you send it again"
            )
        cause = self._cause(request.key[0], "the exchange does not answer")
        detail = f"{cause}, and this request changes nothing: send it again"
        raise ApiError(Code.EXCHANGE_AWAY, detail, headers=_RETRY)

    async def catch_up(self, account: str) -> None:
        """Return when the gateway has seen every event that any gateway had seen before this call.
        Raises NotKnown without a majority."""
        name = new_name()
        query = QueryOrder(int(CommandKind.QUERY_ORDER), web_session(account), 0, name, "", 0)
        try:
            if self.is_current and await self.answer(self.send(query, name)):
                return
        except NotSent:
            pass
        cause = self._cause(query.session, "it cannot reach the exchange")
        raise NotKnown(
            f"this gateway has found nothing, but {cause} and its data may be out of date: "
            "ask again"
        )

    def _cause(self, session: str, otherwise: str) -> str:
        """Why a request of a session has no answer."""
        return _QUEUED if session in self._waiting and self.is_current else otherwise


def _name_of(event: EventRecord) -> str:
    """The name of the request that an event answers; "" if it answers none."""
    if isinstance(event, OrderFields):
        if not isinstance(event, _NAMED_APART):
            return event.cl_ord_id
        if isinstance(event, OrderReplaced):
            return name_in(event.memo) or event.cl_ord_id
        return event.request if isinstance(event, CancelPending) else event.request_id
    match event:
        case CancelRejected() | OrdersCanceled():
            return event.cl_ord_id
        case AllocationAnswered():
            return allocation_name(event.alloc_id)
        case FirmRequestAnswered():
            return event.change_id
    return str(getattr(event, "request_id", ""))  # the answers to all queries have this field
