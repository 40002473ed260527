"""Nasdaq OUCH 5.0: bytes <-> typed messages, both directions. Pure.

    encode(EnterOrder(...)) -> bytes      decode_inbound(bytes) -> EnterOrder(...) | Ouch50Error
    encode(Rejected(...)) -> bytes        decode_outbound(bytes) -> Rejected(...) | Ouch50Error

A type letter has different meanings inbound and outbound, so there are two decoders. One table of
layouts drives all coding. A message has a fixed part and usually an appendage
(protocols/ouch50_appendage.py): `u16 length` and elements. In some messages the length is
mandatory; in others it is optional, and the encoder omits an empty appendage. Type and appendage
determine the exact length. Any other length, an unknown type or text that is not printable ASCII is
an Ouch50Error. Codes are not validated.

The gateway uses faster paths: protocols/ouch50_plain.py for raw fields of plain messages, and
protocols/ouch50_outbound.py for answers built from the bytes of an order.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from replicated_exchange.protocols import ouch50_messages as m
from replicated_exchange.protocols.ouch50_appendage import (
    MAX_APPENDAGE_LENGTH,
    NO_APPENDAGE,
    Appendage,
    decode_appendage,
    encode_appendage,
)
from replicated_exchange.protocols.ouch50_fields import (
    AppendageError,
    Ouch50Error,
    cl_ord_id_field,
    decode_code,
    decode_name,
    decode_text,
    encode_text,
    symbol_field,
)
from replicated_exchange.protocols.ouch50_messages import InboundMessage, OutboundMessage

ENTER_TAIL_OFFSET = 26
"""Offset of Time in Force in an Enter Order; answers repeat the order from there on."""
REPLACE_TAIL_OFFSET = 21
"""The same in a Replace Order."""

MAX_INBOUND_LENGTH = 47 + MAX_APPENDAGE_LENGTH
"""Length of an Enter Order with every tag, the longest well-formed inbound message."""

_EARLY_AIQ_LENGTH = 31

# Whether a message has an appendage.
NEVER: Final = "never"
ALWAYS: Final = "always"
OPTIONAL: Final = "optional"

# Message class, type, shortest length in bytes (including a mandatory appendage length), appendage,
# struct formats of the body. Price(4) is Q, text is Ns.
_Row = tuple[type, str, int, str, str]

_INBOUND: tuple[_Row, ...] = (
    (m.EnterOrder, "O", 47, ALWAYS, "I 1s I 8s Q 1s 1s 1s 1s 1s 14s"),
    (m.ReplaceOrder, "U", 40, ALWAYS, "I I I Q 1s 1s 1s 14s"),
    (m.CancelOrder, "X", 9, OPTIONAL, "I I"),
    (m.ModifyOrder, "M", 10, OPTIONAL, "I 1s I"),
    (m.MassCancel, "C", 19, ALWAYS, "I 4s 8s"),
    (m.DisableOrderEntry, "D", 11, ALWAYS, "I 4s"),
    (m.EnableOrderEntry, "E", 11, ALWAYS, "I 4s"),
    (m.AccountQuery, "Q", 1, OPTIONAL, ""),
)

_OUTBOUND: tuple[_Row, ...] = (
    (m.SystemEvent, "S", 10, NEVER, "Q 1s"),
    (m.OrderAccepted, "A", 64, ALWAYS, "Q I 1s I 8s Q 1s 1s Q 1s 1s 1s 1s 14s"),
    (m.OrderReplaced, "U", 68, ALWAYS, "Q I I 1s I 8s Q 1s 1s Q 1s 1s 1s 1s 14s"),
    (m.OrderCanceled, "C", 18, OPTIONAL, "Q I I 1s"),
    (m.AiqCanceled, "D", 32, OPTIONAL, "Q I I 1s I Q 1s 1s"),
    (m.OrderExecuted, "E", 36, ALWAYS, "Q I I Q 1s Q"),
    (m.BrokenTrade, "B", 36, OPTIONAL, "Q I Q 1s 14s"),
    (m.Rejected, "J", 29, OPTIONAL, "Q I H 14s"),
    (m.CancelPending, "P", 13, OPTIONAL, "Q I"),
    (m.CancelReject, "I", 13, OPTIONAL, "Q I"),
    (m.OrderPriorityUpdate, "T", 30, OPTIONAL, "Q I Q 1s Q"),
    (m.OrderModified, "M", 18, OPTIONAL, "Q I 1s I"),
    (m.OrderRestated, "R", 16, ALWAYS, "Q I 1s"),
    (m.MassCancelResponse, "X", 27, ALWAYS, "Q I 4s 8s"),
    (m.DisableOrderEntryResponse, "G", 19, ALWAYS, "Q I 4s"),
    (m.EnableOrderEntryResponse, "K", 19, ALWAYS, "Q I 4s"),
    (m.AccountQueryResponse, "Q", 13, OPTIONAL, "Q I"),
)

INBOUND_LENGTHS: dict[str, int] = {row[1]: row[2] for row in _INBOUND}
"""Shortest length in bytes by message type, client to exchange."""

OUTBOUND_LENGTHS: dict[str, int] = {row[1]: row[2] for row in _OUTBOUND}
"""Shortest length in bytes by message type, exchange to client."""

_TEXT_CODECS: dict[str, tuple[Callable[[bytes], str], Callable[[str], bytes]]] = {
    "1s": (decode_code, partial(encode_text, width=1)),
    "4s": (decode_name, partial(encode_text, width=4)),
    "8s": (decode_name, symbol_field),
    "14s": (decode_text, cl_ord_id_field),  # ClOrdIDs rarely repeat: no cache
}


def decode_appended(data: bytes, offset: int) -> Appendage:
    """The appendage that fills `data` from its u16 length at `offset`. Raises AppendageError."""
    found = len(data) - offset - 2
    if found < 0:
        raise AppendageError(f"appendage length of {found + 2} bytes: must be 2")
    length = data[offset] << 8 | data[offset + 1]
    if length != found:
        raise AppendageError(f"appendage length is {length}, but {found} bytes follow")
    return decode_appendage(data[offset + 2 :]) if length else NO_APPENDAGE


def encode_appended(appendage: Appendage) -> bytes:
    """u16 length and elements. Raises Ouch50Error when a value does not fit."""
    elements = encode_appendage(appendage)
    return len(elements).to_bytes(2, "big") + elements


class _Layout:
    """The wire layout of one message type."""

    def __init__(self, kind: type, code: str, length: int, appended: str, formats: str) -> None:
        fixed = struct.Struct(f">c {formats}")
        self.message_class, self.length, self.appended = kind, length, appended
        self.code, self.size, self.pack = code.encode(), fixed.size, fixed.pack
        self.unpack = struct.Struct(f">x {formats}").unpack_from
        self.text_fields = [
            (index, *_TEXT_CODECS[field])
            for index, field in enumerate(formats.split())
            if field.endswith("s")
        ]
        assert fixed.size + (2 if appended is ALWAYS else 0) == length, f"OUCH {code}: length"


_INBOUND_LAYOUTS = {ord(row[1]): _Layout(*row) for row in _INBOUND}
_OUTBOUND_LAYOUTS = {ord(row[1]): _Layout(*row) for row in _OUTBOUND}
_LAYOUT_BY_CLASS = {row[0]: _Layout(*row) for row in (*_INBOUND, *_OUTBOUND)}


def outbound_packer(code: bytes) -> Callable[..., bytes]:
    """A function from this type and its fields, with text as padded bytes, to the fixed part."""
    return _OUTBOUND_LAYOUTS[ord(code)].pack


def encode(message: InboundMessage | OutboundMessage) -> bytes:
    """The bytes of any message. Raises Ouch50Error when a value does not fit its field."""
    layout = _LAYOUT_BY_CLASS[type(message)]
    fields: list[Any] = list(message)
    appendage = NO_APPENDAGE if layout.appended is NEVER else fields.pop()
    for index, _, encode_field in layout.text_fields:
        fields[index] = encode_field(fields[index])
    try:
        fixed = layout.pack(layout.code, *fields)
    except struct.error as error:
        raise Ouch50Error(f"{message!r} does not fit its layout: {error}") from error
    if layout.appended is ALWAYS or appendage != NO_APPENDAGE:
        return fixed + encode_appended(appendage)
    return fixed


def decode_inbound(data: bytes) -> InboundMessage:
    """The message from a client in `data`, which must be exactly one.

    Raises Ouch50Error, and nothing else; BadField when the fixed part is complete.
    """
    message: InboundMessage = _decode(data, _INBOUND_LAYOUTS)
    return message


def decode_outbound(data: bytes) -> OutboundMessage:
    """The message from an exchange in `data`, which must be exactly one.

    Accepts the AIQ Canceled of early editions, which ends before the AIQ strategy. Raises only
    Ouch50Error.
    """
    if len(data) == _EARLY_AIQ_LENGTH and data[:1] == b"D":
        data = bytes(data) + b" "
    message: OutboundMessage = _decode(data, _OUTBOUND_LAYOUTS)
    return message


def _decode(data: bytes, layouts: dict[int, _Layout]) -> Any:
    if not data:
        raise Ouch50Error("empty message: at least the type byte is needed")
    layout = layouts.get(data[0])
    if layout is None:
        known = " ".join(map(chr, layouts))
        raise Ouch50Error(f"message type {data[:1]!r}: must be one of {known}")
    if len(data) < layout.length or (layout.appended is NEVER and len(data) > layout.length):
        allowed = f"at least {layout.length}" if len(data) < layout.length else layout.length
        raise Ouch50Error(f"message type {chr(data[0])}: {len(data)} bytes, must be {allowed}")
    fields = list(layout.unpack(data))
    for index, decode_field, _ in layout.text_fields:
        fields[index] = decode_field(fields[index])
    if len(data) > layout.size:  # otherwise the appendage is absent
        fields.append(decode_appended(data, layout.size))
    return layout.message_class(*fields)
