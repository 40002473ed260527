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
from replicated_exchange.gateway.fix.application.dialects import Dialect
from replicated_exchange.gateway.fix.application.instruments import (
    IDS,
    ISIN_LENGTH,
    NO_SYMBOL,
    Isins,
)
from replicated_exchange.gateway.fix.application.open_requests import Notes
from replicated_exchange.gateway.fix.application.order_fields import (
    LONGEST_VALUE,
    NOT_KEPT,
    OF_THE_INSTRUMENT,
    RESTATING,
    TEXT,
)
from replicated_exchange.gateway.fix.application.requests import (
    REQUESTS,
    Answer,
    Sender,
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
from replicated_exchange.oms.attribution import FIX_MEMO, LONGEST_FIX_MEMO
from replicated_exchange.oms.price import format_price
from replicated_exchange.protocols.fix import (
    DATA_FIELD_OF_LENGTH,
    FixMessage,
    encode_body,
    parse_message,
    parse_quantity,
)
from replicated_exchange.protocols.fix_tolerance import CustomTags, tolerant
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
    SYMBOL = ord("s")  # a text; NO_SYMBOL belongs to the key, and has no slot
    SECURITY_ID = ord("x")  # a symbol, or an ISIN, for which the slot gets the symbol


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
    MEMO = 8  # the core joins the kept fields in this slot, as memo_of does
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
    is_kept: bool = False


_LONGEST: Final = dict(REQUESTS["G"][1] + REQUESTS["E"][1])
_COPIED: Final = {
    49: Rule(Kind.TEXT, Slot.SESSION),
    66: Rule(Kind.TEXT, Slot.LIST_ID, _LONGEST[66]),
    1: Rule(Kind.TEXT, Slot.ACCOUNT, _LONGEST[1]),
    34: Rule(Kind.DIGITS, Slot.MSG_SEQ_NUM),
    52: Rule(Kind.TIMESTAMP, Slot.SENDING_TIME),
    11: Rule(Kind.TEXT, Slot.CL_ORD_ID, _LONGEST[11]),
    41: Rule(Kind.TEXT, Slot.ORIG_CL_ORD_ID, _LONGEST[41]),
    55: Rule(Kind.SYMBOL, Slot.SYMBOL, _LONGEST[55]),
    **dict.fromkeys(IDS, Rule(Kind.SECURITY_ID, Slot.SYMBOL, _LONGEST[55], is_kept=True)),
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

_IGNORED: Final = (9, 10, 50, 57, 60, 116, 122, 129, 142, 143, 144, 145, 369)
"""Fields that may differ from order to order and that no translation reads: sub IDs and times. Only
their type is checked."""
_EXAMINED: Final = RESTATING | OF_THE_INSTRUMENT
"""The kept fields by whose values a translation decides."""
_CUSTOM: Final = Rule(Kind.TEXT, longest=LONGEST_VALUE, is_kept=True)
_KIND_OF_TYPE: Final = {
    "STRING": Kind.TEXT,
    "UTCTIMESTAMP": Kind.TIMESTAMP,
    **dict.fromkeys(("INT", "LENGTH", "SEQNUM"), Kind.DIGITS),
    **dict.fromkeys(("AMT", "PRICE", "QTY"), Kind.DECIMAL),
}
_DISPLAY_LOW_QTY: Final = 1085
"""With this field, DisplayQty(1138) must be the mean of two others."""


@cache
def _rules_of(dictionary: FixDictionary) -> dict[int, Rule]:
    """The rules of the tags that are not _CUSTOM."""
    rules = {tag: Rule(is_kept=tag not in NOT_KEPT) for tag in dictionary.types}
    for tag in rules.keys() - NOT_KEPT - _EXAMINED - dictionary.enumerations.keys():
        # Whole numbers are codes or counts, so they stay in the key.
        if (kind := _KIND_OF_TYPE.get(dictionary.types[tag], Kind.DIGITS)) is not Kind.DIGITS:
            rules[tag] = Rule(kind, longest=LONGEST_VALUE if tag == TEXT else 0, is_kept=True)
    for tag in dictionary.types.keys() & _IGNORED:
        rules[tag] = Rule(_KIND_OF_TYPE[dictionary.types[tag]])
    listed = (_COPIED.keys() | _IGNORED) & dictionary.enumerations.keys()
    assert not listed, f"{dictionary.name} has lists of values for the variables {listed}"
    return rules | dict.fromkeys(DATA_FIELD_OF_LENGTH, Rule(Kind.DATA_LENGTH)) | _COPIED


@cache
def _packed_rules(dictionary: FixDictionary) -> bytes:
    """The Rule of each tag from 0 on, in four bytes."""
    rules = _rules_of(dictionary)
    return bytes(byte for tag in range(max(rules) + 1) for byte in rules.get(tag, _CUSTOM))


def _dictionary_of(dialect: Dialect) -> FixDictionary:
    return tolerant(dialect.dictionary) if dialect.custom_tags else dialect.dictionary


class Translator(NamedTuple):
    """All that the core needs to translate the requests of one session."""

    templates: native.core.Templates
    rules: bytes
    session: str
    account: str
    symbols: dict[str, str]
    """By ISIN."""


class RequestTemplates:
    """The templates for the requests to the gateway `comp_id`, and the ISINs that they look up."""

    def __init__(self, comp_id: str) -> None:
        self.isins = Isins()
        self._comp_id = comp_id
        self._shared: dict[tuple[str, CustomTags, tzinfo, str], native.core.Templates] = {}

    def translator(self, sender: Sender) -> Translator:
        dialect, zone, currency = sender.dialect, sender.zone, sender.currency
        key = dialect.dictionary.name, dialect.custom_tags, zone, currency
        if key not in self._shared:
            # The other fields matter only for answers and resent messages, which have no template.
            anybody = Sender("", "", "", dialect, zone, 0, 0, Notes(), currency, self.isins)
            learn = partial(request_lesson, partial(_learn, anybody, self._comp_id, Counter()))
            self._shared[key] = native.core.Templates(learn, TEMPLATES_PER_VERSION)
        rules, symbols = _packed_rules(_dictionary_of(dialect)), self.isins.symbols
        return Translator(self._shared[key], rules, sender.session, sender.account, symbols)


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
    if not session or message.get(43) == "Y":
        return None
    if sender.dialect.custom_tags.validate(dictionary, message) is not None:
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
    rules, isins = _rules_of(_dictionary_of(sender.dialect)), dict[str, str]()
    for order, fields in _orders_of(message):
        memo_slot = Slot.MEMO.of_order(order)
        for place in range(fields.start, fields.stop):
            rule, value = rules.get(tags[place], _CUSTOM), values[place]
            slot = rule.slot.of_order(order)
            if rule.kind is Kind.SECURITY_ID:
                values[place] = _marked_id(value, order, trial, sender.isins, isins)
                slots[text_mark(slot, trial)] = slot
            elif rule.slot and variables >> slot & 1 and (tags[place], value) != (55, NO_SYMBOL):
                mark, values[place] = _mark(rule.kind, slot, value, trial)
                slots[mark] = slot
            elif rule.is_kept and rule.kind is not Kind.CONSTANT:
                values[place] = text_mark(memo_slot, trial)
        _keep_equal_amounts(message, fields, values)
        if variables >> memo_slot & 1:
            of_order = zip(tags[fields], values[fields], strict=True)
            kept = [(tag, value) for tag, value in of_order if rules.get(tag, _CUSTOM).is_kept]
            memo = FIX_MEMO + encode_body(kept).encode()
            if len(memo) > LONGEST_FIX_MEMO:  # only with the marks, which may be longer than IDs
                return None
            slots[memo] = memo_slot
    marked, notes = FixMessage(tags, values, message.is_plain), Notes()
    seq, now = number_mark(Slot.MSG_SEQ_NUM, trial), message.get(52) or ""
    sender = sender._replace(session=session, account=account, notes=notes, isins=Isins(isins))
    outcome = translate(marked, seq, now, sender)
    if isinstance(outcome, Answer) or len(outcome) != 1 or notes:
        return None
    return packed_pieces(outcome[0], slots)


def _marked_id(value: str, order: int, trial: int, real: Isins, isins: dict[str, str]) -> str:
    """The mark for a SecurityID(48) or a SecurityAltID(455). `isins` gets it if it is a known ISIN.
    The three cases are those of `look_up_isin` in the core."""
    symbol = text_mark(Slot.SYMBOL.of_order(order), trial)
    isin = text_mark(Slot.MEMO.of_order(order), trial).ljust(ISIN_LENGTH, "_")
    if len(value) == ISIN_LENGTH and real.symbols.get(value):
        isins[symbol] = isin
        return isin
    if len(value) == ISIN_LENGTH and not real.symbols:
        return isin
    # With the source of an ISIN, this fails the check, and so leaves the message to Python.
    isins[symbol] = isin
    return symbol


def _keep_equal_amounts(message: FixMessage, order: slice, marked: list[str]) -> None:
    """Give the displayed quantity of an order the mark of its quantity, if the two are equal."""
    tags, places = message.tags, range(order.start, order.stop)
    whole = next((place for place in places if tags[place] == 38), None)
    for place in places if whole is not None else ():
        is_shown = tags[place] in _COPIED and _COPIED[tags[place]].slot is Slot.DISPLAY_QTY
        amounts = {parse_quantity(message.values[at]) for at in (place, whole or 0)}
        if is_shown and len(amounts) == 1 and marked[place] != message.values[place]:
            marked[place] = marked[whole or 0]


def _mark(kind: Kind, slot: int, value: str, trial: int) -> tuple[int | str, str]:
    """The mark for a value, as a command carries it and as the text of a field."""
    if kind in (Kind.TEXT, Kind.SYMBOL, Kind.ORDER_ID):
        return text_mark(slot, trial), text_mark(slot, trial)
    number, sign = number_mark(slot, trial), "-" if value.startswith("-") else ""
    if kind is Kind.TIMESTAMP:
        return number, f"19700101-00:00:00.{number}"
    return number, sign + (format_price(number) if kind is Kind.PRICE else str(number))
