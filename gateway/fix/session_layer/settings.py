"""Settings of the FIX gateway, built by exchange/config/settings.py."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import tzinfo
from enum import StrEnum
from typing import Annotated, Final, TypeAlias

from msgspec import Meta

from replicated_exchange.cluster.server.admission.addresses import Network
from replicated_exchange.cluster.server.admission.passwords import PasswordHash
from replicated_exchange.cluster.settings import NO_KEY, SECRET, Text
from replicated_exchange.gateway.fix.session_layer.schedule import SessionSchedule
from replicated_exchange.gateway.settings import ACCOUNT, ProcessSettings

COMP_ID: Final = Text(20, "CLIENT1")
CustomTag: TypeAlias = int | str
"""The number of a tag, or "*"."""


class FixVersion(StrEnum):
    """The versions of FIX, by their names in protocols/fix_dictionary.py."""

    FIX_4_2 = "FIX.4.2"
    FIX_4_4 = "FIX.4.4"
    FIX_5_0 = "FIX.5.0"
    FIX_5_0SP1 = "FIX.5.0SP1"
    FIX_5_0SP2 = "FIX.5.0SP2"


@dataclass(frozen=True, slots=True, kw_only=True)
class FixClientSettings:
    """The identity and credentials of a FIX client."""

    comp_id: Annotated[str, COMP_ID] = ""
    """CompID of the client: its SenderCompID(49)."""
    username: Annotated[str, Text(64, "trader1", may_be_empty=True)] = ""
    """Username(553) that the Logon must have; "": any."""
    password: Annotated[str, Text(64, "secret", may_be_empty=True), SECRET] = ""
    """Password(554) that the Logon must have, in clear: only for tests on one machine."""
    password_hash: Annotated[PasswordHash | None, SECRET] = None
    """Hash of the password, as `exchange config hash-password` prints it; use it instead of
    `password`. A Logon with a wrong password is not answered."""
    allowed_addresses: tuple[Network, ...] = ()
    """Networks or addresses that the client may connect from; []: any."""
    certificate_name: Annotated[str, Text(253, "broker-a.example", may_be_empty=True)] = ""
    """DNS name that the client's certificate must have; "": any certificate that
    fix.tls_client_authority has signed."""
    custom_tags: tuple[CustomTag, ...] = ()
    """Numbers of [custom tags](fix-rules-of-engagement.md#custom-tags) that the client may send,
    and gets back in the reports of its orders; ["*"] means all. They have no effect."""
    version: FixVersion = FixVersion.FIX_4_4
    """FIX version of messages that are stored before the client's first Logon. Each Logon chooses
    the version of its connection."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FixSessionSettings(FixClientSettings):
    """FIX clients that trade, one session each."""

    account: Annotated[str, ACCOUNT] = ""
    """Account of the orders that have no Account(1)."""
    accounts: Annotated[tuple[str, ...], ACCOUNT] = ()
    """Further accounts of the same firm that its requests may name in Account(1); ["*"] means all
    accounts of that firm, also those that join it later."""
    cancel_on_disconnect: bool = False
    """Cancel the session's open orders when its connection ends."""
    max_messages_per_s: Annotated[int, Meta(ge=0, le=1_000_000, examples=[100])] = 0
    """Application messages that the session may send per second; 0: no limit."""
    gateway: Annotated[int, Meta(ge=1, le=100)] = 1
    """Number of the gateway in addresses.fix that the client connects to."""
    copies_of: Annotated[tuple[str, ...], NO_KEY] = ()
    """For a drop copy session: the trading sessions whose reports it receives."""
    copied_accounts: Annotated[frozenset[str], NO_KEY] = frozenset()
    """If it has any, it receives only the reports about these accounts."""
    copies_by_default: Annotated[bool, NO_KEY] = False
    """Whether it receives those of all firms only because its table names none."""
    is_tied: Annotated[bool, NO_KEY] = False
    """Whether it reaches only the partition of its gateway, in an exchange that has several."""
    extension_packs: bool = True
    """Whether the client's dictionary of FIX.5.0SP2 has the extension packs, which require
    LastUpdateTime(779) in a snapshot of a book. true fits QuickFIX 1.16, and false QuickFIX/J
    2.3 and QuickFIX/Go 0.9."""


@dataclass(frozen=True)
class FixSettings:
    """The keys of [fix] in exchange.toml that a gateway reads as they are."""

    test_exchange: bool = False
    """true: this exchange is for tests; it accepts a Logon with TestMessageIndicator(464)=Y and
    refuses one with N. `exchange sim provoke` can make FIX sessions and web accounts meet
    faults."""
    store_sync: bool = False
    """true: session stores are synced to disk (fdatasync) and survive a power failure. false: they
    survive a killed process, but after a power failure the clients must reset their numbers."""
    kept_days: Annotated[int, Meta(ge=0, le=36_500, examples=[30])] = 0
    """Days for which a sent message can be resent; a request for an older one gets a gap fill.
    Reports that a client has not received yet stay longer. 0: until the numbers are reset."""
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
    store. The write that passes this limit has up to 2,000 messages."""
    max_backlog_messages: Annotated[int, Meta(ge=100, le=10_000_000)] = 200_000
    """Messages that may wait in the store for a slow client; above this the client is
    disconnected."""
    max_connections: Annotated[int, Meta(ge=1, le=100_000)] = 1_000
    """Connections open at once. At the limit a new one replaces the oldest that has not logged
    on."""


@dataclass(frozen=True, kw_only=True)
class FixGatewaySettings(FixSettings, ProcessSettings):
    """One FIX gateway. Its folder holds one store per session and the progress file."""

    sessions: dict[str, FixSessionSettings] = field(default_factory=dict)
    """By CompID of the client."""
    elsewhere: dict[str, str] = field(default_factory=dict)
    """CompID -> a description of its gateway, for the clients of other FIX gateways."""
    schedule: SessionSchedule = field(default_factory=SessionSchedule)
    """Session hours, and whether numbers restart every day."""
    market_zone: tzinfo | None = None
    """Time zone of ExpireDate(432) until the exchange has a zone; None: that of `schedule`."""
    has_spare: bool = False
    """Whether the gateway is one of two processes with its name (gateway/fix/spare)."""
    is_partitioned: bool = False
    """Whether the exchange has several partitions."""
    partitions: int = 0
    """Their number, if this is a gateway for common sessions (gateway/fix/partitions)."""
    gateway_id: str = "fix-1"
    sender_comp_id: str = "EXCH"
