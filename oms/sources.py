"""Where an order came from: its gateway, the client's address and, on the web, its user.

FIX and OUCH sessions have one connection at a time, so SessionOpened states the source of the
orders that follow it. The users of an account share one web session at all gateways, so each web
order has its source in its memo: the letter S, then the three texts separated by SOH. The
amount of a notional order follows as a fourth.

The letter is R if the request has no way to ask for routing. The exchange then routes the order
where protection would cancel it. Terms could say the same, but the order would not be plain.
"""

from __future__ import annotations

from typing import Final, NamedTuple

_MARK: Final = b"S"
AUTO_ROUTED_MARK: Final = b"R"
_MARKS: Final = (_MARK, AUTO_ROUTED_MARK)
_SOH: Final = "\x01"


class Source(NamedTuple):
    """`address` is host:port, or the host alone if a proxy has reported it. "" is unknown."""

    gateway: str = ""
    address: str = ""
    user: str = ""

    def memo(self) -> bytes:
        """The memo of an order from this source."""
        return _MARK + _SOH.join(self).encode()


EXCHANGE: Final = Source("exchange")
"""The source of an order that the exchange itself enters, after LiquidationOrdered."""


def source_of(memo: bytes) -> Source | None:
    """Read the memo of an OrderAccepted or OrderRejected. None: the source is the session's latest
    SessionOpened."""
    if memo[:1] not in _MARKS:
        return None
    return Source(*memo[1:].decode(errors="replace").split(_SOH)[:3])


def with_auto_routing(memo: bytes) -> bytes:
    """The memo of a web order whose request cannot ask for routing."""
    return AUTO_ROUTED_MARK + (memo or Source().memo())[1:]


def with_notional(memo: bytes, notional: int) -> bytes:
    """The memo of a web order for this amount."""
    return (memo or Source().memo()) + f"{_SOH}{notional}".encode()


def notional_in(memo: bytes) -> int:
    """The inverse of `with_notional`; 0 for any other memo."""
    if memo.count(1) != len(Source._fields) or memo[:1] not in _MARKS:
        return 0
    digits = memo.rpartition(_SOH.encode())[2]
    return int(digits) if digits.isdigit() and len(digits) < 19 else 0
