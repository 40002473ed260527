"""Queries to the nodes about the replicated exchange."""

from __future__ import annotations

import ssl
from collections.abc import Callable

from cluster import admin
from cluster.settings import Address
from oms.commands import CommandKind, QueryMarketStatus
from oms.events import Event
from oms.state.replicated_configuration import ReplicatedConfiguration


async def configuration(
    addresses: dict[int, Address], *, tls: ssl.SSLContext | None = None
) -> ReplicatedConfiguration | None:
    """The instruments, accounts, sessions and protection that the exchange holds; None when the log
    has no first entry yet. Raises Unreachable."""
    found = await admin.ask_follower(addresses, "configuration", tls=tls)
    return None if found is None else ReplicatedConfiguration.of_values(found)


async def read_events(
    addresses: dict[int, Address],
    on_event: Callable[[int, Event], None],
    *,
    timeout_s: float = 600.0,
    tls: ssl.SSLContext | None = None,
) -> None:
    """Call `on_event(event_seq, event)` for all events that the leader still has, until now. Raises
    Unreachable, NoQuorum."""
    # A query without a session has no answer; it only marks a position in the log.
    nothing = QueryMarketStatus(CommandKind.QUERY_MARKET_STATUS, "", 0, "")
    await admin.submit(addresses, nothing, on_event=on_event, timeout_s=timeout_s, tls=tls)
