"""Queries to the nodes about the replicated exchange."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Collection, Iterable
from functools import partial
from typing import Any

from replicated_exchange.cluster.errors import ClientRefused, Unreachable
from replicated_exchange.cluster.reader import EventReader, Position
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.tools import admin
from replicated_exchange.gateway.all_partitions.nodes import Partitions
from replicated_exchange.gateway.all_partitions.nodes import is_refusal as is_refusal  # noqa: PLC0414
from replicated_exchange.gateway.days import DAY_EVENTS, start_of_day
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.state.replicated_configuration import (
    ReplicatedConfiguration,
    read_configuration,
)


async def configuration(
    addresses: dict[int, Address],
    accounts: Iterable[str] = (),
    *,
    of_leader: bool = False,
    tls: ssl.SSLContext | None = None,
) -> ReplicatedConfiguration | None:
    """The instruments, FIX and OUCH sessions and protection that the exchange holds, and those of
    `accounts` that it has; None when the log has no first entry yet. Raises Unreachable."""
    ask = admin.ask_leader if of_leader else admin.ask_follower

    async def answer(question: str, *values: str) -> Any:
        try:
            return await ask(addresses, question, *values, tls=tls)
        except Unreachable as error:
            if question != "configuration" and is_refusal(error):
                raise ValueError(str(error)) from error
            raise

    return await read_configuration(answer, accounts)


async def whole_configuration(
    partitions: Partitions, accounts: Iterable[str] = ()
) -> ReplicatedConfiguration | None:
    """The same of several partitions, all of which must answer. It has their instruments, and the
    other values of the first."""

    async def read(number: int) -> ReplicatedConfiguration | None:
        wanted = accounts if number == partitions.numbers[0] else ()
        return await partitions.at(number, configuration, wanted, of_leader=True)

    found = (await partitions.of_each(read, needs_all=True)).values()
    if len(parts := [*filter(None, found)]) < len(found):
        return None
    return parts[0]._replace(
        instruments=sum((each.instruments for each in parts), ()),
        instrument_protections=sum((each.instrument_protections for each in parts), ()),
        access_rules=sum((each.access_rules for each in parts), ()),
        midpoint_books=sum((each.midpoint_books for each in parts), ()),
    )


async def read_events(
    addresses: dict[int, Address],
    on_event: Callable[[int, Event], None],
    *,
    kinds: Collection[int] | None = None,
    days_back: int = 0,
    timeout_s: float = admin.TIMEOUT_S,
    tls: ssl.SSLContext | None = None,
) -> None:
    """Call `on_event(event_seq, event)` for the events that the nodes still have, until now, as an
    operator. `days_back`: only for those of today and so many earlier days. Raises Unreachable,
    and NoQuorum when no node has served for `timeout_s`."""
    reader = partial(EventReader, admin.tool_name(), addresses, tls=tls, patience_s=timeout_s)
    days, after = reader(**DAY_EVENTS), None
    try:
        end = (await days.extent()).end
        if days_back:
            after = await _start_of_day(days, days_back)
        async for batch in reader(kinds=kinds).batches(after, end):
            for event_seq, event in batch.events:
                on_event(event_seq, event)
    except ClientRefused as error:
        raise Unreachable(f"the cluster refuses this tool: {error}") from error


async def _start_of_day(reader: EventReader, back: int) -> Position | None:
    try:
        return await start_of_day(reader, back)
    except ValueError as error:  # the certificate has no role
        raise Unreachable(f"the cluster refuses this tool: {error}") from error
