"""What a test has caused in an exchange, as lines for a person to read."""

from __future__ import annotations

import re
from collections.abc import Iterable
from datetime import datetime, tzinfo
from enum import IntEnum
from operator import itemgetter
from typing import TYPE_CHECKING, Final

from replicated_exchange.exchange.config.simulated_traders import SEATS
from replicated_exchange.exchange.records.event_words import in_words
from replicated_exchange.matching.types import OrderType, Side, TimeInForce
from replicated_exchange.oms.events import (
    CancelReason,
    CancelRejected,
    Event,
    EventKind,
    ExecutionBusted,
    OperatorActed,
    OrderCanceled,
    OrderExecuted,
    OrderExecutedAway,
    OrderFields,
    OrderRejected,
    SystemEvent,
    SystemEventCode,
    TradingAction,
    TradingState,
)
from replicated_exchange.oms.events.schema import as_json
from replicated_exchange.oms.events.table import Category, decode, kinds_of
from replicated_exchange.oms.faults import COUNTERPARTY_SESSION
from replicated_exchange.oms.operators.table import command_text
from replicated_exchange.oms.price import format_exactly
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.oms.terms import as_terms
from replicated_exchange.oms.wire import EventRecord, owner_of
from replicated_exchange.protocols.web_reject_texts import reject_text

if TYPE_CHECKING:
    from replicated_exchange.cluster.node.node import Node

LINES_MAX: Final = 30
_SEARCHED_MAX: Final = 200_000
"""Events of one partition. Simulated traders cause most of them."""
_OTHERS: Final = frozenset((COUNTERPARTY_SESSION.session, *(x for e in SEATS.values() for x in e)))
_OF_SESSIONS: Final = frozenset(kinds_of({Category.BUSINESS})) - {
    *(EventKind.TRADING_DAY_STARTED, EventKind.TRADING_DAY_ENDED),
    *(EventKind.FAULT_ORDERED, EventKind.BOOKING_REPORTED, EventKind.BALANCES_REPORTED),
}
_OF_ALL: Final = (
    *(EventKind.OPERATOR_ACTED, EventKind.COMMAND_REFUSED, EventKind.CIRCUIT_BREAKER_TRIPPED),
    *(EventKind.SYSTEM_EVENT, EventKind.TRADING_ACTION),
    *(EventKind.ACCOUNT_CALLED, EventKind.CALL_ENDED, EventKind.LIQUIDATION_ORDERED),
)
_HOURS: Final[dict[int, str]] = {
    SystemEventCode.START_OF_MARKET_HOURS: "the market opens",
    SystemEventCode.END_OF_MARKET_HOURS: "the market closes",
}
_EMPTY: Final = ("0", "0.00", "false", "null")


def story(nodes: Iterable[Node], since_ns: int, zone: tzinfo) -> str:
    """The last events from a time on, of one node for each partition. It leaves out the simulated
    traders, the feed, and the states of instruments in which the test has no order."""
    found = sorted((each for node in nodes for each in _own(node, since_ns)), key=itemgetter(0))
    symbols = {getattr(event, "symbol", "") for _, event in found if event.owner}
    found = [
        (time_ns, event)
        for time_ns, event in found
        if (not isinstance(event, TradingAction) or event.symbol in symbols)
        and (not isinstance(event, SystemEvent) or event.code in _HOURS)
    ]
    lines = [f"({len(found) - LINES_MAX:,} earlier events)"] if len(found) > LINES_MAX else []
    for time_ns, event in found[-LINES_MAX:]:
        time = datetime.fromtimestamp(time_ns // 10**9, zone)
        lines.append(f"{time:%Y-%m-%d %H:%M:%S}.{time_ns // 10**6 % 1_000:03} {_sentence(event)}")
    return "\n".join(lines) or "The test has caused none."


def _own(node: Node, since_ns: int) -> list[tuple[int, EventRecord]]:
    store, is_home = node.events, not node.state.partitions.number
    first = max(store.first_event_seq, store.next_event_seq - _SEARCHED_MAX)
    return [
        (batch.time_ns, decode(event))
        for batch in store.read_from(first)
        if batch.time_ns >= since_ns
        for event in batch.events
        if _is_shown(event) and (is_home or event[0] != EventKind.SYSTEM_EVENT)
    ]


def _is_shown(event: Event) -> bool:
    kind = event[0]
    owner = owner_of(event)
    return owner not in _OTHERS and (kind in _OF_ALL or (bool(owner) and kind in _OF_SESSIONS))


def _sentence(event: EventRecord) -> str:
    happened = re.sub("(?<=.)(?=[A-Z])", " ", type(event).__name__).lower()
    if isinstance(event, OrderFields):
        return f"{_order(event)}: {_outcome(event, happened.removeprefix('order '))}"
    if isinstance(event, CancelRejected):
        order = f"{_who(event)} order {event.order_id or event.orig_cl_ord_id}"
        return f"{order.rstrip()}: cancel or replace rejected: {reject_text(event)}"
    if isinstance(event, OperatorActed):
        return f"operator: {command_text(event.command)}"
    if isinstance(event, SystemEvent):
        return _HOURS[event.code]
    if isinstance(event, TradingAction):
        return f"{event.symbol}: {_word(TradingState, event.trading_state)}"
    texts = in_words(as_json(tuple(event))).items()
    fields = (f"{name.replace('_', ' ')} {text}" for name, text in texts if text not in _EMPTY)
    return f"{happened}: {', '.join(fields)}"


def _who(event: OrderFields | CancelRejected) -> str:
    return event.account or event.owner.removeprefix(web_session(""))


def _order(event: OrderFields) -> str:
    price = format_exactly(event.price) if event.price else _word(OrderType, event.order_type)
    terms = f"{_word(Side, event.side)} {event.quantity:,} {event.symbol} at {price}"
    if stop_price := as_terms(getattr(event, "terms", ())).stop_price:
        terms = f"{terms.removesuffix(' at stop')}, stop {format_exactly(stop_price)}"
    if event.time_in_force != TimeInForce.DAY:
        terms += f", {_word(TimeInForce, event.time_in_force)}"
    number = f" {event.order_id}" if event.order_id else ""
    return f"{_who(event)} order{number} ({terms})"


def _outcome(event: OrderFields, happened: str) -> str:
    if isinstance(event, OrderRejected):
        return f"rejected: {reject_text(event)}"
    if isinstance(event, OrderCanceled):
        return f"canceled: {_word(CancelReason, event.reason)}"
    if isinstance(event, OrderExecuted | OrderExecutedAway | ExecutionBusted) and event.last_qty:
        trade = f"{event.last_qty:,} at {format_exactly(event.last_price)}"
        happened += f" {trade}, {event.leaves_qty:,} open"
    return happened


def _word(codes: type[IntEnum], value: int) -> str:
    """A rejected order may have a code that does not exist."""
    return codes(value).name.lower().replace("_", " ") if value in list(codes) else str(value)
