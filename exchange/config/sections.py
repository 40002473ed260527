"""The declarations of exchange.toml: one frozen dataclass per section, one field per key.

Lists such as [[instruments]] are in members.py, and the top-level keys in file.py. [protection],
[risk] and [trading_day] have files of their own.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, time, tzinfo
from enum import StrEnum
from pathlib import Path
from typing import Annotated

from msgspec import Meta

from replicated_exchange.cluster.members.access import OPERATOR
from replicated_exchange.cluster.server.admission.addresses import Network
from replicated_exchange.cluster.settings import NO_KEY, Address, ReplicationSettings, Text
from replicated_exchange.exchange.config import keys
from replicated_exchange.gateway.fix.session_layer.settings import COMP_ID, FixSettings
from replicated_exchange.gateway.ouch.settings import OuchSettings
from replicated_exchange.gateway.settings import CUT_OFF_AFTER_S
from replicated_exchange.gateway.web.settings import WebSettings
from replicated_exchange.marketdata import settings as feed
from replicated_exchange.marketdata.settings import (
    LOOPBACK,
    GlimpseSettings,
    LineSettings,
    ServerSettings,
)
from replicated_exchange.oms.events.codes import TradingState


class LogLevel(StrEnum):
    """How much the processes write to DATA/log."""

    DEBUG = "debug"
    INFO = "info"
    WARNING = "warning"
    ERROR = "error"


class LogFormat(StrEnum):
    """The form of a line in DATA/log."""

    TEXT = "text"
    JSON = "json"


_OPENING_STATE = keys.choice(
    {"open": TradingState.TRADING, "halted": TradingState.HALTED, "closed": TradingState.CLOSED}
)


def _node_addresses(first_port: int) -> tuple[Address, ...]:
    return tuple(Address(LOOPBACK, first_port + node_id) for node_id in (1, 2, 3))


@dataclass(frozen=True, slots=True)
class Addresses:
    """Where the processes listen and find each other. `base_port` is added to each port."""

    bind_host: Annotated[str, Text(255, "0.0.0.0", may_be_empty=True)] = ""
    """Host every TCP port is bound to; "" means the host of its address below. Containers set
    "0.0.0.0"."""
    monitoring_bind_host: Annotated[str, Text(255, "127.0.0.1", may_be_empty=True)] = ""
    """Host that the pages for operators (node_http, fix_http, drop_copy_http,
    fix_market_data_http, ouch_http, web_http) are bound to; "" means the same as other ports. The
    pages show the addresses and message counts of members."""
    monitoring_hosts: Annotated[tuple[str, ...], keys.HOST_NAMES] = ()
    """Further host names that the HTTP servers accept, besides IP addresses, names without a dot,
    the hosts in this table and those of `web.public_url` and `operations.public_url`. Other names
    are refused, which protects the pages from foreign web sites."""
    node_raft: tuple[Address, ...] = _node_addresses(7000)
    """Raft, node to node: an address per node, starting with node 1."""
    node_client: tuple[Address, ...] = _node_addresses(7100)
    """Client protocol: gateways, market data, admin."""
    node_http: tuple[Address, ...] = _node_addresses(7200)
    """HTTP of the nodes: /healthz /readyz /metrics /status."""
    fix: Annotated[tuple[Address, ...], keys.GATEWAYS] = (Address(LOOPBACK, 9001),)
    """FIX order entry, an address per gateway; each of [[fix_sessions]] belongs to one of them."""
    fix_http: Annotated[tuple[Address, ...], keys.GATEWAYS] = (Address(LOOPBACK, 9201),)
    """HTTP of the FIX gateways."""
    fix_spare: Annotated[tuple[Address, ...], keys.GATEWAYS_OR_NONE] = ()
    """FIX order entry at the spare of each gateway; []: the gateways have none."""
    fix_spare_http: Annotated[tuple[Address, ...], keys.GATEWAYS_OR_NONE] = ()
    """HTTP of these spares."""
    drop_copy: Address = Address(LOOPBACK, 9002)
    """FIX drop copy; its gateway is started when there are [[drop_copy_sessions]]."""
    drop_copy_http: Address = Address(LOOPBACK, 9203)
    """HTTP of the drop copy gateway."""
    drop_copy_spare: Address | None = None
    """FIX drop copy at the spare of that gateway; "": it has none."""
    drop_copy_spare_http: Address | None = None
    """HTTP of that spare."""
    fix_market_data: Annotated[tuple[Address, ...], keys.GATEWAYS_OR_NONE] = ()
    """Market data over FIX, an address per gateway; [] starts none. Each of
    [[market_data_sessions]] may log on at any of them. `exchange init` writes "127.0.0.1:9003"."""
    fix_market_data_http: Annotated[tuple[Address, ...], keys.GATEWAYS_OR_NONE] = ()
    """HTTP of the market-data gateways."""
    ouch: Annotated[tuple[Address, ...], keys.GATEWAYS] = (Address(LOOPBACK, 9101),)
    """OUCH order entry, an address per gateway; any user may log in at any of them."""
    ouch_http: Annotated[tuple[Address, ...], keys.GATEWAYS] = (Address(LOOPBACK, 9202),)
    """HTTP of the OUCH gateways."""
    web: Annotated[tuple[Address, ...], keys.GATEWAYS_OR_NONE] = ()
    """REST, WebSocket and the trading page, an address per gateway; [] starts none. `exchange
    users` manages their users."""
    web_http: Annotated[tuple[Address, ...], keys.GATEWAYS_OR_NONE] = ()
    """HTTP of the web gateways for operators."""
    operations: Annotated[tuple[Address, ...], keys.GATEWAYS_OR_NONE] = ()
    """The operations page; [] starts none. `exchange users add NAME --role operator` adds its
    users."""
    router_http: Address | None = None
    """HTTP of the [router](../rules/routing.md), for operators; "": that process does not run."""
    relay: Annotated[tuple[Address, ...], keys.GATEWAYS_OR_NONE] = ()
    """HTTP of each relay of a [partition](../operate/partitions.md), for operators."""
    posttrade: Address | None = None
    """HTTP of the post-trade process, for operators; "": that process does not run. `exchange init`
    writes "127.0.0.1:8095"."""
    posttrade_web: Address | None = None
    """Where the post-trade process answers web gateways; "": they offer nothing that needs it.
    `exchange init` writes "127.0.0.1:8096"."""
    posttrade_spare: Address | None = None
    """HTTP of the spare of the post-trade process; "": it has none."""
    posttrade_spare_web: Address | None = None
    """Where that spare answers web gateways while it serves."""
    witness: Address | None = None
    """The witness for [disaster recovery](../operate/disaster-recovery.md); "": there is none. This
    is the initial value; `exchange site set` changes it."""
    witness_http: Address | None = None
    """HTTP of the witness, for operators."""
    line_a: Annotated[Address, keys.GROUP] = feed.LINE_A
    """ITCH over MoldUDP64, line A (sent by the leader)."""
    line_b: Annotated[Address, keys.GROUP] = feed.LINE_B
    """Line B (sent by a follower)."""
    multicast_interface: Annotated[str, keys.INTERFACE] = LOOPBACK
    """Network interface that both lines are sent and received on."""
    multicast: bool = True
    """false: the nodes send nothing to line_a and line_b, and the feed reaches only the unicast
    addresses of the next three keys."""
    marketdata_feed: Annotated[tuple[Address, ...], keys.MARKET_DATA_RECEIVERS] = ()
    """Where each market-data process gets the feed by unicast: line A at this UDP port, and line B
    at the next one. "": it joins the multicast groups."""
    fix_market_data_feed: Annotated[tuple[Address, ...], keys.GATEWAY_RECEIVERS] = ()
    """The same for the market-data gateways; []: they join the multicast groups."""
    feed_receivers: Annotated[tuple[Address, ...], keys.RECEIVERS] = ()
    """Further receivers that get both lines by unicast, such as members or `exchange market tape
    --listen`."""
    rerequest: Annotated[tuple[Address, ...], keys.MARKET_DATA] = (feed.REREQUEST,)
    """MoldUDP64 re-requests (UDP)."""
    glimpse: Annotated[tuple[Address, ...], keys.MARKET_DATA] = (feed.GLIMPSE,)
    """GLIMPSE: snapshots of all books over SoupBinTCP. One market-data process runs for each
    address. All of them serve, and clients may use any."""
    itch: Annotated[tuple[Address, ...], keys.MARKET_DATA_OR_NOTHING] = ()
    """The ITCH feed over SoupBinTCP, with the login and the certificate of GLIMPSE; "": it is not
    served. `exchange init` writes "127.0.0.1:5301"."""
    marketdata_http: Annotated[tuple[Address, ...], keys.MARKET_DATA] = (feed.HTTP,)
    """Market data over HTTP: /book/SYMBOL /trades/SYMBOL."""


@dataclass(frozen=True)
class Cluster(ReplicationSettings):
    """Replication between the nodes."""

    id: Annotated[str, keys.EXCHANGE_ID] = ""
    """Unique id of this exchange, written by `exchange init`. Data folders, nodes and gateways with
    another id are refused. "": the id that the data folders have, or a new one."""
    observers: Annotated[tuple[int, ...], keys.NODE_NUMBERS] = ()
    """Numbers of the nodes that follow the log without a vote. Like all nodes, each has its entry
    in addresses.node_raft, node_client and node_http. Three or five other nodes must vote."""
    opening_state: Annotated[TradingState, _OPENING_STATE] = TradingState.TRADING
    """Initial state of every instrument of a new cluster: open, halted or closed. Closed
    instruments wait for `exchange market open`. With [trading_day], open means that the schedule
    applies."""
    cut_off_after_s: Annotated[int, Meta(ge=1, le=86_400)] = CUT_OFF_AFTER_S
    """A gateway or an operations page that has been without a leader for this long ends its
    connections and accepts no credentials, because it may have missed revocations."""
    relay_id: Annotated[str, NO_KEY] = "relay"
    """Name under which the first relay of a partition connects to the nodes."""


@dataclass(frozen=True, slots=True)
class Tls:
    """Mutual TLS on the ports of the nodes. TLS for clients is set in `[fix]`, `[ouch]`, `[web]`,
    `[operations]` and `[marketdata]`. The HTTP ports for monitoring and market data have no TLS."""

    authority: Path | None = None
    """PEM certificate of the certificate authority that signs the certificates of this exchange's
    nodes and clients, and no others; "": no TLS, and the nodes listen on loopback only."""
    certificates: Path = Path("tls")
    """Folder with NAME.pem and NAME.key (mode 0600) of each process on this machine; NAME is node-1
    ..., client-GATEWAY_ID, client-CLIENT_ID of market data, client-operator."""
    operator: Annotated[str, Text(20, "alice")] = OPERATOR
    """Name of the operator. The commands of `exchange` use the certificate client-NAME.pem."""
    roles: bool = False
    """true: a client certificate permits only what its role needs, and nothing without a role
    (`exchange cluster access list`). false: every client certificate permits everything."""


@dataclass(frozen=True)
class Fix(FixSettings):
    """FIX order entry, drop copies and market data."""

    gateway_id: Annotated[str, Text(20, "fix-1")] = "fix-1"
    """Name under which the first gateway connects to the nodes; the second has -2 at its end:
    fix-2."""
    drop_copy_id: Annotated[str, Text(20, "drop-copy")] = "drop-copy"
    """Name under which the drop copy gateway connects to the nodes."""
    market_data_id: Annotated[str, Text(16, "fix-md")] = "fix-md"
    """Name under which the first market-data gateway connects to the nodes; the second has -2 at
    its end."""
    comp_id: Annotated[str, COMP_ID] = "EXCH"
    """CompID of the exchange: TargetCompID(56) of clients."""
    tls_certificate: Path | None = None
    """PEM certificate that the gateway presents to clients, followed by the intermediate ones; "":
    clients use plain TCP."""
    tls_key: Path | None = None
    """Its private key (PEM, mode 0600)."""
    tls_client_authority: Path | None = None
    """PEM certificate of the certificate authority that must have signed the certificates of
    clients; "": clients need no certificate."""
    session_start: time = time(0)
    """When sessions open, each day. Equal to session_end: they are open around the clock."""
    session_end: time = time(0)
    """When sessions close and clients are logged out."""
    time_zone: tzinfo = UTC
    """Time zone of session_start and session_end. An older exchange with neither a zone of its own
    nor a schedule also uses it for ExpireDate(432). Without this key it is "UTC"."""
    reset_daily: bool = False
    """true: MsgSeqNums start again at 1 at each session_start, and earlier messages cannot be
    resent. false: MsgSeqNums continue from day to day."""


@dataclass(frozen=True)
class Ouch(OuchSettings):
    """OUCH 5.0 order entry over SoupBinTCP."""

    gateway_id: Annotated[str, Text(16, "ouch")] = "ouch"
    """Name under which the gateways connect to the nodes, followed by the number of each:
    ouch-1."""
    session: Annotated[str, keys.COUNTED_SESSION] = "EXCH000001"
    """SoupBinTCP session of the first trading day; its number grows by one each trading day."""
    firm: Annotated[str, Text(4, "ABCD", may_be_empty=True)] = ""
    """Value accepted in the field Firm, besides spaces."""
    tls_certificate: Path | None = None
    """PEM certificate that the gateways present to clients, followed by the intermediate ones; "":
    clients use plain TCP."""
    tls_key: Path | None = None
    """Its private key (PEM, mode 0600)."""
    tls_client_authority: Path | None = None
    """PEM certificate of the certificate authority that must have signed the certificates of
    clients; "": clients need no certificate."""


@dataclass(frozen=True)
class Web(WebSettings):
    """REST, WebSocket and the page."""

    app_name: Annotated[str, keys.LABEL] = ""
    """The name under which people [install the trading page](../use/pages.md#on-a-phone) on
    a phone; "": the page is not offered as an app."""
    public_url: Annotated[str, keys.PUBLIC_URL] = ""
    """The address at which people open the trading page, such as that of a
    [proxy](../operate/security.md). The gateways accept its host and origin, and single sign-on and
    mail link to it. With https://, login cookies are marked Secure."""
    removed_gateways: Annotated[tuple[int, ...], keys.GATEWAY_NUMBERS] = ()
    """Numbers of the gateways of `addresses.web` that [no longer
    run](../operate/web-scaling.md). Their addresses stay in the list, so
    that the later ones keep their numbers."""
    optional_gateways: Annotated[tuple[int, ...], keys.GATEWAY_NUMBERS] = ()
    """Numbers of the gateways that [an autoscaler](../operate/web-scaling.md) starts and stops.
    Their absence is no fault."""
    gateway_id: Annotated[str, Text(16, "web")] = "web"
    """Name under which the gateways connect to the nodes, followed by the number of each: web-1."""
    tls_certificate: Path | None = None
    """PEM certificate that the gateways present to clients, followed by the intermediate ones; "":
    clients use plain HTTP."""
    tls_key: Path | None = None
    """Its private key (PEM, mode 0600)."""


@dataclass(frozen=True)
class Operations:
    """The operations page."""

    public_url: Annotated[str, keys.PUBLIC_URL] = ""
    """The address at which people open the operations page. It acts like `web.public_url`."""
    trusted_proxies: tuple[Network, ...] = ()
    """Networks or addresses of reverse proxies, as in `web.trusted_proxies`."""
    client_id: Annotated[str, Text(20, "operations")] = "operations"
    """Name under which the page connects to the nodes."""
    tls_certificate: Path | None = None
    """PEM certificate that the page presents to browsers, followed by the intermediate ones; "":
    browsers use plain HTTP."""
    tls_key: Path | None = None
    """Its private key (PEM, mode 0600)."""


@dataclass(frozen=True, slots=True)
class PostTrade:
    """The [post-trade process](../records/post-trade.md)."""

    client_id: Annotated[str, Text(20, "posttrade")] = "posttrade"
    """Name under which the process connects to the nodes."""


@dataclass(frozen=True, slots=True)
class Store:
    """The [reporting store](../records/store.md), which the post-trade process writes."""

    enabled: bool = True
    """false: the post-trade process writes no store, and there are no reports."""
    postgres: Annotated[str, keys.DATABASE_URL] = ""
    """The PostgreSQL database that holds the store; "": SQLite, in DATA/store/store.db."""
    password_file: Path | None = None
    """File with the password of that database; "": none, or the one in ~/.pgpass."""
    holds_events: bool = False
    """true: the nodes delete no event that the store or the ledger lacks, until a disk is nearly
    full. The nodes need this key too. `exchange init` writes true."""
    kept_days: Annotated[int, Meta(ge=0, le=36_500)] = 0
    """Calendar days after which the orders, trades and transfers of a day are removed; 0: never.
    Open orders and unsettled trades stay, and so do days that the archive has not reached.
    `exchange init` writes 400."""


@dataclass(frozen=True, slots=True)
class History:
    """[Historical market data](../connect/historical-data.md#download-historical-data), which the
    post-trade process records."""

    enabled: bool = True
    """false: the post-trade process neither records nor serves historical data."""
    kept_days: Annotated[int, Meta(ge=1, le=36_500)] = 400
    """Calendar days for which a day is kept."""
    max_bytes: Annotated[int, Meta(ge=1 << 20, le=1 << 50)] = 16 << 30
    """Size of DATA/history beyond which the oldest days are deleted. The newest day
    always stays."""


@dataclass(frozen=True, slots=True)
class Surveillance:
    """[Alerts](../records/surveillance.md) about market abuse and money laundering. The parameters
    of the rules are in the log: `exchange compliance alerts set` changes them."""

    enabled: bool = False
    """true: the post-trade process looks for the patterns. `exchange init` writes true."""


@dataclass(frozen=True, slots=True)
class Audit:
    """[Proofs](../records/proofs.md) of events."""

    checkpoint_s: Annotated[int, Meta(ge=0, le=3_600)] = 60
    """How often each node signs a checkpoint over its new events; 0: the nodes sign nothing,
    and no event can be proved."""


@dataclass(frozen=True, slots=True)
class Trace:
    """[Traces](../operate/tracing.md#trace-a-slow-order) of sampled orders."""

    one_in: Annotated[int, Meta(ge=0, le=1_000_000)] = 1_000
    """Each gateway traces its first 100 requests, and then one in this many; 0: none. All processes
    need the same value."""


@dataclass(frozen=True)
class MarketData(GlimpseSettings, ServerSettings):
    """ITCH 5.0 over MoldUDP64, and the market-data process."""

    feed_session: Annotated[str, keys.SESSION] = feed.DEFAULT_SESSION
    """MoldUDP64 session. It identifies the feed's message numbers, which start with the cluster and
    never restart. Change it only when docs/operate/runbooks.md says so."""
    receive_buffer_bytes: Annotated[int, Meta(ge=1 << 16, le=1 << 30)] = (
        LineSettings.receive_buffer_bytes
    )
    """Socket buffer of each line at the receiver."""
    client_id: Annotated[str, Text(20, "md-1")] = "md-1"
    """Name under which the market-data process connects to the nodes."""
