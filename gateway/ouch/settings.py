"""Settings of the OUCH gateway, built by exchange/config/settings.py."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum
from typing import Annotated

from msgspec import Meta

from replicated_exchange.cluster.server.admission.addresses import Network
from replicated_exchange.cluster.server.admission.passwords import PasswordHash
from replicated_exchange.cluster.settings import BY_NAME, CASELESS, NO_KEY, SECRET, Text
from replicated_exchange.gateway.settings import ACCOUNT, ProcessSettings


class SelfTrades(StrEnum):
    """Self-trade prevention between orders of one firm, as an OUCH AIQ Strategy."""

    ALLOWED = ""
    CANCEL_NEWEST = "W"
    CANCEL_OLDEST = "O"
    DECREMENT = "D"


@dataclass(frozen=True, slots=True, kw_only=True)
class OuchUserSettings:
    """OUCH clients, one session each."""

    # SoupBinTCP compares user name and password ignoring case and trailing blanks.
    username: Annotated[str, Text(6, "OUCH1")] = ""
    """User name of the client, and name of its trading session."""
    password: Annotated[str, Text(10, "password"), SECRET] = "password"
    """Password of the Login Request, in clear: only for tests on one machine."""
    password_hash: Annotated[PasswordHash | None, CASELESS, SECRET] = None
    """Hash of the password, as `exchange config hash-password --ouch` prints it; it replaces
    `password`."""
    allowed_addresses: tuple[Network, ...] = ()
    """Networks or addresses that the client may connect from; []: any."""
    certificate_name: Annotated[str, Text(253, "broker-a.example", may_be_empty=True)] = ""
    """DNS name that the client's certificate must have; "": any certificate that
    ouch.tls_client_authority has signed."""
    account: Annotated[str, ACCOUNT] = ""
    """Account that its orders are booked on."""
    cancel_on_disconnect: bool = False
    """Cancel the session's open orders when its connection ends."""
    silence_ms: Annotated[int, Meta(ge=0, le=600_000, examples=[3_000])] = 0
    """The client is disconnected when it sends nothing for this long; 0: ouch.silence_ms."""
    self_trades: Annotated[SelfTrades, BY_NAME] = SelfTrades.ALLOWED
    """Action for a trade between two orders of the same firm when the order has no AIQ Strategy."""
    firm: Annotated[str, NO_KEY] = ""
    """The value of ouch.firm."""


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
class OuchGatewaySettings(OuchSettings, ProcessSettings):
    """One OUCH gateway. Its folder holds the outbound messages of this and the previous day."""

    users: dict[str, OuchUserSettings] = field(default_factory=dict)
    """By user name."""
    gateway_id: str = "ouch-1"
    session: str = "EXCH000001"
    """SoupBinTCP session of the first trading day, the same at every OUCH gateway. Its trailing
    digits increase each day."""
