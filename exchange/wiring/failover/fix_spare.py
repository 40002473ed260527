"""One of the two processes of a FIX gateway or drop copy that has a spare.

It follows the log with its client port closed, claims the name once its stores are level and its
file has the present clients, and serves when the leader has granted it. If it loses the name, it
follows again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import aclosing, suppress
from functools import partial
from typing import Any, Final, TypedDict

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.cluster.server.disk_reserve import RESERVE
from replicated_exchange.cluster.sites.reader import SiteReader
from replicated_exchange.cluster.spares import NameClaim
from replicated_exchange.cluster.tools.admin import Tls
from replicated_exchange.exchange.config import settings
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import FIX, Process
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.connections.pairs import consent_path
from replicated_exchange.exchange.folders.exchange_ids import exchange_of_gateway
from replicated_exchange.exchange.wiring.failover.present_clients import PresentClients
from replicated_exchange.exchange.wiring.failover.waiting_pages import waiting_pages
from replicated_exchange.exchange.wiring.notes import notes_of
from replicated_exchange.exchange.wiring.races import first_of
from replicated_exchange.gateway.fix.server import FixGateway, Purpose
from replicated_exchange.gateway.fix.spare import checkpoint
from replicated_exchange.gateway.fix.spare.deployment import WithSpare, reporting
from replicated_exchange.gateway.fix.spare.follower import DoesNotFit, Follower, Inheritance
from replicated_exchange.gateway.fix.spare.logins import Agreement
from replicated_exchange.gateway.fix.spare.records import LaterRelease

_AGAIN_S: Final = 0.25
_WATCH_S: Final = 0.02
_NO_START: Final = "the log has no state of the sessions yet; start the first process"
_NOT_IN_FILE: Final = (
    "%s cannot log on, because this machine's exchange.toml lacks it. If that is a mistake, copy "
    "the file from the other machine, and run `exchange config apply`"
)
_DOUBTED: Final = b"""\
# HELP exchange_spare_doubted_sessions Sessions whose client must reset if this spare takes over
# TYPE exchange_spare_doubted_sessions gauge
exchange_spare_doubted_sessions %d
"""

logger = system.logger(__name__)


class _OtherServes(Exception):
    """The other process serves, so a folder that the log does not know is out of date."""


class _OldClients(Exception):
    """The file no longer has the present clients, so the process withdraws its claim."""


def uses_the_log(config: Config, process: Process) -> bool:
    """Whether a gateway has a spare, or has had one when it last ran."""
    has_checkpoint = (config.data_dir / process.name / checkpoint.FILE_NAME).exists()
    return has_checkpoint or config.spare_of(process) is not None


class _ReaderOptions(TypedDict):
    tls: Tls
    cluster_id: str


def _reader_options(config: Config, process: Process) -> _ReaderOptions:
    tls = Nodes(config, process).tls
    return {"tls": tls, "cluster_id": exchange_of_gateway(config, process.name)}


async def follow_at_waiting_site(config: Config, process: Process) -> None:
    """Keep the stores up to date until canceled, so that clients continue their numbers after a
    planned change of the site. Raises OSError."""
    own = settings.session_gateway_settings(config, process)
    near = Nodes(config, process).here().addresses
    options = _reader_options(config, process)
    reader = partial(SiteReader, process.client_id, own.nodes, near, **options)
    how = reporting(own.sender_comp_id, is_drop_copy=process.kind is not FIX)
    async with aclosing(Follower(own, how, reader)) as follower:
        while True:
            with suppress(DoesNotFit, ClientRefused, LaterRelease):  # a takeover reports them
                await follower.follow()
            await asyncio.tasks.sleep(_AGAIN_S)


class GatewayWithSpare:
    """If the configuration has no spare any more, the process completes its stores once, and then
    runs `single()`."""

    def __init__(
        self,
        config: Config,
        process: Process,
        make_client: Callable[..., ClusterClient],
        clients: PresentClients,
        single: Callable[[], Any],
    ) -> None:
        self._config, self._process = config, process
        own = clients.settings
        self._make_client = partial(make_client, own.gateway_id, own.nodes)
        self._clients, self._single = clients, single
        options = _reader_options(config, process)
        self._reader = partial(EventReader, own.gateway_id, own.nodes, **options)
        self._trusts_folder = not process.is_spare
        """Whether the process may serve from its own folder while the log has no record."""
        self.gateway: FixGateway | None = None

    @property
    def pending(self) -> int:
        """The number of commands that the nodes have not answered."""
        return 0 if self.gateway is None else self.gateway.pending

    async def start(self) -> None:
        """Return when this process serves."""
        consent_path(self._config, self._process).unlink(missing_ok=True)
        while self.gateway is None:
            claim = NameClaim(self._make_client, is_spare=self._process.is_spare)
            try:
                await self._serve(claim, await self._wait(claim))
            except BaseException as error:
                await self.close()
                await claim.client.close()
                if not (
                    isinstance(error, DoesNotFit | LaterRelease | _OtherServes | _OldClients)
                    or _has_lost_name(error)
                ):
                    raise

    async def run(self) -> None:
        """Return when the name is lost."""
        assert self.gateway is not None, "start() comes first"
        try:
            await self.gateway.run()
        except ClientRefused as refused:
            if not _has_lost_name(refused):
                raise
            logger.warning("%s closes its port, because %s", self._process.name, refused)

    async def close(self) -> None:
        gateway, self.gateway = self.gateway, None
        if gateway is not None:
            await gateway.close()

    async def _wait(self, claim: NameClaim) -> Inheritance:
        own = self._clients.settings
        how = reporting(own.sender_comp_id, is_drop_copy=self._process.kind is not FIX)
        follower = Follower(own, how, self._reader)

        def metrics() -> bytes:
            doubted = sum(copy.is_doubted for copy in follower.copies.values())
            return claim.metrics() + _DOUBTED % doubted

        pages = waiting_pages(self._config, self._process, claim.sentence, metrics)
        async with aclosing(follower), pages:
            logger.info("%s waits for the name %s", self._process.name, self._process.client_id)
            await self._catch_up(claim, follower)
            await first_of(claim.granted(), follower.follow(), self._watch(claim, follower))
            logger.info("%s takes over", self._process.name)
            claim.problem = "it is taking over"
            opened_at, _ = claim.client.opened_at
            inherited = await follower.take_over(opened_at, is_doubted=claim.follows_single)
            try:  # the last records may have changed the clients
                if await self._clients_problem(claim, follower):
                    raise _OldClients
            except BaseException:
                for store in inherited.stores.values():
                    store.abandon()
                raise
            served = inherited.logins.by_client if inherited.logins else {}
            for name in sorted(served.keys() - self._clients.settings.sessions.keys()):
                logger.warning(_NOT_IN_FILE, name)
            return inherited

    async def _catch_up(self, claim: NameClaim, follower: Follower) -> None:
        """Return when the stores are level, and their numbers and clients are certain. A log
        without records leaves that to the folder of the first process."""
        claim.problem = "it is reading the log, or waits for a leader"
        RESERVE.fill(self._config.data_dir / self._process.name)
        while True:
            problem = _NO_START
            try:
                await follower.follow((await self._reader().extent()).end.number)
                if follower.has_start or (self._trusts_folder and not follower.has_seen_records):
                    problem = await self._clients_problem(claim, follower)
                if not problem:
                    return
            except DoesNotFit:
                continue
            except LaterRelease as error:
                problem = str(error)
            except ClientRefused as refused:
                if refused.code is not Refusal.DENIED:  # the role may be granted later
                    raise
                problem = str(refused)
            if problem != claim.problem:
                logger.warning("%s cannot take over, because %s", self._process.name, problem)
            claim.problem = problem
            await asyncio.tasks.sleep(_AGAIN_S)

    async def _watch(self, claim: NameClaim, follower: Follower) -> None:
        """Raise _OtherServes if the claim rests on the folder alone, and the name has a holder.
        Afterwards, raise _OldClients when the file or the log changes to that effect."""
        while not follower.has_start:
            if claim.client.may_follow:
                self._trusts_folder = False
                raise _OtherServes
            await asyncio.tasks.sleep(_WATCH_S)
        while not await self._clients_problem(claim, follower):
            await asyncio.tasks.sleep(_AGAIN_S)
        raise _OldClients

    async def _clients_problem(self, claim: NameClaim, follower: Follower) -> str:
        async def is_undone() -> bool:
            gaps = await self._reader().gaps()
            return any(gap.resumed > follower.recorded_through for gap in gaps)

        other_serves = claim.is_ready
        return await self._clients.problem(follower.logins, is_undone, other_serves=other_serves)

    async def _serve(self, claim: NameClaim, inherited: Inheritance) -> None:
        own = self._clients.settings
        try:
            if own.has_spare:
                notes = partial(notes_of, self._config, self._process)
                purpose = Purpose.TRADING if self._process.kind is FIX else Purpose.DROP_COPY
                deploy = partial(WithSpare, client=claim.client, inherited=inherited)
                self.gateway = FixGateway(
                    own, reread=self._clients.reread, notes=notes, purpose=purpose, deploy=deploy
                )
                await self.gateway.start()
        finally:
            while inherited.stores:  # those that the gateway has not taken; a reload opens them
                inherited.stores.popitem()[1].close()
        if not own.has_spare:
            checkpoint.remove(own.data_dir)
            if inherited.logins is not None:  # its file stays the later one if a spare returns
                Agreement(own.data_dir).note(inherited.logins, has_served=True)
            self.gateway = self._single()
            await self.gateway.start()
            await claim.client.close()


def _has_lost_name(error: BaseException) -> bool:
    return isinstance(error, ClientRefused) and error.code is Refusal.TAKEN_OVER
