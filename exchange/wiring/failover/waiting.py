"""Gateways, market data and the other clients of the nodes run only at the site that takes orders.

Both sites have these processes under the same names. At the other site they wait with their public
ports closed, so a member who tries both addresses reaches the right one. The post-trade process
keeps its own records up to date meanwhile (records.py). At a third site, which only reads, market
data is served from the nodes of that site.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, Protocol

from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.machine.waits import wait_at_most
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.cluster.server.readiness import site_text
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.cluster.sites.link import Links
from replicated_exchange.cluster.sites.messages import Facts, Look
from replicated_exchange.exchange.checks.active_rules import RulesCheck
from replicated_exchange.exchange.config import settings
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.exposure import check_exposure
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import (
    DROP_COPY,
    FIX,
    MARKET_DATA,
    POST_TRADE,
    Process,
)
from replicated_exchange.exchange.config.shared_keys import with_present_clients
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.connections.serving_records import WAITING_PATHS
from replicated_exchange.exchange.wiring.failover.waiting_pages import waiting_pages
from replicated_exchange.exchange.wiring.races import first_of

if TYPE_CHECKING:
    from replicated_exchange.exchange.wiring.failover.records import WaitingRecords
    from replicated_exchange.exchange.wiring.site_copies import SiteCopies

SITE_EPOCH: Final = "site-epoch"
"""The file in which a FIX gateway notes since which epoch its site has taken orders. Any content
that differs from the present epoch has the same effect, so it needs no checksum."""
_POLL_S: Final = 0.25
_VERDICT_S: Final = 1.0
_PATIENCE_S: Final = 10.0
_WAITS: Final = b"""\
# HELP exchange_process_waits The process waits until its site takes the orders
# TYPE exchange_process_waits gauge
exchange_process_waits 1
"""

logger = system.logger(__name__)


class Service(Protocol):
    """As in exchange/wiring/services.py."""

    async def start(self) -> None: ...
    async def run(self) -> None: ...
    async def close(self) -> None: ...


class AtActiveSite:
    """Runs a service while its site takes orders. `run` returns when that ends."""

    def __init__(self, config: Config, process: Process, make: Callable[[Config], Service]) -> None:
        self._config, self._process, self._make = config, process, make
        nodes = Nodes(config, process)
        self._nodes = nodes.addresses
        self._links = Links(self._nodes.__getitem__, nodes.tls)
        self._polls: list[asyncio.Task[None]] = []
        self._newest = Facts()
        """The answer with the highest epoch."""
        self._serial = 0
        self._is_active, self._has_moved = asyncio.Event(), asyncio.Event()
        self._copies: SiteCopies | None = None
        self._records: WaitingRecords | None = None
        self.service: Service | None = None

    async def start(self) -> None:
        self._polls = [asyncio.create_task(self._poll(node)) for node in self._nodes]
        try:
            if self._process.kind is POST_TRADE:
                self._start_copies()
            await self._wait()
            # The other site may have finished an upgrade meanwhile.
            await RulesCheck(self._config, self._process).ask()
            if self._process.kind.clients:
                await asyncio.to_thread(self._read_clients)
            if self._process.kind in (FIX, DROP_COPY):
                await self._note_move(self._newest)
            service = await self._make_service()
            await first_of(service.start(), self._has_moved.wait())  # a spare may wait for long
        except BaseException:
            await self.close()
            raise
        self.service = service

    async def run(self) -> None:
        assert self.service is not None, "start() comes first"
        if self._has_moved.is_set():
            return
        running = asyncio.ensure_future(self.service.run())
        moving = asyncio.create_task(self._has_moved.wait())
        restart = asyncio.Event()  # a process with a spare restarts its service by itself
        if self._copies and not self._config.spare_of(self._process):
            restart = self._copies.must_restart
        merging = asyncio.create_task(restart.wait())
        try:
            await asyncio.wait({running, moving, merging}, return_when=asyncio.FIRST_COMPLETED)
            if merging.done() and not running.done():
                logger.info("the other site's last copy has arrived")
                return
            if running.done() and running.exception() is not None:
                # The cause may be that the nodes have handed over, or have been superseded.
                await asyncio.wait({moving}, timeout=_VERDICT_S)
            if not moving.done():
                running.result()
                return
            logger.warning(
                "this process waits again, and site %s is active", self._newest.active_site
            )
        finally:
            running.cancel()
            moving.cancel()
            merging.cancel()

    async def close(self) -> None:
        for poll in self._polls:
            poll.cancel()
        self._links.close()
        try:
            if self.service is not None:
                await self.service.close()
        finally:
            if self._copies is not None:
                await self._copies.close()

    async def _make_service(self) -> Service:
        if self._copies is not None and self._config.spare_of(self._process):
            from replicated_exchange.exchange.wiring.failover.posttrade_spare import (
                PostTradeWithSpare,
            )

            return PostTradeWithSpare(self._config, self._process, self._copies)
        if self._copies is not None:
            await self._copies.take_over()
        return self._make(self._config)

    def _read_clients(self) -> None:
        """A gateway that waits cannot be reloaded, so it takes the clients of its file now."""
        try:
            now = with_present_clients(self._config)
            if now != self._config:
                check_exposure(now, {self._process.name})
                self._config = now
        except ConfigError as error:
            logger.error("the gateway keeps the clients with which it was started: %s", error)

    def _start_copies(self) -> None:
        from replicated_exchange.exchange.wiring.site_copies import SiteCopies

        self._copies = SiteCopies(self._config, self._process, lambda: self._newest)
        self._polls.append(asyncio.create_task(self._copies.run()))
        self._polls[-1].add_done_callback(report_failure)

    async def _poll(self, node_id: int) -> None:
        """Only a leader of this site starts the service: a process that started earlier could
        displace its twin."""
        here, look = self._config.sites.here, Look(self._config.cluster.id)
        while True:
            facts = await self._links.ask(node_id, look)
            if (
                isinstance(facts, Facts)
                and not self._serves_for_readers(facts)
                and facts.epoch >= self._newest.epoch
            ):
                self._newest = facts
                if facts.is_ready and facts.site == here:
                    self._is_active.set()
                    self._has_moved.clear()
                elif facts.active_site != here and self._is_active.is_set():
                    self._has_moved.set()
            await asyncio.tasks.sleep(_POLL_S)

    def _serves_for_readers(self, facts: Facts) -> bool:
        """Start market data at the reading site, and end it when that becomes the waiting one."""
        here = self._config.sites.here
        if self._process.kind is MARKET_DATA and facts.serial >= self._serial:
            self._serial = facts.serial
            if facts.reading_site == here and not self._is_active.is_set():
                self._config = dataclasses.replace(self._config, only_reads=True)
                self._is_active.set()
            elif self._config.only_reads and facts.serial and facts.reading_site != here:
                self._newest = facts
                self._has_moved.set()
        return self._config.only_reads

    async def _wait(self) -> None:
        """Answer health checks until this site takes orders."""
        config, process = self._config, self._process
        sentence = site_text(config.sites.here)
        logger.info("%s %s", process.name, sentence)

        def metrics() -> bytes:
            return _WAITS + (self._records.metrics() if self._records else b"")

        def facts(path: str) -> Any:
            return self._records.status() if self._records and path in WAITING_PATHS else None

        async with waiting_pages(config, process, lambda: sentence, metrics, facts):
            if process.kind is POST_TRADE:
                await self._keep_records()
            elif process.kind in (FIX, DROP_COPY) and config.spare_of(process):
                await self._keep_stores()
            await self._is_active.wait()

    async def _keep_stores(self) -> None:
        from replicated_exchange.exchange.wiring.failover.fix_spare import follow_at_waiting_site

        await first_of(follow_at_waiting_site(self._config, self._process), self._is_active.wait())

    async def _keep_records(self) -> None:
        """From when the other site is known to be active, until this one is. The files are closed
        before the service opens them, so it continues behind their positions."""
        from replicated_exchange.exchange.wiring.failover.records import WaitingRecords

        while self._newest.active_site in ("", self._config.sites.here):
            if await wait_at_most(self._is_active, _POLL_S):
                return
        records = self._records = WaitingRecords(self._config, self._process)
        tasks = [asyncio.create_task(each) for each in (records.run(), self._is_active.wait())]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            done.pop().result()
        finally:
            for task in tasks:
                task.cancel()
            await records.close()

    async def _note_move(self, facts: Facts) -> None:
        """Make FIX clients restart their numbers if they may have been at the other site since this
        gateway has served them, unless the log has their numbers. Raises OSError."""
        from replicated_exchange.gateway.fix.restores import forget_deleted_position, mark_as_moved
        from replicated_exchange.gateway.fix.session_layer.store import store_path
        from replicated_exchange.gateway.fix.spare import checkpoint

        folder = self._config.data_dir / self._process.name
        noted, present = folder / SITE_EPOCH, b"%d\n" % facts.site_epoch
        if (noted.read_bytes() if noted.exists() else b"0\n") == present:
            return
        make_folder(folder)
        if not (folder / checkpoint.FILE_NAME).exists():
            names = settings.clients_of(self._config, self._process)
            for path in {*(store_path(folder, name) for name in names), *folder.glob("*.store")}:
                mark_as_moved(path, is_planned=facts.site_epoch != facts.promotion_epoch)
            forget_deleted_position(folder, await self._oldest_event())
        write_file(noted, present)

    async def _oldest_event(self) -> int:
        """Of the nodes of this site; 0 if they have lost their leader."""
        config, process = self._config, self._process
        reader = Nodes(config, process).here().reader(patience_s=_PATIENCE_S)
        with contextlib.suppress(ClientRefused, NoQuorum, Unreachable):
            return (await reader.extent()).first
        return 0
