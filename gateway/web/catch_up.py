"""The start of a web gateway: the journal reads what it has missed, from a follower.

It needs no event that the nodes have deleted. After such a gap the journal keeps its older rows,
and accounts.py compares its open orders with those of the exchange.
"""

from __future__ import annotations

import asyncio
from contextlib import aclosing, suppress
from typing import Final

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.codec import Position, Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.gateway.web.journal import Journal
from replicated_exchange.gateway.web.journal_names import SINCE_RULES
from replicated_exchange.oms.events.table import Category
from replicated_exchange.oms.queries import catalog

_OLD_ROWS_TOGETHER: Final = 20_000
_PROGRESS_S: Final = 5.0
UPGRADE_POLL_S = 10.0

logger = system.logger(__name__)


async def catch_up(
    journal: Journal, cluster: ClusterClient, owners: list[str], end: Position
) -> int:
    """Take the events of these sessions up to `end`. Return the last event that the file has ever
    seen. Raises ClientRefused."""
    journal.load_open_orders()
    reader = cluster.reader(owners=owners, categories=[Category.BUSINESS])
    journal.gaps = await reader.gaps()
    journal.gaps.check_event(max(journal.last_seq, journal.old_last_seq))
    while True:
        first_seq, _ = await reader.extent()
        if (seen := max(journal.last_seq, journal.old_last_seq)) > end.number:
            return seen  # the leader refuses a gateway that is ahead of it
        await _take_old_rows(journal, first_seq)
        if journal.last_seq + 1 < first_seq:
            logger.warning(
                "the nodes no longer keep events %d to %d: orders that closed in that range "
                "may be missing from lists",
                *(journal.last_seq + 1, first_seq - 1),
            )
            await journal.skip_to(first_seq)
        try:
            if owners:
                await _take_events(journal, reader, end)
        except ClientRefused as refused:
            if refused.code is not Refusal.NOT_KEPT:
                raise
        else:
            journal.passed(end.number)
            journal.drop_old_events()
            return journal.last_seq


async def wait_for_upgrade(journal: Journal, cluster: ClusterClient) -> None:
    """Mark a journal of an earlier release when the exchange can no longer go back to that."""
    while True:
        with suppress(TimeoutError, ValueError):
            status = await catalog.STATUS.query(cluster.query)
            if status.get("active_rules", 0) >= SINCE_RULES:
                break
        await asyncio.tasks.sleep(UPGRADE_POLL_S)
    journal.note_upgrade()
    logger.info("the next start of this gateway converts the index of names in %s", journal.path)


async def _take_old_rows(journal: Journal, first_seq: int) -> None:
    """Take the rows of a journal of version 1 that are older than the nodes' events."""
    while journal.old_last_seq and (rows := journal.old_events(first_seq, _OLD_ROWS_TOGETHER)):
        for seq, time_ns, event in rows:
            journal.take(seq, time_ns, event)
        journal.passed(rows[-1][0])
        logger.info("%s: converted up to event %d", journal.path, journal.last_seq)
        await journal.keep_up()


async def _take_events(journal: Journal, reader: EventReader, end: Position) -> None:
    report_s = system.monotonic() + _PROGRESS_S
    async with aclosing(reader.batches(Position(number=journal.last_seq), end)) as batches:
        async for batch in batches:
            for seq, event in batch.events:
                journal.take(seq, batch.time_ns, event)
            journal.passed(batch.position.number)
            await journal.keep_up()
            if system.monotonic() > report_s:
                report_s += _PROGRESS_S
                logger.info("reading event %d of %d", journal.last_seq, end.number)
