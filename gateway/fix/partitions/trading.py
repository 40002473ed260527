"""The backend of trading sessions that reach all partitions.

Exactly once, in: each partition remembers only its own highest MsgSeqNum. After a crash the gateway
requests all messages after the store's `received_through`, and skips one if the number of its
partition covers it. If 7 and 9 have reached home and 8 has not reached partition 1, the client
resends 7 to 9, and only 8 is submitted. While partition 1 is down, 8 is parked, because it may be
in that log. A new request for it is rejected, and those for other partitions pass both.

A Logon is answered when all available partitions have opened the session. The others open it when
they are back.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from functools import cached_property
from itertools import count
from operator import attrgetter
from typing import Final, cast, final

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server import bugs
from replicated_exchange.cluster.server.tasks import Tasks
from replicated_exchange.gateway.audience import Numbered
from replicated_exchange.gateway.fix.application import baskets
from replicated_exchange.gateway.fix.application.allocations import Rejection, rejected
from replicated_exchange.gateway.fix.application.open_requests import MAX_LISTINGS
from replicated_exchange.gateway.fix.application.reports import ORDER_REPORTS
from replicated_exchange.gateway.fix.application.requests import (
    NOT_AVAILABLE,
    OTHER,
    Answer,
    business_reject,
)
from replicated_exchange.gateway.fix.application.terms import OTHER_REASON, Refusal
from replicated_exchange.gateway.fix.application.texts import Facts, Message, reject_text
from replicated_exchange.gateway.fix.client_session import (
    ClientSession,
    TimedEvent,
    Times,
    Unanswered,
)
from replicated_exchange.gateway.fix.connection import Connection
from replicated_exchange.gateway.fix.inbox import Inbox
from replicated_exchange.gateway.fix.logons import NOT_REACHED
from replicated_exchange.gateway.fix.order_entry import NOT_ENTERED, OrderEntry
from replicated_exchange.gateway.fix.partitions import duplicates
from replicated_exchange.gateway.fix.partitions.joins import (
    JOINS,
    Books,
    Join,
    Query,
    key_of,
    unavailable,
)
from replicated_exchange.gateway.fix.partitions.links import Link, Links
from replicated_exchange.gateway.fix.partitions.merging import Merger
from replicated_exchange.gateway.fix.partitions.routing import INDIVISIBLE, partitions_of
from replicated_exchange.gateway.fix.partitions.session import (
    Leg,
    PartitionedSession,
    Request,
    note_numbers,
)
from replicated_exchange.gateway.fix.partitions.used_ids import ids_of
from replicated_exchange.gateway.fix.parts import Backend
from replicated_exchange.gateway.fix.session_layer.session import LOGOUT, Received, SessionState
from replicated_exchange.gateway.fix.session_layer.store import SessionStore
from replicated_exchange.gateway.fix.trading import Destination, Trading
from replicated_exchange.gateway.outage import expire_stale
from replicated_exchange.gateway.session_facts import FixSessionFacts
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    HOME,
    CloseSession,
    Command,
    CommandKind,
    FullOpenSession,
    OpenSession,
    QueryBook,
)
from replicated_exchange.oms.events import (
    Event,
    EventKind,
    SessionClosed,
    SessionOpened,
    SessionRefused,
    SessionRestored,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.protocols.fix import (
    NS_PER_SECOND,
    FixMessage,
    Frames,
    format_utc_timestamp,
)

_OF_THE_SESSION: Final = frozenset(
    (EventKind.SESSION_OPENED, EventKind.SESSION_REFUSED, EventKind.SESSION_CLOSED)
)
_OF_THE_DAY: Final = frozenset((EventKind.TRADING_DAY_ENDED, EventKind.TRADING_DAY_STARTED))
_QUICK_REFUSALS: Final = 10
"""A further partition learns of a new session within so many ticks. Afterwards it counts as down,
and is asked every _RETRY_NS."""
_RETRY_NS: Final = 2 * NS_PER_SECOND
_WAITS: Final = attrgetter("waits")
_UNCLAIMED_MAX: Final = 1_000
_NOT_JOINED: Final = (
    "The request was carried out, but its answer is missing because of an internal error. "
    "Contact the exchange operator"
)


@final
class PartitionedTrading(Backend):
    """The FIX sessions of home's gateway. One that is tied to home has only that leg.

    This class decides where and when a request goes. Trading translates requests and events.
    """

    session_class = PartitionedSession
    has_one_log = False
    _entry: OrderEntry

    def __init__(self, entry: OrderEntry) -> None:
        super().__init__(entry)
        self._trading = Trading(entry)
        self.merger = Merger(entry, self, self)
        self.links = self.merger.links
        self._busy: list[dict[ClientSession, None]] = [{} for _ in self.links]
        """By partition, the sessions with unanswered commands."""
        self._tokens = map(f"{system.chance().getrandbits(48)}-{{}}".format, count())
        self._tasks = Tasks()
        self._duplicates = duplicates.Duplicates(self.links, self._tasks)

    @cached_property
    def _all(self) -> Links:
        return cast(Links, self._entry.queue)

    def queue_of(self, event_seq: int) -> ClusterClient:
        return self.links[event_seq // SHARD_NUMBERS].client

    def adopt(self, store: SessionStore) -> None:
        """Home has the numbers of a store from before the partitions. A lost store leaves the
        numbers of all partitions as they are."""
        if store.marks:
            return
        self.merger.mark(store)
        if not store.numbering.reset_pending:
            is_new = not (store.received_through or store.resets)
            for number in range(self._entry.settings.partitions if is_new else 1):
                note_numbers(store, number, 0)
        store.flush()

    @property
    def common_sessions(self) -> list[PartitionedSession]:
        return cast(list[PartitionedSession], list(self._entry.sessions.values()))

    @property
    def queue_capacity(self) -> int:
        """Also room for the pages of joined lists, and for a cancel on disconnect."""
        return self._trading.queue_capacity + (MAX_LISTINGS + 2) * len(self._entry.sessions)

    def _submit(self, session: PartitionedSession, leg: Leg, command: Command) -> int:
        self._busy[leg.number][session] = None
        return self.links[leg.number].client.submit(command)

    # ---- messages of clients ----

    def _room(self, leg: Leg) -> int:
        return self.room_for(leg, self.links[leg.number].client)

    def is_read_ahead(self, session: ClientSession) -> bool:
        most, legs = (
            self._entry.settings.max_pending_per_session,
            cast(PartitionedSession, session).legs,
        )
        return any(leg.unanswered.count >= most and not leg.is_down for leg in legs)

    def is_too_many(self, session: ClientSession, message: FixMessage) -> bool:
        joins = cast(PartitionedSession, session).joins
        return len(joins) >= MAX_LISTINGS or self._trading.is_too_many(session, message)

    def is_full(self, session: ClientSession | None = None) -> bool:
        """Whether the next message of a session must wait. A rejected one takes memory for as long
        as an earlier one is unanswered."""
        if not isinstance(session, PartitionedSession):
            return False
        settings = self._entry.settings
        return any(
            len(leg.parked) >= settings.max_pending
            or len(session.store.answered) >= settings.max_backlog_messages
            if leg.is_down
            else self._room(leg) <= len(leg.parked)
            for leg in session.wanted
        )

    def take_frequent(self, connection: Connection, inbox: Inbox) -> bool:
        fix, frames, received_ns = connection.session, inbox[0], inbox.received_ns
        if fix is None or not isinstance(frames, Frames) or connection.closing_since_ns:
            return False
        session = cast(PartitionedSession, self._entry.sessions[fix.peer])
        # A leg without room stops the core, and _offer() then parks or rejects the request.
        rooms = [
            self._room(leg) if leg.is_open and not (leg.is_down or leg.parked) else 0
            for leg in session.legs
        ]
        now_ns = self._entry.clock_ns() if connection.is_reading_paused else received_ns
        placement = self._all.placement.partitions
        total, routed = session.receive_routed(frames, placement, rooms, now_ns, received_ns)
        if not total:
            return False
        for leg, (size, first_seq, commands) in zip(session.legs, routed, strict=True):
            if size:
                client = self.links[leg.number].client
                number = client.submit_packed(commands, size)
                if number >= client.trace.next_number:
                    self._entry.trace(client, number, size, received_ns, connection)
                # The true MsgSeqNums may be higher. A crash then only requests more messages.
                leg.unanswered.add(size, number, first_seq + size - 1, received_ns)
                self._busy[leg.number][session] = None
        self._entry.counters.commands += total
        self._entry.counters.compiled_in += total
        if frames.start == frames.stop:
            inbox.popleft()
        return not inbox

    def _legs_of(self, session: PartitionedSession, message: FixMessage) -> tuple[Leg, ...]:
        legs = session.legs
        chosen = partitions_of(message, self._all.partition_of, len(legs), session.sender.isins)
        return tuple(legs[number] for number in chosen)

    def admits(self, session: ClientSession, message: FixMessage) -> bool:
        """A Logout waits for the answers of the partitions that are available."""
        assert isinstance(session, PartitionedSession), "session_class has made it"
        if session.fix.state is not SessionState.ACTIVE:
            return True
        if session.unchecked:
            return False
        # is_full() asks only these partitions, so a full one holds up no request for another.
        session.wanted = self._legs_of(session, message)
        return message.msg_type != LOGOUT or not (
            session.joins
            or any(e.unanswered.count or e.parked for e in session.legs if not e.is_down)
        )

    def deliver(
        self, session: ClientSession, received: Received, now_ns: int, received_ns: int
    ) -> None:
        assert isinstance(session, PartitionedSession), "session_class has made it"
        message, seq, is_over_limit = received
        if seq in session.store.answered or any(join.seq == seq for join in session.joins):
            return
        parts = [received]
        is_list = message.msg_type == baskets.NEW_ORDER_LIST
        if is_list and baskets.is_basket(message) and not is_over_limit:
            parts = self._trading.open_basket(session, received, format_utc_timestamp(now_ns))
        for part in parts:
            request = Request(part, received_ns)
            if session.unchecked or not self._start(session, request, now_ns):
                session.unchecked.append(request)

    def _start(self, session: PartitionedSession, request: Request, now_ns: int) -> bool:
        """Returns False if the request must be held, because it may be a duplicate."""
        message, _, is_over_limit = request.received
        legs = self._legs_of(session, message)
        # Such a message becomes no command, so it needs no destination.
        if is_over_limit or not legs:
            self._trading.deliver(session, request.received, now_ns, request.received_ns)
        elif duplicates.suspects(session, legs, message):
            self._tasks.spawn(self._start_held(session, legs, request))
            return False
        else:
            self._route(session, legs, request, None, now_ns)
        return True

    async def _start_held(
        self, session: PartitionedSession, legs: Sequence[Leg], request: Request
    ) -> None:
        holder = await self._duplicates.holder(session, legs, request.received.message)
        held, now_ns = session.unchecked, self._entry.clock_ns()
        if self._entry.is_abandoned or not held or held[0] is not request:
            return
        try:
            self._route(session, legs, request, holder, now_ns)
            while held and held[0] is request:  # an answer may end the connection, which drops all
                held.popleft()
                if held and not self._start(session, request := held[0], now_ns):
                    break
        except Exception as error:  # as in Connection.drain(), a bug ends only this connection
            if session.connection is None:
                raise
            self._entry.connection_failed(session.connection, error)
        self._entry.flush(session, now_ns)
        self._entry.resume_stalled()

    def _route(
        self,
        session: PartitionedSession,
        legs: Sequence[Leg],
        request: Request,
        holder: Leg | None,
        now_ns: int,
    ) -> None:
        """Pass a request on. With `holder`, the partition that has its ID, it is to be rejected."""
        (message, seq, _), is_joined = request.received, len(legs) > 1
        noted = legs
        if holder is not None and message.msg_type in ("F", "G"):
            received = request.received._replace(message=duplicates.without_side(message))
            request, noted = request._replace(received=received), [holder]
        # A resent mass cancel has used its ID itself, and may not have reached all partitions.
        elif holder is not None and not (is_joined and (holder.is_down or seq < session.logon_seq)):
            request, legs, noted = request._replace(is_diverted=True), [holder], [holder]
        for leg in noted if len(session.legs) > 1 else ():
            if not leg.is_down or seq < session.logon_seq:
                leg.ids.add(ids_of(message))
        if is_joined:
            self._divide(session, legs, request, now_ns)
        else:
            self._offer(session, legs[0], request, now_ns)

    def _divide(
        self, session: PartitionedSession, legs: Sequence[Leg], request: Request, now_ns: int
    ) -> None:
        """Start a request that concerns several partitions, or refuse it."""
        (message, seq, _), now = request.received, format_utc_timestamp(now_ns)
        outcome = _refusal(session, message, seq, now) or self._trading.translate_or_reject(
            session, message, seq, now
        )
        if isinstance(outcome, Answer):
            self._entry.answer(session, outcome, seq, now)
            return
        commands = {leg.number: outcome for leg in legs}
        if message.msg_type == "V":
            places = [self._all.partition_of(QueryBook(*each).symbol) for each in outcome]
            places = [number if number in commands else HOME for number in places]
            placed = list(zip(places, outcome, strict=True))
            commands = {n: tuple(each for at, each in placed if at == n) for n in commands}
        join = JOINS[message.msg_type](session, message, seq, commands)
        if isinstance(join, Query):
            join.name(next(self._tokens))
        session.joins.append(join)
        for leg in legs:
            self._offer(session, leg, request._replace(join=join), now_ns)

    def _offer(self, session: PartitionedSession, leg: Leg, request: Request, now_ns: int) -> None:
        """Carry out a request, park it or reject it."""
        (message, seq, _), join = request.received, request.join
        # A message from before the Logon may be in the partition's log. A rejection could then be
        # false, so the message waits for the partition.
        may_be_there = seq < session.logon_seq and (
            leg.covered is None or seq <= leg.covered or type(message) is baskets.BasketOrder
        )
        if leg.is_down and join is not None:
            join.give_up(leg.number)
            self._go_on(session, join, now_ns)
        elif leg.is_down and not may_be_there and isinstance(message, baskets.BasketOrder):
            now, why = format_utc_timestamp(now_ns), unavailable([leg.number])
            answer = baskets.not_entered(message, seq, now, session.sender, why)
            self._trading.answer_in_basket(session, message, answer, now)
        elif leg.is_down and not may_be_there:
            text = f"{unavailable([leg.number])}; the request was not entered. Send it again later"
            answer = business_reject(message, seq, NOT_AVAILABLE, text)
            self._entry.answer(session, answer, seq, format_utc_timestamp(now_ns))
        elif leg.parked or leg.is_down or not leg.is_open:
            # Behind parked requests it waits too, so that a partition gets them in their order.
            leg.parked.append(request)
        else:
            self._carry_out(session, leg, request, now_ns)

    def _carry_out(
        self, session: PartitionedSession, leg: Leg, request: Request, now_ns: int
    ) -> None:
        seq, join = request.received.seq, request.join
        # The client resends everything behind the first unanswered message. The partition's highest
        # MsgSeqNum shows which of these it has already. A diverted one may have taken another route
        # before the crash, and a second rejection is better than no answer.
        is_covered = seq < session.logon_seq and seq <= (leg.covered or 0)
        is_covered &= not request.is_diverted
        if join is None and not is_covered:
            to = Destination(self.links[leg.number].client, leg.unanswered, self._busy[leg.number])
            received, received_ns = request.received, request.received_ns
            if type(received.message) is baskets.BasketOrder:
                now = format_utc_timestamp(now_ns)
                self._trading.deliver_of_basket(session, received, now, received_ns, to)
            else:
                self._trading.deliver(session, received, now_ns, received_ns, to)
        elif join is not None and is_covered and join.runs_once:
            # The partition has done its share for an earlier process. Its answer has arrived
            # already, or follows if the command still waits in the state machine.
            if isinstance(join, Books):
                join.forget(leg.number)
            del join.commands[leg.number]
            if (answer := leg.unclaimed.pop(join.key, None)) is not None:
                join.take(leg.number, answer)
            elif leg.waits:
                join.numbers[leg.number], self._busy[leg.number][session] = 0, None
            self._go_on(session, join, now_ns)
        elif join is not None:
            # The share is new, or it is a query, which may run twice.
            commands = tuple(join.commands.pop(leg.number))
            if isinstance(join, Books):
                session.listings.begin("V", commands)
            for command in commands:
                join.numbers[leg.number] = number = self._submit(session, leg, command)
                leg.unanswered.add(1, number, seq, request.received_ns)
            self._entry.counters.commands += len(commands)

    def _release_parked(self, session: PartitionedSession, leg: Leg, now_ns: int) -> None:
        while leg.parked and leg.is_open and not leg.is_down and self._room(leg) > 0:
            self._carry_out(session, leg, leg.parked.popleft(), now_ns)

    def _go_on(self, session: PartitionedSession, join: Join, now_ns: int) -> None:
        """Send what a joined request has to say now. Its last message marks it as answered."""
        now = format_utc_timestamp(now_ns)
        if not join.is_complete:
            self._send_all(session, join.due(), now)
            return
        session.joins.remove(join)
        try:
            messages = join.finish(now)
        except Exception as error:
            bugs.report(error, f"message {join.seq} of {session.fix.peer} lacks its answer")
            messages = [business_reject(join.message, join.seq, OTHER, _NOT_JOINED)]
        self._send_all(session, messages[:-1], now)
        for last in messages[-1:]:
            self._entry.send(session, *last, now, answered_seq=join.seq)

    def _send_all(self, session: PartitionedSession, messages: list[Message], now: str) -> None:
        for message in messages:
            self._entry.send(session, *message, now)

    def _give_up(self, session: PartitionedSession, leg: Leg, now_ns: int) -> None:
        """Let the joined requests end without a partition."""
        for join in list(session.joins):
            join.give_up(leg.number)
            self._go_on(session, join, now_ns)
        for _ in range(len(leg.parked)):
            if (request := leg.parked.popleft()).join is None:
                leg.parked.append(request)

    # ---- events ----

    def take_events(
        self, link: Link, session: ClientSession, events: Numbered, time_ns: int, now_ns: int
    ) -> None:
        """Process the events of one session in a batch of one partition."""
        assert isinstance(session, PartitionedSession), "session_class has made it"
        legs, leg = session.legs, session.legs[link.number]
        place, count, times, has_waited = 0, len(events), None, leg.waits
        while place < count:
            # A report may overtake a joined answer, whose messages must then be sent before it.
            if not session.joins:
                place = self.merger.report_frequent(link, session, events, place, time_ns, now_ns)
                if place == count:
                    break
            event_seq, event = events[place]
            if event[0] == EventKind.SESSION_WAITS:
                leg.waits = True
            elif event[0] == EventKind.SESSION_CONTINUES:
                leg.waits = leg.logon_has_passed = False
            elif event[0] == EventKind.LOGON_PASSED:
                leg.logon_has_passed = True
            else:
                times = times or self._entry.times(time_ns, now_ns)
                self._entry.front.on_event(session, event_seq, event, times)
            place += 1
        if has_waited and not leg.waits:
            self._entry.read_ahead.end(leg)
        session.waits = any(map(_WAITS, legs))

    def on_event(
        self, session: ClientSession, seq: int, event: Event, times: Times, is_past: bool = False
    ) -> None:
        assert isinstance(session, PartitionedSession), "session_class has made it"
        kind, leg = event[0], session.legs[seq // SHARD_NUMBERS]
        if kind in _OF_THE_SESSION:
            change = decode(event)
            assert isinstance(change, SessionOpened | SessionRefused | SessionClosed), f"{change}"
            if change.gateway_id == self._entry.settings.gateway_id:
                if kind == EventKind.SESSION_CLOSED:  # the next tick opens it again
                    leg.verdict, leg.is_open = None, False
                elif leg.opening:
                    leg.verdict = TimedEvent(seq, event, "")
        elif len(session.legs) > 1 and (key := key_of(event)) is not None:
            self._on_part(session, leg, key, TimedEvent(seq, event, times.transact))
        elif kind != EventKind.SESSION_REMOVED or leg.covered is not None:
            if kind == EventKind.SESSION_RESTORED:
                session.doubt_numbers(leg, wire.read(SessionRestored, event))
                leg.ids.renew()
                leg.ids.is_read = False
            elif kind in _OF_THE_DAY:
                duplicates.follow_day(session, leg, kind)
            elif kind == EventKind.CANCEL_REJECTED:
                event = duplicates.with_true_reason(session, leg, event)
            for join in session.joins if kind in ORDER_REPORTS else ():
                self._send_all(session, join.due(is_overtaken=True), times.sending)
            is_new = seq > session.store.last_event_of(seq)  # else it was stored before a crash
            if is_new and not self.merger.absorbs(session, seq, event, times):
                self._trading.on_event(session, seq, event, times, is_past)

    def _on_part(
        self, session: PartitionedSession, leg: Leg, key: Hashable, answer: TimedEvent
    ) -> None:
        """Take a partition's answer to a joined request."""
        for join in session.joins:
            if join.key == key and leg.number in join.numbers:
                if (next_page := join.take(leg.number, answer)) is not None:
                    join.numbers[leg.number] = self._submit(session, leg, next_page)
                self._go_on(session, join, self._entry.clock_ns())
                return
        if not isinstance(key, str):  # a query is asked again
            leg.unclaimed[key] = answer
            if len(leg.unclaimed) > _UNCLAIMED_MAX:
                del leg.unclaimed[next(iter(leg.unclaimed))]

    def take_invalid(self, link: Link, number: int, problem: str) -> None:
        """A leg knows only the lowest MsgSeqNum that a command can have, so a Reject(3) might name
        another request."""
        for session in self._busy[link.number]:
            if seq := cast(PartitionedSession, session).legs[link.number].unanswered.seq_of(number):
                headline = f"A request from MsgSeqNum(34) {seq} on stays unanswered"
                self._entry.send_news(session, headline, NOT_ENTERED, self._entry.clock_ns())

    def stored_through(self, link: Link) -> int:
        """The event up to which a crash needs none again. A request that runs only once cannot be
        repeated, so its answers must be read again until they are joined."""
        held = (
            answer.event_seq - 1
            for session in self.common_sessions
            for join in session.joins
            if join.runs_once
            for answer in join.answers.get(link.number, ())
        )
        return min(held, default=link.last_event_seq)

    def take_answers(self, link: Link, answered: int, now_ns: int) -> list[ClientSession]:
        """A partition has applied all commands up to a number. Returns the sessions to flush."""
        busy = self._busy[link.number]
        for session in (touched := list(busy)):
            assert isinstance(session, PartitionedSession), "session_class has made it"
            leg = session.legs[link.number]
            if leg.waits:
                # Commands that wait in the state machine are not answered. Only a Logon passes
                # them.
                if leg.logon_has_passed and leg.opening is not None and leg.opening <= answered:
                    self._on_verdict(session, leg, now_ns)
                continue
            if received_ns := leg.unanswered.answer(answered):
                self._entry.observe_latency_s((now_ns - received_ns) / NS_PER_SECOND)
            for join in list(session.joins):
                if join.numbers.get(leg.number, answered + 1) <= answered:
                    if join.numbers[leg.number]:
                        join.on_applied(leg.number)
                    else:  # its answer may have gone to the earlier process
                        del join.numbers[leg.number]
                    self._go_on(session, join, now_ns)
            if leg.canceling is not None and leg.canceling <= answered:
                leg.canceling = None
                session.set_owes_cancel(leg, owes=False)
            if leg.opening is not None and leg.opening <= answered:
                self._on_verdict(session, leg, now_ns)
            if leg.parked:
                self._release_parked(session, leg, now_ns)
            if not (leg.unanswered.count or leg.opening or leg.canceling or session.joins):
                del busy[session]
        return touched

    # ---- opening and closing ----

    def open(self, session: ClientSession, *, is_reset: bool, now_ns: int) -> None:
        assert isinstance(session, PartitionedSession), "session_class has made it"
        assert session.fix.logon is not None, f"{session.fix.peer} is opening without a Logon"
        self._leave(session, now_ns)  # a Logon may reset the numbers of a running session
        session.logon_seq, session.is_opening = int(session.fix.logon.get(34) or 0), True
        session.opening_since_ns, session.is_open_in_cluster = now_ns, True
        self._duplicates.refresh(session)
        for leg in session.legs:
            self._open_leg(session, leg, is_reset=is_reset)
        self._decide_logon(session, now_ns)

    def _open_leg(self, session: PartitionedSession, leg: Leg, *, is_reset: bool = False) -> None:
        """Submit OpenSession, unless the partition cannot take it now."""
        link, name = self.links[leg.number], session.settings.comp_id
        is_full = link.client.pending >= self._entry.settings.max_pending
        if link.is_down or is_full or name not in link.owners:
            return
        leg.is_reset = is_reset or session.needs_reset(leg)
        command = FullOpenSession(
            int(CommandKind.OPEN_SESSION),
            name,
            self._entry.settings.gateway_id,
            session.cancels_on_disconnect,
            reset=leg.is_reset,
            address=session.connection.peer if session.connection else "",
        )
        leg.opening = self._submit(session, leg, command)
        leg.verdict, leg.may_be_open, leg.logon_has_passed = None, True, False

    def _on_verdict(self, session: PartitionedSession, leg: Leg, now_ns: int) -> None:
        """A partition has applied the OpenSession."""
        leg.opening = None
        if leg.verdict is None or leg.verdict.event[0] != EventKind.SESSION_OPENED:
            leg.refusals += 1
            leg.retry_ns = now_ns + _RETRY_NS * (leg.refusals >= _QUICK_REFUSALS)
        elif not session.is_opening:
            self._start_leg(session, leg)
        if session.is_opening:
            connection = session.connection
            self._decide_logon(session, now_ns)
            if connection is not None and not session.is_opening:
                connection.drain()

    def _start_leg(self, session: PartitionedSession, leg: Leg) -> None:
        """Let requests go to a partition that has opened the session, if it has its numbers."""
        assert leg.verdict is not None, "the caller has checked it"
        highest = wire.read(SessionOpened, leg.verdict.event).last_msg_seq_num
        if leg.covered is None and highest >= session.logon_seq and not leg.is_reset:
            session.doubt_numbers(leg)  # this Logon would have been too low
        if session.needs_reset(leg):
            if not leg.is_reset:
                self._open_leg(session, leg)
                return
            note_numbers(session.store, leg.number, leg.verdict.event_seq)
        if leg.number == HOME and session.store.numbering.reset_pending:
            session.store.append_numbering(session.store.numbering._replace(reset_pending=False))
        session.set_owes_cancel(leg, owes=False)
        # The marks must be in the file before a request follows. Otherwise a crash would reset the
        # partition's number again, and the request would run twice.
        session.store.flush()
        leg.is_open, leg.refusals = True, 0
        leg.covered = highest if leg.covered is None else leg.covered

    def _decide_logon(self, session: PartitionedSession, now_ns: int) -> None:
        """Answer the Logon, unless a partition that is available has yet to answer."""
        if any(leg.opening and not self.links[leg.number].is_down for leg in session.legs):
            return
        session.is_opening, fix = False, session.fix
        answers = {e: e.verdict.event for e in session.legs if e.verdict and not e.opening}
        opened = {e: each for e, each in answers.items() if each[0] == EventKind.SESSION_OPENED}
        refused = [each for leg, each in answers.items() if leg not in opened]
        highest = max((SessionOpened(*e).last_msg_seq_num for e in opened.values()), default=0)
        self._entry.flush(session, now_ns)  # messages that are numbered before the Logon's answer
        # A further partition may not know a new session yet, so its refusal counts only if no
        # partition has opened the session.
        if refused and (not opened or session.legs[HOME] in answers.keys() - opened):
            text = reject_text(SessionRefused(*refused[0]).reason, Facts(fix.peer))
            self._entry.act(session, fix.logout(text, now_ns), now_ns)
        elif not opened:
            self._entry.act(session, fix.turn_away(NOT_REACHED), now_ns)
        elif 0 < session.logon_seq <= highest:
            found = f"expecting {max(highest + 1, fix.next_in)} but received {session.logon_seq}"
            self._entry.act(session, fix.logout(f"MsgSeqNum(34) too low, {found}", now_ns), now_ns)
        else:
            # The number 0 makes the session request all messages behind the store's own mark: one
            # partition's highest number says nothing about the others.
            event = SessionOpened(int(EventKind.SESSION_OPENED), fix.peer, "", 0)
            self._entry.logons.accept(
                session, TimedEvent(self._entry.last_event_seq, event, ""), now_ns
            )
        for leg in session.legs if fix.state is SessionState.ACTIVE else ():
            if leg in opened:
                self._start_leg(session, leg)
            elif session.cancels_on_disconnect:
                session.set_owes_cancel(leg, owes=True)
            if leg.is_down:
                self._send_outage_news(session, leg, now_ns)
        self._entry.flush(session, now_ns)

    def _leave(self, session: PartitionedSession, now_ns: int) -> None:
        """Drop the requests that wait. As after a crash, the next Logon requests them again."""
        session.is_opening = False
        if session.unchecked:
            session.fix.next_in = min(session.fix.next_in, session.unchecked[0].received.seq)
            session.unchecked.clear()
        for leg in session.legs:
            while leg.parked:
                (_, seq, _), _, join, _ = leg.parked.popleft()
                if join is None:
                    session.fix.next_in = min(session.fix.next_in, seq)
                else:
                    join.give_up(leg.number)
                    self._go_on(session, join, now_ns)
            leg.leave()

    def leave(self, session: ClientSession) -> None:
        self._leave(cast(PartitionedSession, session), self._entry.clock_ns())

    def close_in_cluster(self, session: ClientSession) -> None:
        assert isinstance(session, PartitionedSession), "session_class has made it"
        session.is_open_in_cluster = False
        for leg in session.legs:
            self._close_leg(session, leg)

    def _close_leg(self, session: PartitionedSession, leg: Leg) -> None:
        """The commands wait for a partition that is away. If the connection has asked for cancel on
        disconnect without reaching it, the session is opened there only to be closed."""
        name, gateway_id = session.settings.comp_id, self._entry.settings.gateway_id
        owes = session.owes_cancel(leg) and leg.canceling is None
        if owes:
            kind = int(CommandKind.OPEN_SESSION)
            self._submit(session, leg, OpenSession(kind, name, gateway_id, True, False))
        if owes or leg.may_be_open:
            close = CloseSession(int(CommandKind.CLOSE_SESSION), name, gateway_id)
            number = self._submit(session, leg, close)
            leg.canceling = number if owes else leg.canceling
        leg.may_be_open = False

    # ---- partitions that are away ----

    def follow_cluster(self, now_ns: int) -> None:
        self.merger.follow_outages()
        for link in self.links:
            if link.outage.expires_orders:
                link.client.change_pending(expire_stale)
        for session in self.common_sessions:
            self._duplicates.refresh(session)
            if session.connection is not None or session.joins:
                self._follow_legs(session, now_ns)
            else:
                for leg in session.legs:
                    leg.is_down = self.links[leg.number].is_down
        if self._entry.stalled:
            self._entry.resume_stalled()

    def _follow_legs(self, session: PartitionedSession, now_ns: int) -> None:
        is_active = session.fix.state is SessionState.ACTIVE
        for leg in session.legs:
            link = self.links[leg.number]
            if is_active and not (leg.is_open or leg.opening) and now_ns >= leg.retry_ns:
                self._open_leg(session, leg)
                if not (leg.opening or link.is_down):
                    leg.refusals += 1
            is_down = link.is_down or leg.refusals >= _QUICK_REFUSALS
            if is_down != leg.is_down:
                leg.is_down = is_down
                if is_active:
                    self._send_outage_news(session, leg, now_ns)
                if is_down:
                    self._give_up(session, leg, now_ns)
                    for _ in range(len(leg.parked)):
                        self._offer(session, leg, leg.parked.popleft(), now_ns)
            self._release_parked(session, leg, now_ns)
        connection, was_opening = session.connection, session.is_opening
        if was_opening:
            self._decide_logon(session, now_ns)
        self._entry.flush(session, now_ns)
        if connection is not None and was_opening and not session.is_opening:
            connection.drain()

    def _send_outage_news(self, session: PartitionedSession, leg: Leg, now_ns: int) -> None:
        headline = f"Partition {leg.number} is available again"
        line = "Requests that were rejected during the outage were not entered"
        if leg.is_down:
            headline = unavailable([leg.number])
            line = "Its unanswered orders will be processed or rejected when it is back"
        self._entry.send_news(session, headline, line, now_ns)

    def on_new_client(self, link: Link) -> None:
        """The fate of the unanswered commands is unknown, so their clients must resend them."""
        if self._entry.is_abandoned:
            return
        now_ns = self._entry.clock_ns()
        for session in self.common_sessions:
            for leg in session.legs[link.number : link.number + 1]:
                leg.is_open, leg.opening, leg.canceling, leg.verdict = False, None, None, None
                leg.waits, leg.may_be_open = False, True
                self._entry.read_ahead.end(leg)
                self._give_up(session, leg, now_ns)
                if leg.unanswered.count:
                    first_seq = leg.unanswered.first_seq
                    if session.connection is not None:
                        text = f"Partition {leg.number} may have lost requests; log on again"
                        self._entry.log_out(session, text, now_ns)
                    session.fix.next_in = min(session.fix.next_in, first_seq)
                    leg.unanswered = Unanswered()
                if session.connection is None:
                    self._close_leg(session, leg)
                self._entry.flush(session, now_ns)

    def add_facts(self, session: ClientSession, facts: FixSessionFacts) -> None:
        assert isinstance(session, PartitionedSession), "session_class has made it"
        facts["unanswered"] = session.pending
        facts["missing_partitions"] = [leg.number for leg in session.legs if leg.is_down]

    def cursors(self) -> list[int]:
        return self.merger.cursors()

    def write_progress(self) -> None:
        self.merger.write_progress()

    def close(self) -> None:
        self._tasks.cancel()
        self.merger.close()


def _refusal(session: PartitionedSession, message: FixMessage, seq: int, now: str) -> Answer | None:
    """The answer to a request for several partitions that is not started."""
    msg_type = message.msg_type
    if msg_type == "J":
        why = Rejection.of(Refusal(OTHER_REASON, INDIVISIBLE[msg_type]))
        names = message.get(70) or "", message.get(75) or ""
        return Answer(*rejected(*names, now, why, session.dialect))
    text = INDIVISIBLE.get(msg_type)
    if msg_type == "V":
        text = session.listings.refusal(message)
    alike = [e for e in session.joins if isinstance(e, Query) and e.message.msg_type == msg_type]
    if len(alike) >= MAX_LISTINGS:
        text = f"{len(alike)} such requests are still being answered; wait for the answers"
    return business_reject(message, seq, OTHER, text) if text else None
