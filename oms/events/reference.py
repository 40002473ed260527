"""The reference page of the events, generated from their table."""

from __future__ import annotations

import inspect
import textwrap
from collections.abc import Iterator
from enum import IntEnum, IntFlag
from typing import Final

from replicated_exchange.matching.types import (
    OrderType,
    PegType,
    SelfTradeAction,
    Side,
    TimeInForce,
)
from replicated_exchange.oms.events import ORDER_FIELDS, codes
from replicated_exchange.oms.events.table import EVENT_TYPES, Category, EventType
from replicated_exchange.oms.terms import Instruction, Terms

_WIDTH: Final = 100
_INTRODUCTION: Final = """\
# Event reference

`exchange records events reference` generates this page. [Reading events](../connect/events.md)
shows how to receive them, and [State machine](../internals/state-machine.md#order-of-events) gives
their order.

Every event has an `owner`: the session that it is for, or "" for none. In Python an event is a
tuple that starts with its kind, the number in the heading. In JSON `type` is its name, and bytes
are hexadecimal. Prices and amounts are integers in 1/10,000. Later releases may add events, and
fields at the end of an event."""
_CATEGORIES: Final = {
    Category.BUSINESS: "Orders, trades, sessions, accounts and operators' actions. These events "
    "are private.",
    Category.MARKET: "Public facts about instruments and books. Every role may read them.",
    Category.ANSWER: "Answers to the queries of gateways. They change nothing, so a store does not "
    "need them.",
    Category.SECRET: "Hashes of passwords and keys. No reader receives these events.",
}
_OF_ORDERS: Final[tuple[type[IntEnum | IntFlag], ...]] = (
    Side,
    OrderType,
    TimeInForce,
    PegType,
    SelfTradeAction,
    Instruction,
)


def reference_page() -> str:
    """All events by category, and the meaning of the numbers in their fields, in Markdown."""
    return "\n\n".join(_paragraphs()) + "\n"


def _paragraphs() -> Iterator[str]:
    yield _INTRODUCTION
    yield _wrapped(
        f"The *order fields* are {_names(ORDER_FIELDS[2:])}. They describe the order after the "
        f"event. In JSON, `terms` has those of {_names(Terms._fields)} that are not 0. "
        "`instructions` is a sum of [Instruction](#instruction) flags."
    )
    for category, text in _CATEGORIES.items():
        yield f"## Category {category}"
        yield _wrapped(text)
        for row in EVENT_TYPES.values():
            if row.category is category:
                yield f"### {row.name} ({int(row.kind)})"
                yield _wrapped(inspect.getdoc(row.tuple_class) or "")
                yield _wrapped(f"Fields: {_fields(row)}.")
    yield "## Codes"
    of_events: Iterator[type[IntEnum]] = (
        each
        for each in vars(codes).values()
        if inspect.isclass(each) and issubclass(each, IntEnum) and len(each)
    )
    for enumeration in dict.fromkeys((*_OF_ORDERS, *of_events)):
        yield f"### {enumeration.__name__}"
        members = ", ".join(f"{int(each)}\0{each.name}" for each in enumeration)
        yield _wrapped(members).replace("\0", " ")  # a line never ends between the two


def _fields(row: EventType) -> str:
    fields: tuple[str, ...] = row.tuple_class._fields
    if fields[: len(ORDER_FIELDS)] == ORDER_FIELDS:
        return f"`owner`, the order fields, {_names(fields[len(ORDER_FIELDS) :])}"
    return _names(fields[1:])


def _names(names: tuple[str, ...]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def _wrapped(text: str) -> str:
    return textwrap.fill(" ".join(text.split()), _WIDTH, break_on_hyphens=False)
