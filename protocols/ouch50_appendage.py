"""The appendage of OUCH 5.0 messages: optional attributes as tagged elements. Pure.

    u16 length of all elements, then per element:  u8 length (tag and value) | u8 tag | value

Source: Nasdaq OUCH 5.0, Appendix A. Integers are big-endian, prices Price(4). The caller checks
which tags and values a message may have. This module refuses an element that is truncated, has the
wrong length for its tag, is repeated or has an unassigned tag. The error names the first such
element in wire order.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from enum import IntEnum
from functools import cache
from typing import Any, NamedTuple

from replicated_exchange.protocols.ouch50_fields import (
    AppendageError,
    Ouch50Error,
    UnknownTag,
    decode_text,
    encode_text,
)


class Tag(IntEnum):
    """Tags of Appendix A, each with the struct format of its value: Price(4) is Q, an offset is i.
    8, 19, 20 and 21 are not assigned; 29 and 30 are from edition 1.05."""

    layout: struct.Struct

    def __new__(cls, number: int, value_format: str = "") -> Tag:
        tag = int.__new__(cls, number)
        tag._value_, tag.layout = number, struct.Struct(f">{value_format}")
        return tag

    SECONDARY_ORD_REF_NUM = 1, "Q"
    FIRM = 2, "4s"
    MIN_QTY = 3, "I"
    CUSTOMER_TYPE = 4, "1s"
    MAX_FLOOR = 5, "I"
    PRICE_TYPE = 6, "1s"
    PEG_OFFSET = 7, "i"
    DISCRETION_PRICE = 9, "Q"
    DISCRETION_PRICE_TYPE = 10, "1s"
    DISCRETION_PEG_OFFSET = 11, "i"
    POST_ONLY = 12, "1s"
    RANDOM_RESERVES = 13, "I"
    ROUTE = 14, "4s"
    EXPIRE_TIME = 15, "I"
    TRADE_NOW = 16, "1s"
    HANDLE_INST = 17, "1s"
    BBO_WEIGHT = 18, "1s"
    DISPLAY_QTY = 22, "I"
    DISPLAY_PRICE = 23, "Q"
    GROUP_ID = 24, "H"
    SHARES_LOCATED = 25, "1s"
    LOCATE_BROKER = 26, "4s"
    SIDE = 27, "1s"
    USER_REF_IDX = 28, "B"
    AIQ_STRATEGY = 29, "1s"
    AIQ_GROUP_ID = 30, "2s"


class Appendage(NamedTuple):
    """Attributes of a message by name, in the order of their tags. None: the tag is absent.

    Offsets are signed and, like prices, in 1/10,000. `expire_time` is in seconds to live.
    A field of blanks is "", which is not the same as None.
    """

    secondary_ord_ref_num: int | None = None
    firm: str | None = None
    min_qty: int | None = None
    customer_type: str | None = None
    max_floor: int | None = None
    price_type: str | None = None
    peg_offset: int | None = None
    discretion_price: int | None = None
    discretion_price_type: str | None = None
    discretion_peg_offset: int | None = None
    post_only: str | None = None
    random_reserves: int | None = None
    route: str | None = None
    expire_time: int | None = None
    trade_now: str | None = None
    handle_inst: str | None = None
    bbo_weight: str | None = None
    display_qty: int | None = None
    display_price: int | None = None
    group_id: int | None = None
    shares_located: str | None = None
    locate_broker: str | None = None
    side: str | None = None
    user_ref_idx: int | None = None
    aiq_strategy: str | None = None
    aiq_group_id: str | None = None


NO_APPENDAGE = Appendage()

assert Appendage._fields == tuple(tag.name.lower() for tag in Tag), "every tag has a field"

_VALUES = {int(tag): tag.layout for tag in Tag}
_NAMES = dict(zip(_VALUES, Appendage._fields, strict=True))
_TEXT_TAGS = frozenset(tag for tag, value in _VALUES.items() if value.format.endswith("s"))

MAX_APPENDAGE_LENGTH = sum(2 + value.size for value in _VALUES.values())
"""Maximum size of an appendage's elements: every tag once."""


def split_elements(data: bytes) -> dict[int, bytes]:
    """Return the raw values by tag, in wire order. `data` starts after the u16 length.

    Raises AppendageError, or UnknownTag, unless the elements are complete, known and distinct.
    """
    elements: dict[int, bytes] = {}
    offset, end = 0, len(data)
    while offset < end:
        length = data[offset]
        if length == 0:
            raise AppendageError(
                f"element of length 0 at byte {offset}: the length must include the tag"
            )
        after = offset + 1 + length
        if after > end:
            raise AppendageError(
                f"element at byte {offset} cut short: length {length}, {end - offset - 1} are left"
            )
        tag = data[offset + 1]
        value = _VALUES.get(tag)
        if value is None:
            raise UnknownTag(tag)
        if length != 1 + value.size:
            raise AppendageError(
                f"tag {tag} ({_NAMES[tag]}): length {length}, must be {1 + value.size}"
            )
        if tag in elements:
            raise AppendageError(f"tag {tag} ({_NAMES[tag]}): given twice, at most once is allowed")
        elements[tag] = data[offset + 2 : after]
        offset = after
    return elements


def join_elements(elements: Mapping[int, bytes]) -> bytes:
    """The inverse of split_elements, without the u16 length."""
    return b"".join(bytes((1 + len(value), tag)) + value for tag, value in elements.items())


def decode_appendage(data: bytes) -> Appendage:
    """Decode an appendage. `data` starts after the u16 length and holds nothing else.

    Raises AppendageError, UnknownTag, or BadField for text that is not printable ASCII.
    """
    if not data:
        return NO_APPENDAGE
    fields: dict[str, Any] = {
        _NAMES[tag]: decode_text(raw) if tag in _TEXT_TAGS else _VALUES[tag].unpack(raw)[0]
        for tag, raw in split_elements(data).items()
    }
    return Appendage(**fields)


def encode_appendage(appendage: Appendage) -> bytes:
    """Elements in the order of their tags, without the u16 length. Raises Ouch50Error when a value
    does not fit."""
    if appendage is NO_APPENDAGE:
        return b""
    parts: list[bytes] = []
    for (tag, value), field in zip(_VALUES.items(), appendage, strict=True):
        if field is None:
            continue
        try:
            raw = value.pack(encode_text(field, value.size) if isinstance(field, str) else field)
        except struct.error as error:
            raise Ouch50Error(f"tag {tag} ({_NAMES[tag]}), value {field!r}: {error}") from error
        parts += bytes((1 + value.size, tag)), raw
    return b"".join(parts)


def user_ref_idx_element(user_ref_idx: int) -> bytes:
    """The element UserRefIdx (0 to 255) and nothing else, without the u16 length."""
    return bytes((2, Tag.USER_REF_IDX, user_ref_idx))


@cache
def user_ref_idx_appendage(user_ref_idx: int) -> Appendage:
    """The appendage of messages about an order: UserRefIdx unless it is 0, otherwise empty."""
    return Appendage(user_ref_idx=user_ref_idx) if user_ref_idx else NO_APPENDAGE
