"""Amounts and times in requests. Amounts are JSON numbers or texts, and are never rounded."""

from __future__ import annotations

from functools import lru_cache
from typing import Annotated, Final, cast

from msgspec import Meta, Raw

from replicated_exchange.gateway.http.amounts import parse_time
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.oms.price import parse_price

HIGHEST_QUANTITY: Final = 2**32 - 1
_LONGEST: Final = 32
_LONGEST_AMOUNT: Final = 12
_LONGEST_QUOTED: Final = 2 * _LONGEST
"""Longer texts are not remembered."""

_NUMBER: Final = {
    "minimum": 0,
    "pattern": r"^[0-9]+(\.[0-9]*)?$",
    "description": "A decimal number without an exponent, as a JSON number or as text.",
}
_SIGNED_NUMBER: Final = {
    "pattern": r"^-?[0-9]+(\.[0-9]*)?$",
    "description": _NUMBER["description"],
}

Amount = Annotated[Raw, Meta(extra_json_schema={"type": ["number", "string"], **_NUMBER})]
"""The JSON of a value. A float would round it, and a Decimal takes digits of any alphabet."""
AmountOrNull = Annotated[
    Raw, Meta(extra_json_schema={"type": ["number", "string", "null"], **_NUMBER})
]
OffsetOrNull = Annotated[
    Raw, Meta(extra_json_schema={"type": ["number", "string", "null"], **_SIGNED_NUMBER})
]

MISSING: Final = cast(Raw, None)
"""The default of an optional amount. msgspec allows no union of Raw and None."""


def is_given(value: Raw) -> bool:
    """Whether a request has this amount."""
    return value is not MISSING and bytes(value) != b"null"


def price(name: str, value: Raw) -> int | None:
    """A price in 1/10,000, None if it is missing. Raises ApiError."""
    if value is MISSING or (text := bytes(value)) == b"null":
        return None
    found = _known_price(text) if len(text) < _LONGEST_QUOTED else None
    if found is None:
        raise ApiError(
            Code.INVALID_FIELD,
            f"{name} must be a price: 0.0001 to 199999.99 with at most 4 decimals and no exponent",
        )
    return found


def positive_price(name: str, value: Raw) -> int:
    """A price that must be given, and above 0. Raises ApiError."""
    if not (found := price(name, value)):
        raise ApiError(Code.INVALID_FIELD, f"{name} is required, and must be above 0")
    return found


def amount(name: str, value: Raw) -> int:
    """A sum of money above 0 in 1/10,000; 0 if it is missing. Raises ApiError."""
    if not is_given(value):
        return 0
    whole, _, decimals = _unquoted(bytes(value)).partition(b".")
    digits = whole + decimals.rstrip(b"0").ljust(4, b"0")
    is_number = whole.isdigit() and digits.isdigit() and len(digits) == len(whole) + 4
    if not is_number or len(whole) > _LONGEST_AMOUNT or not int(digits):
        raise ApiError(
            Code.INVALID_FIELD,
            f"{name} must be an amount above 0 with at most {_LONGEST_AMOUNT} digits before the "
            "point, 4 decimals and no exponent",
        )
    return int(digits)


def offset(name: str, value: Raw) -> int | None:
    """The same for a price that may have a minus sign."""
    if value is MISSING:
        return None
    text = _unquoted(bytes(value))
    if text.startswith(b"-"):
        found = price(name, Raw(text[1:]))
        return None if found is None else -found
    return price(name, value)


def quantity(name: str, value: Raw) -> int | None:
    """A number of shares, None if it is missing; 5.0 is 5. Raises ApiError."""
    if value is MISSING or (text := bytes(value)) == b"null":
        return None
    found = (_known_quantity if len(text) < _LONGEST_QUOTED else _quantity_in)(text)
    if found is None:
        raise ApiError(Code.INVALID_FIELD, f"{name} must be a whole number of shares below 2^32")
    return found


def _quantity_in(text: bytes) -> int | None:
    whole, _, decimals = _unquoted(text).partition(b".")
    if not whole.isdigit() or len(whole) > _LONGEST or decimals.strip(b"0"):
        return None
    return int(whole) if int(whole) <= HIGHEST_QUANTITY else None


_known_quantity: Final = lru_cache(maxsize=4_096)(_quantity_in)


@lru_cache(maxsize=65_536)
def _known_price(text: bytes) -> int | None:
    return parse_price(_unquoted(text))


def _unquoted(text: bytes) -> bytes:
    return text[1:-1] if text.startswith(b'"') else text


def time_parameter(name: str, text: str | None, default: int) -> int:
    """A time of a request in ns since 1970. Raises ApiError."""
    if text is None:
        return default
    found = parse_time(text)
    if found is None:
        raise ApiError(
            Code.INVALID_FIELD, f"{name} must be a date or an RFC 3339 time: 2030-01-31T16:00:00Z"
        )
    return found
