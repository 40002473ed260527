"""The used names of a session as a snapshot holds them. native/src/order_store/snapshot.c makes the
same bytes.

A part is (names, targets). `names` is a msgpack array with one item for each name: its UTF-8 as
bytes, or a number below 128 for a sibling. A sibling equals the name before it in the part except
for its last byte, and the number is that byte. Clients count their orders, so most names are
siblings and take one byte.

`targets` has one byte for each name: NAMES_NO_ORDER, the final OrdStatus of a forgotten order, or
AN_ORDER. In the last case the row of an order has the name (oms.state.snapshots.order_parts).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Final, TypeAlias

import msgspec

NamesPart: TypeAlias = tuple[bytes, bytes]

_LONGEST_SIBLING: Final = 64
"""In bytes. This bounds the memory that a part takes when it is loaded."""
_LAST_ASCII: Final = 127

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(
    list[bytes | Annotated[int, msgspec.Meta(ge=0, le=_LAST_ASCII)]]
).decode


def _stem(name: str, text: bytes) -> str | None:
    """The start that the siblings of a name share with it; None if it can have none."""
    return name[:-1] if 0 < len(text) <= _LONGEST_SIBLING and text[-1] <= _LAST_ASCII else None


def pack_names(names: Iterable[str]) -> bytes:
    items: list[bytes | int] = []
    stem = None
    for name in names:
        if name[:-1] == stem and name and (last := ord(name[-1])) <= _LAST_ASCII:
            items.append(last)
        else:
            items.append(text := name.encode("utf-8", "surrogatepass"))
            stem = _stem(name, text)
    return _encode(items)


def unpack_names(packed: bytes) -> list[str]:
    """The inverse of `pack_names`. Raises ValueError."""
    names = []
    stem = None
    for item in _decode(packed):
        if isinstance(item, bytes):
            names.append(name := item.decode("utf-8", "surrogatepass"))
            stem = _stem(name, item)
        elif stem is None:
            raise ValueError("a name is malformed")
        else:
            names.append(stem + chr(item))
    return names
