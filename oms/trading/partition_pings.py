"""A partition finds out whether the figures of the others are current.

An open order that needs more cannot wait for an answer, and a partition without news looks like one
without a relay. So while there may be such orders, it pings the others. A ping stays in the outbox
until it is read, and its echo follows all earlier reports.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.events import Event
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import Topic
from replicated_exchange.oms.state.trading_state import COLLECTING, TRADING, Listing

_EVERY_NS: Final = 2 * 10**9


def _may_need_more(listing: Listing) -> bool:
    if listing.trading_state == TRADING:
        return bool(listing.special)
    return listing.trading_state in COLLECTING and listing.order_count > 0


def due_pings(state: ExchangeState, now_ns: int) -> list[int]:
    """The partitions that a tick would ping. O(instruments)."""
    partitions = state.partitions
    due = [
        number
        for number, peer in partitions.peers.items()
        if peer.reports
        and number not in partitions.unechoed
        and partitions.pinged_ns.get(number, 0) // _EVERY_NS < now_ns // _EVERY_NS
    ]
    return due if due and state.is_divided and any(map(_may_need_more, state.listing_list)) else []


def send_pings(state: ExchangeState) -> None:
    for number in due_pings(state, state.last_time_ns):
        state.partitions.ping(number, state.last_time_ns)


def read_ping(state: ExchangeState, target: int, name: str) -> tuple[int, int]:
    """The time of this partition's latest ping, and as its echo that of the target's."""
    return state.partitions.pinged_ns.get(target, 0), state.partitions.echoed_ns.get(target, 0)


def take_ping(state: ExchangeState, source: int, name: str, times: tuple[int, int]) -> list[Event]:
    partitions, (ping_ns, echo_ns) = state.partitions, times
    if state.is_divided and ping_ns != partitions.echoed_ns.get(source, 0):
        partitions.echoed_ns[source] = ping_ns
        partitions.post(Topic.PING, to=[source])
    if echo_ns == partitions.pinged_ns.get(source):
        partitions.unechoed.pop(source, None)
    return []
