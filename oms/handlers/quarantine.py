"""The answer to a quarantined command, made without the command's handler.

It uses up the request's name and number, as every rejection does. A request whose protocol has no
rejection gets no answer: a query, an OUCH cancel, or the page of a relay, which brings it again.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from replicated_exchange.matching.types import MARKET
from replicated_exchange.oms.commands import CancelOrderById, Command
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import (
    AllocationRefusal,
    CancelRejectedResponseTo,
    Event,
    EventKind,
    RejectReason,
)
from replicated_exchange.oms.handlers import (
    account_orders,
    linked_orders,
    numbered_orders,
    orders,
    routing_children,
    sessions,
)
from replicated_exchange.oms.refusals import refusal_event
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.quarantine import fields_of
from replicated_exchange.oms.trading import reports

REFUSAL: Final = RejectReason.QUARANTINED, "", ""
SENTENCE: Final = "the request is quarantined, because it has met a fault of the exchange"
FOR_OPERATORS: Final = (
    "this command is quarantined, because it has stopped all nodes. Run `exchange recovery "
    "end-quarantine` when the program is corrected, or to try another remedy of the runbook"
)


def reject_command(state: ExchangeState, wrapper: Command) -> list[Event]:
    _, session, is_silent, command = wrapper
    if not session:
        return [refusal_event(state.rules, FOR_OPERATORS)]
    state.session_that_asks(session, fields_of(command).get("msg_seq_num", 0))
    answer = None if is_silent else _ANSWERS.get(command[0])
    return [] if answer is None else answer(state, command)


def _order(state: ExchangeState, command: Command) -> list[Event]:
    get = fields_of(command).get
    names = command[1], get("msg_seq_num"), get("account", ""), get("cl_ord_id"), get("symbol")
    kind = get("side"), get("order_type", int(MARKET)), get("time_in_force")
    values = get("quantity", 0), get("price", 0), get("terms"), get("memo")
    return orders.refuse_order(state, (Kind.ENTER_ORDER, *names, *kind, *values), REFUSAL)


def _by_name(to: CancelRejectedResponseTo, state: ExchangeState, command: Command) -> list[Event]:
    fields = fields_of(command)
    _use_name(state, fields)
    events = orders.change_refused(state, command, to, REFUSAL)
    return orders.with_memo(events, command, fields.get("memo", b""))


def _by_id(to: CancelRejectedResponseTo, state: ExchangeState, command: Command) -> list[Event]:
    fields = fields_of(command)
    _use_name(state, fields)
    event = account_orders.refused(state, CancelOrderById(*command[:5]), to, REFUSAL)
    return [(*event, fields["memo"]) if "memo" in fields else event]


def _mass_cancel(state: ExchangeState, command: Command) -> list[Event]:
    _use_name(state, fields_of(command))
    head = int(EventKind.ORDERS_CANCELED), command[1], *command[3:6], 0
    return [head + reports.reason_fields(REFUSAL)]


def _use_name(state: ExchangeState, fields: dict[str, Any]) -> None:
    if (session := state.sessions.get(fields["session"])) is not None:
        session.names.use(fields["cl_ord_id"])


def _numbered(state: ExchangeState, command: Command) -> list[Event]:
    fields = fields_of(command)
    return numbered_orders.refuse_request(state, command, fields["number"], REFUSAL, fields["memo"])


def _logon(state: ExchangeState, command: Command) -> list[Event]:
    return [(int(EventKind.SESSION_REFUSED), *command[1:3], int(RejectReason.QUARANTINED))]


def _logout(state: ExchangeState, command: Command) -> list[Event]:
    """The session ends all the same, but keeps its orders."""
    session = state.sessions.get(command[1])
    if session is not None and session.gateway_id == command[2]:
        session.cancel_on_disconnect = False
    return sessions.close_session(state, command)


def _allocation(state: ExchangeState, command: Command) -> list[Event]:
    head = int(EventKind.ALLOCATION_ANSWERED), command[1], fields_of(command)["alloc_id"]
    refusal = int(AllocationRefusal.NOT_PERMITTED), SENTENCE
    return [(*head, *refusal, False, state.dates.date, "", 0, 0, ())]


def _venue_report(state: ExchangeState, command: Command) -> list[Event]:
    get = fields_of(command).get
    if (venue := state.routing.venues.get(command[2])) is None:
        return []
    report = get("exec_id", ""), get("quantity", 0), get("price", 0)
    return routing_children.refused(venue, command[3], *report, SENTENCE)


_CANCEL, _REPLACE = CancelRejectedResponseTo.CANCEL, CancelRejectedResponseTo.REPLACE
_ANSWERS: Final[dict[int, Callable[[ExchangeState, Command], list[Event]]]] = {
    **dict.fromkeys((Kind.ENTER_ORDER, Kind.ENTER_LATE_ORDER, Kind.ENTER_FILLED_ORDER), _order),
    **dict.fromkeys((Kind.ENTER_NOTIONAL_ORDER, Kind.CLOSE_POSITION), _order),
    **dict.fromkeys((Kind.REPLACE_ORDER, Kind.REPLACE_BY_LATE_ORDER), partial(_by_name, _REPLACE)),
    Kind.CANCEL_ORDER: partial(_by_name, _CANCEL),
    Kind.CHANGE_ORDER: partial(_by_id, _REPLACE),
    Kind.CANCEL_ORDER_BY_ID: partial(_by_id, _CANCEL),
    Kind.CANCEL_ORDERS: _mass_cancel,
    Kind.ENTER_LINKED_ORDERS: partial(linked_orders.enter_linked_orders, refusal=REFUSAL),
    Kind.CANCEL_LIST: linked_orders.query_list,
    **dict.fromkeys((Kind.ENTER_NUMBERED_ORDER, Kind.REPLACE_NUMBERED_ORDER), _numbered),
    **dict.fromkeys((Kind.MASS_CANCEL, Kind.SET_ORDER_ENTRY), _numbered),
    Kind.OPEN_SESSION: _logon,
    Kind.CLOSE_SESSION: _logout,
    Kind.ALLOCATE_SHARES: _allocation,
    **dict.fromkeys((Kind.FILL_CHILD, Kind.END_CHILD, Kind.CORRECT_CHILD_FILL), _venue_report),
}
