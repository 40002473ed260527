"""Finds the requests of a common session whose ID is used in another partition.

A new ID is in no set of another partition (used_ids.py), so its request does not wait. For any
other, the gateway asks the leaders, which needs no commit. A partition then rejects the duplicate,
so the answer is in a log, and has the state of the order that it concerns.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from replicated_exchange.cluster.server.tasks import Tasks
from replicated_exchange.gateway.fix.partitions.links import Link
from replicated_exchange.gateway.fix.partitions.session import Leg, PartitionedSession
from replicated_exchange.gateway.fix.partitions.used_ids import ids_of
from replicated_exchange.oms import wire
from replicated_exchange.oms.events import CancelRejected, Event, EventKind, RejectReason
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.queries.used_ids import UNUSED, USED
from replicated_exchange.protocols.fix import FixMessage

_POLL_S: Final = 0.002
_NO_SIDE: Final = "0"


def suspects(session: PartitionedSession, legs: Sequence[Leg], message: FixMessage) -> list[Leg]:
    """The other partitions that may have an ID of a request for `legs`. All sessions of an account
    share the IDs of its allocations, so no set has these."""
    if len(session.legs) == 1 or not (names := ids_of(message)):
        return []
    is_allocation = message.msg_type == "J"
    return [
        leg
        for leg in session.legs
        if (len(legs) > 1 or leg not in legs)
        and (
            leg.ids.has_recently(names)
            if leg.is_down
            else is_allocation or not leg.ids.is_read or leg.ids.may_have(names)
        )
    ]


def without_side(message: FixMessage) -> FixMessage:
    """A cancel or replace that the partition of its order rejects, with that order's status."""
    values = [_NO_SIDE if tag == 54 else value for tag, value in message.fields]
    return FixMessage(message.tags, values, message.is_plain)


def with_true_reason(session: PartitionedSession, leg: Leg, event: Event) -> Event:
    """A CancelRejected. Only the ID of a request `without_side` is missing in its own leg."""
    refused = wire.read(CancelRejected, event)
    names = [refused.cl_ord_id]
    if leg.ids.may_have(names) or not any(each.ids.may_have(names) for each in session.legs):
        return event
    return refused._replace(reason=int(RejectReason.DUPLICATE_CL_ORD_ID), found=names[0], limit="")


def follow_day(session: PartitionedSession, leg: Leg, kind: int) -> None:
    """A partition has ended or started a day. One that is away would have done the same."""
    leg.ids.is_behind = False
    leg.ids.renew()
    for other in session.legs if kind == EventKind.TRADING_DAY_STARTED else ():
        if other.is_down and other is not leg:
            other.ids.is_behind = True
            other.ids.renew()


class Duplicates:
    """Asks the partitions about IDs. A node of the previous release refuses these queries, and the
    gateway then goes by the requests that it has sent itself."""

    def __init__(self, links: Sequence[Link], tasks: Tasks) -> None:
        self._links, self._tasks = links, tasks
        self._turns = [asyncio.Lock() for _ in links]
        self._reading: set[Leg] = set()

    async def holder(
        self, session: PartitionedSession, legs: Sequence[Leg], message: FixMessage
    ) -> Leg | None:
        """The partition in which a request for `legs` is a duplicate, unless that is its own. The
        session must submit nothing meanwhile."""
        names, own = ids_of(message), legs[0] if len(legs) == 1 else None
        uses = {e: await self._use(session, e, names) for e in suspects(session, legs, message)}
        if not any(uses.values()):
            return None
        found = max(uses, key=uses.__getitem__)
        if own is not None and (await self._use(session, own, names) >= uses[found] or own.is_down):
            return None
        return found

    async def _use(self, session: PartitionedSession, leg: Leg, names: Sequence[str]) -> int:
        link, name = self._links[leg.number], session.settings.comp_id
        with suppress(ValueError):
            while session.unchecked and not leg.is_down and name in link.owners:
                if link.is_ready and not (leg.parked or leg.unanswered.count):
                    with suppress(TimeoutError):
                        ask, only_open = link.client.query, int(leg.ids.is_behind)
                        return await catalog.USE_OF_IDS.query(ask, name, only_open, *names)
                await asyncio.tasks.sleep(_POLL_S)
        return USED if leg.ids.has_recently(names) else UNUSED

    def refresh(self, session: PartitionedSession) -> None:
        """Start to read the IDs that are due."""
        for leg in session.legs if len(session.legs) > 1 else ():
            ids, link = leg.ids, self._links[leg.number]
            if not ids.is_due and ids.is_full:
                ids.renew()
            is_possible = link.is_ready and session.settings.comp_id in link.owners
            if ids.is_due and is_possible and not leg.parked and leg not in self._reading:
                self._reading.add(leg)
                self._tasks.spawn(self._read(session.settings.comp_id, leg, link))

    async def _read(self, name: str, leg: Leg, link: Link) -> None:
        """The earlier sets have the IDs of unanswered commands, which the partition must list."""
        into, last = leg.ids.sets[0], link.client.answered + link.client.pending
        while link.is_ready and leg.unanswered.count > leg.unanswered.count_after(last):
            await asyncio.tasks.sleep(_POLL_S)
        async with self._turns[leg.number]:
            with suppress(TimeoutError):  # the next tick starts again
                after = 0
                while link.is_ready and into is leg.ids.sets[0] and leg.ids.is_due:
                    try:
                        names, after = await catalog.USED_IDS.query(link.client.query, name, after)
                    except ValueError:
                        names, after = (), 0
                    if into is leg.ids.sets[0]:
                        leg.ids.add(names)
                        if not after:
                            leg.ids.end_reading()
        self._reading.remove(leg)
