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

from replicated_exchange.protocols.ouch50 import outbound_packer
from replicated_exchange.protocols.ouch50_appendage import user_ref_idx_element

# Fields before the tail's ClOrdID; "2s" (time in force, display) and "3s" are the start of a tail.
_pack_accepted = struct.Struct(">cQIcI8sQ2sQ3sc").pack
_pack_replaced = struct.Struct(">cQIIcI8sQ2sQ3sc").pack
_pack_canceled = outbound_packer(b"C")
_pack_aiq_canceled = outbound_packer(b"D")
_pack_executed = outbound_packer(b"E")
_pack_broken = outbound_packer(b"B")
_pack_rejected = outbound_packer(b"J")
_pack_modified = outbound_packer(b"M")

# u16 length and the element UserRefIdx, by its value.
_INDEXED = tuple(b"\x00\x03" + user_ref_idx_element(index) for index in range(256))
_OPTIONAL = (b"", *_INDEXED[1:])
_ALWAYS = (b"\x00\x00", *_INDEXED[1:])


def encode_order_accepted(
    timestamp: int,
    user_ref_num: int,
    side: bytes,
    quantity: int,
    symbol: bytes,
    price: int,
    order_reference_number: int,
    order_state: bytes,
    tail: bytes,
) -> bytes:
    """A. The tail is that of the Enter Order."""
    head = _pack_accepted(
        b"A",
        timestamp,
        user_ref_num,
        side,
        quantity,
        symbol,
        price,
        tail[:2],
        order_reference_number,
        tail[2:5],
        order_state,
    )
    return head + tail[5:]


def encode_order_replaced(
    timestamp: int,
    orig_user_ref_num: int,
    user_ref_num: int,
    side: bytes,
    quantity: int,
    symbol: bytes,
    price: int,
    order_reference_number: int,
    order_state: bytes,
    tail: bytes,
) -> bytes:
    """U. The tail comes from ouch50_tails.replaced_tail; `quantity` is the open quantity."""
    head = _pack_replaced(
        b"U",
        timestamp,
        orig_user_ref_num,
        user_ref_num,
        side,
        quantity,
        symbol,
        price,
        tail[:2],
        order_reference_number,
        tail[2:5],
        order_state,
    )
    return head + tail[5:]


def encode_order_canceled(
    timestamp: int, user_ref_num: int, quantity: int, reason: bytes, user_ref_idx: int = 0
) -> bytes:
    """C. `quantity` is the decrement."""
    return _pack_canceled(b"C", timestamp, user_ref_num, quantity, reason) + _OPTIONAL[user_ref_idx]


def encode_aiq_canceled(
    timestamp: int,
    user_ref_num: int,
    quantity: int,
    reason: bytes,
    quantity_prevented: int,
    execution_price: int,
    liquidity_flag: bytes,
    aiq_strategy: bytes,
    user_ref_idx: int = 0,
) -> bytes:
    """D. `quantity` is the decrement."""
    prevented = (quantity_prevented, execution_price, liquidity_flag, aiq_strategy)
    fixed = _pack_aiq_canceled(b"D", timestamp, user_ref_num, quantity, reason, *prevented)
    return fixed + _OPTIONAL[user_ref_idx]


def encode_order_executed(
    timestamp: int,
    user_ref_num: int,
    quantity: int,
    price: int,
    liquidity_flag: bytes,
    match_number: int,
    user_ref_idx: int = 0,
) -> bytes:
    """E."""
    fixed = _pack_executed(
        b"E", timestamp, user_ref_num, quantity, price, liquidity_flag, match_number
    )
    return fixed + _ALWAYS[user_ref_idx]


def encode_broken_trade(
    timestamp: int,
    user_ref_num: int,
    match_number: int,
    reason: bytes,
    cl_ord_id: bytes,
    user_ref_idx: int = 0,
) -> bytes:
    """B. `cl_ord_id` is the 14 bytes of the order's tail."""
    fixed = _pack_broken(b"B", timestamp, user_ref_num, match_number, reason, cl_ord_id)
    return fixed + _OPTIONAL[user_ref_idx]


def encode_rejected(
    timestamp: int, user_ref_num: int, reason: int, cl_ord_id: bytes, user_ref_idx: int = 0
) -> bytes:
    """J. `cl_ord_id` is the 14 bytes from the tail of the rejected request."""
    return (
        _pack_rejected(b"J", timestamp, user_ref_num, reason, cl_ord_id) + _OPTIONAL[user_ref_idx]
    )


def encode_order_modified(
    timestamp: int, user_ref_num: int, side: bytes, quantity: int, user_ref_idx: int = 0
) -> bytes:
    """M. `quantity` is the open quantity."""
    return _pack_modified(b"M", timestamp, user_ref_num, side, quantity) + _OPTIONAL[user_ref_idx]
