"""Settings of a node's publisher and of the market-data process, built by exchange/."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, tzinfo
from pathlib import Path
from typing import Annotated, Any

from msgspec import Meta

from replicated_exchange.cluster.server.admission.addresses import Network
from replicated_exchange.cluster.server.admission.passwords import PasswordHash
from replicated_exchange.cluster.server.admission.tls import ListenerTls
from replicated_exchange.cluster.settings import CASELESS, SECRET, Address, Text
from replicated_exchange.protocols import itch50, moldudp64

DEFAULT_SESSION = "EXCH000001"
LINE_A = Address("239.10.10.1", 5001)
LINE_B = Address("239.10.10.2", 5002)
LOOPBACK = "127.0.0.1"
REREQUEST = Address(LOOPBACK, 5101)
GLIMPSE = Address(LOOPBACK, 5201)
ITCH = Address(LOOPBACK, 5301)
HTTP = Address(LOOPBACK, 8081)
DEFAULT_DEPTH, MAX_DEPTH = 10, 1_000
"""Prices on each side of a book over HTTP."""
SMALLEST_PAYLOAD = moldudp64.HEADER_LENGTH + 2 + itch50.MAX_MESSAGE_LENGTH
LARGEST_PAYLOAD = 65_507  # UDP over IPv4


def each_of(servers: Address | Sequence[Address]) -> list[Address]:
    """The addresses of the market-data processes, of which a caller may name one or several. Raises
    ValueError for none."""
    if not servers:
        raise ValueError("name the address of at least one market-data process")
    listed: Any = [servers] if isinstance(servers[0], str) else servers
    return [Address(*each) for each in listed]


def unicast_lines(receiver: Address) -> tuple[Address, Address]:
    """Where a unicast receiver gets lines A and B: at its port, and at the next one."""
    return receiver, Address(receiver.host, receiver.port + 1)


@dataclass(frozen=True)
class LineSettings:
    """The two lines. Raises ValueError for a session that MoldUDP64 cannot carry.

    A line is a multicast group, or the local address at which a unicast receiver listens.

    `session` identifies the feed's message numbers: 1 to 10 ASCII letters and digits, the same for
    all nodes and receivers. `interface` is the IPv4 address of the interface to send and listen on;
    with "0.0.0.0" the kernel's routes decide.
    """

    session: str = DEFAULT_SESSION
    line_a: Address = LINE_A
    line_b: Address = LINE_B
    interface: str = LOOPBACK
    receive_buffer_bytes: int = 4 << 20

    def __post_init__(self) -> None:
        moldudp64.session_field(self.session)


@dataclass(frozen=True)
class PublisherSettings:
    """The keys of [marketdata] in exchange.toml that the publisher in a node reads."""

    heartbeat_ms: Annotated[int, Meta(ge=10, le=60_000)] = 1_000
    """Interval of the MoldUDP64 heartbeats on an idle line."""
    ttl: Annotated[int, Meta(ge=0, le=255)] = 1
    """Time to live of datagrams: 0 keeps them on this machine, 1 in the local network."""
    max_payload: Annotated[int, Meta(ge=100, le=LARGEST_PAYLOAD)] = moldudp64.MAX_PAYLOAD
    """Largest payload of a datagram; a payload above the network's MTU minus 28 is fragmented."""
    memory_bytes: Annotated[int, Meta(ge=1 << 16, le=1 << 32)] = 8 << 20
    """Recent messages kept in memory for re-requests; older ones are read from the file."""

    def __post_init__(self) -> None:
        if not SMALLEST_PAYLOAD <= self.max_payload <= LARGEST_PAYLOAD:
            raise ValueError(
                f"max_payload {self.max_payload}: must be {SMALLEST_PAYLOAD} to {LARGEST_PAYLOAD}"
                f" bytes; example: {moldudp64.MAX_PAYLOAD}"
            )


@dataclass(frozen=True)
class ServerSettings(PublisherSettings):
    """The keys of [marketdata] that the market-data process reads."""

    http_max_connections: Annotated[int, Meta(ge=4, le=100_000)] = 1_000
    """HTTP connections open at once, at most a quarter of them from one address. At a limit a new
    one replaces the oldest of the address with the most connections."""
    trades_kept: Annotated[int, Meta(ge=1, le=1_000_000)] = 1_000
    """Most trades in an answer of /trades/SYMBOL."""
    intraday_candle_days: Annotated[int, Meta(ge=0, le=36_500, examples=[400])] = 0
    """Days for which candles shorter than a day are kept; 0: no limit. Daily candles always
    stay."""
    rerequests_per_s: Annotated[int, Meta(ge=1, le=1_000_000)] = 1_000
    """Re-requests answered per second and source host."""
    rerequest_bytes_per_s: Annotated[int, Meta(ge=10_000, le=10_000_000_000)] = 10_000_000
    """Total bytes per second of all answers to re-requests."""
    rerequest_networks: tuple[Network, ...] = ()
    """Networks whose re-requests are answered; an empty list means all. The source of a datagram
    can be forged, so list the members' networks if other networks can reach the port."""
    itch_max_connections: Annotated[int, Meta(ge=1, le=10_000)] = 200
    """Connections open at once at `addresses.itch`. At the limit a new one replaces the oldest
    without a login, or one that does not read."""
    itch_client_timeout_s: Annotated[int, Meta(ge=2, le=3_600)] = 15
    """A client of `addresses.itch` that sends no heartbeat for this long is disconnected, unless
    its login names another timeout."""
    silent_after_ms: Annotated[int, Meta(ge=100, le=600_000)] = 3_000
    """The market-data process and the market-data gateways are not ready when both lines have been
    silent for longer than this."""


@dataclass(frozen=True, kw_only=True)
class FeedSettings(PublisherSettings, LineSettings):
    """The ITCH publisher of one node. Raises ValueError for a session that MoldUDP64 cannot carry,
    or a payload size out of range."""

    store_dir: Path
    """This node's folder for the day's messages, DATA/node-N/itch."""
    store_bytes: int = 16 << 30
    """Maximum size of the message files; the oldest are deleted first."""
    has_archive: bool = False
    """Whether files stay until the archive has their messages."""
    multicast: bool = True
    """Whether the lines are sent to their groups."""
    receivers: tuple[Address, ...] = ()
    """The receivers that get both lines by unicast."""

    def __post_init__(self) -> None:
        LineSettings.__post_init__(self)
        PublisherSettings.__post_init__(self)


@dataclass(frozen=True)
class GlimpseSettings:
    """The keys of [marketdata] for snapshots and the feed over SoupBinTCP. User name and password
    are compared ignoring case and surrounding blanks."""

    glimpse_username: Annotated[str, Text(6, "GLIMPS")] = "GLIMPS"
    """User name of the GLIMPSE login."""
    glimpse_password: Annotated[str, Text(10, "secret"), SECRET] = "password"
    """Password of the GLIMPSE login, in clear."""
    glimpse_password_hash: Annotated[PasswordHash | None, CASELESS, SECRET] = None
    """Its hash, as `exchange config hash-password --ouch` prints it; it replaces
    `glimpse_password`."""
    glimpse_allowed_addresses: tuple[Network, ...] = ()
    """Networks or addresses that GLIMPSE clients may connect from; []: any."""
    glimpse_tls_certificate: Path | None = None
    """PEM certificate that GLIMPSE presents to clients, followed by the intermediate ones; "":
    clients use plain TCP."""
    glimpse_tls_key: Path | None = None
    """Its private key (PEM, mode 0600)."""
    glimpse_max_connections: Annotated[int, Meta(ge=1, le=10_000)] = 16
    """GLIMPSE connections open at once. At the limit a new one replaces the oldest without a login,
    or one that does not read."""
    glimpse_login_timeout_s: Annotated[int, Meta(ge=1, le=600)] = 10
    """A GLIMPSE connection is closed if its login takes longer than this."""
    glimpse_send_timeout_s: Annotated[int, Meta(ge=1, le=3_600)] = 60
    """A client that takes longer than this to read its snapshot is disconnected, and so is one that
    reads nothing of the feed over TCP for this long."""

    @property
    def glimpse_tls(self) -> ListenerTls | None:
        """None: clients use plain TCP."""
        certificate, key = self.glimpse_tls_certificate, self.glimpse_tls_key
        return ListenerTls(certificate, key) if certificate and key else None


@dataclass(frozen=True, kw_only=True)
class MarketDataSettings(GlimpseSettings, ServerSettings):
    """The market-data process."""

    nodes: dict[int, Address]
    """Client addresses of the nodes, from which missing messages are requested."""
    store_dir: Path
    """The process's folder for the day's messages, DATA/marketdata."""
    store_bytes: int = 16 << 30
    """Maximum size of the message files; the oldest are deleted first."""
    lines: LineSettings = field(default_factory=LineSettings)
    client_id: str = "md-1"
    rerequest_bind: Address = REREQUEST
    http_bind: Address = HTTP
    http_names: tuple[str, ...] = ()
    """Host names accepted in HTTP requests: see cluster/server/known_hosts.py."""
    glimpse_bind: Address = GLIMPSE
    itch_bind: Address | None = None
    """None: the feed is not served over TCP."""
    time_zone: tzinfo = UTC
    """The zone of daily candles until the exchange has a zone of its own."""
    notes_arrivals: bool = False
    """Whether the times of recent messages are kept for `exchange cluster trace`."""
