"""The faults of a test exchange, between the sessions and their backend.

A session without an open fault takes the paths of any exchange, including the compiled ones. No
fault changes what is stored, so the guarantees of a session hold through all of them. Faults live
in memory and end with the process.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Mapping
from typing import Final

from replicated_exchange.gateway.faults import Entry, State
from replicated_exchange.gateway.fix.application import baskets
from replicated_exchange.gateway.fix.application.reports import (
    EXECUTION_REPORT,
    ORDER_CANCEL_REJECT,
)
from replicated_exchange.gateway.fix.application.requests import (
    OTHER,
    Answer,
    Outcome,
    business_reject,
    order_rejected,
)
from replicated_exchange.gateway.fix.application.terms import OTHER_REASON, Refusal
from replicated_exchange.gateway.fix.client_session import ClientSession, Times
from replicated_exchange.gateway.fix.connection import Connection, Output
from replicated_exchange.gateway.fix.faults.pending import Delayed, SessionFaults
from replicated_exchange.gateway.fix.inbox import Inbox
from replicated_exchange.gateway.fix.order_entry import OrderEntry
from replicated_exchange.gateway.fix.session_layer.session import (
    LOGOUT,
    REJECT,
    Received,
    SessionState,
)
from replicated_exchange.gateway.session_facts import FaultFacts
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    Command,
    CommandKind,
    FullCancelOrder,
    FullEnterFilledOrder,
    FullEnterLinkedOrders,
    FullEnterOrder,
    FullReplaceOrder,
    Leg,
    ProvokeOrder,
)
from replicated_exchange.oms.events import Event, EventKind, FaultOrdered, OrderProvoked
from replicated_exchange.oms.faults import REQUESTS, USUAL_CODE, Fault, FaultName
from replicated_exchange.protocols.fix import (
    NS_PER_SECOND,
    FixMessage,
    encode_body,
    format_utc_timestamp,
)

DELAYED_MAX: Final = 100
"""With so many delayed messages the gateway stops reading from the client."""

_NS_PER_MS: Final = 1_000_000
_ORDER, _LIST, _LIST_CANCEL = "D", "E", "K"
_SUBJECTS: Final = {msg_type: subject for subject, types in REQUESTS.items() for msg_type in types}
_QUERIES: Final = (CommandKind.QUERY_ORDER, CommandKind.QUERY_LIST)
_OF_REPORTS: Final = (FaultName.GAP, FaultName.GARBLE, FaultName.DUPLICATE)
_REJECTED: Final = "Rejected on request of the test exchange's operator"
_LOGGED_OUT: Final = "Logged out on request of the test exchange's operator"
_NO_ORDER_ID: Final = "0"
"""The state machine rejects a request with this OrderID, and reports the order's true state."""
_CL_ORD_ID: Final = re.compile("\x0111=([^\x01]*)")
_REASON_AND_TEXT: Final = re.compile("\x01102=.*", re.DOTALL)


class _FaultyOutput(Output):
    """Loses, garbles or doubles chosen messages."""

    def __init__(self, active: Mapping[str, SessionFaults]) -> None:
        self._active = active

    def write(self, transport: asyncio.Transport, peer: str, data: bytes, now_ns: int) -> bytes:
        faults = self._active.get(peer)
        if faults is not None and faults.damaged:
            data = faults.on_the_wire(data, format_utc_timestamp(now_ns))
        transport.write(data)
        return data


class FaultInjector:
    """The Faults of an OrderEntry, with any backend for trading."""

    def __init__(self, gateway: OrderEntry) -> None:
        self._gateway, self._backend = gateway, gateway.backend
        self.takes_faults = False
        """False while the gateway reads the events from before its start, whose faults are over."""
        self.active: dict[str, SessionFaults] = {}
        """The faults of the sessions that take the slow path."""
        self._faults: dict[str, SessionFaults] = {}

    def output(self) -> Output:
        return _FaultyOutput(self.active)

    def facts(self, session: ClientSession) -> list[FaultFacts]:
        faults = self._faults.get(session.settings.comp_id)
        return [] if faults is None else faults.facts()

    # ---- the compiled core ----

    def take_frequent(self, connection: Connection, inbox: Inbox) -> bool:
        if connection.session is not None and connection.session.peer in self.active:
            return False
        return self._backend.take_frequent(connection, inbox)

    # ---- commands of operators ----

    def on_event(
        self, session: ClientSession, seq: int, event: Event, times: Times, is_past: bool = False
    ) -> None:
        name = session.settings.comp_id
        if event[0] == EventKind.FAULT_ORDERED and self.takes_faults and not is_past:
            faults = self.active[name] = self._faults.setdefault(name, SessionFaults(name))
            self._gateway.withdraw_templates()
            entry = faults.add(seq, _fault_of(wire.read(FaultOrdered, event)))
            if entry.state is State.PENDING:
                self._start(session, faults, entry)
        elif event[0] == EventKind.ORDER_PROVOKED and name in self.active:
            self.active[name].note_answer(wire.read(OrderProvoked, event))
        else:
            self._backend.on_event(session, seq, event, times, is_past)

    def _start(self, session: ClientSession, faults: SessionFaults, entry: Entry) -> None:
        """Produce a fault, unless it waits for a request or a report."""
        fault, fix, now_ns = entry.fault, session.fix, self._gateway.clock_ns()
        if fault.name == FaultName.CLEAR:
            faults.clear(entry)
            fix.is_silent = False
            self._release(session, faults, now_ns, of_all=True)
        elif fault.name in (FaultName.FILL, FaultName.CANCEL) and not fault.variant:
            # A fault that concerns an order comes from the partition of that order.
            queue = self._backend.queue_of(entry.number)
            if queue.pending >= self._gateway.settings.max_pending:
                faults.end(entry, State.REFUSED, "the gateway's queue is full: try again")
                return
            command = ProvokeOrder(
                int(CommandKind.PROVOKE_ORDER),
                fix.peer,
                fault_number=entry.number,
                cl_ord_id=fault.subject,
                quantity=fault.amount,
                is_cancel=fault.name == FaultName.CANCEL,
            )
            queue.submit(command)
            entry.state = State.SUBMITTED
        elif _is_immediate(fault) and fix.state is not SessionState.ACTIVE:
            faults.end(entry, State.REFUSED, f"{fix.peer} is not logged on")
        elif fault.name == FaultName.SILENCE:
            fix.is_silent, entry.until_ns = True, now_ns + fault.amount * NS_PER_SECOND
        elif _is_immediate(fault):
            faults.end(entry, State.DONE, self._disturb(session, faults, fault, now_ns))

    def _disturb(
        self, session: ClientSession, faults: SessionFaults, fault: Fault, now_ns: int
    ) -> str:
        """Produce a fault of the session layer now, and describe it."""
        fix = session.fix
        if fault.name == FaultName.GAP:
            first = fix.next_out
            faults.damaged |= dict.fromkeys(range(first, first + fault.times), FaultName.GAP)
            for _ in range(fault.times + 1):
                fix.send_heartbeat(now_ns)
            return f"Heartbeat {fix.next_out - 1} follows message {first - 1}"
        if fault.name == FaultName.RESEND_REQUEST:
            first, last = max(1, fix.next_in - fault.times), fix.next_in - 1
            fix.send_resend_request(first, last, now_ns)
            return f"messages {first} to {last} are requested again"
        if fault.name == FaultName.TEST_REQUEST:
            fix.send_test_request(now_ns)
            return f"TestRequest {fix.next_out - 1} is sent"
        self._end_connection(session, fault, now_ns)
        return "the connection is ended"

    def _end_connection(self, session: ClientSession, fault: Fault, now_ns: int) -> None:
        if fault.variant:
            ended = session.fix.logout(fault.text or _LOGGED_OUT, now_ns)
        else:
            ended = session.fix.turn_away("an operator has requested this fault")
        self._gateway.act(session, ended, now_ns)

    # ---- messages of the client ----

    def loses(self, connection: Connection, message: FixMessage) -> bool:
        """Look at a message before its session does. Returns True if it counts as lost."""
        fix = connection.session
        faults = None if fix is None else self.active.get(fix.peer)
        if fix is None or faults is None or fix.state is not SessionState.ACTIVE:
            return False
        now_ns = self._gateway.clock_ns()
        if message.msg_type == LOGOUT:  # it waits for the answers to all requests
            self._release(self._gateway.sessions[fix.peer], faults, now_ns, of_all=True)
        entry = faults.first(FaultName.RESEND_REQUEST)
        if entry is None or message.msg_type not in _SUBJECTS or message.get(43) == "Y":
            return False
        fix.heard(now_ns)
        if faults.count(entry, f"message {fix.next_in} is missing"):
            fix.send_test_request(now_ns)  # the answer reveals the gap
        return True

    def is_full(self, session: ClientSession | None = None) -> bool:
        faults = None if session is None else self.active.get(session.settings.comp_id)
        is_delaying = faults is not None and len(faults.delayed) >= DELAYED_MAX
        return is_delaying or self._backend.is_full(session)

    def deliver(
        self, session: ClientSession, received: Received, now_ns: int, received_ns: int
    ) -> None:
        faults = self.active.get(session.settings.comp_id)
        if faults is None:
            self._backend.deliver(session, received, now_ns, received_ns)
            return
        entry = faults.first(FaultName.DELAY) if received.message.msg_type in _SUBJECTS else None
        if entry is None and not faults.delayed:
            self._process(session, faults, received, now_ns, received_ns)
            return
        # A message without a delay of its own also waits, so that requests keep their order.
        due_ns = now_ns
        if entry is not None:
            due_ns += entry.fault.amount * _NS_PER_MS
            faults.count(entry, f"message {received.seq} is delayed")
        faults.delayed.append(Delayed(due_ns, received, received_ns))
        # A crash loses the delayed messages, so the store must not count them as processed.
        session.unprocessed_from = faults.delayed[0].received.seq

    def _release(
        self, session: ClientSession, faults: SessionFaults, now_ns: int, *, of_all: bool = False
    ) -> None:
        """Process the delayed messages that are due, or all."""
        delayed = faults.delayed
        while delayed and (of_all or (delayed[0].due_ns <= now_ns and not self._backend.is_full())):
            _, received, received_ns = delayed.popleft()
            session.unprocessed_from = delayed[0].received.seq if delayed else 0
            self._process(session, faults, received, now_ns, received_ns)

    def _process(
        self,
        session: ClientSession,
        faults: SessionFaults,
        received: Received,
        now_ns: int,
        received_ns: int,
    ) -> None:
        self._backend.deliver(session, received, now_ns, received_ns)
        entry = faults.first(FaultName.DISCONNECT)
        is_order = received.message.msg_type in (_ORDER, _LIST)
        if entry is not None and is_order and session.fix.state is SessionState.ACTIVE:
            faults.end(entry, State.DONE, f"the connection is ended after message {received.seq}")
            self._end_connection(session, entry.fault, now_ns)

    def change_outcome(
        self,
        session: ClientSession,
        message: FixMessage,
        seq: int,
        sending_time: str,
        outcome: Outcome,
    ) -> Outcome:
        """The commands of a request, or the rejection or fill that an operator has ordered."""
        faults, subject = self.active.get(session.settings.comp_id), _SUBJECTS.get(message.msg_type)
        if faults is None or subject is None or isinstance(outcome, Answer):
            return outcome
        if any(command[0] in _QUERIES for command in outcome):
            return outcome  # the copy of an earlier day's order only asks for its status
        if entry := faults.first(FaultName.REJECT, subject=subject):
            faults.count(entry, f"message {seq} is rejected")
            return _rejection(session, faults, entry.fault, message, seq, outcome[0], sending_time)
        if message.msg_type == _ORDER and (entry := faults.first(FaultName.FILL)):
            entry.state = State.SUBMITTED
            return (_filled_at_once(wire.read(FullEnterOrder, outcome[0]), entry),)
        if message.msg_type == _LIST and (entry := faults.first(FaultName.FILL)):
            entry.state = State.SUBMITTED
            first_leg = Leg(*wire.read(FullEnterLinkedOrders, outcome[0]).legs[0])
            fill = ProvokeOrder(
                int(CommandKind.PROVOKE_ORDER),
                session.settings.comp_id,
                fault_number=entry.number,
                cl_ord_id=first_leg.cl_ord_id,
                quantity=entry.fault.amount,
                is_cancel=False,
            )
            return (*outcome, fill)
        return outcome

    def leave(self, session: ClientSession, now_ns: int) -> None:
        """End what refers to the present connection or to its MsgSeqNums."""
        if (faults := self.active.get(session.settings.comp_id)) is not None:
            self._release(session, faults, now_ns, of_all=True)
            faults.damaged.clear()
            session.fix.is_silent = False
            while entry := faults.first(FaultName.SILENCE):
                faults.end(entry, State.DONE, "the connection has ended")

    # ---- messages to the client ----

    def send(
        self,
        session: ClientSession,
        msg_type: str,
        body: str,
        sending_time: str,
        event_seq: int = 0,
        answered_seq: int = 0,
    ) -> None:
        fix, faults = session.fix, self.active.get(session.settings.comp_id)
        if faults is not None and msg_type == ORDER_CANCEL_REJECT:
            body = _with_chosen_reason(session, faults, body)
        session.send(msg_type, body, sending_time, event_seq, answered_seq)
        is_report = msg_type in (EXECUTION_REPORT, ORDER_CANCEL_REJECT)
        if faults is None or not is_report or fix.state is not SessionState.ACTIVE:
            return
        if (entry := faults.first(*_OF_REPORTS)) is None:
            return
        seq, fault = fix.next_out - 1, entry.fault
        if fault.name == FaultName.DUPLICATE and fault.variant:
            session.send(msg_type, f"97=Y\x01{body}", sending_time)
        else:
            faults.damaged[seq] = fault.name
        if (
            faults.count(entry, f"the fault was applied to message {seq}")
            and fault.name != FaultName.DUPLICATE
        ):
            fix.send_heartbeat(self._gateway.clock_ns())  # it reveals the gap

    # ---- time ----

    def on_time(self) -> None:
        if self.active:
            now_ns = self._gateway.clock_ns()
            for name, faults in list(self.active.items()):
                self._on_time_of_faults(self._gateway.sessions[name], faults, now_ns)
                if not faults.is_active:
                    del self.active[name]
            self._gateway.resume_stalled()

    def _on_time_of_faults(
        self, session: ClientSession, faults: SessionFaults, now_ns: int
    ) -> None:
        self._release(session, faults, now_ns)
        is_answered = not (self._gateway.queue.pending or session.waits or session.held)
        for entry in list(faults.open):
            if entry.fault.name == FaultName.SILENCE and entry.until_ns <= now_ns:
                faults.end(entry, State.DONE, "heartbeats are sent again")
                session.fix.is_silent = faults.first(FaultName.SILENCE) is not None
            elif entry.state is State.SUBMITTED and is_answered:
                faults.end(entry, State.REFUSED, "the exchange was unavailable")
        if is_answered:
            faults.rejections.clear()
        self._gateway.flush(session, now_ns)


def _fault_of(ordered: FaultOrdered) -> Fault:
    return Fault(
        ordered.name, ordered.variant, ordered.times, ordered.amount, ordered.subject, ordered.text
    )


def _filled_at_once(order: FullEnterOrder, fill: Entry) -> Command:
    """The command that enters an order and gives it the fill that an operator has ordered."""
    command = FullEnterFilledOrder(
        int(CommandKind.ENTER_FILLED_ORDER),
        order.session,
        fault_number=fill.number,
        fill_quantity=fill.fault.amount,
        msg_seq_num=order.msg_seq_num,
        account=order.account,
        cl_ord_id=order.cl_ord_id,
        symbol=order.symbol,
        side=order.side,
        order_type=order.order_type,
        time_in_force=order.time_in_force,
        quantity=order.quantity,
        price=order.price,
        terms=order.terms,
        memo=order.memo,
    )
    return wire.trimmed(command)


def _is_immediate(fault: Fault) -> bool:
    """Whether a fault of the session layer takes effect without a request or a report."""
    match fault.name:
        case FaultName.GAP:
            return not fault.variant
        case FaultName.RESEND_REQUEST:
            return bool(fault.variant)
        case FaultName.DISCONNECT:
            return not fault.subject
    return fault.name in (FaultName.SILENCE, FaultName.TEST_REQUEST)


def _rejection(
    session: ClientSession,
    faults: SessionFaults,
    fault: Fault,
    message: FixMessage,
    seq: int,
    command: Command,
    sending_time: str,
) -> Outcome:
    """Reject the request that `command` stands for. A code that the session's version lacks becomes
    that version's code for other reasons."""
    text = fault.text or _REJECTED
    dictionary = session.dialect.dictionary
    code = OTHER_REASON if fault.amount == USUAL_CODE else fault.amount
    is_of_a_list = message.msg_type in (_LIST, _LIST_CANCEL)  # like any list that it cannot read
    if fault.variant == "business" or (is_of_a_list and not fault.variant):
        code = code if fault.variant else OTHER
        is_known = str(code) in dictionary.enumerations[380]
        return business_reject(message, seq, code if is_known else OTHER, text)
    if fault.variant == "session-level":
        known = [
            each for each in (code, OTHER_REASON) if dictionary.reject_reason(each) is not None
        ]
        reason = [(373, each) for each in known[:1]]
        return Answer(
            REJECT, encode_body([(45, seq), (372, message.msg_type), *reason, (58, text)])
        )
    if isinstance(message, baskets.BasketOrder):
        return baskets.rejected(message, seq, sending_time, session.sender, Refusal(code, text))
    if message.msg_type == _ORDER:
        return order_rejected(message, seq, sending_time, session.sender, Refusal(code, text))
    # Only the state machine knows the status that an OrderCancelReject(9) must report.
    request: FullCancelOrder | FullReplaceOrder
    if command[0] == CommandKind.CANCEL_ORDER:
        request = wire.read(FullCancelOrder, command)
    else:
        request = wire.read(FullReplaceOrder, command)._replace(terms=None)
    faults.rejections[request.cl_ord_id] = fault._replace(amount=code, text=text)
    return (wire.trimmed(request._replace(order_id=_NO_ORDER_ID, memo=b"", account="")),)


def _with_chosen_reason(session: ClientSession, faults: SessionFaults, body: str) -> str:
    """An OrderCancelReject(9), with the operator's code and text if it was provoked. These are its
    last two fields."""
    named = _CL_ORD_ID.search(body)
    fault = None if named is None else faults.rejections.pop(named[1], None)
    if fault is None:
        return body
    reason = f"102={session.dialect.code(102, fault.amount)}\x0158={fault.text}\x01"
    return f"{_REASON_AND_TEXT.sub('', body)}\x01{reason}"
