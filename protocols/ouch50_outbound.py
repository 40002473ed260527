"""Encoders of OUCH 5.0 messages for a gateway: straight from numbers and bytes. Pure.

They produce the same bytes as `ouch50.encode`, as tests verify, but faster. `timestamp` is in ns
since midnight, prices are in 1/10,000, `symbol` comes from ouch50_fields.symbol_field, and codes
are single bytes. A `tail` (ouch50_tails) is copied into the answer. `user_ref_idx` (0 to 255) is
the order's; unless it is 0, every message about the order carries it in its appendage, and tails
already contain it. Integers out of range raise struct.error. `ouch50.encode` encodes the rare
messages (System Event, Order Restated, the responses).

Source: Nasdaq OUCH 5.0, section 3.
"""

from __future__ import annotations

import struct
from collections.abc import Callable

from protocols.ouch50 import outbound_packer
from protocols.ouch50_appendage import user_ref_idx_element

# Fields before the tail's ClOrdID; "2s" (time in force, display) and "3s" are the start of a tail.
_pack_accepted = struct.Struct(">cQIcI8sQ2sQ3sc").pack
_pack_replaced = struct.Struct(">cQIIcI8sQ2sQ3sc").pack
_pack_canceled = outbound_packer(b"C")
_pack_executed = outbound_packer(b"E")

# u16 length and the element UserRefIdx, by its value.
_INDEXED = tuple(b"\x00\x03" + user_ref_idx_element(index) for index in range(256))
_OPTIONAL = (b"", *_INDEXED[1:])
_ALWAYS = (b"\x00\x00", *_INDEXED[1:])


def encode_order_accepted(
    timestamp: int,
    number: int,
    side: bytes,
    quantity: int,
    symbol: bytes,
    price: int,
    reference: int,
    state: bytes,
    tail: bytes,
) -> bytes:
    """A, with UserRefNum `number`. The tail is that of the Enter Order."""
    start, flags = tail[:2], tail[2:5]
    head = _pack_accepted(
        b"A", timestamp, number, side, quantity, symbol, price, start, reference, flags, state
    )
    return head + tail[5:]


def encode_order_replaced(
    timestamp: int,
    original: int,
    number: int,
    side: bytes,
    quantity: int,
    symbol: bytes,
    price: int,
    reference: int,
    state: bytes,
    tail: bytes,
) -> bytes:
    """U. The tail comes from ouch50_tails.replaced_tail; `quantity` is the open quantity."""
    head = _pack_replaced(
        b"U",
        timestamp,
        original,
        number,
        side,
        quantity,
        symbol,
        price,
        tail[:2],
        reference,
        tail[2:5],
        state,
    )
    return head + tail[5:]


def encode_order_canceled(
    timestamp: int, number: int, quantity: int, reason: bytes, user_ref_idx: int = 0
) -> bytes:
    """C. `quantity` is the decrement."""
    return _pack_canceled(b"C", timestamp, number, quantity, reason) + _OPTIONAL[user_ref_idx]


def encode_order_executed(
    timestamp: int, number: int, quantity: int, price: int, flag: bytes, match: int, index: int = 0
) -> bytes:
    """E, with its liquidity flag, match number and UserRefIdx."""
    return _pack_executed(b"E", timestamp, number, quantity, price, flag, match) + _ALWAYS[index]


def _encoder(code: bytes) -> Callable[..., bytes]:
    """An encoder of the fields of a message in wire order, followed by `user_ref_idx`."""
    pack = outbound_packer(code)
    return lambda *fields: pack(code, *fields[:-1]) + _OPTIONAL[fields[-1]]


encode_aiq_canceled = _encoder(b"D")
encode_broken_trade = _encoder(b"B")
encode_rejected = _encoder(b"J")
encode_order_modified = _encoder(b"M")
