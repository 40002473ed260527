"""Queries to the nodes about the replicated exchange."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Collection
from functools import partial

from cluster import admin
from cluster.errors import ClientRefused, Unreachable
from cluster.reader import EventReader, Position
from cluster.settings import Address
from gateway.days import DAY_EVENTS, start_of_two_days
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
    kinds: Collection[int] | None = None,
    two_days: bool = False,
    timeout_s: float = admin.TIMEOUT_S,
    tls: ssl.SSLContext | None = None,
) -> None:
    """Call `on_event(event_seq, event)` for the events that the nodes still have, until now, as an
    operator. `two_days`: only for those of today and the previous trading day. Raises Unreachable,
    and NoQuorum when no node has served for `timeout_s`."""
    reader = partial(EventReader, admin.tool_name(), addresses, tls=tls, patience_s=timeout_s)
    days, after = reader(**DAY_EVENTS), None
    try:
        end = (await days.extent()).end
        if two_days:
            after = await _start_of_two_days(days)
        async for batch in reader(kinds=kinds).batches(after, end):
            for event_seq, event in batch.events:
                on_event(event_seq, event)
    except ClientRefused as error:
        raise Unreachable(f"the cluster refuses this tool: {error}") from error


async def _start_of_two_days(reader: EventReader) -> Position | None:
    try:
        return await start_of_two_days(reader)
    except ValueError as error:  # the certificate has no role
        raise Unreachable(f"the cluster refuses this tool: {error}") from error
