"""One of the two post-trade processes of a configuration with a spare.

It keeps its own records up to date as a waiting site does (records.py, site_copies.py), claims the
name once they are complete, and serves when the leader has granted it. If it loses the name, it
waits again.

The process that has served last claims the name in any case. It is as complete as a process without
a spare, and only a serving process offers the remedies for a gap. A process with a damaged database
gives the name up as soon as the other one is ready, and then fetches that one's copy.

Its folder cannot show that the other process has served since. So after the nodes have lost the
copies of the notifications, only the process that the log names may start without the other.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final

from replicated_exchange.cluster.client import ConnectionState
from replicated_exchange.cluster.clocks.routine import poll_pause
from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.server.readiness import consent_text
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.cluster.sites.messages import Facts
from replicated_exchange.cluster.spares import NameClaim
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.connections.pairs import consent_path, pair_of, reasons_of
from replicated_exchange.exchange.connections.serving_records import WAITING_PATHS
from replicated_exchange.exchange.data_files import SERVED_MARK
from replicated_exchange.exchange.records import archive_location
from replicated_exchange.exchange.wiring import posttrade_parts
from replicated_exchange.exchange.wiring.failover.records import WaitingRecords
from replicated_exchange.exchange.wiring.failover.waiting_pages import waiting_pages
from replicated_exchange.exchange.wiring.races import first_of
from replicated_exchange.exchange.wiring.site_copies import NOTIFICATIONS, SiteCopies
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.fence import Fence
from replicated_exchange.posttrade.ledger.fail_statements import Submitter
from replicated_exchange.posttrade.repair import Repairer
from replicated_exchange.posttrade.server import ConsumerTask, PostTradeServer

_POLL_S: Final = 0.1
_POLLS_WITHOUT_LEADER: Final = 20
"""The leader may have given the name to the other process by then."""
_ARCHIVE_S: Final = 10.0
_HOLDER_S: Final = 1.0
_CLAIMS_KEPT: Final = 16

logger = system.logger(__name__)


class PostTradeWithSpare:
    """`config` has the nodes of all sites. With sites, the caller runs and closes the `copies`."""

    def __init__(self, config: Config, process: Process, copies: SiteCopies | None = None) -> None:
        self._config, self._process, self._copies = config, process, copies
        self._own = replace(config, only_site=config.sites.here)
        self._nodes = Nodes(config, process).here().reader()
        self._mark = config.records_dir / SERVED_MARK
        self._consent = consent_path(config, process)
        self._incarnations: deque[int] = deque(maxlen=_CLAIMS_KEPT)
        """Of its recent claims. One may have been granted while it was withdrawn."""
        self._is_last_holder = False
        self._claim = self._new_claim()
        self._copying: asyncio.Task[None] | None = None
        self._of_archive = "it is checking the archive" * (config.archive.folder is not None)
        self._server: PostTradeServer | None = None

    @property
    def parts(self) -> Sequence[ConsumerTask]:
        return self._server.consumers if self._server else ()

    async def start(self) -> None:
        """Return when this process serves. A wrong setting or a missing file shows now, and the
        takeover does not wait for imports."""
        try:
            await posttrade_parts.server(self._own, self._process).close()
            while self._server is None:
                await self._wait()
                try:
                    await self._serve()
                except ClientRefused as refused:
                    if refused.code is not Refusal.TAKEN_OVER:
                        raise
                    await self._withdraw()
        except BaseException:
            await self.close()
            raise

    async def run(self) -> None:
        """Return when the name is lost, or may be."""
        while self._server is not None:
            assert self._copies is not None, "start() makes them"
            late_copy = self._copies.must_restart
            ends = self._hold(), self._give_way(), late_copy.wait(), self._copied()
            await first_of(self._server.run(), *ends)
            if not late_copy.is_set():
                return
            logger.info("the service restarts, to merge changes of another post-trade process")
            await self._stop_serving()
            with suppress(ClientRefused):
                await self._serve()

    async def close(self) -> None:
        """The name is released last, so that the other process finds the last changes."""
        try:
            await self._stop_serving()
        finally:
            await self._claim.client.close()
            copying, self._copying = self._copying, None
            if copying is not None and self._copies is not None:
                copying.cancel()
                await self._copies.close()

    # --- waiting ---

    def _new_claim(self) -> NameClaim:
        connect = Nodes(self._own, self._process).client
        claim = NameClaim(connect, is_spare=self._process.is_spare)
        self._incarnations.append(claim.client.incarnation)
        return claim

    async def _withdraw(self) -> None:
        earlier, self._claim = self._claim, self._new_claim()
        await earlier.client.close()

    async def _wait(self) -> None:
        """Return with the name. The files are closed, so the service continues behind them."""
        config, process = self._config, self._process
        logger.info("%s waits for the name %s", process.name, process.client_id)
        self._consent.unlink(missing_ok=True)
        records = WaitingRecords(config, process)

        def metrics() -> bytes:
            return self._claim.metrics() + records.metrics()

        def facts(path: str) -> Any:
            return records.status() if path in WAITING_PATHS else None

        def sentence() -> str:
            return self._claim.sentence()

        self._claim.problem = "it waits for a leader"
        async with waiting_pages(config, process, sentence, metrics, facts):
            try:
                await first_of(records.run(), self._watch_archive(), self._claim_name(records))
                self._claim.problem = "it is taking over"
                logger.info("%s takes over", process.name)
            finally:
                await records.close()

    async def _claim_name(self, records: WaitingRecords) -> None:
        while True:
            try:
                end = (await self._nodes.extent()).end.number
                break
            except ClientRefused as refused:
                if refused.code is not Refusal.DENIED:  # the role may be granted later
                    raise
                self._claim.problem = str(refused)
                await asyncio.tasks.sleep(10 * _POLL_S)
        if self._copies is None:
            named = replace(self._config.cluster, id=self._nodes.cluster_id)
            self._copies = SiteCopies(replace(self._config, cluster=named), self._process, Facts)
            self._copying = asyncio.create_task(self._copies.run())
        lacks = partial(self._lacks, records, end)
        await first_of(self._claim_while_complete(lacks), self._watch_holder(), self._copied())

    async def _claim_while_complete(self, lacks: Callable[[], str]) -> None:
        async def until_incomplete() -> None:
            while not (problem := lacks()):
                await asyncio.tasks.sleep(_POLL_S)
            logger.warning("%s cannot take over, because %s", self._process.name, problem)

        while True:
            while problem := lacks():
                self._claim.problem = problem
                await asyncio.tasks.sleep(_POLL_S)
            await first_of(self._claim.granted(), until_incomplete())
            if any(self._claim.client.opened_at):
                return
            await self._withdraw()

    def _lacks(self, records: WaitingRecords, event_seq: int) -> str:
        """Why the process must not claim the name; "" if it may."""
        assert self._copies is not None, "they are made first"
        if (has_served_last := self._mark.exists()) and self._claim.client.may_follow:
            self._mark.unlink()
        elif has_served_last:
            return self._copies.lacks(has_served_last=True) or self._doubt()
        return records.lacks(event_seq) or self._of_archive or self._copies.lacks() or self._doubt()

    def _doubt(self) -> str:
        assert self._copies is not None, "they are made first"
        if not self._copies.may_be_old or self._is_last_holder or self._consent.exists():
            return ""
        return (
            f"the other process may have later {NOTIFICATIONS}, and the nodes have no copy of "
            f"them. Start that process. If its disk is lost, {consent_text(self._process.name)}"
        )

    async def _watch_holder(self) -> None:
        assert self._copies is not None, "they are made first"
        while True:
            self._is_last_holder = self._copies.may_be_old and await self._has_held_last()
            await asyncio.tasks.sleep(_HOLDER_S / 2)

    async def _has_held_last(self) -> bool:
        """By the log. False without a leader, and with nodes of an earlier release."""
        own = [None, *self._incarnations]
        with suppress(OSError, ValueError):
            own += map(int, self._mark.read_bytes().split()[1:])
        with suppress(TimeoutError, ValueError, ClientRefused):
            async with asyncio.timeout(_HOLDER_S):
                _, holders = await self._nodes.ask("holders")
            return dict(holders).get(self._process.client_id) in own
        return False

    async def _watch_archive(self) -> None:
        """In a folder that the two machines do not share, the archive would continue with a gap.
        Each site may have its own, so with sites the nodes' report counts only while the other
        process of this site serves."""
        has_sites, problem = bool(self._config.sites.of_nodes), ""
        while self._config.archive.folder is not None:
            try:
                if problem or not has_sites or self._claim.client.may_follow:
                    await archive_location.check_is_shared(self._own, self._process)
                problem = ""
            except (Unavailable, OSError) as error:
                problem = str(error)
            self._of_archive = problem
            await asyncio.tasks.sleep(_ARCHIVE_S)
        await asyncio.Event().wait()

    async def _copied(self) -> None:
        """End only with a failure of the copies."""
        await (asyncio.shield(self._copying) if self._copying else asyncio.Event().wait())

    # --- serving ---

    async def _serve(self) -> None:
        """Raises ClientRefused if the name is lost."""
        client, copies, nodes = self._claim.client, self._copies, self._nodes
        assert copies is not None, "they are made first"
        fence = Fence.of(nodes.cluster_id, await nodes.gaps(), client.opened_at)
        submitter = Submitter()
        client.hand_to(on_batch=submitter.on_batch, on_state=submitter.on_state)
        make_folder(self._mark.parent)
        write_file(self._mark, b"%d %d\n" % (fence.token, client.incarnation))
        await copies.take_over()
        holder = posttrade_parts.Holder(fence, partial(submitter.submit, client), copies.share)
        self._server = posttrade_parts.server(self._own, self._process, holder)
        await self._server.start()

    async def _hold(self) -> None:
        """Return when the other process serves, or may. Raises ClientRefused for other refusals."""
        client, polls = self._claim.client, 0
        while client.state is not ConnectionState.REFUSED and polls < _POLLS_WITHOUT_LEADER:
            polls = 0 if client.state is ConnectionState.READY else polls + 1
            await asyncio.tasks.sleep(_POLL_S)
        cause = "it has no leader"
        if client.state is ConnectionState.REFUSED:
            if client.refusal_code is not Refusal.TAKEN_OVER:
                raise ClientRefused(client.refusal, client.refusal_code or Refusal.OTHER)
            cause = "the other process has taken over"
            self._mark.unlink(missing_ok=True)
        logger.warning("%s stops serving, because %s", self._process.name, cause)

    async def _give_way(self) -> None:
        """Return when a database is damaged and the other process can take over. Until then, the
        intact parts serve here."""
        (repair,) = (each for each in self.parts if isinstance(each, Repairer))
        (other,) = (each for each in pair_of(self._config, self._process) if each != self._process)
        while True:
            await poll_pause(_HOLDER_S)
            if not (part := repair.damaged_part()):
                continue
            if (await reasons_of(self._config, [other]))[other.name].can_take_over:
                break
        self._mark.unlink(missing_ok=True)
        logger.warning("%s stops serving, because its part %s is damaged", self._process.name, part)

    async def _stop_serving(self) -> None:
        server, self._server = self._server, None
        if server is not None:
            await server.close()
        if self._copies is not None:
            await self._copies.stop_serving()
