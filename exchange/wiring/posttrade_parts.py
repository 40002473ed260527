"""Makes the parts of the post-trade process from the configuration."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.access import Names, names_in
from replicated_exchange.cluster.monitoring.database_damage import DamageGauge
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.cluster.retention.client import NodeFailure
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.tls import client_name, server_context
from replicated_exchange.exchange.config import settings
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import POST_TRADE, WEB, Process
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.records import archive_location
from replicated_exchange.exchange.records.store_location import (
    alerts_path,
    store_location,
    store_zone,
)
from replicated_exchange.exchange.wiring.posttrade_repair import repairer
from replicated_exchange.gateway.http.tokens import Tokens, read_or_make_key
from replicated_exchange.posttrade.business_metrics import BusinessCounter
from replicated_exchange.posttrade.consumer import GATHER_S, Consumer, EventSource, Unavailable
from replicated_exchange.posttrade.consumer_process import ConsumerProcess, has_cores
from replicated_exchange.posttrade.fence import Fence
from replicated_exchange.posttrade.file_transfer import COPIES_PATH
from replicated_exchange.posttrade.follower import ConsumerRunner
from replicated_exchange.posttrade.gateway_port import (
    Caller,
    Certificates,
    GatewayPort,
    PortRoute,
    Refusal,
)
from replicated_exchange.posttrade.gateway_roles import GatewayRoles
from replicated_exchange.posttrade.lag_reports import LagReporter
from replicated_exchange.posttrade.readable_events import first_readable
from replicated_exchange.posttrade.repair import Repairer
from replicated_exchange.posttrade.reports.entries import NEVER_SEQ
from replicated_exchange.posttrade.reports.routes import OfAllStores, ReportRoutes
from replicated_exchange.posttrade.restore_confirmation import Takeover
from replicated_exchange.posttrade.retention_holds import (
    HoldReporter,
    Report,
    report_of,
    report_of_archive,
)
from replicated_exchange.posttrade.server import ConsumerTask, PostTradeServer
from replicated_exchange.posttrade.skip_gap import gap_routes
from replicated_exchange.posttrade.store.database import Location
from replicated_exchange.posttrade.store.source import LateOpening, StoreSource
from replicated_exchange.posttrade.store.writer import StoreWriter
from replicated_exchange.posttrade.store_upkeep import Caretaker

if TYPE_CHECKING:
    from replicated_exchange.posttrade.archive.archiver import Supplement
    from replicated_exchange.posttrade.ledger.fail_statements import Submit
    from replicated_exchange.posttrade.ledger.writer import LedgerWriter
    from replicated_exchange.posttrade.surveillance.writer import AlertWriter


class Holder(NamedTuple):
    """What a process with a spare has while it holds the name. `share` gives the nodes the latest
    changes to the notifications."""

    fence: Fence
    submit: Submit
    share: Callable[[], Awaitable[None]]


def server(config: Config, process: Process, holder: Holder | None = None) -> PostTradeServer:
    """Raises ConfigError."""
    fence = holder.fence if holder else None
    parts: list[ConsumerTask] = []
    for_web: list[PortRoute] = []
    counters: list[BusinessCounter] = []
    runners: list[ConsumerRunner] = []
    reports: list[Report] = []
    takeover = takeover_of(config, process)
    if config.store.enabled:
        from replicated_exchange.posttrade.ledger.fail_statements import (  # noqa: PLC0415
            StatingFollower,
            submit_once,
        )

        connect = partial(Nodes(config, process).client, from_event_seq=0)
        submit = holder.submit if holder else partial(submit_once, connect)
        ledger = ledger_writer(config, takeover, fence)
        make_store = _store_factory(config, takeover, store_location(config, fence))
        store = make_store()
        extent = _reader(config, process, store).extent
        opening = LateOpening(partial(_restate, config, process, "nothing was stored"))
        source = partial(_of_store, config, process, opening)
        counters.append(business := BusinessCounter(source(store), extent))
        parts.append(of_store := ConsumerRunner(store, business, _helper(make_store)))
        of_ledger = ConsumerRunner(ledger, source(ledger))
        ask = _reader(config, process, ledger).ask
        parts.append(StatingFollower(of_ledger, ledger, submit, ask))
        runners.append(of_ledger)
        holds = hold_reports(config, of_store, of_ledger)
        if config.store.postgres:
            reports += holds
        elif holds:  # the other site has a store of its own, for which its nodes hold the events
            parts.append(HoldReporter(archive_location.archive_client(config, process), holds))
        if system.owns_process():  # the parts of an embedded exchange do not compete for cores
            parts.append(LagReporter(archive_location.archive_client(config, process), of_store))
        parts.append(_caretaker(config, process, of_store, parts, fence))
        for_web += ReportRoutes(
            store_location(config),
            lambda: takeover.behind(of_store.problem),
            _of_all_stores(config, process),
        ).routes()
    if config.kafka.brokers:
        from replicated_exchange.exchange.wiring.kafka_bridge import kafka_bridge  # noqa: PLC0415

        parts.append(follower(config, process, kafka_bridge(config, process, takeover, fence)))
    surveillance = _surveillance(config, process) if config.surveillance.enabled else None
    if config.notifications.is_enabled:
        from replicated_exchange.exchange.wiring.notification_parts import notification_parts  # noqa: PLC0415

        share = holder.share if holder else None
        parts += notification_parts(config, process, for_web, takeover, surveillance, share)
    if surveillance is not None:
        from replicated_exchange.posttrade.surveillance.routes import alert_routes  # noqa: PLC0415

        parts.append(surveillance[0])
        for_web += alert_routes(alerts_path(config))
    for_operators: list[web.RouteDef] = []
    if config.history.enabled:
        from replicated_exchange.exchange.wiring.history_parts import history_parts  # noqa: PLC0415

        recording, history = history_parts(config, process, partial(follower, config, process))
        parts += [recording, history]
        for_web += (PortRoute(Caller.WEB_GATEWAY, each) for each in history.routes())
        for_operators += history.routes()
    if config.archive.is_configured:
        archiver = archive_location.archiver(
            config, process, _supplements(config, process), takeover
        )
        parts.append(archiver)
        if config.only_site:  # the archiver itself knows only the nodes of this site
            reports.append(report_of_archive(archiver))
    if reports:
        of_all_sites = archive_location.archive_client(replace(config, only_site=""), process)
        parts.append(HoldReporter(of_all_sites, reports, "shared_holds"))
    runners += (each for each in parts if isinstance(each, ConsumerRunner))
    restate = partial(_restate, config, process, "nothing was skipped")
    for_web += gap_routes(runners, partial(_next_kept, config, process), restate)
    parts.append(repair := repair_part(config, process, runners, partial(_reader, config, process)))
    for_web += repair.routes()
    bind, names = config.bind_of(process, "posttrade"), settings.http_names(config)
    port = gateway_port(config, process, for_web)
    collectors = [*counters, DamageGauge(repair.paths)]
    return PostTradeServer(bind, names, parts, for_operators, port, collectors, takeover)


def repair_part(
    config: Config,
    process: Process,
    runners: Sequence[ConsumerRunner],
    reader_of: Callable[[Consumer], EventReader],
) -> Repairer:
    """The part that repairs the files of these runners."""

    def elsewhere(path: Path) -> Location:
        return store_location(config)._replace(path=path, is_in_use=False)

    def history(path: Path) -> Consumer:
        from replicated_exchange.exchange.wiring.history_parts import history_writer  # noqa: PLC0415

        return history_writer(config, path.parent)

    new_writers: dict[str, Callable[[Path], Consumer]] = {
        "store": lambda path: _store_factory(config, None, elsewhere(path))(),
        "clearing": lambda path: _ledger_writer(config, None, elsewhere(path)),
        "surveillance": lambda path: _alerts_factory(config, path)(),
        "history": history,
    }
    return repairer(config, process, runners, new_writers, reader_of)


def _of_all_stores(config: Config, process: Process) -> OfAllStores | None:
    if config.partition or not config.partitions:
        return None
    from replicated_exchange.exchange.records.all_stores import merged_answer  # noqa: PLC0415

    return partial(merged_answer, config, process)


def hold_reports(config: Config, *runners: ConsumerRunner) -> list[Report]:
    """A spare with a store of its own holds events under names of its own."""
    suffix = "-spare" if config.of_spare and not config.store.postgres else ""
    return [report_of(each, each.name + suffix) for each in runners if config.holding_readers]


def takeover_of(config: Config, process: Process) -> Takeover:
    nodes = Nodes(config, process).reader(categories=Consumer.categories, patience_s=5.0)
    return Takeover(nodes)


def _caretaker(
    config: Config,
    process: Process,
    of_store: ConsumerRunner,
    parts: list[ConsumerTask],
    fence: Fence | None,
) -> ConsumerTask:
    def archived_seq() -> int:
        ends = (each.facts()["event_seq"] for each in parts if each.name == "archive")
        return next(ends, NEVER_SEQ)

    nodes, kept_days = _reader(config, process, store_writer(config)), config.store.kept_days
    first = partial(archive_location.first_archived, config)
    return Caretaker(store_location(config, fence), of_store, nodes, kept_days, archived_seq, first)


async def _next_kept(config: Config, process: Process, after: int) -> tuple[int, int]:
    """The number and the time of the first event behind `after` in the archive or at the nodes."""
    nodes = _reader(config, process, store_writer(config))
    first, time_ns = await first_readable(nodes, after)
    archive = await asyncio.to_thread(archive_location.open_archive, config)
    if archive is not None:
        from replicated_exchange.posttrade.archive.history import history  # noqa: PLC0415

        for part, last in history(await asyncio.to_thread(archive.segments), await nodes.gaps()):
            if after < last and part.first_event < first:
                return max(part.first_event, after + 1), part.first_time_ns
    return first, time_ns


async def _restate(config: Config, process: Process, effect: str) -> None:
    """Let the leader put all accounts, sessions and balances into the log."""
    nodes = archive_location.archive_client(config, process)
    try:
        await nodes.restate()
    except (NodeFailure, NoQuorum, Unreachable) as error:
        raise Unavailable(f"{effect}: the balances are needed ({error})") from error


def _helper(make: Callable[[], Consumer]) -> ConsumerProcess | None:
    """For the two consumers that need the most time."""
    return ConsumerProcess(make) if has_cores() else None


def alert_writer(config: Config) -> AlertWriter:
    return _alerts_factory(config, alerts_path(config))()


def _alerts_factory(config: Config, path: Path) -> Callable[[], AlertWriter]:
    from replicated_exchange.posttrade.surveillance.writer import AlertWriter  # noqa: PLC0415

    firms = {each.account: each.firm for each in config.accounts}
    return partial(AlertWriter, path, firms)


def _surveillance(config: Config, process: Process) -> tuple[ConsumerRunner, AlertWriter]:
    make = _alerts_factory(config, alerts_path(config))
    writer = make()
    events, nodes = event_source(config, process, writer), _reader(config, process, writer)
    return ConsumerRunner(writer, StoreSource(events, nodes, writer), _helper(make)), writer


def _supplements(config: Config, process: Process) -> list[Supplement]:
    """Each part of the archive gets a checkpoint, and the hashes that prove its events."""
    if not config.audit.checkpoint_s:
        return []
    from replicated_exchange.exchange.records.audit_sources import witnesses  # noqa: PLC0415
    from replicated_exchange.posttrade.audit.archived import supplement  # noqa: PLC0415

    return [partial(supplement, witnesses(config, process.name))]


def gateway_port(config: Config, process: Process, routes: list[PortRoute]) -> GatewayPort | None:
    """The port for web gateways; None if the file has no address for it."""
    if config.addresses.posttrade_web is None:
        return None
    admission: Certificates | str
    if tls := settings.tls_settings(config, process.name):
        home = config.all_partitions()[0]  # its web gateways serve all partitions
        gateways = frozenset(each.name_in_certificate for each in home.processes(WEB))
        reader = Nodes(config, process).reader()
        roles = GatewayRoles(reader.ask, gateways) if config.tls.roles else None
        is_operator = partial(_is_operator, config, process)
        names = re.compile(re.escape(client_name(home.web.gateway_id)) + r"-\d{1,4}")
        may_read = partial(_may_read, config, process)
        admission = Certificates(server_context(tls), names, is_operator, roles, may_read)
    else:
        key = read_or_make_key(config.data_dir / settings.WEB_LOGINS_KEY)
        admission = Tokens(key).post_trade_key
    bind = config.bind_of(process, "posttrade_web")
    return GatewayPort(bind, settings.http_names(config), admission, routes)


async def _may_read(config: Config, process: Process, certificate: Names, path: str) -> bool:
    """Home's post-trade process reads the stores for statements, and the alerts for officers. The
    other process of a pair fetches copies."""
    from replicated_exchange.posttrade.reports.remote import ALERTS_PATH, PATH  # noqa: PLC0415

    if path.startswith(COPIES_PATH):
        name = client_name(process.client_id)
    elif config.partition and path.startswith((PATH, ALERTS_PATH)):
        name = client_name((config.whole or config).process(POST_TRADE).client_id)
    else:
        return False
    if name not in certificate:
        return False
    return await _is_operator(config, process, Names([name]), "recorders")


async def _is_operator(
    config: Config, process: Process, certificate: Names, question: str = "operators"
) -> bool:
    """The nodes are asked each time, so a revoked role ends at once."""
    if not config.tls.roles:
        return True  # as at the nodes
    nodes = Nodes(config, process).reader(patience_s=1)
    try:
        _, operators = await nodes.ask(question)
    except (ClientRefused, NoQuorum, Unreachable, ValueError) as error:
        raise Refusal(503, f"the nodes cannot confirm the certificate's role ({error})") from error
    return any(name in operators for name in names_in(certificate))


def follower(config: Config, process: Process, consumer: Consumer) -> ConsumerRunner:
    """The part that feeds a consumer."""
    return ConsumerRunner(consumer, event_source(config, process, consumer))


def event_source(config: Config, process: Process, consumer: Consumer) -> EventSource:
    """The events that a consumer wants, from the archive where the nodes lack them."""
    reader = _reader(config, process, consumer)
    return archive_location.event_source(config, reader, consumer.categories, consumer.kinds)


def _reader(config: Config, process: Process, consumer: Consumer) -> EventReader:
    return Nodes(config, process).reader(
        categories=consumer.categories,
        kinds=consumer.kinds,
        gather_s=GATHER_S,
        keeps_packed=consumer.keeps_packed,
    )


def store_writer(
    config: Config, takeover: Takeover | None = None, fence: Fence | None = None
) -> StoreWriter:
    return _store_factory(config, takeover, store_location(config, fence))()


def _store_factory(
    config: Config, takeover: Takeover | None, location: Location
) -> Callable[[], StoreWriter]:
    firms = {each.account: each.firm for each in config.accounts}
    return partial(StoreWriter, location, store_zone(config), firms, takeover)


def ledger_writer(config: Config, takeover: Takeover, fence: Fence | None = None) -> LedgerWriter:
    return _ledger_writer(config, takeover, store_location(config, fence))


def _ledger_writer(config: Config, takeover: Takeover | None, location: Location) -> LedgerWriter:
    from replicated_exchange.posttrade.clearing.state import ClearingMember  # noqa: PLC0415
    from replicated_exchange.posttrade.ledger.writer import LedgerWriter  # noqa: PLC0415

    members = [ClearingMember(each.account, each.firm, int(each.type)) for each in config.accounts]
    return LedgerWriter(location, store_zone(config), members, takeover)


def _of_store(
    config: Config, process: Process, opening: LateOpening, writer: StoreWriter | LedgerWriter
) -> EventSource:
    events, nodes = event_source(config, process, writer), _reader(config, process, writer)
    return StoreSource(events, nodes, writer, opening)
