"""Settings of the FIX gateway, built by exchange/config/settings.py."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import tzinfo
from pathlib import Path
from typing import Annotated

from msgspec import Meta

from cluster.admission.addresses import Network
from cluster.admission.passwords import PasswordHash
from cluster.admission.tls import ListenerTls
from cluster.settings import Address
from gateway.fix.session_layer.schedule import SessionSchedule


@dataclass(frozen=True, slots=True)
class FixSessionSettings:
    """One client, with the keys of [[fix_sessions]] or [[drop_copy_sessions]] in exchange.toml.

    `comp_id` is the SenderCompID(49) of the client and the name of the trading session. A
    `username` or `password` of None is not checked.
    """

    comp_id: str
    account: str = ""
    username: str | None = None
    version: str = "FIX.4.4"
    password: str | None = None
    password_hash: PasswordHash | None = None
    allowed_addresses: tuple[Network, ...] = ()
    certificate_name: str = ""
    cancel_on_disconnect: bool = False
    """Applies unless the Logon specifies it."""
    max_messages_per_s: int = 0
    copies_of: tuple[str, ...] = ()
    """For a drop copy session: the trading sessions whose reports it receives."""


@dataclass(frozen=True)
class FixSettings:
    """The keys of [fix] in exchange.toml that a gateway reads as they are."""

    test_exchange: bool = False
    """true: this exchange is for tests; it accepts a Logon with TestMessageIndicator(464)=Y and
    refuses one with N."""
    store_sync: bool = False
    """true: session stores are synced to disk (fdatasync) and survive a power failure. false: they
    survive a killed process, but the last messages may be lost in a power failure."""
    heartbeat_min_s: Annotated[int, Meta(ge=1, le=3_600)] = 1
    """Smallest HeartBtInt(108) accepted at logon, in seconds."""
    heartbeat_max_s: Annotated[int, Meta(ge=1, le=86_400)] = 3_600
    """Largest HeartBtInt(108) accepted at logon, in seconds."""
    logon_timeout_s: Annotated[int, Meta(ge=1, le=600)] = 10
    """A connection is closed if its TLS handshake or its Logon(A) takes longer than this."""
    sending_time_tolerance_s: Annotated[int, Meta(ge=1, le=86_400)] = 120
    """Largest accepted difference between SendingTime(52) and the gateway's clock."""
    max_resent_order_age_s: Annotated[int, Meta(ge=1, le=86_400)] = 60
    """An order that is sent again after a gap is refused if it was first sent longer ago than
    this."""
    max_message_bytes: Annotated[int, Meta(ge=512, le=1 << 20)] = 8_192
    """Longest accepted message; longer ones are rejected."""
    max_early_messages: Annotated[int, Meta(ge=1, le=100_000)] = 1_000
    """Messages that may wait behind a gap until it is filled; further ones are requested again."""
    max_pending: Annotated[int, Meta(ge=1, le=1_000_000)] = 20_000
    """Requests of all clients that may wait for an answer; above this the gateway stops reading."""
    max_pending_per_session: Annotated[int, Meta(ge=1, le=1_000_000)] = 500
    """The same for one client. Its further requests wait at the gateway and do not delay other
    clients."""
    write_buffer_bytes: Annotated[int, Meta(ge=4_096, le=1 << 30)] = 1 << 20
    """Unsent bytes that one connection holds in memory; further messages wait in the session
    store."""
    max_backlog_messages: Annotated[int, Meta(ge=100, le=10_000_000)] = 200_000
    """Messages that may wait in the store for a slow client; above this the client is
    disconnected."""
    max_connections: Annotated[int, Meta(ge=1, le=100_000)] = 1_000
    """Connections open at once. At the limit a new one replaces the oldest that has not logged
    on."""


@dataclass(frozen=True, kw_only=True)
class FixGatewaySettings(FixSettings):
    """One FIX gateway."""

    bind: Address
    http_bind: Address
    nodes: dict[int, Address]
    """Client protocol addresses of all nodes."""
    data_dir: Path
    """Holds one store per session and the progress file."""
    http_names: tuple[str, ...] = ()
    """Host names that the HTTP server accepts: see cluster/known_hosts.py."""
    sessions: dict[str, FixSessionSettings] = field(default_factory=dict)
    """By CompID of the client."""
    elsewhere: dict[str, str] = field(default_factory=dict)
    """CompID -> a description of its gateway, for the clients of other FIX gateways."""
    tls: ListenerTls | None = None
    """None: clients use plain TCP."""
    schedule: SessionSchedule = field(default_factory=SessionSchedule)
    """Session hours, and whether numbers restart every day."""
    market_zone: tzinfo | None = None
    """Time zone of ExpireDate(432), that of the trading day; None: that of `schedule`."""
    gateway_id: str = "fix-1"
    sender_comp_id: str = "EXCH"
