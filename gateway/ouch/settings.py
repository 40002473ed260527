"""Settings of the OUCH gateway, built by exchange/config/settings.py."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import Annotated

from msgspec import Meta

from cluster.admission.addresses import Network
from cluster.admission.passwords import PasswordHash
from cluster.admission.tls import ListenerTls
from cluster.settings import Address


class SelfTrades(StrEnum):
    """Self-trade prevention between orders of one firm, as an OUCH AIQ Strategy."""

    ALLOWED = ""
    CANCEL_NEWEST = "W"
    CANCEL_OLDEST = "O"
    DECREMENT = "D"


@dataclass(frozen=True, slots=True)
class OuchUserSettings:
    """One client, with the keys of [[ouch_users]] in exchange.toml and ouch.firm.

    SoupBinTCP compares user name and password ignoring case and trailing blanks.
    """

    username: str
    password: str
    account: str
    firm: str = ""
    cancel_on_disconnect: bool = False
    silence_ms: int = 0
    self_trades: SelfTrades = SelfTrades.ALLOWED
    password_hash: PasswordHash | None = None
    allowed_addresses: tuple[Network, ...] = ()
    certificate_name: str = ""


@dataclass(frozen=True)
class OuchSettings:
    """The keys of [ouch] in exchange.toml that a gateway uses unchanged."""

    heartbeat_ms: Annotated[int, Meta(ge=10, le=60_000)] = 1_000
    """The gateway sends a heartbeat when it has sent nothing for this long."""
    silence_ms: Annotated[int, Meta(ge=100, le=600_000)] = 15_000
    """A client that sends nothing for this long is disconnected."""
    login_timeout_ms: Annotated[int, Meta(ge=100, le=600_000)] = 30_000
    """A connection is closed if its Login Request takes longer than this."""
    max_message_bytes: Annotated[int, Meta(ge=256, le=65_535)] = 512
    """Longest accepted packet; a longer one ends the connection."""
    max_pending: Annotated[int, Meta(ge=1, le=1_000_000)] = 20_000
    """Requests of all clients that may wait for an answer; above this the gateway stops reading."""
    write_buffer_bytes: Annotated[int, Meta(ge=4_096, le=1 << 30)] = 1 << 20
    """Unsent bytes that one connection holds in memory; further messages wait in a file."""
    max_backlog_messages: Annotated[int, Meta(ge=100, le=10_000_000)] = 200_000
    """Messages that may wait for a slow client; above this the client is disconnected."""
    max_connections: Annotated[int, Meta(ge=1, le=100_000)] = 1_000
    """Connections open at once. At the limit a new one replaces the oldest that has not logged
    in."""


@dataclass(frozen=True, kw_only=True)
class OuchGatewaySettings(OuchSettings):
    """One OUCH gateway."""

    bind: Address
    http_bind: Address
    nodes: dict[int, Address]
    """Client protocol addresses of all nodes."""
    data_dir: Path
    """Holds the outbound messages of the current and the previous day."""
    http_names: tuple[str, ...] = ()
    """Host names accepted in HTTP requests: see cluster/known_hosts.py."""
    users: dict[str, OuchUserSettings] = field(default_factory=dict)
    """By user name."""
    tls: ListenerTls | None = None
    """None: clients use plain TCP."""
    gateway_id: str = "ouch-1"
    session: str = "EXCH000001"
    """SoupBinTCP session of the first trading day, the same at every OUCH gateway. Its trailing
    digits increase each day."""
