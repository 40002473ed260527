"""Teaches the compiled core to translate orders, replaces and cancels (gateway/templates.py).

The numbers, the symbol, the quantities and the limit are variables
(native/src/ouch/ouch_requests.c). The codes and the other elements of the appendage form the key,
whose first message the codec and `translate` judge.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from functools import partial
from typing import Any, Final

from replicated_exchange import native
from replicated_exchange.gateway.ouch.settings import OuchUserSettings
from replicated_exchange.gateway.ouch.translate import translate
from replicated_exchange.gateway.templates import (
    Lesson,
    Piece,
    number_mark,
    packed_pieces,
    request_lesson,
    template_of,
    text_mark,
)
from replicated_exchange.oms.commands import CHANNEL_BITS
from replicated_exchange.protocols import ouch50
from replicated_exchange.protocols.ouch50_fields import Ouch50Error

TEMPLATES_PER_SESSION: Final = 512


class Slot(IntEnum):
    """Where the core keeps the value of a variable. The mark of MaxFloor must be below that of the
    quantity."""

    CHANNEL = 0
    USER_REF_NUM = 1
    ORIG_USER_REF_NUM = 2
    SYMBOL = 3
    MIN_QTY = 4
    MAX_FLOOR = 5
    QUANTITY = 6
    PRICE = 7
    MEMO = 8


_FIELDS: Final = (Slot.USER_REF_NUM, Slot.ORIG_USER_REF_NUM, Slot.SYMBOL, Slot.QUANTITY, Slot.PRICE)
_ELEMENTS: Final = (Slot.MIN_QTY, Slot.MAX_FLOOR)
"""The slots that have the name of a field of a message, and of its appendage."""
_TAIL_OFFSETS: Final = {b"O": ouch50.ENTER_TAIL_OFFSET, b"U": ouch50.REPLACE_TAIL_OFFSET}


def request_templates(user: OuchUserSettings) -> native.core.Templates:
    """The templates for the messages of a user with these settings."""
    learn = partial(request_lesson, partial(_learn, user))
    return native.core.Templates(learn, TEMPLATES_PER_SESSION)


def _learn(user: OuchUserSettings, data: bytes, variables: int) -> Lesson:
    try:
        message = ouch50.decode_inbound(data)
    except Ouch50Error:
        return None
    return template_of(partial(_translate_marked, user, message, variables))


def _translate_marked(
    user: OuchUserSettings, message: Any, variables: int, trial: int
) -> Iterator[Piece]:
    slots: dict[int | str | bytes, int] = {}

    def marked(fields: Any, wanted: tuple[Slot, ...]) -> Any:
        marks = {
            slot: (text_mark if slot is Slot.SYMBOL else number_mark)(slot, trial)
            for slot in wanted
            if variables >> slot & 1
        }
        slots.update({mark: slot for slot, mark in marks.items()})
        return fields._replace(**{slot.name.lower(): mark for slot, mark in marks.items()})

    appendage = marked(message.appendage, _ELEMENTS)
    data = ouch50.encode(marked(message, _FIELDS)._replace(appendage=appendage))
    if data[:1] in _TAIL_OFFSETS:
        slots[data[:1] + data[_TAIL_OFFSETS[data[:1]] :]] = Slot.MEMO
    days_before = number_mark(Slot.CHANNEL, trial)
    slots[days_before << CHANNEL_BITS | (appendage.user_ref_idx or 0)] = Slot.CHANNEL
    command = translate(data, user.username, user.firm, days_before, str(user.self_trades))
    return packed_pieces(command, slots)
