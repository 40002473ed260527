"""Reports to the nodes how far the store and the ledger have read (cluster/retention/holds.py)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final, TypeAlias

from replicated_exchange.cluster.clocks.routine import poll_pause
from replicated_exchange.cluster.members.access import ARCHIVE_QUERY, HOLD_QUERY
from replicated_exchange.cluster.retention.client import ArchiveClient
from replicated_exchange.posttrade.follower import ConsumerRunner
from replicated_exchange.posttrade.status import PartFacts

if TYPE_CHECKING:
    from replicated_exchange.posttrade.archive.archiver import Archiver

REPORT_EVERY_S: Final = 10.0

Report: TypeAlias = Callable[[], tuple[int | str, ...] | None]
"""Gives a holder's query to the nodes, or None while it has nothing to report."""


def report_of(runner: ConsumerRunner, name: str) -> Report:
    """A consumer that waits is silent, so the nodes warn. Its cursor may be of another history."""
    return lambda: (HOLD_QUERY, name, runner.number) if runner.is_following else None


def report_of_archive(archiver: Archiver) -> Report:
    def report() -> tuple[int | str, ...] | None:
        end = None if archiver.problem else archiver.end
        return None if end is None else (ARCHIVE_QUERY, "stored", *end)

    return report


class HoldReporter:
    """A ConsumerTask of posttrade/server.py. `nodes` are those that hold events for these readers.
    A node that is away keeps its events until it has heard the next report."""

    problem = ""

    def __init__(
        self, nodes: ArchiveClient, reports: Sequence[Report], name: str = "holds"
    ) -> None:
        self._nodes, self._reports, self.name = nodes, reports, name

    def facts(self) -> PartFacts:
        return {}

    async def run(self) -> None:
        while True:
            await poll_pause(REPORT_EVERY_S)
            for report in self._reports:
                if (query := report()) is not None:
                    await self._nodes.tell_all(*query)

    async def close(self) -> None:
        """It has nothing open."""
