"""Teaches the compiled core to write the reports about orders (gateway/templates.py).

The core offers each number above 0, the amount of a rebate and each ASCII text of an event as a
variable (native/src/fix/fix_reports.c). This module moves those into the key by which a report
makes a decision: the side, the status, the reason and so on. A template starts with the MsgType.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange import native
from replicated_exchange.gateway.fix.application.dialects import Dialect
from replicated_exchange.gateway.fix.application.echoes import CODES_OF_PARTIES, is_examined
from replicated_exchange.gateway.fix.application.open_requests import NOTED_KINDS, Notes
from replicated_exchange.gateway.fix.application.texts import Message, examined_facts
from replicated_exchange.gateway.templates import (
    Form,
    Lesson,
    Piece,
    Variable,
    number_mark,
    template_of,
    text_mark,
)
from replicated_exchange.native.events import unpack
from replicated_exchange.oms import events, wire
from replicated_exchange.oms.attribution import FIX_MEMO, fields_in
from replicated_exchange.oms.events import Event, EventKind, RejectReason
from replicated_exchange.oms.events.linked_orders import ListMember, ListReported, OrderActivated
from replicated_exchange.oms.linked_orders import ORDERS_OF, Link
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.terms import Instruction, Terms
from replicated_exchange.protocols.fix import encode_body, format_utc_timestamp

Reporter: TypeAlias = Callable[[Event, int, str, Dialect, Notes], Message]
"""As reports.application_message."""

TEMPLATES_PER_VERSION: Final = 4_096

_FIELDS: Final[dict[int, tuple[str, ...]]] = {
    EventKind.ORDER_ACCEPTED: events.OrderAccepted._fields,
    EventKind.ORDER_EXECUTED: events.OrderExecuted._fields,
    EventKind.ORDER_CANCELED: events.OrderCanceled._fields,
    EventKind.ORDER_REPLACED: events.OrderReplaced._fields,
    EventKind.ORDER_REDUCED: events.OrderReduced._fields,
    EventKind.ORDER_MODIFIED: events.OrderModified._fields,
    EventKind.ORDER_TRIGGERED: events.OrderTriggered._fields,
    EventKind.ORDER_RESTATED: events.OrderRestated._fields,
    EventKind.ORDER_ACTIVATED: OrderActivated._fields,
    EventKind.ORDER_ADJUSTED: events.OrderAdjusted._fields,
    EventKind.LIST_REPORTED: ListReported._fields,
    EventKind.ORDER_REJECTED: events.OrderRejected._fields,
    EventKind.CANCEL_REJECTED: events.CancelRejected._fields,
}
"""The events that the core reports."""
_NOTED: Final = NOTED_KINDS | {EventKind.LIST_REPORTED}
_NESTED: Final[dict[str, tuple[str, ...]]] = {
    "terms": Terms._fields,
    "prevented": ("prevented_qty", "prevented_price", "prevented_liquidity", "prevented_by"),
    "link": Link._fields,
    "orders": ("member",) * max(ORDERS_OF.values()),
    "member": ListMember._fields,
}
"""The fields that are arrays, with the names of their items."""
_COPIED: Final = frozenset((
    "owner", "cl_ord_id", "orig_cl_ord_id", "order_id", "account", "symbol", "quantity", "price",
    "cum_qty", "leaves_qty", "cum_value", "order_reference_number", "last_qty", "last_price",
    "match_number", "canceled_qty", "shown_qty", "memo", "echo", "prevented_qty", "prevented_price",
    "stop_price", "trail_amount", "display_qty", "min_qty", "peg_offset", "self_trade_group",
    "expire_time_ns", "found", "limit", "fee", "list_id", "first_order_id", "msg_seq_num",
    "failed_order",
))  # fmt: skip
"""The fields that a report copies or ignores."""

_EVENT_SEQ, _TRANSACT_TIME = 62, 63
"""The slots behind those of the event's values."""
_MARK: Final = re.compile(r"(19700101-00:00:00\.\d{3}|\d{5}\.\d{4}|\d{9}|<\d{3}>)")
_MEMOS: Final = ("memo", "echo")
_IN_THE_KEY: Final = frozenset((*CODES_OF_PARTIES, 453, 802, 2376))
"""The fields of a FIX memo that have no slot. Each other field has one."""
_MEMO_BEFORE_NAME: Final = b"O     "
"""The memo of an OUCH Enter Order up to its ClOrdID."""


def report_templates(
    reporter: Reporter, dialect: Dialect, *, has_notes: bool
) -> native.core.Templates:
    """The templates for the reports of all sessions with this dialect, with or without notes."""
    learn = partial(_learn, reporter, dialect, has_notes)
    return native.core.Templates(learn, TEMPLATES_PER_VERSION)


class _Value(NamedTuple):
    """The content of a slot. A field of a FIX memo has the name "memo", and its `tag`."""

    name: str
    value: Any
    tag: int = 0


def _learn(
    reporter: Reporter, dialect: Dialect, has_notes: bool, packed: bytes, variables: int
) -> Lesson:
    try:
        event = unpack(packed)
        if event[0] not in _FIELDS or (has_notes and event[0] in _NOTED):
            return None
        values = list(_named_values(_FIELDS[event[0]], event))
        is_list = event[0] == EventKind.LIST_REPORTED
        if is_list and not _is_usual_list(wire.read(ListReported, event)):
            return None
        return _examined(values, variables, dialect) or template_of(
            partial(_report_marked, reporter, dialect, event, values, variables)
        )
    except Exception:
        return None  # the report fails in its own turn (failed_reports.py)


def _named_values(names: tuple[str, ...], items: tuple[Any, ...]) -> Iterator[_Value]:
    """The name and the value in each slot. Raises ValueError for an array or bytes in the wrong
    place."""
    for name, item in zip(names[: len(items)], items, strict=True):
        is_array, is_bytes = isinstance(item, tuple), isinstance(item, bytes)
        if is_array != (name in _NESTED) or is_bytes != (name in _MEMOS):
            raise ValueError(f"{name} is {item!r}")
        if is_array:
            yield from _named_values(_NESTED[name], item)
        elif is_bytes and (fields := fields_in(item)):
            yield from (
                _Value("memo", value, tag) for tag, value in fields if tag not in _IN_THE_KEY
            )
        else:
            yield _Value(name, item)


def _is_usual_list(listed: ListReported) -> bool:
    """The answer about an unknown list may be part of a joined one (partitions/joins.py). The core
    calculates only with amounts that are variables or 0."""
    for row in listed.orders:
        order = ListMember(*row)
        amounts = order.quantity, order.cum_qty, order.leaves_qty, order.cum_value
        is_whole = "leaves_qty" in ListMember._fields[: len(row)]
        if not is_whole or any(type(amount) is not int or amount < 0 for amount in amounts):
            return False
        if bool(order.cum_qty) != bool(order.cum_value):
            return False
    return bool(listed.orders)


def _examined(values: list[_Value], variables: int, dialect: Dialect) -> int:
    """The variables by which the report makes a decision, as bits. Those that only some events need
    follow in a second round, when the key says which event it is."""
    offered = {slot: each for slot, each in enumerate(values) if variables >> slot & 1}
    present, event = {each.name for each in offered.values()}, _by_name(values)
    names = present - _COPIED
    names |= {each.name for each in offered.values() if _is_negative(each.value)} - {"fee"}
    if not names:
        if "found" in event:
            names |= examined_facts(event["reason"])
        if event.get("display_range"):
            names.add("display_qty")  # the report has the ends of the range
        if event.get("instructions", 0) & Instruction.TRAIL_PERCENT:
            names.add("trail_amount")  # the report has basis points
        if ("cum_value" in present) is not ("cum_qty" in present):
            names |= {"cum_value", "cum_qty"}  # the core divides only one variable by another
    return sum(
        1 << slot
        for slot, each in offered.items()
        if each.name in names or (each.tag and is_examined(each.tag, dialect))
    )


def _by_name(values: list[_Value]) -> dict[str, Any]:
    return {each.name: each.value for each in values}


def _is_negative(value: object) -> bool:
    return isinstance(value, int) and value < 0


def _report_marked(
    reporter: Reporter,
    dialect: Dialect,
    event: Event,
    values: list[_Value],
    variables: int,
    trial: int,
) -> Iterator[Piece]:
    event_seq, transact_time = number_mark(_EVENT_SEQ, trial), text_mark(_TRANSACT_TIME, trial)
    marks: dict[str, Variable] = {
        str(event_seq): (Form.NUMBER, _EVENT_SEQ),
        transact_time: (Form.TEXT, _TRANSACT_TIME),
    }
    marked = [each.value for each in values]
    has_band = _by_name(values).get("reason") == RejectReason.PRICE_OUT_OF_BAND
    offered = [(slot, *each) for slot, each in enumerate(values) if variables >> slot & 1]
    for slot, name, value, tag in offered:
        number, text = number_mark(slot, trial), text_mark(slot, trial)
        if name == "cum_value" and isinstance(value, int):  # shown only as a quotient, AvgPx(6)
            marked[slot] = number * marked[slot - 2]
            marks[format_price(number)] = Form.AVERAGE_PRICE, slot
        elif isinstance(value, int):
            marked[slot] = number if value > 0 else -number  # the key has the sign
            marks[str(number)] = Form.NUMBER, slot
            marks[format_price(number)] = Form.PRICE, slot
            marks[format_utc_timestamp(number)] = Form.TIMESTAMP, slot
        elif name == "limit" and has_band:
            marked[slot] = f"{number}-{number + 1}"
            marks[format_price(number)] = Form.LOW_PRICE, slot
            marks[format_price(number + 1)] = Form.HIGH_PRICE, slot
        else:
            is_of_ouch = name in _MEMOS and not tag
            marked[slot] = _MEMO_BEFORE_NAME + text.encode() if is_of_ouch else text
            marks[text] = Form.TEXT, slot
    for slot, name, _, _ in offered:
        if name == "quantity" and event[0] == EventKind.LIST_REPORTED:  # shown only as CxlQty(84)
            marks[str(marked[slot])] = Form.CANCELED_QTY, slot
            marked[slot] += marked[slot + 1] + marked[slot + 2]
    message = reporter(_rebuilt(event, iter(marked)), event_seq, transact_time, dialect, Notes())
    for part in _MARK.split("".join(message)):
        yield marks.get(part) or part.encode("latin-1", "replace")


def _rebuilt(items: tuple[Any, ...], values: Iterator[Any]) -> Event:
    """An event of the same form with these values."""
    return tuple(_rebuilt_item(item, values) for item in items)


def _rebuilt_item(item: Any, values: Iterator[Any]) -> Any:
    if isinstance(item, tuple):
        return _rebuilt(item, values)
    if not (isinstance(item, bytes) and (fields := fields_in(item))):
        return next(values)
    changed = [(tag, value if tag in _IN_THE_KEY else next(values)) for tag, value in fields]
    return FIX_MEMO + encode_body(changed).encode("latin-1")
