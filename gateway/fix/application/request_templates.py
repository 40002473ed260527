"""Teaches the compiled core to translate the frequent requests (gateway/templates.py).

The core checks the type of each variable field (native/src/fix/fix_requests.c). The sequence of the
tags and the values of all other fields form the key. The dictionary and `translate` judge the first
message of each key, so the core accepts nothing that they refuse.

The session and its account are variables too, so all sessions of a FIX version share the templates.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from datetime import tzinfo
from enum import IntEnum
from functools import cache, partial
from itertools import pairwise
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
    NOT_NOW,
    Lesson,
    Piece,
    number_mark,
    packed_pieces,
    request_lesson,
    template_of,
    text_mark,
)
from replicated_exchange.oms.attribution import FIX_TAGS, LONGEST_FIX_MEMO
from replicated_exchange.oms.price import format_price
from replicated_exchange.protocols.fix import DATA_FIELD_OF_LENGTH, FixMessage, parse_message
from replicated_exchange.protocols.fix_validation import FixDictionary

TEMPLATES_PER_VERSION: Final = 8_192
LESSONS_IN_A_ROW: Final = 512
MESSAGES_PER_ROUND: Final = 17 * LESSONS_IN_A_ROW
"""Of so many messages of one session with unknown keys, only the first LESSONS_IN_A_ROW get a
template. So a client whose messages all differ does not displace the templates of the others."""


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
    """Where the core keeps the value of a variable. Each order of a list has its own slots from
    CL_ORD_ID on."""

    NONE = 0
    MSG_SEQ_NUM = 1
    SENDING_TIME = 2
    SESSION = 3  # the core fills this slot and the next one from the Translator
    OWN_ACCOUNT = 4  # that of an order without Account(1)
    LIST_ID = 5
    CL_ORD_ID = 6
    SYMBOL = 7
    MEMO = 8  # the core joins all fields of this slot, as attribution_memo does
    ACCOUNT = 9
    ORIG_CL_ORD_ID = 10
    ORDER_ID = 11
    QUANTITY = 12
    PRICE = 13
    STOP_PRICE = 14
    DISPLAY_QTY = 15
    MIN_QTY = 16
    OFFSET = 17
    EXPIRE_TIME = 18

    def of_order(self, order: int) -> int:
        """The slot for the order with this index in a list."""
        return self if self < Slot.CL_ORD_ID else self + order * _SLOTS_OF_ORDER


_SLOTS_OF_ORDER: Final = 16


class Rule(NamedTuple):
    """How the core reads a tag. `longest` limits a text; 0: no limit."""

    kind: Kind = Kind.CONSTANT
    slot: Slot = Slot.NONE
    longest: int = 0


_LONGEST: Final = dict(REQUESTS["G"][1] + REQUESTS["E"][1])
_COPIED: Final = {
    49: Rule(Kind.TEXT, Slot.SESSION),
    66: Rule(Kind.TEXT, Slot.LIST_ID, _LONGEST[66]),
    1: Rule(Kind.TEXT, Slot.ACCOUNT, _LONGEST[1]),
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
    9, 10, 12, 23, 50, 57, 58, 60, 70, 79, 80, 106, 107, 116, 117, 122, 129, 140, 142, 143, 144,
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


class Translator(NamedTuple):
    """All that the core needs to translate the requests of one session."""

    templates: native.core.Templates
    rules: bytes
    session: str
    account: str


class RequestTemplates:
    """The templates for the requests to the gateway `comp_id`."""

    def __init__(self, comp_id: str) -> None:
        self._comp_id = comp_id
        self._shared: dict[tuple[str, tzinfo, str], native.core.Templates] = {}

    def translator(self, sender: Sender) -> Translator:
        dialect, zone, currency = sender.dialect, sender.zone, sender.currency
        key = dialect.dictionary.name, zone, currency
        if key not in self._shared:
            # The other fields matter only for answers and resent messages, which have no template.
            anybody = Sender("", "", "", dialect, zone, 0, 0, Notes(), currency)
            learn = partial(request_lesson, partial(_learn, anybody, self._comp_id, Counter()))
            self._shared[key] = native.core.Templates(learn, TEMPLATES_PER_VERSION)
        rules = rules_of(dialect.dictionary)
        return Translator(self._shared[key], rules, sender.session, sender.account)


def _learn(
    sender: Sender, comp_id: str, asked: Counter[str], frame: bytes, variables: int
) -> Lesson:
    """`asked` counts the messages with unknown keys by their sessions."""
    message, dictionary = parse_message(frame), sender.dialect.dictionary
    session = message.get(49) or ""  # the core has checked it
    asked[session] += 1
    if (asked[session] - 1) % MESSAGES_PER_ROUND >= LESSONS_IN_A_ROW:
        return NOT_NOW
    if (message.begin_string, message.get(56)) != (dictionary.begin_string, comp_id):
        return None
    if not session or message.get(43) == "Y" or dictionary.validate(message) is not None:
        return None
    if _DISPLAY_LOW_QTY in message.tags:
        shown = sum(1 << Slot.DISPLAY_QTY.of_order(order) for order, _ in _orders_of(message))
        if variables & shown:
            return variables & shown
    return template_of(partial(_translate_marked, sender, message, variables))


def _orders_of(message: FixMessage) -> Iterator[tuple[int, slice]]:
    """The index and the fields of each order. Each further ClOrdID(11) starts the next one."""
    starts = [place for place, tag in enumerate(message.tags) if tag == 11]
    for order, (start, stop) in enumerate(pairwise((0, *starts[1:], len(message.tags)))):
        yield order, slice(start, stop)


def _translate_marked(
    sender: Sender, message: FixMessage, variables: int, trial: int
) -> Iterator[Piece] | None:
    """None if the message has another effect than one command."""
    session, account = text_mark(Slot.SESSION, trial), text_mark(Slot.OWN_ACCOUNT, trial)
    tags, values = message.tags, list(message.values)
    slots: dict[int | str | bytes, int] = {session: Slot.SESSION, account: Slot.OWN_ACCOUNT}
    for order, fields in _orders_of(message):
        memo_slot = Slot.MEMO.of_order(order)
        for place in range(fields.start, fields.stop):
            tag, rule = tags[place], _COPIED.get(tags[place])
            if rule is not None and variables >> (slot := rule.slot.of_order(order)) & 1:
                mark, values[place] = _mark(rule.kind, slot, values[place], trial)
                slots[mark] = slot
            elif tag in FIX_TAGS and sender.dialect.dictionary.types.get(tag) == "STRING":
                values[place] = text_mark(memo_slot, trial)
        if variables >> memo_slot & 1:
            memo = attribution_memo(FixMessage(tags[fields], values[fields], message.is_plain))
            if len(memo) > LONGEST_FIX_MEMO:  # only with the marks, which may be longer than IDs
                return None
            slots[memo] = memo_slot
    marked, notes = FixMessage(tags, values, message.is_plain), Notes()
    seq, now = number_mark(Slot.MSG_SEQ_NUM, trial), message.get(52) or ""
    sender = sender._replace(session=session, account=account, notes=notes)
    outcome = translate(marked, seq, now, sender)
    if isinstance(outcome, Answer) or len(outcome) != 1 or notes:
        return None
    return packed_pieces(outcome[0], slots)


def _mark(kind: Kind, slot: int, value: str, trial: int) -> tuple[int | str, str]:
    """The mark for a value, as a command carries it and as the text of a field."""
    if kind in (Kind.TEXT, Kind.ORDER_ID):
        return text_mark(slot, trial), text_mark(slot, trial)
    number, sign = number_mark(slot, trial), "-" if value.startswith("-") else ""
    if kind is Kind.TIMESTAMP:
        return number, f"19700101-00:00:00.{number}"
    return number, sign + (format_price(number) if kind is Kind.PRICE else str(number))
