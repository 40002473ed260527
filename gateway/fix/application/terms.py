"""Order terms (everything besides side, quantity and limit) from FIX fields and back.

The dictionary defines which fields a version has; this module defines their meaning. An unsupported
field that would change the order's behaviour is rejected, never ignored. Sources: FIX 4.2, 4.4 and
5.0 SP2, NewOrderSingle and the components DisplayInstruction, PegInstructions and
TriggeringInstruction.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import tzinfo
from functools import partial
from typing import Any, Final, NamedTuple

from replicated_exchange.gateway.fix.application.dialects import Dialect
from replicated_exchange.gateway.fix.application.texts import money
from replicated_exchange.matching.types import OrderType, PegType, SelfTradeAction
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.price import HIGHEST_PRICE, format_price
from replicated_exchange.oms.terms import NO_TERMS, Instruction, Terms
from replicated_exchange.oms.trading.terms_checks import HIGHEST_GROUP
from replicated_exchange.protocols.fix import (
    FixMessage,
    encode_body,
    format_utc_timestamp,
    parse_fix_price,
    parse_offset,
    parse_quantity,
    parse_utc_timestamp,
)
from replicated_exchange.protocols.fix_dictionary import FIX50SP2
from replicated_exchange.protocols.fix_validation import printable

TOO_LATE_TO_ENTER: Final = 4  # OrdRejReason(103)
UNSUPPORTED_CHARACTERISTIC: Final = 11
INCORRECT_QUANTITY: Final = 13
OTHER_REASON: Final = 99

SIDES: Final = {"1": 1, "2": 2, "5": 5, "6": 6}
USE_A_SIDE: Final = "use 1 (buy), 2 (sell), 5 (sell short), 6 (sell short exempt)"

_name: Final = FIX50SP2.field_name
_REPLACE: Final = "G"
_STOP: Final = int(OrderType.STOP)
_PEGGED: Final = int(OrderType.PEGGED)
_LAST_NS: Final = 2**63 - 1
"""The latest time that a command can carry."""


class Refusal(NamedTuple):
    """Why an order cannot become a command: OrdRejReason(103) and Text(58)."""

    ord_rej_reason: int
    text: str


class Reading(NamedTuple):
    """The order type and the terms of a message; None if it has no terms."""

    order_type: int
    terms: Terms | None


def _group(text: str) -> int | None:
    if not (text.isascii() and text.isdigit() and len(text) <= len(str(HIGHEST_GROUP))):
        return None
    return int(text) if 0 < int(text) <= HIGHEST_GROUP else None


def _moment(text: str) -> int | None:
    moment_ns = parse_utc_timestamp(text)
    return moment_ns if moment_ns is not None and -_LAST_NS <= moment_ns <= _LAST_NS else None


def _end_of_day(zone: tzinfo, text: str) -> int | None:
    """The midnight that ends a validated date, in ns since the epoch."""
    try:
        end_ns = Calendar(zone).bounds(int(text))[1]
    except ValueError, OverflowError:  # the last representable day
        return None
    return end_ns if 0 < end_ns <= _LAST_NS else None


A_PRICE: Final = f"a price: digits with at most 4 decimals, up to {format_price(HIGHEST_PRICE)}"
SHARES: Final = "a whole number of shares below 10^12"

_INSTRUCTIONS_OF_SELF_TRADES: Final = {
    "1": int(SelfTradeAction.CANCEL_NEWEST),
    "2": int(SelfTradeAction.CANCEL_OLDEST),
    "3": int(SelfTradeAction.CANCEL_BOTH),
}
_LETTERS_OF_SELF_TRADES: Final = {
    "N": int(SelfTradeAction.CANCEL_NEWEST),
    "O": int(SelfTradeAction.CANCEL_OLDEST),
    "B": int(SelfTradeAction.CANCEL_BOTH),
    "D": int(SelfTradeAction.DECREMENT),
}

_AMOUNTS: Final[dict[int, tuple[Callable[[str], int | None], str]]] = {
    **dict.fromkeys((99, 1102), (parse_fix_price, A_PRICE)),
    **dict.fromkeys((110, 111, 1085, 1086, 1088, 1138), (parse_quantity, SHARES)),
    211: (parse_offset, "an offset: a price with an optional sign"),
    126: (_moment, "a time between the years 1678 and 2261"),
    **dict.fromkeys((2362, 7928), (_group, f"a group number from 1 to {HIGHEST_GROUP}")),
    2964: (_INSTRUCTIONS_OF_SELF_TRADES.get, "1 (cancel the aggressor), 2 (the passive), 3 (both)"),
    8000: (
        _LETTERS_OF_SELF_TRADES.get,
        "N (cancel the newest), O (the oldest), B (both), D (decrement)",
    ),
}
"""Numeric fields -> their parser and a description of valid values."""

_PEG_TYPES: Final = {
    "R": int(PegType.PRIMARY),
    "P": int(PegType.MARKET),
    "M": int(PegType.MIDPOINT),
}
"""Of ExecInst(18)."""
_PEG_PRICE_TYPES: Final = {"5": "R", "4": "P", "2": "M", "8": "a"}
"""PegPriceType(1094) in letters of ExecInst(18)."""
_BASIS_POINTS: Final = 1
_SWEEP: Final = "f"
_INSTRUCTIONS: Final = {
    "6": Instruction.POST_ONLY,
    "G": Instruction.ALL_OR_NONE,
    _SWEEP: Instruction.INTERMARKET_SWEEP,
}
MIDPOINT_BOOK: Final = "MIDPOINT"
"""ExDestination(100) of an order for the midpoint book, and LastMkt(30) of its reports."""
DESTINATIONS: Final = {"SMART": Instruction.ROUTABLE, MIDPOINT_BOOK: Instruction.MIDPOINT_BOOK}
_TRAILING: Final = "a"
_ALWAYS_TRUE: Final = frozenset("15B")
"""Values of ExecInst(18) that an exchange cannot fail: not held, held, and OK to cross."""
_EXEC_INST: Final = (
    "6 (participate, do not initiate), G (all or none), and for the price R (primary peg),"
    " P (market peg), M (midpoint peg), a (trailing stop peg)"
)
_RANDOM: Final = "3"
_UNDISCLOSED: Final = "4"
_FIXED: Final = {
    835: "0",  # PegMoveType: it floats
    836: "0",  # PegOffsetType: in money
    838: "2",  # PegRoundDirection: passive
    840: "1",  # PegScope: this exchange
    1083: "2",  # DisplayWhen: when the displayed quantity has traded
    1100: "4",  # TriggerType: by a price
    1101: "1",  # TriggerAction: activate the order
    1107: "2",  # TriggerPriceType: the last trade
}
"""Fields with a single supported value."""
_CHOICES: Final = {1094: tuple(_PEG_PRICE_TYPES), 1084: ("1", _RANDOM, _UNDISCLOSED)}
_ALTERNATIVES: Final = ((99, 1102), (111, 1138), (126, 432), (2362, 7928), (2964, 8000))

TERM_TAGS: Final = frozenset((*_AMOUNTS, *_FIXED, *_CHOICES, 18, 432))
"""The fields that hold order terms."""


def read_terms(
    message: FixMessage, order_type: int, zone: tzinfo, *, is_tolerant: bool = False
) -> Reading | Refusal:
    """Read the terms of a NewOrderSingle(D) or OrderCancelReplaceRequest(G).

    `order_type` comes from OrdType(40). A pegged order with a trailing stop peg becomes a stop
    order. `is_tolerant`: the session has custom tags, and may state what applies anyway.
    """
    said = {tag: value for tag, value in message.fields if tag in TERM_TAGS}
    if is_tolerant and 18 in said:
        said[18] = " ".join(word for word in said[18].split(" ") if word not in _ALWAYS_TRUE)
        if not said[18]:
            del said[18]
    destination = DESTINATIONS.get(message.get(100) or "", 0)
    if not (said or destination):
        return Reading(order_type, None)
    amounts: dict[int, int] = {}
    for tag, text in said.items():
        refusal = _read_field(tag, text, amounts, zone)
        if refusal is not None:
            return refusal
    for one, other in _ALTERNATIVES:
        if one in said and other in said:
            text = f"{_name(one)} and {_name(other)} are alternatives; send only one of them"
            return Refusal(OTHER_REASON, text)
    words = [*said.get(18, "").split(" "), _PEG_PRICE_TYPES.get(said.get(1094, ""), "")]
    pegs = {_PEG_TYPES[word] for word in words if word in _PEG_TYPES}
    is_trailing = _TRAILING in words
    if len(pegs) + is_trailing > 1:
        text = f"{_name(18)} has more than one peg; use one of R, P, M, a"
        return Refusal(UNSUPPORTED_CHARACTERISTIC, text)
    if is_trailing and order_type == _PEGGED:
        order_type = _STOP
    if is_trailing and 211 not in amounts:
        text = f"{_name(211)} is missing; a trailing stop needs its distance"
        return Refusal(OTHER_REASON, text)
    display = _display(said, amounts)
    if isinstance(display, Refusal):
        return display
    display_qty, display_range, instructions = display
    if is_tolerant and display_qty == parse_quantity(message.get(38) or "") and not display_range:
        display_qty = 0  # some venues want the field in every order, also in a market order
    instructions |= destination
    for word in words:
        instructions |= _INSTRUCTIONS.get(word, 0)
    action = amounts.get(2964, amounts.get(8000, 0))
    group = amounts.get(2362, amounts.get(7928, 0))
    offset = amounts.get(211, 0)
    terms = Terms(
        stop_price=amounts.get(99, amounts.get(1102, 0)),
        trail_amount=abs(offset) if is_trailing else 0,
        display_qty=display_qty,
        display_range=display_range,
        min_qty=amounts.get(110, 0),
        instructions=instructions,
        peg=pegs.pop() if pegs else 0,
        peg_offset=0 if is_trailing else offset,
        self_trade_group=group,
        self_trade_action=action or (int(SelfTradeAction.CANCEL_NEWEST) if group else 0),
        expire_time_ns=amounts.get(126, amounts.get(432, 0)),
    )
    is_plain = is_tolerant and terms == NO_TERMS and message.msg_type != _REPLACE
    return Reading(order_type, None if is_plain else terms)


def _read_field(tag: int, text: str, amounts: dict[int, int], zone: tzinfo) -> Refusal | None:
    """Read one field; a numeric value goes into `amounts`."""
    if tag in _AMOUNTS or tag == 432:
        parse, what = _AMOUNTS.get(tag) or (partial(_end_of_day, zone), "a day from 1970 to 2262")
        amount = parse(text)
        if amount is None:
            return Refusal(OTHER_REASON, f"{_name(tag)} {printable(text)} is not {what}")
        amounts[tag] = amount
    elif tag == 18:
        for word in text.split(" "):
            if word not in _INSTRUCTIONS and word not in _PEG_TYPES and word != _TRAILING:
                return not_supported(tag, printable(word), f"use {_EXEC_INST}")
    elif tag in _CHOICES and text not in _CHOICES[tag]:
        return not_supported(tag, printable(text), f"use {' '.join(_CHOICES[tag])}")
    elif tag in _FIXED and text != _FIXED[tag]:
        return not_supported(tag, printable(text), f"use {_FIXED[tag]} or leave it out")
    return None


def _display(said: dict[int, str], amounts: dict[int, int]) -> tuple[int, int, int] | Refusal:
    """(display_qty, display_range, instructions) of an order; 0 shares on display hide it."""
    display_qty = amounts.get(1138, amounts.get(111))
    method = said.get(1084)
    if amounts.get(1088, display_qty) != display_qty:
        text = f"{_name(1088)} {said[1088]} must equal {_name(1138)} or be absent"
        return Refusal(OTHER_REASON, text)
    if method == _RANDOM:
        if 1085 not in amounts or 1086 not in amounts or amounts[1085] > amounts[1086]:
            text = f"{_name(1084)} 3 requires {_name(1085)} and an equal or higher {_name(1086)}"
            return Refusal(OTHER_REASON, text)
        lowest, highest = amounts[1085], amounts[1086]
        middle = (lowest + highest) // 2
        if (lowest + highest) % 2 or display_qty not in (None, middle):
            text = f"{_name(1138)} must be the mean of {_name(1085)} and {_name(1086)}"
            return Refusal(OTHER_REASON, f"{text}, in whole shares")
        return middle, highest - middle, 0
    if 1085 in amounts or 1086 in amounts:
        text = f"{_name(1085)} and {_name(1086)} need {_name(1084)} 3 (random)"
        return Refusal(OTHER_REASON, text)
    if display_qty == 0 or (method == _UNDISCLOSED and display_qty is None):
        return 0, 0, int(Instruction.HIDDEN)
    if method == _UNDISCLOSED:
        text = f"{_name(1084)} 4 (undisclosed) displays nothing; leave {_name(1138)} out"
        return Refusal(OTHER_REASON, text)
    return display_qty or 0, 0, 0


def not_supported(tag: int, found: str | None, advice: str) -> Refusal:
    """The refusal of a value."""
    text = f"{_name(tag)} {found} is not supported; {advice}"
    return Refusal(UNSUPPORTED_CHARACTERISTIC, text)


def _text_of(value: object, meanings: Mapping[str, object]) -> str:
    """The FIX value with this meaning, or ""."""
    return next((text for text, meaning in meanings.items() if meaning == value), "")


def terms_text(values: Sequence[Any], dialect: Dialect) -> str:
    """The FIX fields of terms, in the order of oms.terms.Terms."""
    terms = Terms(*values)
    fields: list[tuple[int, object]] = []
    words = [word for word, bit in _INSTRUCTIONS.items() if terms.instructions & bit]
    if _SWEEP in words and _SWEEP not in dialect.dictionary.enumerations[18]:
        words.remove(_SWEEP)
    if terms.stop_price:
        fields.append((99, format_price(max(terms.stop_price, 0))))
    if terms.trail_amount or terms.peg:
        word = _text_of(terms.peg, _PEG_TYPES) or _TRAILING
        if dialect.components:
            fields.append((1094, _text_of(word, _PEG_PRICE_TYPES)))
        elif terms.peg or word in dialect.dictionary.enumerations[18]:
            words.append(word)
        if terms.instructions & Instruction.TRAIL_PERCENT:
            if dialect.defines(836):  # PegOffsetType; without it only StopPx(99) is true
                fields += [(211, money(100 * terms.trail_amount)), (836, _BASIS_POINTS)]
        elif offset := terms.trail_amount or terms.peg_offset:
            fields.append((211, money(offset)))
    fields += _display_fields(terms, dialect)
    if terms.min_qty:
        fields.append((110, terms.min_qty))
    if words:
        fields.append((18, " ".join(words)))
    if terms.self_trade_group and dialect.components:
        fields.append((2362, terms.self_trade_group))
        # SelfMatchPreventionInstruction(2964) has no code for a decrement.
        if instruction := _text_of(terms.self_trade_action, _INSTRUCTIONS_OF_SELF_TRADES):
            fields.append((2964, instruction))
    if terms.expire_time_ns:
        fields.append((126, format_utc_timestamp(terms.expire_time_ns)))
    if terms.in_midpoint_book:
        fields.append((30, MIDPOINT_BOOK))
    return encode_body(fields)


def _display_fields(terms: Terms, dialect: Dialect) -> list[tuple[int, object]]:
    """The display fields of an order; none if it is fully displayed."""
    shown, varies_by = terms.display_qty, terms.display_range
    if terms.instructions & Instruction.HIDDEN:
        return [(1138, 0), (1084, _UNDISCLOSED)] if dialect.components else [(111, 0)]
    if not shown:
        return []
    if not dialect.components:
        return [(111, shown)]
    if not varies_by:
        return [(1138, shown), (1084, 1)]
    return [(1138, shown), (1084, _RANDOM), (1085, shown - varies_by), (1086, shown + varies_by)]
