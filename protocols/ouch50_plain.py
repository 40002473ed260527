"""Raw fields of plain inbound OUCH 5.0 messages, with one struct call each. Pure.

Nearly all messages are an Enter or Replace Order without tags, or a Cancel Order without an
appendage. Each of these has a distinct length. Codes and texts are bytes with their padding, and
nothing is validated; `appendage_length` must be 0, or the message is incomplete.
protocols/ouch50.py decodes all other messages. Source: Nasdaq OUCH 5.0, section 2.
"""

from __future__ import annotations

import struct

from replicated_exchange.protocols.ouch50_appendage import user_ref_idx_element

_ENTER = struct.Struct(">cIcI8sQ5s14sH")
_REPLACE = struct.Struct(">cIIIQ3s14sH")
_CANCEL = struct.Struct(">cII")

ENTER_LENGTH = _ENTER.size
REPLACE_LENGTH = _REPLACE.size
CANCEL_LENGTH = _CANCEL.size

unpack_enter = _ENTER.unpack
"""(type, user_ref_num, side, quantity, symbol, price, codes, cl_ord_id, appendage_length) of
ENTER_LENGTH bytes; codes: time in force, display, capacity, intermarket sweep, cross type."""

unpack_replace = _REPLACE.unpack
"""(type, orig_user_ref_num, user_ref_num, quantity, price, codes, cl_ord_id, appendage_length) of
REPLACE_LENGTH bytes; codes: time in force, display, intermarket sweep."""

unpack_cancel = _CANCEL.unpack
"""(type, user_ref_num, quantity) of CANCEL_LENGTH bytes."""

_ONLY_AN_INDEX = b"\x00\x03" + user_ref_idx_element(0)[:-1]


def without_index(message: bytes) -> tuple[bytes, int]:
    """If a message ends like an appendage with only UserRefIdx, return the message without it and
    the index; otherwise the message and 0. Invalid input may yield other invalid bytes, but never
    bytes of a plain length and type."""
    if message[-5:-1] != _ONLY_AN_INDEX:
        return message, 0
    bare = message[:-5]
    return bare if bare[:1] == b"X" else bare + b"\x00\x00", message[-1]
