"""Templates: translations that Python makes once and the compiled core repeats.

The core takes a message apart into variables, such as its ClOrdID and its price, and a key, which
is everything else (native/src/gateway/templates.h). For a new key it asks Python for a template.
Python replaces each variable by a mark, translates the message with its usual code, and finds the
marks in the result:

    message     35=D|11=order-7|55=AAPL|54=1|38=100|40=2|44=187.25
    marked      35=D|11=<203>|55=<205>|54=1|38=207123457|40=2|44=20812.3457
    command     (1, "CLIENT1", ..., "<203>", "<205>", 1, 2, 0, 207123457, 208123457)
    template    (1, "CLIENT1", ..., slot 3, slot 5, 1, 2, 0, slot 7, slot 8)

So each rule and each text exists only in Python. The method requires that a translation copies its
variables and makes no decision by their values. A field that a rule examines must be in the key.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import StrEnum
from typing import Any, Final, TypeAlias

from replicated_exchange.cluster.codec import array_head, pack
from replicated_exchange.cluster.server import bugs


class Form(StrEnum):
    """How the core writes a variable."""

    NOTHING = "."
    PACKED_NUMBER = "N"
    PACKED_NEGATIVE = "M"
    PACKED_STR = "S"
    PACKED_BIN = "B"
    TEXT = "t"
    NUMBER = "n"
    PRICE = "p"
    AVERAGE_PRICE = "a"  # cum_value, divided by the cum_qty that is two slots before it
    TIMESTAMP = "m"
    CANCELED_QTY = "c"  # a quantity without the cum_qty and the leaves_qty in the next two slots
    LOW_PRICE = "l"  # the two ends of a price band, which is the text `low-high`
    HIGH_PRICE = "h"


Variable: TypeAlias = tuple[Form, int]
"""The form and the slot of a variable."""

Piece: TypeAlias = bytes | Variable

Template: TypeAlias = list[tuple[bytes, Form, int]]
"""Constant bytes, each with the variable that follows them."""

Lesson: TypeAlias = Template | int | None
"""Python's answer about a new key. A number has a bit for each variable that must join the key; the
core then asks again. None: Python translates these messages itself."""

NOT_NOW: Final = False
"""The Lesson that leaves one message to Python. The core asks again at the next one."""


def number_mark(slot: int, trial: int) -> int:
    """A number of nine digits that is also a valid price, and a time with its own millisecond."""
    return (200 + 100 * trial + slot) * 1_000_000 + 123_457


def text_mark(slot: int, trial: int) -> str:
    """A text that is short enough for any name."""
    return f"<{200 + 100 * trial + slot}>"


def request_lesson(learn: Callable[[bytes, int], Lesson], data: bytes, variables: int) -> Lesson:
    """Call `learn` for the compiled core. An exception there would cost all messages of a read."""
    try:
        return learn(data, variables)
    except Exception as error:
        bugs.report(error, "the compiled core leaves one form of request to Python")
        return None


def template_of(translate: Callable[[int], Iterable[Piece] | None]) -> Template | None:
    """The template of `translate(trial)`, which translates a message with the marks of a trial.

    Two trials must agree. They do not if the result has a value calculated from a variable, or if a
    client has put the text of a mark into a constant.
    """
    first, second = (_joined(translate(trial) or ()) for trial in range(2))
    return first if first and first == second else None


def _joined(pieces: Iterable[Piece]) -> Template:
    template, constant = [], b""
    for piece in pieces:
        if isinstance(piece, bytes):
            constant += piece
        else:
            template.append((constant, *piece))
            constant = b""
    return [*template, (constant, Form.NOTHING, 0)] if constant else template


_PACKED = {int: Form.PACKED_NUMBER, str: Form.PACKED_STR, bytes: Form.PACKED_BIN}


def packed_pieces(value: Any, slots: Mapping[Any, int]) -> Iterator[Piece]:
    """A command, or a part of it, as msgpack. `slots` maps each mark to its slot."""
    if isinstance(value, tuple):
        yield array_head(len(value))
        for item in value:
            yield from packed_pieces(item, slots)
    elif value in slots:
        yield _PACKED[type(value)], slots[value]
    elif isinstance(value, int) and -value in slots:
        yield Form.PACKED_NEGATIVE, slots[-value]
    else:
        yield pack(value)
