"""Mutual TLS: the peers that may connect to a node, and their names.

TLS 1.3, both sides show a certificate of the one authority, and the names in it are checked:

| certificate | Raft port | client port |
|---|---|---|
| `node-N`, N a member | only as node N | queries |
| `client-NAME` | nothing | as client_id NAME |
| `client-operator` | nothing | as client_id `operator` and any `admin-...` |

A process that dials node N accepts only the certificate `node-N`. A connection gets its protocol
object after the handshake, so an unauthenticated peer reaches none of the node's code.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
import stat
from collections import defaultdict
from collections.abc import Callable, Container
from dataclasses import dataclass, field
from functools import lru_cache
from hashlib import sha256
from pathlib import Path
from typing import Final, TypedDict, cast

from replicated_exchange.cluster.codec import NO_ROLES_YET, TOOL_PREFIX
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.access import CLIENT_PREFIX, OPERATOR, Names
from replicated_exchange.cluster.server.connection_slots import ConnectionSlots
from replicated_exchange.cluster.server.lasting import LastingWarning, StallLevel
from replicated_exchange.cluster.settings import Address, TlsSettings

HANDSHAKE_TIMEOUT_S: Final = 2.0
HANDSHAKES_MAX: Final = 64
WITNESS_NAME: Final = "witness"
"""The name in the certificate of the witness, which no node accepts."""
_SHUTDOWN_TIMEOUT_S: Final = 2.0
_REPORT_EVERY_S: Final = 1.0
BACKLOG: Final = 100
_ACCEPT_PAUSE_S: Final = 0.1
_FOREIGN_ACCESS: Final = stat.S_IRWXG | stat.S_IRWXO

logger = system.logger(__name__)


class TlsError(OSError):
    """A certificate, key or authority cannot be used; the text names the file."""


class PeerRefused(Exception):
    """The peer is authenticated but may not connect, or not now; the text says why."""


# --- names ----------------------------------------------------------------------------------------


def node_name(node_id: int) -> str:
    """The name in the certificate of a node."""
    return f"node-{node_id}"


def is_node_name(name: str) -> bool:
    """Whether a name in a certificate is that of some node."""
    return name.startswith("node-") and name.removeprefix("node-").isdecimal()


def client_name(client_id: str) -> str:
    """The name in the certificate of a gateway, market-data process or tool."""
    return f"{CLIENT_PREFIX}{client_id}"


def is_node(names: Names) -> bool:
    """Whether a certificate is that of some node."""
    return any(name.startswith("node-") for name in names)


def is_client(names: Names) -> bool:
    """Whether a certificate is that of some client."""
    return any(name.startswith(CLIENT_PREFIX) for name in names)


def may_be_client(names: Names, client_id: str, *, has_roles: bool = False) -> bool:
    """Whether the owner of a certificate may introduce itself with this client_id. With
    `has_roles`, any client certificate may use a tool's id, and its role limits the tool."""
    may_be_tool = has_roles or client_name(OPERATOR) in names
    return client_name(client_id) in names or (may_be_tool and client_id.startswith(TOOL_PREFIX))


def names_of(transport: asyncio.BaseTransport) -> Names:
    """The names in the peer's certificate, which the handshake has verified."""
    certificate = transport.get_extra_info("peercert") or {}
    return frozenset(name for kind, name in certificate.get("subjectAltName", ()) if kind == "DNS")


# --- contexts -------------------------------------------------------------------------------------


def server_context(settings: TlsSettings) -> ssl.SSLContext:
    """Return the context for a node's ports, which require a certificate. Raises TlsError."""
    context = _context(ssl.PROTOCOL_TLS_SERVER, settings)
    context.verify_mode = ssl.CERT_REQUIRED
    # Without tickets no session is resumed: each connection shows its certificate.
    context.num_tickets = 0
    return context


def client_context(settings: TlsSettings) -> ssl.SSLContext:
    """For connections to nodes, whose certificates must carry the name that is dialled. Raises
    TlsError."""
    context = _context(ssl.PROTOCOL_TLS_CLIENT, settings)
    context.hostname_checks_common_name = False
    return context


def shared_client_context(settings: TlsSettings) -> ssl.SSLContext:
    """`client_context`, but the same object until one of the files changes. Only questions with
    the same context share a connection (cluster/network/kept_connections.py)."""
    check_private(settings.private_key)
    files = settings.certificate, settings.private_key, settings.authority
    try:
        digests = tuple(sha256(each.read_bytes()).digest() for each in files)
    except OSError:
        return client_context(settings)  # its error names the file and the expected content
    return _client_context_of(settings, digests)


@lru_cache(64)
def _client_context_of(settings: TlsSettings, _digests: tuple[bytes, ...]) -> ssl.SSLContext:
    return client_context(settings)


class DialOptions(TypedDict, total=False):
    ssl: ssl.SSLContext
    server_hostname: str
    ssl_handshake_timeout: float
    ssl_shutdown_timeout: float


def dial_options(context: ssl.SSLContext | None, node_id: int) -> DialOptions:
    """Return the options of loop.create_connection for a node; none without TLS."""
    if context is None:
        return {}
    return {
        "ssl": context,
        "server_hostname": node_name(node_id),
        "ssl_handshake_timeout": HANDSHAKE_TIMEOUT_S,
        "ssl_shutdown_timeout": _SHUTDOWN_TIMEOUT_S,
    }


def _context(side: int, settings: TlsSettings) -> ssl.SSLContext:
    context = ssl.SSLContext(side)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    check_private(settings.private_key)
    load_authority(context, settings.authority)
    load_pair(context, settings.certificate, settings.private_key)
    return context


def load_authority(context: ssl.SSLContext, authority: Path) -> None:
    """Load the authority that signs the peers' certificates. Raises TlsError."""
    # It may be one that another authority has signed.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    try:
        context.load_verify_locations(cafile=authority)
    except (OSError, ValueError) as error:
        raise TlsError(f"{authority}: {reason(error)}; expected a PEM certificate") from error


def load_pair(context: ssl.SSLContext, certificate: Path, private_key: Path) -> None:
    """Load this process's certificate and key. Raises TlsError."""
    try:
        context.load_cert_chain(certificate, private_key, _no_password)
    except (OSError, ValueError) as error:
        pair = f"{certificate} with {private_key.name}"
        raise TlsError(
            f"{pair}: {reason(error)}; expected a certificate and its key in PEM"
        ) from error


def _no_password() -> str:
    """Without this OpenSSL would ask on the terminal."""
    raise ValueError("the key is encrypted; use a key without a password")


def check_private(private_key: Path) -> None:
    """Raise TlsError for a key that is missing or that others than its owner may read."""
    try:
        is_open = is_open_to_others(private_key)
    except OSError as error:
        raise TlsError(f"{private_key}: {reason(error)}") from error
    if is_open:
        mode = stat.S_IMODE(private_key.stat().st_mode)
        raise TlsError(
            f"{private_key}: mode {mode:04o} lets others use the key; restrict it with chmod 600"
        )


def is_open_to_others(secret: Path) -> bool:
    """Whether others than its owner may read a file. Raises OSError.

    As in PostgreSQL: 0600 is private, and 0640 where root owns it and lends it to a group."""
    found = secret.stat()
    allowed = stat.S_IRGRP if found.st_uid == 0 else 0
    return bool(found.st_mode & _FOREIGN_ACCESS & ~allowed)


def reason(error: BaseException) -> str:
    """Why a handshake or a file failed, in a few words."""
    if isinstance(error, ConnectionRefusedError):
        return "nothing listens at this address"
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the certificate is not accepted: {error.verify_message}"
    if isinstance(error, ssl.SSLError) and error.reason:
        return error.reason.lower().replace("_", " ")
    if isinstance(error, OSError) and error.strerror:
        return error.strerror
    return str(error) or type(error).__name__


_CLOSED_AT_ONCE: Final = "the peer closed the connection at once; see its log"


class PeerWarnings:
    """Logs a peer's problem once, and again when the problem changes. A problem that a healthy
    start has too is logged only if it lasts."""

    def __init__(self) -> None:
        self._last: dict[int, str] = {}
        self._lasting: defaultdict[int, LastingWarning] = defaultdict(
            lambda: LastingWarning(logger)
        )

    def about(self, node_id: int, error: BaseException | None) -> None:
        """Record that a connection to a node failed, or closed (with this error or None) before the
        node sent anything. A node that is down causes no warning."""
        if error is None or isinstance(error, ConnectionResetError):
            # A handshake that fails ends like that: asyncio and uvloop send no alert.
            text = _CLOSED_AT_ONCE
        elif isinstance(error, ssl.SSLError | PeerRefused):
            text = reason(error)
        else:
            self._lasting.pop(node_id, None)
            return
        if text in (_CLOSED_AT_ONCE, NO_ROLES_YET):
            self._lasting[node_id].note(f"no connection to node {node_id}: {text}")
        elif self._last.get(node_id) != text:
            self._last[node_id] = text
            logger.warning("no connection to node %d: %s", node_id, text)

    def end(self, node_id: int) -> None:
        """Clear the problem of a node that is connected again."""
        self._last.pop(node_id, None)
        self._lasting.pop(node_id, None)

    def known(self, connected: Container[int]) -> dict[int, str]:
        """The logged problems of the nodes that are not connected."""
        return {node: text for node, text in self._last.items() if node not in connected}


# --- listening ------------------------------------------------------------------------------------


@dataclass(eq=False)
class Listener:
    """A port. `make(names)` gives the protocol of a new connection; `names` are those in the peer's
    certificate, None without TLS. It may raise PeerRefused.

    With TLS at most `handshakes_max` connections are in their handshake at a time: a newer one
    replaces the oldest of the address with most, so that idle connections cannot exhaust the limit.
    A failure is one line in the log.
    """

    port_name: str
    """For the log."""
    make: Callable[[Names | None], asyncio.Protocol]
    context: ssl.SSLContext | None
    handshakes_max: int = field(default_factory=lambda: HANDSHAKES_MAX)
    handshake_timeout_s: float = field(default_factory=lambda: HANDSHAKE_TIMEOUT_S)
    backlog: int = BACKLOG

    def __post_init__(self) -> None:
        self.refused = 0
        self._stall_level = StallLevel()
        self._handshakes = ConnectionSlots[asyncio.Task[None]](self.handshakes_max)
        self._address: Address | None = None
        self._server: asyncio.Server | None = None
        self._accepting: asyncio.Task[None] | None = None
        self._reported = 0
        self._reported_s = float("-inf")

    @property
    def handshakes(self) -> int:
        """How many are under way."""
        return len(self._handshakes)

    @property
    def address(self) -> Address:
        """Where it listens (the real port when the settings say 0). After start()."""
        assert self._address is not None, "start() comes first"
        return self._address

    async def start(self, bind: Address) -> None:
        """Listen. Raises OSError when the port is taken."""
        loop = asyncio.get_running_loop()
        if self.context is None:
            self._server = await loop.create_server(
                lambda: self.make(None), bind.host, bind.port, backlog=self.backlog
            )
            self._address = Address(*self._server.sockets[0].getsockname()[:2])
        else:
            # create_server(ssl=...) neither reports failed handshakes nor limits their number.
            listening = socket.create_server((bind.host, bind.port), backlog=self.backlog)
            listening.setblocking(False)
            self._address = Address(*listening.getsockname()[:2])
            self._accepting = loop.create_task(self._accept(listening), name=f"accept on {bind}")

    def close(self) -> None:
        """Take no more connections, and break off handshakes. Protocols that were made stay."""
        if self._server is not None:
            self._server.close()
        for task in (self._accepting, *self._handshakes):
            if task is not None:
                task.cancel()

    async def _accept(self, listening: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        with listening:
            while True:
                try:
                    accepted, peer = await loop.sock_accept(listening)
                except OSError as error:
                    # Out of descriptors, or the peer has already disconnected.
                    self._refused("somebody", reason(error))
                    await asyncio.tasks.sleep(_ACCEPT_PAUSE_S)
                    continue
                task = loop.create_task(self._admit(accepted, f"{peer[0]}:{peer[1]}"))
                task.add_done_callback(self._handshakes.leave)
                displaced = self._handshakes.enter(task, peer[0])
                if displaced is not None:
                    displaced.cancel()

    async def _admit(self, accepted: socket.socket, where: str) -> None:
        gate = _Gate(self)
        try:
            await asyncio.get_running_loop().connect_accepted_socket(
                lambda: gate,
                accepted,
                ssl=self.context,
                ssl_handshake_timeout=self.handshake_timeout_s,
                ssl_shutdown_timeout=_SHUTDOWN_TIMEOUT_S,
            )
        except ConnectionResetError:
            # A client that has found the leader elsewhere, or has lost patience, does this too.
            self._refused(where, "it has ended the handshake; see its log", logging.INFO)
        except ConnectionAbortedError as error:  # the time limit of the handshake
            self._refused(where, reason(error), self._stall_level())
        except OSError as error:
            self._refused(where, reason(error))
        except asyncio.CancelledError:
            accepted.close()  # where the handshake had not begun
            newer = f"{self.handshakes_max} newer handshakes are running, or the port closed"
            self._refused(where, newer)
            raise
        else:
            if gate.objection is not None:
                self._refused(where, gate.objection)

    def _refused(self, where: str, why: str, level: int = logging.WARNING) -> None:
        """Log a refusal, at most once a second."""
        self.refused += 1
        now_s = asyncio.get_running_loop().time()
        if now_s - self._reported_s >= _REPORT_EVERY_S:
            others = self.refused - self._reported - 1
            more = f" (and {others} more since the last line)" if others else ""
            text = "%s: connection from %s refused: %s%s"
            logger.log(level, text, self.port_name, where, why, more)
            self._reported, self._reported_s = self.refused, now_s


class _Gate(asyncio.Protocol):
    """Stands in for the protocol of a connection until its handshake is done."""

    def __init__(self, listener: Listener) -> None:
        self._listener = listener
        self.objection: str | None = "the peer closed the connection during the handshake"

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        try:
            protocol = self._listener.make(names_of(transport))
        except PeerRefused as error:
            self.objection = str(error)
            cast(asyncio.Transport, transport).abort()
            return
        self.objection = None
        transport.set_protocol(protocol)
        protocol.connection_made(transport)
