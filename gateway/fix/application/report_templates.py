"""Teaches the compiled core to write the reports about orders (gateway/templates.py).

The core offers each number above 0, the amount of a rebate and each ASCII text of an event as a
variable (native/src/fix/fix_reports.c). This module moves those into the key by which a report
makes a decision: the side, the status, the reason and so on. A template starts with the MsgType.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final, TypeAlias

from replicated_exchange import native
from replicated_exchange.gateway.fix.application.dialects import Dialect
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
from replicated_exchange.oms import events
from replicated_exchange.oms.events import Event, EventKind
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.terms import Instruction, Terms
from replicated_exchange.protocols.fix import format_utc_timestamp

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
    EventKind.ORDER_REJECTED: events.OrderRejected._fields,
    EventKind.CANCEL_REJECTED: events.CancelRejected._fields,
}
"""The events that the core reports."""
_NESTED: Final = {
    "terms": Terms._fields,
    "prevented": ("prevented_qty", "prevented_price", "prevented_liquidity", "prevented_by"),
    "link": (),  # only an empty one, which precedes the memo of a cancel
}
_COPIED: Final = frozenset((
    "owner", "cl_ord_id", "orig_cl_ord_id", "order_id", "account", "symbol", "quantity", "price",
    "cum_qty", "leaves_qty", "cum_value", "order_reference_number", "last_qty", "last_price",
    "match_number", "canceled_qty", "shown_qty", "memo", "prevented_qty", "prevented_price",
    "stop_price", "trail_amount", "display_qty", "min_qty", "peg_offset", "self_trade_group",
    "expire_time_ns", "found", "limit", "fee",
))  # fmt: skip
"""The fields that a report copies or ignores."""

_EVENT_SEQ, _TRANSACT_TIME = 62, 63
"""The slots behind those of the event's values."""
_MARK: Final = re.compile(r"(19700101-00:00:00\.\d{3}|\d{5}\.\d{4}|\d{9}|<\d{3}>)")
_MEMO_BEFORE_NAME: Final = b"O     "
"""The memo of an OUCH Enter Order up to its ClOrdID."""


def report_templates(
    reporter: Reporter, dialect: Dialect, *, has_notes: bool
) -> native.core.Templates:
    """The templates for the reports of all sessions with this version, with or without notes."""
    learn = partial(_learn, reporter, dialect, has_notes)
    return native.core.Templates(learn, TEMPLATES_PER_VERSION)


def _learn(
    reporter: Reporter, dialect: Dialect, has_notes: bool, packed: bytes, variables: int
) -> Lesson:
    try:
        event = unpack(packed)
        if event[0] not in _FIELDS or (has_notes and event[0] in NOTED_KINDS):
            return None
        values = list(_named_values(event))
        return _examined(values, variables) or template_of(
            partial(_report_marked, reporter, dialect, event, values, variables)
        )
    except Exception:
        return None  # the report fails in its own turn (failed_reports.py)


def _named_values(event: Event) -> Iterator[tuple[str, Any]]:
    """The name and the value in each slot. Raises ValueError for an array or bytes in the wrong
    place."""
    for field, item in zip(_FIELDS[event[0]][: len(event)], event, strict=True):
        if isinstance(item, tuple) is not (field in _NESTED):
            raise ValueError(f"{field} is {item!r}")
        names, items = (_NESTED[field], item) if field in _NESTED else ((field,), (item,))
        for name, value in zip(names[: len(items)], items, strict=True):
            if isinstance(value, tuple) or isinstance(value, bytes) is not (name == "memo"):
                raise ValueError(f"{name} is {value!r}")
            yield name, value


def _examined(values: list[tuple[str, Any]], variables: int) -> int:
    """The variables by which the report makes a decision, as bits. Those that only some events need
    follow in a second round, when the key says which event it is."""
    slots = {name: slot for slot, (name, _) in enumerate(values) if variables >> slot & 1}
    names, event = slots.keys() - _COPIED, dict(values)
    names |= {name for name in slots if name != "fee" and _is_negative(event[name])}
    if not names:
        if "found" in event:
            names |= examined_facts(event["reason"])
        if event.get("display_range"):
            names.add("display_qty")  # the report has the ends of the range
        if event.get("instructions", 0) & Instruction.TRAIL_PERCENT:
            names.add("trail_amount")  # the report has basis points
        if ("cum_value" in slots) is not ("cum_qty" in slots):
            names |= {"cum_value", "cum_qty"}  # the core divides only one variable by another
    return sum(1 << slots[name] for name in names if name in slots)


def _is_negative(value: object) -> bool:
    return isinstance(value, int) and value < 0


def _report_marked(
    reporter: Reporter,
    dialect: Dialect,
    event: Event,
    values: list[tuple[str, Any]],
    variables: int,
    trial: int,
) -> Iterator[Piece]:
    event_seq, transact_time = number_mark(_EVENT_SEQ, trial), text_mark(_TRANSACT_TIME, trial)
    marks: dict[str, Variable] = {
        str(event_seq): (Form.NUMBER, _EVENT_SEQ),
        transact_time: (Form.TEXT, _TRANSACT_TIME),
    }
    marked = dict(values)
    for slot, (name, value) in enumerate(values):
        if not variables >> slot & 1:
            continue
        number, text = number_mark(slot, trial), text_mark(slot, trial)
        if name == "cum_value" and isinstance(value, int):  # shown only as a quotient, AvgPx(6)
            marked[name] = number * marked["cum_qty"]
            marks[format_price(number)] = Form.AVERAGE_PRICE, slot
        elif isinstance(value, int):
            marked[name] = number if value > 0 else -number  # the key has the sign
            marks[str(number)] = Form.NUMBER, slot
            marks[format_price(number)] = Form.PRICE, slot
            marks[format_utc_timestamp(number)] = Form.TIMESTAMP, slot
        else:
            marked[name] = _MEMO_BEFORE_NAME + text.encode() if name == "memo" else text
            marks[text] = Form.TEXT, slot
    message = reporter(_rebuilt(event, marked), event_seq, transact_time, dialect, Notes())
    for part in _MARK.split("".join(message)):
        yield marks.get(part) or part.encode("latin-1", "replace")


def _rebuilt(event: Event, values: dict[str, Any]) -> Event:
    """An event of the same form with these values."""
    return tuple(
        tuple(values[name] for name in _NESTED[field][: len(item)])
        if field in _NESTED
        else values[field]
        for field, item in zip(_FIELDS[event[0]], event, strict=False)
    )
