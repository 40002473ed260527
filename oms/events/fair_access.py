"""Events about delays and batches (docs/rules/fair-access.md)."""

from __future__ import annotations

from typing import (
    Any,
    NamedTuple,
)

from replicated_exchange.oms.events.order_fields import OrderFields
from replicated_exchange.oms.named_tuples import named_tuple


class AccessRuleSet(NamedTuple):
    """From now on an order that could take liquidity in this instrument waits for `delay_ms`, or
    for the end of a batch of `batch_ms`. If both are 0, it trades at once."""

    kind: int
    owner: str
    symbol: str
    delay_ms: int
    batch_ms: int


class HaltLocked(NamedTuple):
    """A firm's kill switch, a breach action or the protection of a market maker has canceled orders
    in an instrument in which orders of the firm waited under fair access. The firm cannot lift that
    halt before `until_ns`. If that is 0, only an operator can lift it."""

    kind: int
    owner: str
    symbol: str
    firm: str
    until_ns: int


@named_tuple
class OrderDelayed(OrderFields):
    """The order could take liquidity, or meet a waiting order of its firm. It waits under the
    instrument's rule of fair access until `release_ns` or a little later. It is open, but not in
    the book."""

    release_ns: int
    is_batched: bool
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()
    echo: bytes = b""


@named_tuple
class OrderReleased(OrderFields):
    """The wait that started at `arrived_ns` and was due to end at `release_ns` is over. The order
    is now matched, under a new order reference number. `is_marketable` says whether its price still
    reaches an order of the other side. If trading has stopped, the wait ends early, and the order
    stays for the reopening."""

    arrived_ns: int
    release_ns: int
    firm: str
    is_marketable: bool
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()
    echo: bytes = b""
