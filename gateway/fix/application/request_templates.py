"""Teaches the compiled core to translate orders, replaces and cancels (gateway/templates.py).

The core checks the type of each variable field (native/src/fix/fix_requests.c). The sequence of the
tags and the values of all other fields form the key. The dictionary and `translate` judge the first
message of each key, so the core accepts nothing that they refuse.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from functools import cache, partial
from typing import Final, NamedTuple

from replicated_exchange import native
from replicated_exchange.gateway.fix.application.open_requests import Notes
from replicated_exchange.gateway.fix.application.requests import (
    REQUESTS,
    Answer,
    Sender,
    attribution_memo,
    translate,
)
from replicated_exchange.gateway.templates import (
    Lesson,
    Piece,
    number_mark,
    packed_pieces,
    request_lesson,
    template_of,
    text_mark,
)
from replicated_exchange.oms.attribution import FIX_TAGS
from replicated_exchange.oms.price import format_price
from replicated_exchange.protocols.fix import DATA_FIELD_OF_LENGTH, FixMessage, parse_message
from replicated_exchange.protocols.fix_validation import FixDictionary

TEMPLATES_PER_SESSION: Final = 512


class Kind(IntEnum):
    """The values that the core accepts in a field."""

    CONSTANT = 0  # any printable text; it belongs to the key
    DATA_LENGTH = ord("l")  # none
    TEXT = ord("t")
    DIGITS = ord("n")
    DECIMAL = ord("d")
    TIMESTAMP = ord("m")
    QUANTITY = ord("q")  # the sign of an amount, and the amount 0, belong to the key
    PRICE = ord("p")
    ORDER_ID = ord("i")  # digits; another text belongs to the key


class Slot(IntEnum):
    """Where the core keeps the value of a variable."""

    NONE = 0
    MSG_SEQ_NUM = 1
    SENDING_TIME = 2
    CL_ORD_ID = 3
    ORIG_CL_ORD_ID = 4
    SYMBOL = 5
    ORDER_ID = 6
    QUANTITY = 7
    PRICE = 8
    STOP_PRICE = 9
    DISPLAY_QTY = 10
    MIN_QTY = 11
    OFFSET = 12
    EXPIRE_TIME = 13
    MEMO = 14  # the core joins all fields of this slot, as attribution_memo does


class Rule(NamedTuple):
    """How the core reads a tag. `longest` limits a text; 0: no limit."""

    kind: Kind = Kind.CONSTANT
    slot: Slot = Slot.NONE
    longest: int = 0


_LONGEST: Final = dict(REQUESTS["G"][1])
_COPIED: Final = {
    34: Rule(Kind.DIGITS, Slot.MSG_SEQ_NUM),
    52: Rule(Kind.TIMESTAMP, Slot.SENDING_TIME),
    11: Rule(Kind.TEXT, Slot.CL_ORD_ID, _LONGEST[11]),
    41: Rule(Kind.TEXT, Slot.ORIG_CL_ORD_ID, _LONGEST[41]),
    **dict.fromkeys((55, 48), Rule(Kind.TEXT, Slot.SYMBOL, _LONGEST[55])),
    37: Rule(Kind.ORDER_ID, Slot.ORDER_ID),
    38: Rule(Kind.QUANTITY, Slot.QUANTITY),
    44: Rule(Kind.PRICE, Slot.PRICE),
    **dict.fromkeys((99, 1102), Rule(Kind.PRICE, Slot.STOP_PRICE)),
    **dict.fromkeys((111, 1138, 1088), Rule(Kind.QUANTITY, Slot.DISPLAY_QTY)),
    110: Rule(Kind.QUANTITY, Slot.MIN_QTY),
    211: Rule(Kind.PRICE, Slot.OFFSET),
    126: Rule(Kind.TIMESTAMP, Slot.EXPIRE_TIME),
}
"""The variables that reach the session or the command. Tags that share a slot must be equal."""

_IGNORED: Final = (
    9, 10, 12, 23, 50, 57, 58, 60, 66, 70, 79, 80, 106, 107, 116, 117, 122, 129, 140, 142, 143, 144,
    145, 369, 376, 467, 494, 513, 524, 526, 545, 583, 586, 769, 960,
)  # fmt: skip
"""Fields that may differ from order to order and that no translation reads: sub IDs,
references, times and Text. Only their type is checked."""
_KIND_OF_TYPE: Final = {
    "STRING": Kind.TEXT,
    "UTCTIMESTAMP": Kind.TIMESTAMP,
    **dict.fromkeys(("INT", "LENGTH", "SEQNUM"), Kind.DIGITS),
    **dict.fromkeys(("AMT", "PRICE", "QTY"), Kind.DECIMAL),
}
_DISPLAY_LOW_QTY: Final = 1085
"""With this field, DisplayQty(1138) must be the mean of two others."""


@cache
def rules_of(dictionary: FixDictionary) -> bytes:
    """The Rule of each tag from 0 on, in three bytes."""
    rules = dict.fromkeys(DATA_FIELD_OF_LENGTH, Rule(Kind.DATA_LENGTH)) | _COPIED
    for tag in dictionary.types.keys() & _IGNORED:
        rules[tag] = Rule(_KIND_OF_TYPE[dictionary.types[tag]])
    listed = rules.keys() & dictionary.enumerations
    assert not listed, f"{dictionary.name} has lists of values for the variables {listed}"
    for tag in dictionary.types.keys() & FIX_TAGS:
        is_name = dictionary.types[tag] == "STRING"
        rules[tag] = Rule(Kind.TEXT if is_name else Kind.CONSTANT, Slot.MEMO)
    return bytes(byte for tag in range(max(rules) + 1) for byte in rules.get(tag, Rule()))


def request_templates(sender: Sender, comp_id: str) -> native.core.Templates:
    """The templates for the messages of `sender` to the gateway `comp_id`."""
    learn = partial(request_lesson, partial(_learn, sender, comp_id))
    return native.core.Templates(learn, TEMPLATES_PER_SESSION)


def _learn(sender: Sender, comp_id: str, frame: bytes, variables: int) -> Lesson:
    message, dictionary = parse_message(frame), sender.dialect.dictionary
    header = message.begin_string, message.get(49), message.get(56)
    if header != (dictionary.begin_string, sender.session, comp_id) or message.get(43) == "Y":
        return None
    if dictionary.validate(message) is not None:
        return None
    if _DISPLAY_LOW_QTY in message.tags and variables >> Slot.DISPLAY_QTY & 1:
        return 1 << Slot.DISPLAY_QTY
    return template_of(partial(_translate_marked, sender, message, variables))


def _translate_marked(
    sender: Sender, message: FixMessage, variables: int, trial: int
) -> Iterator[Piece] | None:
    """None if the message has another effect than one command."""
    values = list(message.values)
    slots: dict[int | str | bytes, int] = {}
    if variables >> Slot.MEMO & 1:
        slots[attribution_memo(message)] = Slot.MEMO
    for position, tag in enumerate(message.tags):
        rule = _COPIED.get(tag)
        if rule is not None and variables >> rule.slot & 1:
            mark, values[position] = _mark(rule, values[position], trial)
            slots[mark] = rule.slot
    marked, notes = FixMessage(message.tags, values, message.is_plain), Notes()
    seq, now = number_mark(Slot.MSG_SEQ_NUM, trial), message.get(52) or ""
    outcome = translate(marked, seq, now, sender._replace(notes=notes))
    if isinstance(outcome, Answer) or len(outcome) != 1 or notes:
        return None
    return packed_pieces(outcome[0], slots)


def _mark(rule: Rule, value: str, trial: int) -> tuple[int | str, str]:
    """The mark for a value, as a command carries it and as the text of a field."""
    if rule.kind in (Kind.TEXT, Kind.ORDER_ID):
        return text_mark(rule.slot, trial), text_mark(rule.slot, trial)
    number, sign = number_mark(rule.slot, trial), "-" if value.startswith("-") else ""
    if rule.kind is Kind.TIMESTAMP:
        return number, f"19700101-00:00:00.{number}"
    return number, sign + (format_price(number) if rule.kind is Kind.PRICE else str(number))
