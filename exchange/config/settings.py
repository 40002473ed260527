"""A Config turned into the settings of each process."""

from __future__ import annotations

import os
import ssl
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import fields, replace
from functools import lru_cache
from typing import Any, Final
from urllib.parse import urlsplit

from replicated_exchange.cluster.members.access import EVERYBODY, OPERATOR, Grant, Role
from replicated_exchange.cluster.members.membership import Member, Membership, with_addresses
from replicated_exchange.cluster.network.directory import NodeDirectory
from replicated_exchange.cluster.server.admission.tls import ListenerTls
from replicated_exchange.cluster.server.tls import TlsError, client_name, shared_client_context
from replicated_exchange.cluster.settings import Address, NodeSettings, SiteRules, TlsSettings
from replicated_exchange.exchange.config import process_table as kinds
from replicated_exchange.exchange.config.clearing import clearing_commands
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.fair_access import access_rules
from replicated_exchange.exchange.config.fees import fees_command
from replicated_exchange.exchange.config.file import (
    LISTENER_KEYS,
    Config,
    change_mark,
    reference_data,
    same_names,
    tcp_addresses,
    with_learned,
)
from replicated_exchange.exchange.config.instrument_names import first_name_commands, names_in
from replicated_exchange.exchange.config.keys import units_of
from replicated_exchange.exchange.config.kyc import first_kyc_commands
from replicated_exchange.exchange.config.process_table import Process, ProcessKind
from replicated_exchange.exchange.config.protection import protection_command
from replicated_exchange.exchange.config.risk import ledger_command, margin_commands
from replicated_exchange.exchange.config.routing import routing_command
from replicated_exchange.exchange.config.shared_keys import with_present_gateways
from replicated_exchange.exchange.config.simulated_traders import users_at
from replicated_exchange.exchange.config.trading_day import early_closing, phases
from replicated_exchange.exchange.service.outage import (
    OUTAGE_S,
    CallsAfterOutage,
    ReopeningsAfterOutage,
)
from replicated_exchange.exchange.service.trading_day import TradingDays
from replicated_exchange.gateway.fix.session_layer.schedule import SessionSchedule
from replicated_exchange.gateway.fix.session_layer.settings import (
    FixGatewaySettings,
    FixSessionSettings,
)
from replicated_exchange.gateway.http import access_files
from replicated_exchange.gateway.http.proxy import Proxy
from replicated_exchange.gateway.operations.settings import OperationsSettings, Watched
from replicated_exchange.gateway.ouch.settings import OuchGatewaySettings
from replicated_exchange.gateway.web.settings import (
    PartitionSettings,
    PostTradeSettings,
    WebGatewaySettings,
)
from replicated_exchange.marketdata.settings import (
    FeedSettings,
    LineSettings,
    MarketDataSettings,
    unicast_lines,
)
from replicated_exchange.oms.commands.bookings import SetPaymentLimit, StateOpening
from replicated_exchange.oms.commands.dates import SetTimeZone
from replicated_exchange.oms.commands.fair_access import SetAccessRules
from replicated_exchange.oms.commands.firms import SetSessionAccounts
from replicated_exchange.oms.commands.kinds import Command, CommandKind
from replicated_exchange.oms.commands.market import SetNightOrders, SetTradingState
from replicated_exchange.oms.commands.midpoint_book import SetMidpointBooks
from replicated_exchange.oms.commands.operators import SetApprovals
from replicated_exchange.oms.commands.partitions import HOME, SetPartitions
from replicated_exchange.oms.commands.reference_data import LoadReferenceData
from replicated_exchange.oms.commands.routing import FullSetRouting, SetRouting
from replicated_exchange.oms.commands.signup import SetSignupRules
from replicated_exchange.oms.events.codes import TradingState
from replicated_exchange.oms.events.partitions import OF_THE_RELAY
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.state.price_protection_rules import NO_PROTECTION

AUTHORITY: Final = "ca.pem"
"""File name of the development authority's certificate."""
WEB_LOGINS_KEY: Final = "web-logins.key"
WEB_FACTORS_KEY: Final = "web-factors.key"
OPERATIONS_FACTORS_KEY: Final = "operations-factors.key"
MEMBERS: Final = "members"
"""Base name of the certificate and key that are presented to members."""


def _same(settings: Any, section: Any) -> dict[str, Any]:
    """The values of a section for the fields of a settings class that have the same names."""
    return same_names((item.name for item in fields(settings)), section)


def http_names(config: Config) -> tuple[str, ...]:
    """The host names that the HTTP servers of this exchange accept."""
    hosts = {address.host for address, _ in tcp_addresses(config)}
    hosts |= {address.host for address in config.node_addresses("node_http").values()}
    pages = config.web, config.operations
    hosts |= {host for page in pages if (host := urlsplit(page.public_url).hostname)}
    return (*sorted(hosts), *config.addresses.monitoring_hosts)


def certificate_names(config: Config) -> dict[str, str]:
    """Process -> name in its certificate; "operator" stands for the verbs."""
    names = {process.name: process.name_in_certificate for process in config.processes()}
    return {**names, OPERATOR: client_name(config.tls.operator)}


def tls_settings(config: Config, process: str) -> TlsSettings | None:
    """The files of one process, whether they exist or not; None without TLS."""
    if config.tls.authority is None:
        return None
    name, folder = certificate_names(config)[process], config.tls.certificates
    pair = folder / f"{name}.pem", folder / f"{name}.key"
    return TlsSettings(*pair, config.tls.authority, has_roles=config.tls.roles)


def first_grants(config: Config) -> dict[str, Grant]:
    """The roles that the configured processes of all partitions need, by client ID."""
    grants = {config.tls.operator: Grant(Role.OPERATOR)}
    for partition in config.all_partitions():
        grants |= _grants_of_processes(partition)
    return grants


def _grants_of_processes(config: Config) -> dict[str, Grant]:
    grants = {}
    for process in config.processes():
        if process.client_id:
            served = clients_of(config, process)
            if process.kind is kinds.DROP_COPY:
                served = {name: one for one in served.values() for name in config.copied_by(one)}
            elif process.kind is kinds.FIX_MARKET_DATA:
                served = {}  # its clients are no trading sessions
            elif process.kind is kinds.ROUTER:
                served = {OF_THE_ROUTER: None}
            elif process.kind is kinds.RELAY:
                served = {OF_THE_RELAY: None}
            elif process.kind is kinds.POST_TRADE:
                served = {EVERYBODY: None}
            grants[process.client_id] = Grant(process.kind.role, tuple(served))
    return grants


def clients_of(config: Config, process: Process) -> dict[str, Any]:
    """The clients that may log on at a process, by name, as their list in the file has them."""
    return {
        name: client
        for name, client in config.served(process.kind).items()
        if getattr(client, "gateway", process.number) == process.number
    }


def client_tls(config: Config, process: str = OPERATOR) -> ssl.SSLContext | None:
    """The TLS context of a process towards the nodes; None without TLS. Callers share it, and must
    not change it. Raises ConfigError."""
    settings = tls_settings(config, process)
    try:
        return None if settings is None else shared_client_context(settings)
    except TlsError as error:
        raise tls_problem(error) from error


def any_client_tls(config: Config) -> ssl.SSLContext | None:
    """The same for the questions that a node answers to every certificate: whether it runs, and in
    which exchange. A machine without the operator's key uses that of one of its processes."""
    for own in config.all_partitions():
        for process in (OPERATOR, *(each.name for each in own.processes())):
            if (files := tls_settings(own, process)) and os.path.exists(files.private_key):
                return client_tls(own, process)
    return client_tls(config)


def tls_problem(error: TlsError) -> ConfigError:
    """A certificate problem as a ConfigError."""
    return ConfigError("tls.certificates", str(error), "exchange init other-folder --tls")


def node_addresses(config: Config) -> NodeDirectory:
    """Client protocol address of each node. The clients that use the result keep it up to date."""
    written, learned = written_membership(config), with_learned(config).learned
    now = written if learned is None else with_addresses(learned, written.nodes)
    is_kept = config.source is not None or config.data_dir.is_dir()
    sites, only = config.sites.by_node, config.only_site

    def is_used(node: Member) -> bool:
        return not only or (node.site or sites.get(node.id, only)) == only

    folder = config.data_dir if is_kept else None
    return NodeDirectory(now, written.nodes, config.cluster.id, folder, is_used)


def written_membership(config: Config) -> Membership:
    """The nodes of the file."""
    file = config.as_written()
    ports = zip(*map(file.addresses_of, kinds.NODE.ports), strict=True)
    nodes = [Member(n, raft, client, http) for n, (raft, client, http) in enumerate(ports, 1)]
    voters = tuple(one for one in nodes if one.id not in file.observer_ids)
    observers = tuple(one for one in nodes if one.id in file.observer_ids)
    return Membership(voters=voters, observers=observers, last_id=len(nodes))


def node_settings(config: Config, node_id: int) -> NodeSettings:
    """Settings of one node. Raises ConfigError for a node that the configuration does not have."""
    process = config.process(kinds.NODE, node_id)
    return NodeSettings(
        **_same(NodeSettings, config.cluster),
        node_id=node_id,
        raft_addresses=dict(enumerate(config.addresses.node_raft, 1)),
        client_addresses=dict(enumerate(config.addresses.node_client, 1)),
        http_addresses=dict(enumerate(config.addresses.node_http, 1)),
        observer_ids=config.as_written().observer_ids,
        learned=config.learned,
        raft_bind=config.bind("node_raft", node_id),
        client_bind=config.bind("node_client", node_id),
        http_bind=config.bind("node_http", node_id),
        http_names=http_names(config),
        data_dir=config.data_dir / process.name,
        cluster_id=config.cluster.id,
        shard=config.partition,
        sites=config.sites.by_node,
        site_rules=SiteRules(**_same(SiteRules, config.sites)),
        witness=config.addresses.witness,
        grants=first_grants(config) if config.tls.roles else {},
        archive_warn_after_s=config.archive.warn_after_s if config.archive.is_configured else None,
        holding_readers=config.holding_readers,
        first_commands=tuple(first_commands(config)),
        tls=tls_settings(config, process.name),
    )


def first_commands(config: Config) -> Iterator[Command]:
    """The commands with which a new cluster starts its log. A further partition gets its members
    and the common rules from home."""
    if config.partition != HOME:
        nothing = Config()
        clearing = replace(
            nothing.clearing,
            **same_names(("settled_cash", "cycles", "penalties_bps"), config.clearing),
        )
        config = replace(
            config,
            accounts=(),
            fix_sessions=(),
            ouch_users=(),
            fees=(),
            clearing=clearing,
            kyc=nothing.kyc,
            signup=nothing.signup,
        )
    yield from _first_rules(config)
    if config.partitions:
        numbers = config.partition, len(config.partitions)
        yield SetPartitions(CommandKind.SET_PARTITIONS, *numbers, is_new=True)


def _first_rules(config: Config) -> Iterator[Command]:
    yield SetTimeZone(CommandKind.SET_TIME_ZONE, str(config.trading_day.time_zone))
    yield LoadReferenceData(CommandKind.LOAD_REFERENCE_DATA, *reference_data(config))
    if config.risk.enabled:
        yield ledger_command(config.risk, config.accounts)
        yield from margin_commands(config.risk)
    if config.risk.payment_limit:
        yield SetPaymentLimit(CommandKind.SET_PAYMENT_LIMIT, units_of(config.risk.payment_limit))
    if config.fees:
        yield fees_command(config.fees)
    yield from clearing_commands(config.clearing, has_ledger=config.has_store, is_new=True)
    for name, accounts in config.session_accounts.items():
        yield SetSessionAccounts(CommandKind.SET_SESSION_ACCOUNTS, name, accounts)
    yield StateOpening(CommandKind.STATE_OPENING, only_if_due=False)
    yield from first_kyc_commands(config.kyc, [each.account for each in config.accounts])
    if config.signup.is_enabled:
        yield SetSignupRules(CommandKind.SET_SIGNUP_RULES, *config.signup.rules)
    yield from first_name_commands(config)
    protection = protection_command(config.protection, config.instruments)
    if protection.rules != NO_PROTECTION or protection.instruments:
        yield protection
    if rules := access_rules(config.instruments):
        yield SetAccessRules(CommandKind.SET_ACCESS_RULES, rules)
    if books := tuple((each.symbol, True) for each in config.instruments if each.midpoint_book):
        yield SetMidpointBooks(CommandKind.SET_MIDPOINT_BOOKS, books)
    if config.venues:
        routing = routing_command(config.routing, config.venues)
        if isinstance(routing, FullSetRouting):
            # A start under rules 5 drops a command with round lots.
            yield SetRouting(routing.kind, routing.protects, routing.answer_ms, routing.venues)
        yield routing
    if config.trading_day.night_orders:
        yield SetNightOrders(CommandKind.SET_NIGHT_ORDERS, are_accepted=True)
    state = config.cluster.opening_state
    if not (config.trading_day.enabled and state is TradingState.TRADING):  # the schedule opens it
        yield SetTradingState(CommandKind.SET_TRADING_STATE, "", int(state), "")
    if config.operators.approvals > 1:  # last, because the commands after it would wait
        yield SetApprovals(CommandKind.SET_APPROVALS, config.operators.approvals)


def trading_days(config: Config) -> TradingDays | None:
    """The calendar of the exchange; None while operators open and close the market."""
    day = config.trading_day
    if not day.enabled:
        return None
    return TradingDays(
        phases(day),
        day.time_zone,
        frozenset(day.weekdays),
        frozenset(day.holidays),
        dict.fromkeys(day.early_closes, phases(early_closing(day))),
        CallsAfterOutage(*_after_outage(config)),
    )


def reopenings(config: Config) -> ReopeningsAfterOutage:
    return ReopeningsAfterOutage(*_after_outage(config))


def _after_outage(config: Config) -> tuple[int, int, tuple[str, ...]]:
    """The settings of a CallsAfterOutage."""
    of_feed = config.processes(kinds.MARKET_DATA, kinds.FIX_MARKET_DATA)
    readers = (config.fix.drop_copy_id, *(each.client_id for each in of_feed))
    # A due phase waits for the next tick.
    outage_ms = OUTAGE_S * 1_000 + config.cluster.clock_tick_ms
    return config.trading_day.call_after_outage_s * 1_000_000_000, outage_ms * 1_000_000, readers


def listener_tls(config: Config, kind: ProcessKind) -> ListenerTls | None:
    """The TLS files that a process uses towards its clients; None: plain TCP."""
    files = [config.value(kind.listener + name) for name in LISTENER_KEYS]
    return None if files[0] is None else ListenerTls(*files)


def has_https(config: Config, process: Process) -> bool:
    """Whether /readyz of a process uses TLS, because it shares the port for browsers."""
    kind = process.kind
    return kind.http == kind.ports[0] and listener_tls(config, kind) is not None


def _gateway(settings: Any, config: Config, process: Process, section: Any) -> dict[str, Any]:
    """The settings common to all gateways, and the values of the gateway's section."""
    return {
        **_same(settings, section),
        "bind": config.bind_of(process, process.kind.ports[0]),
        "http_bind": config.bind_of(process, process.kind.http),
        "http_names": http_names(config),
        "nodes": node_addresses(config),
        "data_dir": config.data_dir / process.name,
        "tls": listener_tls(config, process.kind),
        "gateway_id": process.client_id,
        "cut_off_after_s": config.cluster.cut_off_after_s,
    }


def _fix_gateway(config: Config, process: Process, **clients: Any) -> FixGatewaySettings:
    fix = config.fix
    schedule = SessionSchedule(fix.session_start, fix.session_end, fix.time_zone, fix.reset_daily)
    return FixGatewaySettings(
        **_gateway(FixGatewaySettings, config, process, fix),
        schedule=schedule,
        market_zone=config.trading_day.time_zone if config.trading_day.enabled else None,
        sender_comp_id=fix.comp_id,
        has_spare=config.spare_of(process) is not None,
        is_partitioned=bool(config.partitions),
        **clients,
    )


def _with_ties(config: Config, own: FixGatewaySettings) -> FixGatewaySettings:
    """Home's gateway reaches all partitions, unless it has only sessions that are tied to home."""
    if not config.partitions:
        return own
    sessions = {
        name: replace(each, is_tied=config.tie_of(name) is not None)
        for name, each in own.sessions.items()
    }
    is_tied = bool(sessions) and all(each.is_tied for each in sessions.values())
    is_common = not (config.partition or own.has_spare or is_tied)
    return replace(own, sessions=sessions, partitions=len(config.partitions) if is_common else 0)


def fix_gateway_settings(
    config: Config, number: int = 1, *, is_spare: bool = False
) -> FixGatewaySettings:
    """Settings of one FIX gateway. Raises ConfigError for one that is not configured."""
    process = config.process(kinds.FIX, number, is_spare=is_spare)
    sessions = clients_of(config, process)
    gateways = [f"{each.name} ({each.addresses['fix']})" for each in config.places(kinds.FIX)]
    served = config.served(kinds.FIX)
    elsewhere = {n: gateways[each.gateway - 1] for n, each in served.items() if n not in sessions}
    for name in (each.comp_id for each in config.fix_sessions if each.comp_id not in served):
        elsewhere[name] = f"partition {config.tie_of(name) or HOME} ({config.fix_address(name)})"
    return _with_ties(config, _fix_gateway(config, process, sessions=sessions, elsewhere=elsewhere))


def drop_copy_settings(config: Config, *, is_spare: bool = False) -> FixGatewaySettings:
    """Settings of the drop copy gateway. It may have no sessions left when it is reloaded."""
    readers = {
        name: FixSessionSettings(
            **_same(FixSessionSettings, item),
            copies_of=config.copied_by(item),
            copied_accounts=frozenset(item.accounts),
            copies_by_default=item.names_nothing,
        )
        for name, item in config.served(kinds.DROP_COPY).items()
    }
    [first] = config.places(kinds.DROP_COPY)
    process = (is_spare and config.spare_of(first)) or first
    return _with_ties(config, _fix_gateway(config, process, sessions=readers))


def session_gateway_settings(config: Config, process: Process) -> FixGatewaySettings:
    """Settings of a FIX gateway, the drop copy, or the spare of one of them."""
    if process.kind is kinds.FIX:
        return fix_gateway_settings(config, process.number, is_spare=process.is_spare)
    return drop_copy_settings(config, is_spare=process.is_spare)


def market_data_gateway_settings(config: Config, number: int = 1) -> FixGatewaySettings:
    """Settings of one market-data gateway. Raises ConfigError for one that is not configured."""
    sessions = {
        name: FixSessionSettings(**_same(FixSessionSettings, item))
        for name, item in config.by_name("market_data_sessions").items()
    }
    return _fix_gateway(config, config.process(kinds.FIX_MARKET_DATA, number), sessions=sessions)


def ouch_gateway_settings(config: Config, number: int) -> OuchGatewaySettings:
    """Settings of one OUCH gateway. Raises ConfigError for one that is not configured."""
    ouch, process = config.ouch, config.process(kinds.OUCH, number)
    served = (*users_at(config.data_dir / process.name), *config.ouch_users)
    users = {user.username: replace(user, firm=ouch.firm) for user in served}
    return OuchGatewaySettings(**_gateway(OuchGatewaySettings, config, process, ouch), users=users)


def web_gateway_settings(config: Config, number: int) -> WebGatewaySettings:
    """Settings of one web gateway. Raises ConfigError for one that is not configured."""
    process = config.process(kinds.WEB, number)
    return WebGatewaySettings(
        **_gateway(WebGatewaySettings, config, process, config.web),
        token_key=config.data_dir / WEB_LOGINS_KEY,
        factor_key=config.data_dir / WEB_FACTORS_KEY,
        others={each.name: each.http for each in config.processes(kinds.WEB) if each != process},
        earlier=tuple(each.http for each in config.processes(kinds.WEB)[: number - 1]),
        test_exchange=config.fix.test_exchange,
        login=config.login,
        signup=config.signup,
        access_log=config.access_log,
        access_folder=config.data_dir / access_files.FOLDER / process.name,
        rate_classes=config.rate_classes,
        post_trade=_post_trade_settings(config, process),
        kyc_secret_file=config.kyc.webhook_secret_file,
        marketdata=config.addresses.marketdata_http,
        time_zone=config.trading_day.time_zone,
        company_names=names_in(config.whole or config),
        partitions=tuple(
            PartitionSettings(
                *(each.data_dir / process.name, node_addresses(each)),
                *(each.addresses.marketdata_http, _post_trade_settings(config, process, each)),
                each.data_dir / WEB_LOGINS_KEY,
            )
            for each in config.all_partitions()[1:]
        ),
    )


def _post_trade_settings(
    config: Config, gateway: Process, partition: Config | None = None
) -> PostTradeSettings | None:
    partition = partition or config
    address = partition.addresses.posttrade_web
    if address is None or partition.addresses.posttrade is None:
        return None
    name = partition.process(kinds.POST_TRADE).name_in_certificate
    spare = partition.addresses.posttrade_spare_web
    return PostTradeSettings(address, client_tls(config, gateway.name), name, spare)


def watched_processes(config: Config) -> tuple[Watched, ...]:
    """The processes that the operations page lists."""
    processes = config.processes()
    names = {(each.client_id, each.is_spare): config.full_name(each.name) for each in processes}
    return tuple(
        Watched(
            name=config.full_name(each.name),
            title=each.kind.title,
            task=each.kind.task,
            http=each.http,
            takes_orders=each.kind.takes_orders,
            has_sessions=each.kind.takes_orders or bool(each.kind.clients),
            has_parts=each.kind is kinds.POST_TRADE,
            is_relay=each.kind is kinds.RELAY,
            is_optional=each.is_optional,
            can_have_spare=bool(each.kind.spare_ports),
            partner=names.get((each.client_id, not each.is_spare)),
        )
        for each in processes
        if each.kind not in (kinds.NODE, kinds.OPERATIONS)
    )


def operations_settings(config: Config, number: int) -> OperationsSettings:
    """Settings of one operations page. Raises ConfigError for one that is not configured."""
    process = config.process(kinds.OPERATIONS, number)

    @lru_cache(maxsize=1)
    def of_file(mark: tuple[int, ...]) -> tuple[Watched, ...]:
        return watched_processes(with_present_gateways(config))

    def processes_now() -> tuple[Watched, ...] | None:
        with suppress(ConfigError, OSError):
            return of_file(change_mark(config.source) if config.source else ())
        return None

    return OperationsSettings(
        bind=config.bind("operations", number),
        nodes=node_addresses(config),
        processes=watched_processes(config),
        processes_now=processes_now,
        marketdata=config.addresses.marketdata_http,
        company_names=names_in(config),
        token_key=config.data_dir / "operations-logins.key",
        factor_key=config.data_dir / OPERATIONS_FACTORS_KEY,
        login=config.login,
        access_log=config.access_log,
        access_folder=config.data_dir / access_files.FOLDER / process.name,
        proxy=Proxy("operations", config.operations.public_url, config.operations.trusted_proxies),
        time_zone=config.trading_day.time_zone,
        http_names=http_names(config),
        tls=listener_tls(config, kinds.OPERATIONS),
        client_id=process.client_id,
        cut_off_after_s=config.cluster.cut_off_after_s,
    )


def feed_settings(config: Config, node_id: int) -> FeedSettings:
    """Settings of the ITCH publisher in one node."""
    return FeedSettings(
        **_same(FeedSettings, config.marketdata) | vars(line_settings(config)),
        store_dir=config.data_dir / f"node-{node_id}" / "itch",
        store_bytes=config.cluster.day_files_bytes,
        has_archive=config.archive.is_configured,
        multicast=config.addresses.multicast,
        receivers=tuple(each for key in kinds.UNICAST_FEED for each in config.addresses_of(key)),
    )


def line_settings(config: Config, listen: Address | None = None) -> LineSettings:
    """The two lines, as receivers need them: the multicast groups, or the ports of the unicast
    receiver that listens at `listen`."""
    addresses, marketdata = config.addresses, config.marketdata
    line_a, line_b = unicast_lines(listen) if listen else (addresses.line_a, addresses.line_b)
    return LineSettings(
        session=marketdata.feed_session,
        line_a=line_a,
        line_b=line_b,
        interface=addresses.multicast_interface,
        receive_buffer_bytes=marketdata.receive_buffer_bytes,
    )


def lines_of(config: Config, process: Process) -> LineSettings:
    """The two lines of a process that reads the feed."""
    key = process.kind.feed
    listen = config.bind(key, process.number) if config.addresses_of(key) else None
    return line_settings(config, listen)


def marketdata_settings(config: Config, number: int = 1) -> MarketDataSettings:
    """Settings of one market-data process. Raises ConfigError for one that is not configured."""
    process = config.process(kinds.MARKET_DATA, number)
    return MarketDataSettings(
        **_same(MarketDataSettings, replace(config.marketdata, client_id=process.client_id)),
        nodes=node_addresses(config),
        store_dir=config.data_dir / process.name,
        store_bytes=config.cluster.day_files_bytes,
        time_zone=config.trading_day.time_zone,
        lines=lines_of(config, process),
        rerequest_bind=config.bind("rerequest", number),
        http_bind=config.bind("marketdata_http", number),
        http_names=http_names(config),
        notes_arrivals=bool(config.trace.one_in),
        glimpse_bind=config.bind("glimpse", number),
        itch_bind=config.bind("itch", number) if config.addresses.itch else None,
    )
