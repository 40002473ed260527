"""Puts the ledger's failed deliveries into the log, so that the nodes restrict short sales and
withhold proceeds and shares without an operator, and confirms what may leave (receivables.py).

A ledger that lacks events (gaps.py) only adds to what the nodes withhold, and confirms nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import groupby
from operator import itemgetter
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.cluster.client import ClusterClient, ConnectionState, EventBatch
from replicated_exchange.cluster.clocks.ticks import next_tick
from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.cluster.machine import system
from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.commands import Command, CommandKind, StateFails
from replicated_exchange.oms.events.clearing import OF_THE_LEDGER
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.trading.settlement_fails import FAILS_TOGETHER
from replicated_exchange.posttrade.clearing.fails import OpenFail, absent_shares, open_fails
from replicated_exchange.posttrade.clearing.state import State, is_internal
from replicated_exchange.posttrade.follower import ConsumerRunner
from replicated_exchange.posttrade.ledger.debt_statements import NOTHING, debt_statements, findings
from replicated_exchange.posttrade.ledger.receivables import (
    PRESENCE,
    receivable_rows,
    receivable_statements,
)
from replicated_exchange.posttrade.ledger.writer import LedgerWriter, OpenItems
from replicated_exchange.posttrade.status import PartFacts

Row: TypeAlias = tuple[str, str, int, int, int, int]

ROWS_TOGETHER = 500
"""A command ends with the account that reaches so many rows, so that orders do not wait long."""
_POLL_S: Final = 0.25
_PATIENCE_S: Final = 10.0
_AGAIN_S: Final = 1.0

logger = system.logger(__name__)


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
        if not is_internal(key[0])
    ]


Ask: TypeAlias = Callable[..., Awaitable[tuple[Any, Any]]]
"""EventReader.ask."""


async def withheld(ask: Ask) -> list[Row] | None:
    """The rows that the nodes have; None if they follow no settlement. Raises as `ask` does."""
    rows: list[Row] = []
    while page := (await catalog.WITHHELD.read(ask, rows[-1][0] if rows else ""))[1]:
        rows += map(tuple, page)
    return None if page is None else rows


def stricter(ours: Iterable[Row], theirs: Iterable[Row]) -> list[Row]:
    """For each account and symbol, the higher amounts and the earlier close-out date."""
    found = {row[:2]: row for row in theirs}
    for row in ours:
        other = found.get(row[:2], row)
        date = min(filter(None, (row[4], other[4])), default=0)
        amounts = max(row[2], other[2]), max(row[3], other[3]), date, max(row[5], other[5])
        found[row[:2]] = *row[:2], *amounts
    return sorted(found.values())


class Release(NamedTuple):
    """What the nodes withhold from an account beyond the knowledge of the ledger."""

    account: str
    symbol: str
    proceeds: int
    owed_shares: int
    absent_shares: int


def releases(ours: Iterable[Sequence[Any]], theirs: Iterable[Row]) -> list[Release]:
    """The effect of stating the ledger's rows to nodes that have others."""
    known, found = {(row[0], row[1]): row for row in ours}, []
    for row in theirs:
        kept = known.get(row[:2], (0,) * len(row))
        amounts = [max(row[at] - kept[at], 0) for at in (2, 3, 5)]
        if any(amounts):
            found.append(Release(*row[:2], *amounts))
    return found


def statements(event_seq: int, rows: Sequence[Row], end: str = "") -> Iterator[StateFails]:
    """Commands whose ranges cover all accounts before `end`, so that they also end the fails of the
    others. Only a statement without an end confirms the last run."""

    def of_range(first: str, end: str, part: list[Row]) -> StateFails:
        return StateFails(
            CommandKind.STATE_FAILS, OF_THE_LEDGER, event_seq, first, end, tuple(part)
        )

    first, part = "", list[Row]()
    for account, group in groupby(rows, itemgetter(0)):
        own = list(group)[: FAILS_TOGETHER - ROWS_TOGETHER]
        if len(part) >= ROWS_TOGETHER:
            yield of_range(first, account, part)
            first, part = account, []
        part += own
    yield of_range(first, end, part)


def commands_for(state: State, event_seq: int) -> list[Command]:
    """The debts, fails and receivables that the post-trade process puts into the log for a ledger
    that has read the events up to `event_seq` and is not in a run."""
    fails = open_fails(state)
    return [
        *debt_statements(findings(state, fails)),
        *statements(event_seq, rows_of(fails, absent_shares(state))),
        *receivable_statements(event_seq, receivable_rows(state)),
    ]


Submit: TypeAlias = Callable[[Iterable[Command]], Awaitable[None]]
"""Returns when the commands are answered. Raises ClientRefused and TimeoutError."""


class Submitter:
    """Has the callbacks of a client without events."""

    def __init__(self) -> None:
        self._news = asyncio.Event()

    def on_batch(self, batch: EventBatch) -> None:
        self._news.set()

    def on_state(self, state: ConnectionState) -> None:
        self._news.set()

    async def submit(self, client: ClusterClient, commands: Iterable[Command]) -> None:
        """Each command gets a log entry of its own."""
        await self._until_answered(client)  # an earlier call may have timed out
        for command in commands:
            client.submit(command)
            await self._until_answered(client)

    async def _until_answered(self, client: ClusterClient) -> None:
        async with asyncio.timeout(_PATIENCE_S):
            while client.state is not ConnectionState.REFUSED:
                if not client.pending:
                    return
                await self._news.wait()
                self._news.clear()
        raise ClientRefused(client.refusal)


async def submit_once(connect: Callable[..., ClusterClient], commands: Iterable[Command]) -> None:
    """Connect to the leader only for these commands. `connect` takes `on_batch` and `on_state`."""
    submitter = Submitter()
    client = connect(on_batch=submitter.on_batch, on_state=submitter.on_state)
    try:
        async with asyncio.timeout(_PATIENCE_S):
            await client.start()
        await submitter.submit(client, commands)
    finally:
        await client.close()


class StatingFollower:
    """A ConsumerTask of posttrade/server.py: the follower of the ledger, and the statement of its
    fails. After a restart it states the fails again, which changes nothing if the nodes have
    them."""

    def __init__(
        self,
        follower: ConsumerRunner,
        ledger: LedgerWriter,
        submit: Submit | None,
        ask: Ask,
    ) -> None:
        """A process that waits has no `submit`, and states nothing."""
        self.name, self.close, self._ask = follower.name, follower.close, ask
        self._follower, self._ledger, self._send = follower, ledger, submit
        self._stated: tuple[int, list[Row]] | None = 0, []
        self._confirmed: tuple[int, object] | None = None
        self._takes_receivables = False
        self._problem = ""
        self._is_gap_harmless = False
        """The nodes follow no settlement, so the ledger has nothing to miss."""

    def facts(self) -> PartFacts:
        facts = self._follower.facts()
        if self._is_gap_harmless and not facts.get("differences"):
            facts.pop("alert", None)
            facts["is_incomplete"] = False
        return facts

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
        done, taken = None, NOTHING
        while True:
            await next_tick(_POLL_S)
            found = self._ledger.open_items
            if found is None or found is done:
                await self._follower.has_worked.wait()
                self._follower.has_worked.clear()
                continue
            rows = await asyncio.to_thread(rows_of, found.fails, found.absent)
            try:
                # First, so that a debtor is restricted before the run frees anything.
                if commands := debt_statements(found.findings, taken, has_gap=found.gap > 0):
                    await self._submit(commands)
                taken = found.findings
                if found.gap:
                    await self._add(found, rows)
                elif (found.cause, rows) != self._stated:
                    await self._submit(statements(found.event_seq, rows))
                self._stated = None if found.gap else (found.cause, rows)
                is_confirmed = await self._confirm(found)
            except (ClientRefused, NoQuorum, Unreachable, TimeoutError, ValueError) as error:
                cause = str(error) or "no leader answers"
                problem = (
                    f"the nodes have not accepted the ledger's list of fails ({cause}): the "
                    "ledger will try again"
                )
                if problem != self._problem:
                    # The nodes may start after this process, and `status` shows the problem.
                    is_starting = done is None and not isinstance(error, ClientRefused | ValueError)
                    (logger.info if is_starting else logger.warning)("%s", problem)
                self._problem, self._takes_receivables = problem, False
                await asyncio.tasks.sleep(_AGAIN_S)
            else:
                done, self._problem = found if is_confirmed else None, ""
                if not is_confirmed:
                    await asyncio.tasks.sleep(_AGAIN_S)

    async def _confirm(self, found: OpenItems) -> bool:
        """Return False while the nodes run under rules 5, and so cannot take the statement."""
        rows = None if found.gap else found.receivables
        statement = 0 if rows is None else found.cause, rows
        if statement == self._confirmed or self._send is None:
            return True
        if not self._takes_receivables:
            # The program of an earlier release lacks the query, and with roles it denies it.
            with suppress(ClientRefused, NoQuorum, Unreachable, TimeoutError, ValueError):
                async with asyncio.timeout(_PATIENCE_S):
                    _, self._takes_receivables = await catalog.TAKES_RECEIVABLES.read(self._ask)
        if self._takes_receivables:
            seq = found.event_seq
            await self._submit([PRESENCE] if rows is None else receivable_statements(seq, rows))
            self._confirmed = statement
        return self._takes_receivables

    async def _add(self, found: OpenItems, rows: list[Row]) -> None:
        async with asyncio.timeout(_PATIENCE_S):
            theirs = await withheld(self._ask)
        self._is_gap_harmless = theirs is None
        if theirs is not None and (both := stricter(rows, theirs)) != theirs:
            await self._submit(statements(found.event_seq, both, end=f"{both[-1][0]}!"))

    async def _submit(self, commands: Iterable[Command]) -> None:
        if self._send is not None:
            await self._send(commands)
