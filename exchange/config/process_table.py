"""The table of processes, with one entry for each kind.

The verbs, `exchange up`, certificates, roles, the checks of ports and passwords, health checks and
messages read this table. To add a process, add an entry, the function that makes its service (see
exchange/wiring/services.py), its ports in [addresses] and its section (sections.py).
"""

from __future__ import annotations

from typing import Final, NamedTuple

from replicated_exchange.cluster.members.access import Role
from replicated_exchange.cluster.server.tls import WITNESS_NAME, client_name, node_name
from replicated_exchange.cluster.settings import Address


class ProcessKind(NamedTuple):
    """A kind of process. Keys are those of exchange.toml, with their section where one is named."""

    verb: str
    """The verb of `exchange` that runs one."""
    title: str
    """Its name in sentences, with the article."""
    task: str
    """Its task, for the help of the verb."""
    service: str
    """MODULE:FUNCTION that makes the service, with the arguments (config, process)."""
    ports: tuple[str, ...]
    """Keys of its TCP ports in [addresses]. One process runs for each address of the first key;
    /healthz and /readyz answer at the last."""
    client_id: str = ""
    """Key of its client ID at the nodes. A node and the witness have none."""
    role: Role = Role.GATEWAY
    """The role of its certificate at the nodes."""
    listener: str = ""
    """Prefix of the keys of the certificate that it presents to clients: "fix.tls_"."""
    clients: str = ""
    """The list of its clients, such as "fix_sessions"."""
    runs_without_clients: bool = True
    takes_orders: bool = False
    """`exchange up` is ready when these are."""
    has_public_http: bool = False
    """Its HTTP is public or requires a login; otherwise operators must restrict access."""
    is_always_numbered: bool = False
    """The first process has -1 at the end of its names."""
    optional_ports: tuple[str, ...] = ()
    """Keys of further ports for clients, which it opens only if the file has their address."""
    feed: str = ""
    """Key of the addresses at which it gets the feed by unicast; "": it does not read the feed."""
    uses_sqlite: bool = False
    spare_ports: tuple[str, ...] = ()
    """Keys of the ports of its spare, in the order of `ports` and `optional_ports`; (): it can
    have none."""

    @property
    def name(self) -> str:
        """Of its folder in DATA, its log and its pid file; see numbered()."""
        return self.verb.replace(" ", "-")

    @property
    def http(self) -> str:
        """The key of its HTTP port."""
        return self.ports[-1]

    def numbered(self, name: str, number: int) -> str:
        """The name of one of several processes."""
        if self.is_always_numbered:
            return f"{name}-{number}"
        return name if number == 1 else f"{name.removesuffix('-1')}-{number}"


class Process(NamedTuple):
    """One process of a configuration."""

    kind: ProcessKind
    number: int
    """Which of its kind, from 1."""
    client_id: str
    """Its client ID at the nodes; "" for a node."""
    addresses: dict[str, Address]
    """Its TCP ports by the keys of `kind.ports` and `kind.optional_ports`, as others reach them."""
    is_spare: bool = False
    """It is the second process of its client ID. Either of the two may be the one that serves."""
    is_optional: bool = False
    """An autoscaler starts and stops it, so it need not run."""

    @property
    def name(self) -> str:
        """Of its folder in DATA, its log and its pid file."""
        return self.kind.numbered(self.kind.name, self.number) + "-spare" * self.is_spare

    @property
    def verb(self) -> tuple[str, ...]:
        """The arguments of `exchange` that run it."""
        words = tuple(self.kind.verb.split())
        is_default = self.number == 1 and self.kind is not NODE
        words = words if is_default else (*words, "--id", str(self.number))
        return (*words, "--spare") if self.is_spare else words

    def key_of(self, port: str) -> str:
        """The key in [addresses] of one of its `addresses`."""
        if not self.is_spare:
            return port
        return self.kind.spare_ports[(*self.kind.ports, *self.kind.optional_ports).index(port)]

    @property
    def http(self) -> Address:
        """Where its HTTP answers."""
        return self.addresses[self.kind.http]

    @property
    def name_in_certificate(self) -> str:
        """The name in its certificate, and of the files that hold it."""
        if self.kind is WITNESS:
            return WITNESS_NAME
        return client_name(self.client_id) if self.client_id else node_name(self.number)


NODE: Final = ProcessKind(
    verb="node",
    title="a node",
    task="log, matching engine, feed line",
    service="replicated_exchange.exchange.wiring.services:node",
    ports=("node_raft", "node_client", "node_http"),
    is_always_numbered=True,
)
FIX: Final = ProcessKind(
    verb="gateway fix",
    title="a FIX gateway",
    task="order entry over FIX 4.2, 4.4 and 5.0 to 5.0 SP2",
    service="replicated_exchange.exchange.wiring.services:fix_gateway",
    ports=("fix", "fix_http"),
    client_id="fix.gateway_id",
    listener="fix.tls_",
    clients="fix_sessions",
    takes_orders=True,
    spare_ports=("fix_spare", "fix_spare_http"),
)
OUCH: Final = ProcessKind(
    verb="gateway ouch",
    title="an OUCH gateway",
    task="order entry over OUCH 5.0 and SoupBinTCP",
    service="replicated_exchange.exchange.wiring.services:ouch_gateway",
    ports=("ouch", "ouch_http"),
    client_id="ouch.gateway_id",
    listener="ouch.tls_",
    clients="ouch_users",
    takes_orders=True,
    is_always_numbered=True,
)
WEB: Final = ProcessKind(
    verb="gateway web",
    title="a web gateway",
    task="REST, WebSocket and the page",
    service="replicated_exchange.exchange.wiring.services:web_gateway",
    ports=("web", "web_http"),
    client_id="web.gateway_id",
    role=Role.WEB,
    listener="web.tls_",
    uses_sqlite=True,
    takes_orders=True,
    is_always_numbered=True,
)
DROP_COPY: Final = ProcessKind(
    verb="gateway drop-copy",
    title="the drop copy gateway",
    task="FIX sessions that read the reports of others",
    service="replicated_exchange.exchange.wiring.services:drop_copy_gateway",
    ports=("drop_copy", "drop_copy_http"),
    client_id="fix.drop_copy_id",
    role=Role.READER,
    listener="fix.tls_",
    clients="drop_copy_sessions",
    runs_without_clients=False,
    spare_ports=("drop_copy_spare", "drop_copy_spare_http"),
)
MARKET_DATA: Final = ProcessKind(
    verb="marketdata",
    title="the market-data process",
    task="ITCH in, books over HTTP out",
    service="replicated_exchange.exchange.wiring.services:market_data",
    ports=("glimpse", "marketdata_http"),
    client_id="marketdata.client_id",
    role=Role.READER,
    listener="marketdata.glimpse_tls_",
    optional_ports=("itch",),
    feed="marketdata_feed",
    uses_sqlite=True,
    has_public_http=True,
)
FIX_MARKET_DATA: Final = ProcessKind(
    verb="gateway market-data",
    title="a market-data gateway",
    task="subscriptions to books and trades over FIX",
    service="replicated_exchange.exchange.wiring.services:market_data_gateway",
    ports=("fix_market_data", "fix_market_data_http"),
    client_id="fix.market_data_id",
    role=Role.READER,
    listener="fix.tls_",
    clients="market_data_sessions",
    feed="fix_market_data_feed",
)
ROUTER: Final = ProcessKind(
    verb="gateway router",
    title="the router",
    task="prices and orders at other venues",
    service="replicated_exchange.exchange.wiring.services:router",
    ports=("router_http",),
    client_id="routing.client_id",
)
RELAY: Final = ProcessKind(
    verb="relay",
    title="a relay",
    task="cash, common data and stops from the other partitions",
    service="replicated_exchange.exchange.wiring.services:relay",
    ports=("relay",),
    client_id="cluster.relay_id",
)
OPERATIONS: Final = ProcessKind(
    verb="operations",
    title="the operations page",
    task="status, halts, kill switch",
    service="replicated_exchange.exchange.wiring.services:operations",
    ports=("operations",),
    client_id="operations.client_id",
    role=Role.PAGE,
    listener="operations.tls_",
    has_public_http=True,
)
POST_TRADE: Final = ProcessKind(
    verb="posttrade",
    title="the post-trade process",
    task="the records of orders and trades",
    service="replicated_exchange.exchange.wiring.services:post_trade",
    ports=("posttrade",),
    client_id="posttrade.client_id",
    optional_ports=("posttrade_web",),
    role=Role.RECORDER,
    uses_sqlite=True,
    spare_ports=("posttrade_spare", "posttrade_spare_web"),
)
WITNESS: Final = ProcessKind(
    verb="witness",
    title="the witness",
    task="leases, so that only one of two sites takes orders",
    service="replicated_exchange.exchange.wiring.services:witness",
    ports=("witness", "witness_http"),
)
PROCESSES: Final = (
    NODE,
    RELAY,
    FIX,
    OUCH,
    WEB,
    DROP_COPY,
    MARKET_DATA,
    FIX_MARKET_DATA,
    ROUTER,
    POST_TRADE,
    OPERATIONS,
    WITNESS,
)
"""In the order in which they are started."""

UNICAST_FEED: Final = (*(kind.feed for kind in PROCESSES if kind.feed), "feed_receivers")
"""Keys of the addresses to which the nodes send the feed by unicast."""
LISTENERS: Final = tuple(dict.fromkeys(kind.listener for kind in PROCESSES if kind.listener))
"""Prefixes of the keys of certificates presented to clients."""
OPERATORS_HTTP: Final = tuple(
    key
    for kind in PROCESSES
    if not kind.has_public_http
    for key in (kind.http, *kind.spare_ports[len(kind.ports) - 1 : len(kind.ports)])
)
"""Keys of the ports whose pages are for operators."""
