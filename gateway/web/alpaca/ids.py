"""Ids as Alpaca's interface has them: UUIDs that are made of numbers or names. No table is needed.

The lower half of an order's UUID is the number of the event that started its present version,
so an order gets another one by a replace.
"""

from __future__ import annotations

from typing import Final
from uuid import NAMESPACE_OID, UUID, uuid5

_ORDERS: Final = 0x6F72_6465_7200_4000 << 64 | 1 << 63
"""The upper half reads "order", with the bits that make it a UUID (RFC 9562, version 4)."""
_NUMBER: Final = (1 << 62) - 1


def order_uuid(version_seq: int) -> str:
    """The id of a version of an order."""
    return str(UUID(int=_ORDERS | version_seq))


def version_of(text: str) -> int | None:
    """The event that started a version of an order; None for an id that is not one of ours."""
    if len(text) > 40:
        return None
    try:
        value = UUID(text).int
    except ValueError:
        return None
    return value & _NUMBER if value & ~_NUMBER == _ORDERS else None


def named_uuid(kind: str, name: str) -> str:
    """The id of an account or an asset."""
    return str(uuid5(NAMESPACE_OID, f"{kind} {name}"))
