"""A post-trade process that waits, for its site or as a spare, keeps its own records up to date.

It submits no command, and writes nothing outside its data folder. The nodes of its site get its
position, and hold the next events for it. A part never starts in the middle of the log, so a gap
shows before a takeover, while a backup of the serving process can still close it.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Final

from prometheus_client import CollectorRegistry, generate_latest

from replicated_exchange.cluster.monitoring.database_damage import DamageGauge
from replicated_exchange.cluster.sites.reader import SiteReader
from replicated_exchange.exchange.checks.active_rules import RulesCheck
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.folders.exchange_ids import configured_exchange
from replicated_exchange.exchange.records import archive_location
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.exchange.wiring import posttrade_parts
from replicated_exchange.exchange.wiring.history_parts import history_writer
from replicated_exchange.posttrade.consumer import (
    GATHER_S,
    BugProblem,
    Consumer,
    EventSource,
)
from replicated_exchange.posttrade.follower import ConsumerRunner
from replicated_exchange.posttrade.ledger.fail_statements import StatingFollower
from replicated_exchange.posttrade.repair import WithoutGap
from replicated_exchange.posttrade.reports.entries import NEVER_SEQ
from replicated_exchange.posttrade.retention_holds import HoldReporter
from replicated_exchange.posttrade.server import ConsumerTask, ConsumerTasks
from replicated_exchange.posttrade.status import ProcessStatus
from replicated_exchange.posttrade.store.source import StoreSource
from replicated_exchange.posttrade.store_upkeep import Caretaker

_ROUND_S: Final = 20.0
_GAP: Final = (
    "all nodes have deleted its next events, so these records would have a gap after a takeover. "
    "Make a new backup where the post-trade process serves. Then stop this one, run `exchange "
    "restore BACKUP --process {}`, and start it again. Trading continues meanwhile"
)


class WaitingRecords:
    """`config` has the nodes of both sites."""

    def __init__(self, config: Config, process: Process) -> None:
        self._config, self._process = config, process
        self._own = replace(config, only_site=config.sites.here)
        self._archived_seq = 0 if config.archive.is_configured else NEVER_SEQ
        self._runners: list[ConsumerRunner] = []
        parts = self._of_store() if config.store.enabled and not config.store.postgres else []
        if config.surveillance.enabled:
            alerts = posttrade_parts.alert_writer(config)
            source = StoreSource(self._events(alerts), self._reader(alerts), alerts)
            parts.append(self._runner(alerts, source))
        if config.history.enabled:
            history = history_writer(config)
            parts.append(self._runner(history, self._events(history)))
        self._repair = posttrade_parts.repair_part(config, process, self._runners, self._reader)
        self._parts, self._registry = ConsumerTasks([*parts, self._repair]), CollectorRegistry()
        self._registry.register(DamageGauge(self._repair.paths))
        self._registry.register(self._parts)
        self._watching: asyncio.Task[None] | None = None

    def lacks(self, event_seq: int) -> str:
        """Why the records are not known to have all events up to this one; "" if they are. A bug
        in one part stops it in both processes, and must not cost the others their spare."""
        if part := self._repair.damaged_part():
            return f"its part {part} is damaged"
        runners = [each for each in self._runners if not isinstance(each.problem, BugProblem)]
        for each in runners:
            if each.problem:
                return f"its part {each.name} waits: {each.problem}"
        behind = (e for e in runners if not e.is_following or e.number < event_seq)
        return next((f"its part {each.name} is reading the log" for each in behind), "")

    def status(self) -> ProcessStatus:
        return self._parts.status()

    def metrics(self) -> bytes:
        return generate_latest(self._registry)

    async def run(self) -> None:
        """Work until canceled. Raises OldProgram."""
        self._watching = asyncio.create_task(self._watch())
        await asyncio.gather(self._watching, *self._parts.start())

    async def close(self) -> None:
        """Wait for the writes that are under way, and close the files."""
        if self._watching is not None:
            self._watching.cancel()
        await self._parts.close()

    async def _watch(self) -> None:
        """The retention of the store waits for the archive, and the other site may finish an
        upgrade."""
        config, process = self._config, self._process
        nodes = archive_location.archive_client(self._own, process)
        while True:
            await asyncio.tasks.sleep(_ROUND_S)
            await RulesCheck(config, process).ask()
            if config.archive.is_configured:
                self._archived_seq = await nodes.archived()

    def _of_store(self) -> list[ConsumerTask]:
        config, process = self._config, self._process
        takeover = posttrade_parts.takeover_of(config, process)
        store = posttrade_parts.store_writer(config, takeover)
        ledger = posttrade_parts.ledger_writer(config, takeover)
        of_store, of_ledger = (
            self._runner(each, StoreSource(self._events(each), self._reader(each), each))
            for each in (store, ledger)
        )
        nodes, days = self._reader(store), config.store.kept_days
        archived = lambda: self._archived_seq, lambda: archive_location.first_archived(config)
        parts: list[ConsumerTask] = [
            of_store,
            StatingFollower(of_ledger, ledger, None, nodes.ask),
            Caretaker(store_location(config), of_store, nodes, days, *archived),
        ]
        if config.holding_readers:
            own_nodes = archive_location.archive_client(self._own, process)
            reports = posttrade_parts.hold_reports(config, of_store, of_ledger)
            parts.append(HoldReporter(own_nodes, reports))
        return parts

    def _runner(self, consumer: Consumer, source: EventSource) -> ConsumerRunner:
        self._runners.append(runner := ConsumerRunner(consumer, source))
        return runner

    def _events(self, consumer: Consumer) -> EventSource:
        wanted = consumer.categories, consumer.kinds
        source = archive_location.event_source(self._config, self._reader(consumer), *wanted)
        return WithoutGap(source, _GAP.format(self._process.name))

    def _reader(self, consumer: Consumer) -> SiteReader:
        return SiteReader(
            self._process.client_id,
            Nodes(self._config).addresses,
            Nodes(self._own).addresses,
            categories=consumer.categories,
            kinds=consumer.kinds,
            gather_s=GATHER_S,
            keeps_packed=consumer.keeps_packed,
            tls=Nodes(self._config, self._process).tls,
            cluster_id=configured_exchange(self._config),
        )
