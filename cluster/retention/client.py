"""The archive's end of the queries in source.py."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.codec import CodecError, LogFacts, decode_log_answer
from replicated_exchange.cluster.errors import ClientRefused, Unreachable
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.access import ARCHIVE_QUERY, HOLD_QUERY
from replicated_exchange.cluster.network.directory import voters_among
from replicated_exchange.cluster.reader import SILENCE_S, EventReader, Search
from replicated_exchange.cluster.retention.command_store import StoredEntry
from replicated_exchange.cluster.retention.keeper import Archived
from replicated_exchange.cluster.retention.source import Kept
from replicated_exchange.cluster.storage.event_store import Record

_COPY_EVERY_S: Final = 0.05
PIECES_IN_A_ROW: Final = 8
"""On a busy machine, a ping and a rest for each piece would leave the archive behind."""
_EVENTS, _COMMANDS = (("node", "log", ARCHIVE_QUERY, each) for each in ("events", "commands"))
_FAILURES: Final = (OSError, TimeoutError, CodecError, ClientRefused)


class NodeFailure(Exception):
    """A node does not answer, or refuses a query."""


class Holding(NamedTuple):
    """What one node has."""

    node_id: int
    facts: LogFacts
    kept: Kept


class ArchiveClient(EventReader):
    """Each call may raise NodeFailure."""

    async def holdings(self) -> tuple[LogFacts, list[Holding]]:
        """Return the leader's facts, and the holdings of a majority of the nodes or more. Raises
        the errors of EventReader, too."""
        facts, leader_id = await self._find_leader(Search(self.patience_s))
        ours = facts[leader_id].cluster_id
        answers = await asyncio.gather(*map(self._holding, self._nodes), return_exceptions=True)
        found = [
            one for one in answers if isinstance(one, Holding) and one.facts.cluster_id == ours
        ]
        if 2 * len(found) <= len(voters_among(self._nodes)):
            failures = (one for one in answers if isinstance(one, BaseException))
            raise next(failures, Unreachable("too few nodes of this exchange answer"))
        return facts[leader_id], found

    async def _holding(self, node_id: int) -> Holding:
        facts, kept = await self._ask(node_id, "kept")
        return Holding(node_id, facts, Kept(*kept))

    async def records(self, node_id: int, first: int) -> tuple[LogFacts, list[Record]]:
        """Return some pieces of the events, from the record with event `first` on, and the facts
        that came with the last one."""
        records: list[Record] = []
        async with self._asking(node_id) as ask:
            for _ in range(PIECES_IN_A_ROW):
                facts, piece = decode_log_answer(await ask(*_EVENTS, first))
                records += map(Record._make, piece)
                if not piece:
                    break
                first = records[-1].first_event_seq + records[-1].events
                if first > facts.last:
                    break
        return facts, records

    async def entries(
        self, node_id: int, first: int, last: int
    ) -> AsyncIterator[list[StoredEntry]]:
        """Yield the log entries from `first` to `last`, in pieces."""
        while first <= last:
            entries: list[StoredEntry] = []
            async with self._asking(node_id) as ask:
                for _ in range(PIECES_IN_A_ROW):
                    _, piece = decode_log_answer(await ask(*_COMMANDS, first, last))
                    entries += map(StoredEntry._make, piece)
                    first = piece[-1][0] + 1 if piece else last + 1
                    if first > last:
                        break
            if entries:
                yield entries

    async def snapshot(self, node_id: int, index: int) -> AsyncIterator[bytes]:
        """Yield the file of a snapshot, in pieces."""
        offset = 0
        while (data := (await self._ask(node_id, "snapshot", index, offset))[1]) != b"":
            if data is None:
                await asyncio.tasks.sleep(_COPY_EVERY_S)
            else:
                offset += len(data)
                yield data

    async def actions(self, node_id: int) -> Any:
        """Return the latest commands of operators, as rows of cluster.replica.Action."""
        return (await self._ask(node_id, "actions"))[1]

    async def report(self, archived: Archived) -> int:
        """Report the archive's end to all nodes. Return the last event of a pending flush."""
        return max(await self._ask_all("stored", *archived), default=0)

    async def flush(self, last: int) -> int:
        """Ask the archive, through the nodes, to take the events up to this one now. Return the
        last one that it has reported."""
        return max(await self._ask_all("flush", last), default=0)

    async def archived(self) -> int:
        """Return the last event that the archive has reported to any node."""
        return await self.flush(0)

    async def mark(self, node_id: int) -> None:
        """Let a node take a snapshot."""
        await self._ask(node_id, "mark")

    async def restate(self) -> None:
        """Let the leader repeat as events what a reader needs after a gap, and wait for the first
        ones. Raises the errors of EventReader, too."""
        facts, leader_id = await self._find_leader(Search(self.patience_s))
        await self.query(leader_id, "node", HOLD_QUERY, "restate")
        while (end := (await self.extent()).end).number <= facts[leader_id].last:
            await asyncio.tasks.sleep(_COPY_EVERY_S)
        if end.epoch != facts[leader_id].term:
            raise NodeFailure("the leader has just changed: try again")

    async def tell_all(self, *query: int | str) -> None:
        """Send a holder's report to each node that answers."""

        async def tell(node_id: int) -> None:
            with suppress(NodeFailure):
                await self.query(node_id, "node", *query)

        await asyncio.gather(*map(tell, self._nodes))

    async def _ask_all(self, *question: int | str) -> list[int]:
        answers = []

        async def ask(node_id: int) -> None:
            with suppress(NodeFailure):
                answers.append((await self._ask(node_id, *question))[1])

        await asyncio.gather(*map(ask, self._nodes))
        return answers

    async def _ask(self, node_id: int, *question: int | str) -> tuple[LogFacts, Any]:
        return decode_log_answer(await self.query(node_id, "node", "log", ARCHIVE_QUERY, *question))

    async def query(self, node_id: int, sink: str, *request: int | str) -> Any:
        """Send any query."""
        async with self._asking(node_id) as ask:
            return await ask(sink, *request)

    @asynccontextmanager
    async def _asking(self, node_id: int) -> AsyncIterator[Callable[..., Awaitable[Any]]]:
        """Lend a function for queries in a row. Afterwards rest for as long as they took, so that
        the archive never has more than half of a node's time."""

        async def ask(sink: str, *request: int | str) -> Any:
            async with asyncio.timeout(SILENCE_S):
                is_good, answer = await connection.ask(sink, request)
            if not is_good:
                raise NodeFailure(answer)
            return answer

        begun_s, refusal = system.monotonic(), None
        try:
            async with self._borrowed(node_id) as connection:
                try:
                    yield ask
                except NodeFailure as error:  # the connection can be kept
                    refusal = error
        except _FAILURES as error:
            raise NodeFailure(f"node {node_id}: {str(error) or 'no answer'}") from error
        if refusal:
            raise refusal
        await asyncio.tasks.sleep(min(system.monotonic() - begun_s, _COPY_EVERY_S))
