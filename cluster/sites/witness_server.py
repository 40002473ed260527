"""The process of the witness: its port, its certificates and its pages."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final, TypedDict

from replicated_exchange.cluster.codec import (
    CodecError,
    FrameKind,
    FrameReader,
    Query,
    decode_client_frame,
    frame,
)
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.access import Names, names_in
from replicated_exchange.cluster.monitoring import process_metrics
from replicated_exchange.cluster.network.tcp import TcpConnection
from replicated_exchange.cluster.server.connection_slots import ConnectionSlots
from replicated_exchange.cluster.server.health import healthz, readiness
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.http_server import HttpServer
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.cluster.server.tls import Listener, is_node, server_context
from replicated_exchange.cluster.settings import Address, TlsSettings
from replicated_exchange.cluster.sites import doubt
from replicated_exchange.cluster.sites.later_history import named_site
from replicated_exchange.cluster.sites.messages import (
    ONLY_NODES,
    SINK,
    AnyQuestion,
    Look,
    is_for_nodes,
    question_of,
)
from replicated_exchange.cluster.sites.witness import Witness
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.segment import JournalError

_CONNECTIONS_MAX: Final = 128
_QUESTION_BYTES_MAX: Final = 8 << 10
_UNREAD_BYTES_MAX: Final = 64 << 10

logger = system.logger(__name__)
_of_strangers = LimitedLog(logger)


class WitnessStatus(TypedDict):
    """The answer on /status."""

    cluster_id: str
    epoch: int
    site: str
    site_epoch: int
    active_since_ns: int
    renewed_ns: int
    event_seq: int
    may_promote_itself: str
    """The site that may; "" for none."""
    wait_s: float
    knows_active_site: bool
    leases: int
    refusals: int


@dataclass(frozen=True, slots=True)
class WitnessSettings:
    cluster_id: str
    lease_s: float
    bind: Address
    http_bind: Address
    data_dir: Path
    operators: tuple[str, ...] = ()
    """With TLS, the names in the certificates that may promote a site."""
    http_names: tuple[str, ...] = ()
    tls: TlsSettings | None = None


class WitnessServer:
    """Only nodes get leases. Operators may seal, and nodes for an automatic promotion. Any
    certificate may look."""

    def __init__(self, settings: WitnessSettings) -> None:
        self._settings = settings
        tls = None if settings.tls is None else server_context(settings.tls)
        self.listener = Listener("witness port", partial(_Connection, self), tls)
        self.connections: ConnectionSlots[_Connection] = ConnectionSlots(_CONNECTIONS_MAX)
        pages = web.Application()
        pages.router.add_get("/healthz", healthz)
        pages.router.add_get("/readyz", self._readiness)
        pages.router.add_get("/status", self._status)
        pages.router.add_get("/metrics", self._metrics)
        self.http = HttpServer(pages, settings.http_names)

    async def start(self) -> None:
        """Raises OSError if a port is taken, and JournalError."""
        settings, disk = self._settings, RealDisk()
        self._failure: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        disk.make_directory(settings.data_dir)
        try:
            self._unlock = disk.lock(settings.data_dir)
        except BlockingIOError as error:
            raise JournalError(f"{settings.data_dir}: another witness uses it") from error
        self._witness = Witness(
            disk,
            settings.data_dir,
            settings.cluster_id,
            settings.lease_s,
            lambda: system.steady_ns() / 1e9,
        )
        await self.listener.start(settings.bind)
        await self.http.start(settings.http_bind)
        logger.info("the witness is up: %s", self._facts())

    async def run(self) -> None:
        """Serve. Raises JournalError if the fence cannot be written."""
        await asyncio.shield(self._failure)

    async def close(self) -> None:
        self.listener.close()
        for connection in list(self.connections):
            connection.abort()
        await self.http.close()
        self._unlock()

    def answer(self, query: Query, names: Names | None) -> tuple[bool, Any]:
        """Return whether a query is answered, and the answer or the reason."""
        try:
            if query.sink != SINK:
                raise ValueError("this is the witness, not a node: see [addresses]")
            if self._failure.done():
                raise ValueError("it cannot write its file, and stops")
            question = question_of(query.request)
            self._check(question, names)
            return True, self._witness.answer(question)
        except ValueError as error:
            return False, str(error)
        except JournalError as error:
            self._failure.set_exception(error)
            return False, str(error)

    def _check(self, question: AnyQuestion, names: Names | None) -> None:
        if names is None or isinstance(question, Look):
            return
        found = ", ".join(sorted(names))
        if is_for_nodes(question):
            if not is_node(names):
                raise ValueError(f"{ONLY_NODES}, and the certificate is that of {found}")
        elif not set(names_in(names)) & set(self._settings.operators):
            raise ValueError(
                f"{found} may not promote a site: add the operator to sites.operators in the "
                "witness's exchange.toml"
            )

    # --- pages ---

    def _facts(self) -> WitnessStatus:
        witness = self._witness
        grantor = witness.grantor
        active = witness.active.now
        return {
            "cluster_id": grantor.fence.cluster_id,
            "epoch": grantor.fence.epoch,
            "site": named_site(witness.answer(Look(""))),
            "site_epoch": active.site_epoch,
            "active_since_ns": active.since_ns,
            "renewed_ns": active.renewed_ns,
            "event_seq": active.event_seq,
            "may_promote_itself": active.pledge.site,
            "wait_s": round(witness.wait_s, 1),
            "knows_active_site": witness.active.doubt is None,
            "leases": witness.leases,
            "refusals": witness.refusals,
        }

    async def _readiness(self, request: web.Request) -> web.Response:
        if wait_s := self._witness.wait_s:
            return readiness(f"earlier leases may be valid for another {wait_s:.1f} s")
        if self._witness.active.doubt is not None:
            return readiness(f"{doubt.CAUSE}. It waits for the nodes of both sites")
        return readiness("")

    async def _status(self, request: web.Request) -> web.Response:
        return web.json_response(self._facts())

    async def _metrics(self, request: web.Request) -> web.Response:
        facts = self._facts()
        lines = (
            f"# HELP exchange_witness_{name} {text}\n# TYPE exchange_witness_{name} {kind}\n"
            f"exchange_witness_{name} {value}\n"
            for name, kind, value, text in (
                (
                    "epoch",
                    "gauge",
                    facts["epoch"],
                    "Epoch of the latest promotion; 0 if there was none",
                ),
                ("leases_total", "counter", facts["leases"], "Leases granted"),
                ("refusals_total", "counter", facts["refusals"], "Leases refused"),
            )
        )
        body = "".join(lines).encode() + process_metrics.page()
        return web.Response(body=body, content_type="text/plain")


class _Connection(TcpConnection):
    def __init__(self, server: WitnessServer, names: Names | None) -> None:
        self._server = server
        self._names = names
        self._frames = FrameReader(_QUESTION_BYTES_MAX)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        if (displaced := self._server.connections.enter(self, self.host)) is not None:
            displaced.abort()

    def data_received(self, data: bytes) -> None:
        try:
            for query in map(decode_client_frame, self._frames.feed(data)):
                if self.transport is None:
                    return
                if not isinstance(query, Query):
                    raise CodecError("the witness answers only queries")
                if self.transport.get_write_buffer_size() > _UNREAD_BYTES_MAX:
                    raise CodecError("it does not read its answers")
                answer = self._server.answer(query, self._names)
                self.transport.write(frame((FrameKind.ANSWER, query.query_id, *answer)))
        except CodecError as error:
            _of_strangers.warning("witness port: %s disconnected: %s", self.host, error)
            self.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self.transport = None
        self._server.connections.leave(self)
