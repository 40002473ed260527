"""Puts the ledger's failed deliveries into the log, so that the nodes restrict short sales and
withhold proceeds and shares without an operator."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from operator import itemgetter
from typing import Final, TypeAlias

from cluster.client import ClusterClient, ConnectionState, EventBatch
from cluster.errors import ClientRefused
from oms.accounts.limits import clamped
from oms.commands import CommandKind, StateFails
from oms.events.clearing import OF_THE_LEDGER
from oms.trading.fails import FAILS_TOGETHER
from posttrade.clearing.fails import OpenFail
from posttrade.clearing.venues import is_venue
from posttrade.follower import ConsumerRunner
from posttrade.ledger.writer import LedgerWriter

Row: TypeAlias = tuple[str, str, int, int, int, int]

ROWS_TOGETHER = 500
"""A command ends with the account that reaches so many rows, so that orders do not wait long."""
_POLL_S: Final = 0.2
_PATIENCE_S: Final = 10.0
_AGAIN_S: Final = 1.0

logger = logging.getLogger(__name__)


def rows_of(fails: Iterable[OpenFail], absent: Mapping[tuple[str, str], int]) -> list[Row]:
    """The rows of StateFails, by account."""
    sellers = {
        (account, symbol): (clamped(-quantity * price), clamped(lacking), close_out_date)
        for symbol, account, quantity, price, lacking, _, close_out_date in fails
        if quantity < 0
    }
    return [
        (*key, *sellers.get(key, (0, 0, 0)), clamped(absent.get(key, 0)))
        for key in sorted(sellers.keys() | absent.keys())
        if not is_venue(key[0])
    ]


def statements(event_seq: int, rows: Sequence[Row]) -> Iterator[StateFails]:
    """Commands whose ranges cover all accounts, so that they also end the fails of the others."""
    head = CommandKind.STATE_FAILS, OF_THE_LEDGER, event_seq
    first, part = "", list[Row]()
    for account, group in groupby(rows, itemgetter(0)):
        own = list(group)[: FAILS_TOGETHER - ROWS_TOGETHER]
        if len(part) >= ROWS_TOGETHER:
            yield StateFails(*head, first, account, tuple(part))
            first, part = account, []
        part += own
    yield StateFails(*head, first, "", tuple(part))


class StatingFollower:
    """A Part of posttrade/server.py: the follower of the ledger, and the statement of its fails. It
    connects to the leader only while it has a statement. After a restart it states the fails again,
    which changes nothing if the nodes have them."""

    def __init__(
        self, follower: ConsumerRunner, ledger: LedgerWriter, connect: Callable[..., ClusterClient]
    ) -> None:
        """`connect` takes `on_batch` and `on_state`, and returns a client without events."""
        self.name, self.facts, self.close = follower.name, follower.facts, follower.close
        self._follower, self._ledger, self._connect = follower, ledger, connect
        self._stated: tuple[tuple[int, int], list[Row]] = (0, 0), []
        self._problem = ""

    @property
    def problem(self) -> str:
        return self._follower.problem or self._problem

    async def run(self) -> None:
        tasks = [asyncio.create_task(each) for each in (self._follower.run(), self._state_fails())]
        try:
            await asyncio.gather(*tasks)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _state_fails(self) -> None:
        done = None
        while True:
            await asyncio.sleep(_POLL_S)
            found = self._ledger.open_items
            if found is None or found is done:
                continue
            rows = await asyncio.to_thread(rows_of, found.fails, found.absent)
            try:
                if (found.causes, rows) != self._stated:
                    await self._submit(statements(found.event_seq, rows))
            except (ClientRefused, TimeoutError) as error:
                cause = str(error) or "no leader answers"
                problem = f"the nodes have not taken the ledger's fails ({cause}): it tries again"
                if problem != self._problem:
                    logger.warning("%s", problem)
                self._problem = problem
                await asyncio.sleep(_AGAIN_S)
            else:
                done, self._stated, self._problem = found, (found.causes, rows), ""

    async def _submit(self, commands: Iterable[StateFails]) -> None:
        """Each command gets a log entry of its own."""
        news, answered = asyncio.Event(), 0

        def on_batch(batch: EventBatch) -> None:
            nonlocal answered
            answered = batch.answered
            news.set()

        client = self._connect(on_batch=on_batch, on_state=lambda _: news.set())
        try:
            async with asyncio.timeout(_PATIENCE_S):
                await client.start()
            for command in commands:
                number = client.submit(command)
                async with asyncio.timeout(_PATIENCE_S):
                    while answered < number:
                        if client.state is ConnectionState.REFUSED:
                            raise ClientRefused(client.refusal)
                        await news.wait()
                        news.clear()
        finally:
            await client.close()
