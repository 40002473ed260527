"""Settings of the web gateway. Made by exchange/config/settings.py."""

from __future__ import annotations

import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, tzinfo
from pathlib import Path
from typing import Annotated, NamedTuple

from msgspec import Meta

from replicated_exchange.cluster.server.admission.addresses import Network
from replicated_exchange.cluster.settings import Address
from replicated_exchange.gateway.http.access_files import AccessLogSettings
from replicated_exchange.gateway.login.settings import LoginSettings
from replicated_exchange.gateway.settings import ProcessSettings
from replicated_exchange.gateway.web.signup_settings import SignupSettings
from replicated_exchange.oms.events.users import UserRole


@dataclass(frozen=True)
class WebSettings:
    """The keys of [web] in exchange.toml that a gateway reads as they are."""

    requests_per_minute: Annotated[int, Meta(ge=1, le=100_000_000)] = 1_000
    """Requests that one API key or login may send to a gateway in a minute; more are answered with
    429."""
    burst: Annotated[int, Meta(ge=1, le=1_000_000)] = 100
    """Requests that one API key or login may send at once."""
    max_connections: Annotated[int, Meta(ge=1, le=100_000)] = 10_000
    """Connections open at once, a quarter of them from one address. At the limit a new one replaces
    an old one."""
    max_pending: Annotated[int, Meta(ge=1, le=1_000_000)] = 20_000
    """Requests that may wait for the exchange; above this they are refused with 503."""
    kept_days: Annotated[int, Meta(ge=1, le=36_500)] = 400
    """How long a gateway keeps the events of orders, for lists of old orders and trades."""
    max_streams_per_key: Annotated[int, Meta(ge=1, le=10_000)] = 10
    """WebSockets that one API key or login may have open at a gateway."""
    download_bytes_per_s: Annotated[int, Meta(ge=100_000, le=1_000_000_000)] = 20_000_000
    """Bytes that a gateway sends in a second for all [downloads of past
    days](../connect/historical-data.md#download-historical-data) together."""
    drain_s: Annotated[int, Meta(ge=0, le=20)] = 0
    """How long a gateway that is told to stop goes on serving while /readyz answers 503, so that a
    load balancer can notice it."""
    app_name: str = ""
    public_url: str = ""
    trusted_proxies: tuple[Network, ...] = ()
    """Networks or addresses of reverse proxies. For a request that comes through one, the records
    of orders and the delays after wrong passwords use the client's address from X-Forwarded-For;
    []: that header is ignored."""


@dataclass(frozen=True)
class RateClass:
    """The rate limit of some users."""

    name: str
    roles: tuple[UserRole, ...]
    requests_per_minute: int
    burst: int


class PostTradeSettings(NamedTuple):
    """How a gateway reaches the post-trade process."""

    address: Address
    tls: ssl.SSLContext | None
    name_in_certificate: str
    spare: Address | None = None
    """Either of the two addresses may be that of the process that serves."""


class PartitionSettings(NamedTuple):
    """How a gateway reaches a partition other than home."""

    data_dir: Path
    """The gateway's folder in the data folder of that partition."""
    nodes: Mapping[int, Address]
    marketdata: tuple[Address, ...]
    post_trade: PostTradeSettings | None
    token_key: Path
    """Without certificates, that partition's post-trade process admits the gateway by this key."""


@dataclass(frozen=True, kw_only=True)
class WebGatewaySettings(WebSettings, ProcessSettings):
    """One web gateway. Its folder holds the journal of events."""

    token_key: Path
    """File with the key that signs logins, the same at all web gateways."""
    factor_key: Path
    """File with the key that encrypts second factors and hides mail addresses, the same at all web
    gateways."""
    others: Mapping[str, Address] = field(default_factory=dict)
    """The HTTP ports for operators of the other web gateways, by name."""
    earlier: tuple[Address, ...] = ()
    """Those of the gateways with lower numbers."""
    test_exchange: bool = False
    login: LoginSettings = field(default_factory=LoginSettings)
    signup: SignupSettings = field(default_factory=SignupSettings)
    access_log: AccessLogSettings = field(default_factory=AccessLogSettings)
    access_folder: Path
    rate_classes: tuple[RateClass, ...] = ()
    marketdata: tuple[Address, ...]
    """HTTP of the market-data process."""
    post_trade: PostTradeSettings | None = None
    kyc_secret_file: Path | None = None
    time_zone: tzinfo = UTC
    """Of the exchange: it decides which date is today."""
    company_names: Mapping[str, str] = field(default_factory=dict)
    """By symbol, of the instruments that have one in exchange.toml."""
    gateway_id: str = "web-1"
    partitions: tuple[PartitionSettings, ...] = ()
    """From partition 1 on."""
