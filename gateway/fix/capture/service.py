"""The open TradeCaptureReportRequests(AD) of a gateway.

    35=AD  deliver() -> AQ (accepted) -> _snapshot() -> AE ... -> AQ (completed) -> _follow() -> AE

The trades are read from the nodes with EventReaders, apart from the events that become
ExecutionReports. So they do not depend on the session's store, and orders pass none of this code.

A request has a cursor in each partition. Its snapshot moves the cursors to the end of the logs, and
its updates continue from there, so no trade is missed or repeated. Each snapshot has a reader of
its own and waits for its client. All subscriptions share one reader for each partition, because a
node accepts only a few readers of one name.

A report is stored like an answer of the gateway, without the number of its event. A spare therefore
gets it as a record. A request ends with its connection.
"""

from __future__ import annotations

import asyncio
from contextlib import aclosing
from datetime import UTC
from itertools import batched
from typing import Final, NamedTuple, cast

from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import EventReader, Position
from replicated_exchange.cluster.server import bugs
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.gateway.audience import Numbered, audience_of, events_by_reader
from replicated_exchange.gateway.fix.application.requests import (
    MAX_ID_LENGTH,
    OTHER,
    business_reject,
)
from replicated_exchange.gateway.fix.application.texts import Message
from replicated_exchange.gateway.fix.capture.messages import (
    OTHER_RESULT,
    SUCCESSFUL,
    TRADE_CAPTURE_REPORT,
    TRADE_KINDS,
    RequestStatus,
    Trade,
    report_body,
    request_ack,
)
from replicated_exchange.gateway.fix.capture.search import find_start
from replicated_exchange.gateway.fix.capture.selection import Refused, Selection, read_selection
from replicated_exchange.gateway.fix.client_session import ClientSession
from replicated_exchange.gateway.fix.drop_copy_accounts import is_in_scope
from replicated_exchange.gateway.fix.parts import Gateway
from replicated_exchange.gateway.fix.session_layer.session import Received
from replicated_exchange.oms.calendar import Calendar, TradeDateFacts
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.queries import catalog
from replicated_exchange.protocols.fix import FixMessage, format_utc_timestamp

_REQUEST, _REPORT_ACK = "AD", "AR"
CAPTURE_REQUESTS: Final = frozenset((_REQUEST, _REPORT_ACK))
MAX_OPEN_REQUESTS: Final = 8
"""Subscriptions and unfinished snapshots of one session."""
PIECE: Final = 50
"""Trades that are looked at in one turn of the loop."""
_SNAPSHOT_READERS: Final = 8
_BACKLOG_MAX: Final = 2_000
"""A snapshot pauses while so many messages wait for its client."""
_PAUSE_S: Final = 0.01
_REST_S: Final = 0.002
"""Between two pieces of a snapshot. An order takes several turns of the loop."""
_PATIENCE_S: Final = 5.0
_GATHER_S: Final = 0.01
_SUBSCRIBE, _UNSUBSCRIBE = "1", "2"  # SubscriptionRequestType(263)
_AGAIN: Final = "Send the request again, and skip the TradeReportIDs(571) that you have"
_BUG: Final = "The request has ended because of an internal error. Contact the exchange operator"

logger = system.logger(__name__)


class _Scope(NamedTuple):
    """The sessions whose trades a client may see, and the accounts; none: all."""

    owners: frozenset[str]
    accounts: frozenset[str]


class _Place:
    """A request in one partition. It has had the events up to number `cursor`."""

    def __init__(self, calendar: Calendar, period: range, cursor: int) -> None:
        self.calendar, self.period, self.cursor = calendar, period, cursor


class _Request:
    """`last` is the latest report of the snapshot, which waits until it is known whether another
    one follows. `count` includes it."""

    def __init__(
        self, session: ClientSession, message: FixMessage, selection: Selection, scope: _Scope
    ) -> None:
        self.session, self.message, self.selection, self.scope = session, message, selection, scope
        self.id = message.get(568) or ""
        self.places: dict[int, _Place] = {}
        self.snapshot: asyncio.Task[None] | None = None
        self.is_live = False
        """Whether it gets updates."""
        self.last: tuple[str, str] | None = None
        self.count = 0


class TradeCapture:
    """Answers the CAPTURE_REQUESTS of order sessions and drop copy sessions."""

    def __init__(self, entry: Gateway) -> None:
        self._entry = entry
        self._open: dict[ClientSession, dict[str, _Request]] = {}
        self._feeds: dict[int, asyncio.Task[None]] = {}
        self._level: set[int] = set()
        """The partitions whose feeds have reached the end of their logs."""
        self._readers = asyncio.Semaphore(_SNAPSHOT_READERS)
        self._turns: dict[ClientSession, asyncio.Lock] = {}
        """A session reads one snapshot at a time, so it cannot take all readers."""

    # ---- requests ----

    def deliver(self, session: ClientSession, received: Received, now_ns: int) -> None:
        """Start, end or refuse a request. The caller flushes."""
        message, seq, is_over_limit = received
        if message.msg_type == _REPORT_ACK or seq in session.store.answered:
            return
        answer: Message
        if is_over_limit:
            self._entry.counters.over_limit += 1
            answer = business_reject(message, seq, OTHER, session.fix.limit_text)
        elif (length := len(message.get(568) or "")) > MAX_ID_LENGTH:
            found = f"TradeRequestID(568) has {length} characters"
            text = f"{found}, at most {MAX_ID_LENGTH} are allowed"
            answer = business_reject(message, seq, OTHER, text)
        elif message.get(263) == _UNSUBSCRIBE:
            answer = self._unsubscribe(session, message)
        else:
            answer = self._start(session, message)
        self._entry.counters.answered_by_gateway += 1
        self._entry.send(session, *answer, format_utc_timestamp(now_ns), answered_seq=seq)

    def _unsubscribe(self, session: ClientSession, message: FixMessage) -> Message:
        request = self._open.get(session, {}).get(message.get(568) or "")
        if request is None:
            text = "TradeRequestID(568) matches no open request; a request ends with its connection"
            return request_ack(message, RequestStatus.REJECTED, OTHER_RESULT, text)
        self._remove(request)
        return request_ack(message, RequestStatus.COMPLETED)

    def _start(self, session: ClientSession, message: FixMessage) -> Message:
        requests = self._open.setdefault(session, {})
        selection = read_selection(message, session.dialect.dictionary, session.sender.isins)
        if message.get(568) in requests:
            text = "TradeRequestID(568) is in use by an open request; use another ID"
            selection = Refused(OTHER_RESULT, text)
        elif len(requests) >= MAX_OPEN_REQUESTS:
            advice = "wait for one, or end it with SubscriptionRequestType(263)=2"
            selection = Refused(OTHER_RESULT, f"{len(requests)} requests are open; {advice}")
        if isinstance(selection, Refused):
            return request_ack(message, RequestStatus.REJECTED, *selection)
        request = _Request(session, message, selection, self._scope_of(session))
        requests[request.id] = request
        request.snapshot = asyncio.create_task(self._snapshot(request))
        request.snapshot.add_done_callback(report_failure)
        return request_ack(message, RequestStatus.ACCEPTED)

    def _scope_of(self, session: ClientSession) -> _Scope:
        owners = self._entry.backend.owners(session.settings)
        return _Scope(frozenset(owners), frozenset(session.settings.copied_accounts))

    # ---- the end of requests ----

    def leave(self, session: ClientSession) -> None:
        """The connection of a session or its numbers have ended."""
        for request in list(self._open.get(session, {}).values()):
            self._remove(request)

    def close(self) -> None:
        for session in self._open:
            self.leave(session)

    def end_changed_scopes(self) -> None:
        """After a reload. A request would lack the earlier trades of sessions that were added."""
        for request in self._requests():
            if request.scope != self._scope_of(request.session):
                self._fail(request, f"The operator has changed the scope of this session. {_AGAIN}")

    def _requests(self) -> list[_Request]:
        return [request for each in self._open.values() for request in each.values()]

    def _remove(self, request: _Request) -> None:
        del self._open[request.session][request.id]
        if request.snapshot is not None:
            request.snapshot.cancel()
        if request.is_live:
            request.is_live = False
            self._restart_feeds(request)

    def _fail(self, request: _Request, text: str) -> None:
        self._remove(request)
        self._send_ack(request, RequestStatus.REJECTED, text)

    # ---- snapshots ----

    async def _snapshot(self, request: _Request) -> None:
        session = request.session
        count = 1 if self._entry.backend.has_one_log else self._entry.settings.partitions
        lacks: list[str] = []
        status = RequestStatus.COMPLETED
        async with self._turns.setdefault(session, asyncio.Lock()):
            for partition in range(1 if session.settings.is_tied else count):
                where = f" in partition {partition}" if count > 1 else ""
                try:
                    kept_from_ns = await self._read_partition(request, partition)
                except (ClientRefused, NoQuorum, Unreachable) as error:
                    logger.warning("%s lacks trades%s: %s", session.fix.peer, where, error)
                    lacks.append(f"The trades{where} cannot be read at present. {_AGAIN}")
                    status = RequestStatus.REJECTED
                except Exception as error:
                    bugs.contain(error, f"a snapshot of trades for {session.fix.peer} has ended")
                    lacks.append(_BUG)
                    status = RequestStatus.REJECTED
                else:
                    if kept_from_ns is not None:
                        lacks.append(
                            f"Trades{where} up to {format_utc_timestamp(kept_from_ns)} may be "
                            "missing, because they are no longer kept. See your statements"
                        )
        request.snapshot = None
        self._send_last(request, "912=Y\x01" if status is RequestStatus.COMPLETED else "")
        self._send_ack(request, status, ". ".join(lacks), request.count)
        if status is RequestStatus.COMPLETED and request.message.get(263) == _SUBSCRIBE:
            request.is_live = True
            self._restart_feeds(request)
        else:
            self._remove(request)

    async def _read_partition(self, request: _Request, partition: int) -> int | None:
        """Report the trades up to the present end of a log. Returns Start.kept_from_ns."""
        client = self._entry.backend.queue_of(partition * SHARD_NUMBERS)
        owners = sorted(request.scope.owners)
        reader = client.reader(owners=owners, kinds=TRADE_KINDS, patience_s=_PATIENCE_S)
        async with self._readers:
            _, facts = await catalog.CALENDAR.read(reader.ask)
            zone = self._entry.settings.market_zone or UTC
            calendar = Calendar(zone, TradeDateFacts(*facts).changes)
            now_ns = self._entry.clock_ns() + system.ahead_of_clients_ns()
            period = request.selection.period(calendar, now_ns)
            extent = await reader.extent()
            start = await find_start(reader, extent, period.start, now_ns)
        place = request.places[partition] = _Place(calendar, period, start.after)
        while place.cursor < extent.end.number:
            while self._must_wait(request.session):  # without a reader, which others may need
                await asyncio.tasks.sleep(_PAUSE_S)
            async with self._readers:
                await self._read_on(request, place, reader, extent.end)
        return start.kept_from_ns

    async def _read_on(
        self, request: _Request, place: _Place, reader: EventReader, end: Position
    ) -> None:
        """Continue a snapshot up to its end, or until its client has too much to read."""
        session, unflushed = request.session, 0
        async with aclosing(reader.batches(Position(number=place.cursor), end)) as batches:
            async for batch in batches:
                if batch.time_ns >= place.period.stop:
                    break
                for piece in batched(batch.events, PIECE, strict=False):
                    self._report(request, place, piece, batch.time_ns)
                    unflushed += len(piece)
                    if unflushed >= PIECE:
                        unflushed = 0
                        self._flush(session)
                        await asyncio.tasks.sleep(_PAUSE_S if self._must_wait(session) else _REST_S)
                        if self._must_wait(session):
                            return
        place.cursor = end.number

    def _must_wait(self, session: ClientSession) -> bool:
        """Whether the client, or the log that keeps messages for a spare, is behind."""
        most = min(_BACKLOG_MAX, self._entry.settings.max_backlog_messages // 2)
        recorder = self._entry.recorder
        return session.fix.backlog >= most or (recorder is not None and recorder.is_full(session))

    # ---- updates ----

    def _subscriptions(self, partition: int) -> list[_Request]:
        return [each for each in self._requests() if each.is_live and partition in each.places]

    def _restart_feeds(self, changed: _Request) -> None:
        """A subscription has started or ended, so its partitions need readers of other sessions.
        A feed that catches up does so first, or one client's requests could hold up all updates."""
        for partition in changed.places:
            is_needed = bool(self._subscriptions(partition))
            if partition in self._feeds and (partition in self._level or not is_needed):
                self._feeds.pop(partition).cancel()
                self._level.discard(partition)
            if is_needed and partition not in self._feeds:
                feed = self._feeds[partition] = asyncio.create_task(self._feed(partition))
                feed.add_done_callback(report_failure)

    async def _feed(self, partition: int) -> None:
        """Report new trades until canceled. The reader waits for as long as an outage lasts."""
        try:
            while requests := self._subscriptions(partition):
                owners = sorted({owner for each in requests for owner in each.scope.owners})
                client = self._entry.backend.queue_of(partition * SHARD_NUMBERS)
                reader = client.reader(owners=owners, kinds=TRADE_KINDS, gather_s=_GATHER_S)
                await self._follow(partition, requests, reader, (await reader.extent()).end)
                if requests == self._subscriptions(partition):
                    self._level.add(partition)
                    await self._follow(partition, requests, reader, None)
            return
        except ClientRefused as refused:
            logger.warning("the subscriptions to trades have ended: %s", refused)
            text = f"The subscription has ended, because its next trades cannot be read. {_AGAIN}"
        except Exception as error:
            bugs.contain(error, "the subscriptions to trades have ended")
            text = _BUG
        for request in self._subscriptions(partition):
            self._fail(request, text)

    async def _follow(
        self, partition: int, requests: list[_Request], reader: EventReader, end: Position | None
    ) -> None:
        audience = audience_of((each, each.scope.owners) for each in requests)
        places = {each: each.places[partition] for each in requests}
        after = min(place.cursor for place in places.values())
        taken = 0
        async with aclosing(reader.batches(Position(number=after), end)) as batches:
            async for batch in batches:
                for piece in batched(batch.events, PIECE, strict=False):
                    for request, events in events_by_reader(piece, audience).items():
                        if request.is_live:
                            self._report(request, places[request], events, batch.time_ns)
                            self._flush(request.session)
                        taken += len(events)
                        if taken >= PIECE:
                            taken = 0
                            await asyncio.tasks.sleep(0)
                for place in places.values():
                    place.cursor = max(place.cursor, batch.position.number)

    # ---- messages ----

    def _report(self, request: _Request, place: _Place, events: Numbered, time_ns: int) -> None:
        """Report the selected trades among the events of one log entry, each only once."""
        session = request.session
        for event_seq, event in events:
            if event_seq <= place.cursor:
                continue
            place.cursor = event_seq
            if time_ns not in place.period or not is_in_scope(event, request.scope.accounts):
                continue
            trade = cast("Trade", decode(event))
            if not request.selection.has(trade, event_seq):
                continue
            is_copy = trade.owner != session.settings.comp_id
            head = f"115={trade.owner}\x01" if is_copy else ""
            head += f"568={request.id}\x01"
            date = place.calendar.date_of(time_ns)
            body = report_body(trade, event_seq, time_ns, date, session.dialect)
            if request.is_live:
                self._send(session, (TRADE_CAPTURE_REPORT, f"{head}325=Y\x01{body}"))
            else:
                self._send_last(request, "")
                request.last = head, body
                request.count += 1

    def _send_last(self, request: _Request, mark: str) -> None:
        if request.last is not None:
            (head, body), request.last = request.last, None
            self._send(request.session, (TRADE_CAPTURE_REPORT, f"{head}{mark}{body}"))

    def _send_ack(
        self, request: _Request, status: RequestStatus, text: str, count: int | None = None
    ) -> None:
        result = OTHER_RESULT if text else SUCCESSFUL
        self._send(request.session, request_ack(request.message, status, result, text, count))
        self._flush(request.session)

    def _send(self, session: ClientSession, message: Message) -> None:
        self._entry.send(session, *message, format_utc_timestamp(self._entry.clock_ns()))

    def _flush(self, session: ClientSession) -> None:
        self._entry.flush(session, self._entry.clock_ns())
