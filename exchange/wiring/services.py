"""Makes the services of the process table from the configuration.

Each process imports only its own components.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable
from functools import partial
from typing import Any, Protocol, TypeAlias

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.exchange.config import settings
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.exposure import Unsafe, check_exposure
from replicated_exchange.exchange.config.file import FILE_NAME, Config, with_learned
from replicated_exchange.exchange.config.process_table import DROP_COPY, FIX, OUCH, WEB, Process
from replicated_exchange.exchange.config.simulated_traders import users_at
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.folders.exchange_ids import (
    configured_exchange,
    exchange_of_gateway,
    local_log,
    note_exchange_once,
)


class Service(Protocol):
    """The component that a process runs."""

    async def start(self) -> None:
        """Open everything. Raises OSError for an unavailable resource, such as a port."""

    async def run(self) -> None:
        """Serve. Returns if the service must be recreated; raises a fatal error."""

    async def close(self) -> None:
        """Close everything."""


Factory: TypeAlias = Callable[[], Service]


def node(config: Config, process: Process) -> Factory:
    """Raft, matching and the feed."""
    from replicated_exchange.cluster.node.node import Node
    from replicated_exchange.cluster.replication.traces import NodeTrace
    from replicated_exchange.exchange.checks.stored_configuration import check_feed_session
    from replicated_exchange.exchange.service.availability import OrdersAreAnswered
    from replicated_exchange.exchange.service.night_orders import with_night_orders
    from replicated_exchange.exchange.service.replicated import ExchangeService
    from replicated_exchange.exchange.tracing.requests import describe
    from replicated_exchange.marketdata.publisher import SINK_NAME, ItchPublisher
    from replicated_exchange.oms.queries.public_facts import hours

    own = settings.node_settings(config, process.number)
    feed = settings.feed_settings(config, process.number)
    check_feed_session(config, process.number)
    days = settings.trading_days(config)
    of_days = None if days is None else days.due_commands
    scheduled_commands = settings.reopenings(config).before(of_days)
    scheduled_commands = with_night_orders(config.trading_day.night_orders, scheduled_commands)
    if config.partitions:
        from replicated_exchange.exchange.config.instrument_names import first_name_commands
        from replicated_exchange.exchange.service.partitions import with_names, with_partitions

        numbers = config.partition, len(config.partitions)
        scheduled_commands = with_partitions(*numbers, scheduled_commands)
        scheduled_commands = with_names([*first_name_commands(config)], scheduled_commands)
    queries = {"hours": partial(hours, None if days is None else days.weekly_hours())}
    objective = OrdersAreAnswered(days, _needed_gateways(config))
    kind: Callable[..., Node] = Node
    if every_s := config.audit.checkpoint_s:
        from replicated_exchange.posttrade.audit.signing_node import SigningNode

        kind = partial(SigningNode, config.data_dir / f"audit-{process.number}", every_s)

    def make() -> Node:
        # A node that starts again on a snapshot may have learned of other nodes meanwhile.
        learned, known = with_learned(config).learned, local_log(config, process.number)
        if not known and (config.store.postgres or config.archive.s3):
            from replicated_exchange.exchange.records.outside_records import log_at_servers

            known = log_at_servers(config, process.number)
        now = dataclasses.replace(own, learned=learned, local_log=known)
        itch = ItchPublisher(feed)
        one_in, sinks = config.trace.one_in, {SINK_NAME: itch}
        trace = NodeTrace(one_in, describe, lambda: itch.next_message) if one_in else None
        return kind(
            now, ExchangeService, sinks, scheduled_commands, queries, itch, trace, objective
        )

    return make


def _needed_gateways(config: Config) -> dict[str, str]:
    """A FIX session belongs to one gateway, whose spare has the same client ID. Any OUCH or web
    gateway serves all users, also one that is newer than the node's file."""
    home = config.of_partition(0)
    has_common_sessions = config.partition and None in map(home.tie_of, home.served(FIX))
    needed = {
        file.full_name(process.name): re.escape(process.client_id)
        for file in ([config, home] if has_common_sessions else [config])
        for process in file.processes(FIX)
        if not process.is_spare
    }
    for file, kind in (config, OUCH), (home, WEB):
        if file.processes(kind):
            needed[file.full_name(kind.name)] = re.escape(file.value(kind.client_id)) + r"-\d+"
    return needed


def fix_gateway(config: Config, process: Process) -> Factory:
    """Order entry over FIX."""
    from replicated_exchange.gateway.fix.server import FixGateway, Purpose

    purpose = Purpose.TEST_EXCHANGE if config.fix.test_exchange else Purpose.TRADING
    return _with_stores(config, process, partial(FixGateway, purpose=purpose))


def drop_copy_gateway(config: Config, process: Process) -> Factory:
    """Copies of reports over FIX."""
    from replicated_exchange.gateway.fix.server import FixGateway, Purpose

    _check_new_readers(config, process)
    return _with_stores(config, process, partial(FixGateway, purpose=Purpose.DROP_COPY))


def _check_new_readers(config: Config, process: Process) -> None:
    """A session is new if the folder has only the stores of others. That shows nothing where
    another process may have served it. Raises ConfigError."""
    from replicated_exchange.gateway.fix.drop_copy_scope import unasked_problem
    from replicated_exchange.gateway.fix.session_layer.store import store_path

    own = settings.session_gateway_settings(config, process)
    if any(own.data_dir.glob("*.store")) and not (own.has_spare or config.sites.of_nodes):
        stored = [name for name in own.sessions if store_path(own.data_dir, name).exists()]
        if problem := unasked_problem(own.sessions, stored):
            raise ConfigError(FILE_NAME, problem)


def _with_stores(config: Config, process: Process, gateway: Callable[..., Service]) -> Factory:
    from replicated_exchange.exchange.wiring.failover.fix_spare import (
        GatewayWithSpare,
        uses_the_log,
    )
    from replicated_exchange.exchange.wiring.failover.present_clients import PresentClients
    from replicated_exchange.exchange.wiring.notes import notes_of

    read = partial(settings.session_gateway_settings, process=process)
    if config.partitions and read(config).partitions:
        from replicated_exchange.exchange.wiring.partitions import connectors
        from replicated_exchange.gateway.fix.partitions.deployment import AllPartitions

        others = connectors(config, process)
        deploy = partial(AllPartitions, connectors=others, partition_of=config.partition_of)
        gateway = partial(gateway, deploy=deploy)
    with_notes = partial(gateway, notes=partial(notes_of, config, process))
    single = _reloadable(config, process, with_notes, read)
    client = partial(_cluster_client(config, process), fills_gaps=True)
    reread = partial(reread_settings, config, process, read)
    if not uses_the_log(config, process):
        return single
    clients = PresentClients(config, process, reread)
    paired = partial(GatewayWithSpare, config, process, client, clients, single)
    return lambda: paired() if uses_the_log(config, process) else single()


def market_data_gateway(config: Config, process: Process) -> Factory:
    """Market data over FIX: the sessions are a gateway's, and their content is the feed's."""
    from replicated_exchange.gateway.fix.market_data.server import MarketDataGateway
    from replicated_exchange.marketdata.fix.follower import FeedFollower

    nodes = Nodes(config).addresses  # the follower asks those that the gateway knows
    follower = partial(
        FeedFollower,
        node_ids=nodes,
        lines=settings.lines_of(config, process),
        silent_after_ms=config.marketdata.silent_after_ms,
        max_waiting_trades=config.fix.max_backlog_messages,
        where=f"partition {config.partition}" if config.partitions else "",
    )

    def settings_of(now: Config) -> Any:
        own = settings.market_data_gateway_settings(now, number=process.number)
        return dataclasses.replace(own, nodes=nodes)

    return _reloadable(config, process, partial(MarketDataGateway, follower), settings_of)


def ouch_gateway(config: Config, process: Process) -> Factory:
    """Order entry over OUCH."""
    from replicated_exchange.gateway.ouch.server import OuchGateway

    settings_of = partial(settings.ouch_gateway_settings, number=process.number)
    return _reloadable(config, process, OuchGateway, settings_of)


def web_gateway(config: Config, process: Process) -> Factory:
    """REST and WebSocket."""
    from replicated_exchange.gateway.web.server import WebGateway
    from replicated_exchange.gateway.web.v1.kyc import read_secrets

    try:
        if config.kyc.webhook_secret_file is not None:
            read_secrets(config.kyc.webhook_secret_file)
    except ValueError as error:
        raise ConfigError("kyc.webhook_secret_file", str(error), '"kyc.secret"') from error
    own = settings.web_gateway_settings(config, process.number)
    if not config.partitions:
        return partial(WebGateway, own, cluster=_cluster_client(config, process))

    from replicated_exchange.exchange.wiring.partitions import connectors
    from replicated_exchange.gateway.web.partitions.server import PartitionedWebGateway

    connect = connectors(config, process)
    further = [
        partial(
            connect[each.partition],
            cluster_id=exchange_of_gateway(each, process.name),
            on_cluster_id=partial(note_exchange_once, each.data_dir / process.name),
        )
        for each in config.all_partitions()[1:]
    ]
    return partial(PartitionedWebGateway, own, further, cluster=_cluster_client(config, process))


def router(config: Config, process: Process) -> Factory:
    """A FIX client at other venues."""
    from replicated_exchange.exchange.wiring.router_process import router_settings
    from replicated_exchange.gateway.router.server import RouterServer

    return partial(RouterServer, router_settings(config, process), _cluster_client(config, process))


def relay(config: Config, process: Process) -> Factory:
    """The messages of the other partitions."""
    from replicated_exchange.exchange.wiring.partitions import connectors
    from replicated_exchange.gateway.relay.server import RelayServer, RelaySettings

    if not config.partitions:
        raise ConfigError(
            "addresses.relay", "only an exchange with [[partitions]] has relays", "[]"
        )
    own = RelaySettings(
        partition=config.partition,
        connectors=connectors(config, process),
        http_bind=config.bind("relay", process.number),
        http_names=settings.http_names(config),
    )
    return partial(RelayServer, own)


def operations(config: Config, process: Process) -> Factory:
    """The operations page."""
    from replicated_exchange.exchange.records.alert_reader import AlertReader
    from replicated_exchange.exchange.records.store_reader import LEDGER_S, PAGE_S, store_asker
    from replicated_exchange.gateway.operations.server import OperationsSite
    from replicated_exchange.gateway.operations.signups import SignupSite

    own = settings.operations_settings(config, process.number)
    tls = Nodes(config, process).tls
    cluster, store = _cluster_client(config, process), store_asker(config, process.name, PAGE_S)
    ledger = store_asker(config, process.name, LEDGER_S)
    reader, notifies = AlertReader(config, process.name), config.notifications.is_enabled
    signup = SignupSite(config.web.public_url, reader.addresses_for_page)
    partitions = None
    if config.partitions:
        from replicated_exchange.exchange.wiring.operations_parts import partitioned

        partitions = partitioned(config, process)
    return partial(
        OperationsSite,
        own,
        partitions=partitions,
        cluster=cluster,
        tls=tls,
        store=store,
        ledger=ledger,
        alerts=reader.ask_for_page if config.has_surveillance else None,
        notifications=reader.notifications_for_page if notifies else None,
        signup=signup if config.signup.is_enabled else None,
    )


def market_data(config: Config, process: Process) -> Factory:
    """Books, trades and the feed's history."""
    from replicated_exchange.marketdata.server import MarketDataServer

    own = settings.marketdata_settings(config, process.number)
    tls = Nodes(config, process).tls
    if config.only_reads:
        from replicated_exchange.cluster.sites.query_client import QueryClient

        client = partial(QueryClient, own.client_id, own.nodes, on_batch=lambda _: None, tls=tls)
        return lambda: MarketDataServer(own, client())
    return partial(MarketDataServer, own, tls=tls, cluster_id=configured_exchange(config))


def post_trade(config: Config, process: Process) -> Factory:
    """The records of orders and trades."""
    from replicated_exchange.exchange.wiring.posttrade_parts import server

    if config.spare_of(process) is None:
        return partial(server, config, process)
    from replicated_exchange.exchange.wiring.failover.posttrade_spare import PostTradeWithSpare

    return partial(PostTradeWithSpare, config, process)


def witness(config: Config, process: Process) -> Factory:
    """The witness of two sites."""
    from replicated_exchange.cluster.sites.witness_server import WitnessServer, WitnessSettings

    own = WitnessSettings(
        cluster_id=config.cluster.id,
        lease_s=config.sites.lease_s,
        bind=config.bind("witness"),
        http_bind=config.bind("witness_http"),
        data_dir=config.data_dir / process.name,
        operators=(config.tls.operator, *config.sites.operators),
        http_names=settings.http_names(config),
        tls=settings.tls_settings(config, process.name),
    )
    return partial(WitnessServer, own)


def _reloadable(
    config: Config, process: Process, gateway: Callable[..., Service], read: Callable[[Config], Any]
) -> Factory:
    """A gateway that can take new clients from the file while it runs."""
    from replicated_exchange.exchange.wiring.granted_clients import (
        GatewayWithGrant,
        Grant,
        has_roles,
    )

    reread = partial(reread_settings, config, process, read)
    cluster = partial(_cluster_client(config, process), fills_gaps=True)
    make, own = partial(gateway, cluster=cluster, reread=reread), read(config)
    if process.kind in (FIX, DROP_COPY, OUCH) and has_roles(config):
        return lambda: GatewayWithGrant(Grant(config, process), make, own)
    return partial(make, own)


def reread_settings[Settings](
    started: Config, process: Process, settings_of: Callable[[Config], Settings]
) -> Settings:
    """The settings that the file has now for a running gateway. Raises Refused if the file is wrong
    or unsafe."""
    from replicated_exchange.gateway.control import Refused

    if started.source is None and users_at(started.data_dir / process.name):
        return settings_of(started)  # only the simulated traders can be new
    if started.source is None:
        raise Refused(f"the gateway was started without an {FILE_NAME}: restart it with one")
    try:
        config = dataclasses.replace(started.reloaded(), only_site=started.only_site)
        wanted = settings_of(config)
        check_exposure(config, {process.name})
        # The new clients meet the ports and certificates with which the process was started.
        clients = {process.kind.clients: getattr(config, process.kind.clients)}
        check_exposure(dataclasses.replace(started, **clients), {process.name})
    except Unsafe as error:
        raise Refused(f"the file is unsafe: {'; '.join(error.sentences[1:-1])}") from error
    except ConfigError as error:
        raise Refused(str(error)) from error
    return wanted


def _cluster_client(config: Config, process: Process) -> Callable[..., ClusterClient]:
    """The cluster client of a gateway, with its certificate and its exchange id."""
    return partial(
        ClusterClient,
        tls=Nodes(config, process).tls,
        cluster_id=exchange_of_gateway(config, process.name),
        on_cluster_id=partial(note_exchange_once, config.data_dir / process.name),
        trace_one_in=config.trace.one_in,
    )
