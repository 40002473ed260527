"""Runs a process from its settings: components, logging, signals and exit codes.

Each process imports only its own components.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import errno
import gc
import logging
import os
import resource
import signal
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from importlib import metadata
from pkgutil import resolve_name
from typing import Any, Protocol, TypeAlias, TypeVar

import uvloop

import native
from cluster import process_metrics
from cluster.admin import Unreachable
from cluster.client import ClientRefused, ClusterClient
from cluster.errors import NodeRemoved, Superseded
from cluster.server.small_files import write_file
from cluster.storage.segment import JournalError
from exchange import DISTRIBUTION, log, processes, tuning
from exchange.active_rules import OldProgram, RulesCheck
from exchange.config import settings
from exchange.config.differences import DIFFERS, differences
from exchange.config.exposure import Unsafe, check_exposure
from exchange.config.file import FILE_NAME, Config, load, with_learned
from exchange.config.keys import ConfigError
from exchange.config.process_table import FIX, NODE, OPERATIONS, OUCH, Process
from exchange.config.simulated_traders import users_at
from exchange.config.sites import check_here
from exchange.config.warnings import exchange_warnings
from exchange.exchange_ids import configured_exchange, exchange_of_gateway, note_exchange_once
from exchange.loading import loading
from exchange.node_queries import configuration
from oms.state.replicated_configuration import replicated_configuration
from oms.version import RULES_VERSION

EXIT_OK = 0
EXIT_SUPERSEDED = 1
EXIT_CONFIG = 2
EXIT_BUG = 70

WARN_DAYS = 30
"""A certificate that expires sooner is logged as a warning."""

_STOP = (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT)
_REOPEN = (signal.SIGHUP, signal.SIGUSR1)
"""Signals of log rotation tools. Without a handler they would end the process."""
_POLL_S = 1.0
_LONGEST_POLL_S = 30.0

_Settings = TypeVar("_Settings")

logger = logging.getLogger(__name__)


class CannotStart(Exception):
    """A resource is unavailable: a port, a folder or a multicast group."""


class Service(Protocol):
    """The component that a process runs."""

    async def start(self) -> None:
        """Open everything. Raises OSError for an unavailable resource, such as a port."""

    async def run(self) -> None:
        """Serve. Returns if the service must be recreated; raises a fatal error."""

    async def close(self) -> None:
        """Close everything."""


Factory: TypeAlias = Callable[[], Service]


# --- the services of the process table ------------------------------------------------------------


def node(config: Config, process: Process) -> Factory:
    """Raft, matching and the feed."""
    from cluster.node import Node
    from cluster.traces import NodeTrace
    from exchange.service.replicated import ExchangeService
    from exchange.stored_configuration import check_feed_session
    from exchange.tracing.requests import describe
    from marketdata.publisher import SINK_NAME, ItchPublisher
    from oms.queries.public_facts import hours

    own = settings.node_settings(config, process.number)
    feed = settings.feed_settings(config, process.number)
    check_feed_session(config, process.number)
    days = settings.trading_days(config)
    scheduled_commands = None if days is None else days.due_commands
    queries = {"hours": partial(hours, None if days is None else days.weekly_hours())}
    kind: Callable[..., Node] = Node
    if every_s := config.audit.checkpoint_s:
        from posttrade.audit.signing_node import SigningNode

        kind = partial(SigningNode, config.data_dir / f"audit-{process.number}", every_s)

    def make() -> Node:
        # A node that starts again on a snapshot may have learned of other nodes meanwhile.
        now = dataclasses.replace(own, learned=with_learned(config).learned)
        itch = ItchPublisher(feed)
        one_in, sinks = config.trace.one_in, {SINK_NAME: itch}
        trace = NodeTrace(one_in, describe, lambda: itch.next_message) if one_in else None
        return kind(now, ExchangeService, sinks, scheduled_commands, queries, itch, trace)

    return make


def fix_gateway(config: Config, process: Process) -> Factory:
    """Order entry over FIX."""
    from gateway.fix.server import FaultyFixGateway, FixGateway

    settings_of = partial(settings.fix_gateway_settings, number=process.number)
    gateway = FaultyFixGateway if config.fix.test_exchange else FixGateway
    return _reloadable(config, process, gateway, settings_of)


def drop_copy_gateway(config: Config, process: Process) -> Factory:
    """Copies of reports over FIX."""
    from gateway.fix.server import DropCopyGateway

    return _reloadable(config, process, DropCopyGateway, settings.drop_copy_settings)


def market_data_gateway(config: Config, process: Process) -> Factory:
    """Market data over FIX: the sessions are a gateway's, and their content is the feed's."""
    from gateway.fix.unstored.server import MarketDataGateway
    from marketdata.fix.follower import FeedFollower

    nodes = settings.node_addresses(config)  # the follower asks those that the gateway knows
    follower = partial(
        FeedFollower,
        node_ids=nodes,
        lines=settings.lines_of(config, process),
        silent_after_ms=config.marketdata.silent_after_ms,
        max_waiting_trades=config.fix.max_backlog_messages,
    )

    def settings_of(now: Config) -> Any:
        own = settings.market_data_gateway_settings(now, number=process.number)
        return dataclasses.replace(own, nodes=nodes)

    return _reloadable(config, process, partial(MarketDataGateway, follower), settings_of)


def ouch_gateway(config: Config, process: Process) -> Factory:
    """Order entry over OUCH."""
    from gateway.ouch.server import OuchGateway

    settings_of = partial(settings.ouch_gateway_settings, number=process.number)
    return _reloadable(config, process, OuchGateway, settings_of)


def web_gateway(config: Config, process: Process) -> Factory:
    """REST and WebSocket."""
    from gateway.web.server import WebGateway
    from gateway.web.v1.kyc import read_secrets

    try:
        if config.kyc.webhook_secret_file is not None:
            read_secrets(config.kyc.webhook_secret_file)
    except ValueError as error:
        raise ConfigError("kyc.webhook_secret_file", str(error), '"kyc.secret"') from error
    own = settings.web_gateway_settings(config, process.number)
    return partial(WebGateway, own, cluster=_cluster_client(config, process))


def router(config: Config, process: Process) -> Factory:
    """A FIX client at other venues."""
    from exchange.wiring.router_process import router_settings
    from gateway.router.server import RouterServer

    return partial(RouterServer, router_settings(config, process), _cluster_client(config, process))


def operations(config: Config, process: Process) -> Factory:
    """The operations page."""
    from exchange.records.alert_reader import AlertReader
    from exchange.records.store_reader import LEDGER_S, PAGE_S, store_asker
    from gateway.operations.server import OperationsSite

    own = settings.operations_settings(config, process.number)
    tls = settings.client_tls(config, process.name)
    cluster, store = _cluster_client(config, process), store_asker(config, process.name, PAGE_S)
    ledger = store_asker(config, process.name, LEDGER_S)
    alerts = AlertReader(config, process.name).ask_for_page if config.has_surveillance else None
    return partial(
        OperationsSite, own, cluster=cluster, tls=tls, store=store, ledger=ledger, alerts=alerts
    )


def market_data(config: Config, process: Process) -> Factory:
    """Books, trades and the feed's history."""
    from marketdata.server import MarketDataServer

    own, tls = settings.marketdata_settings(config), settings.client_tls(config, process.name)
    return partial(MarketDataServer, own, tls=tls, cluster_id=configured_exchange(config))


def witness(config: Config, process: Process) -> Factory:
    """The witness of two sites."""
    from cluster.sites.witness_server import WitnessServer, WitnessSettings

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
    reread = partial(reread_settings, config, process, read)
    cluster = partial(_cluster_client(config, process), fills_gaps=True)
    return partial(gateway, read(config), cluster=cluster, reread=reread)


def reread_settings(
    started: Config, process: Process, settings_of: Callable[[Config], _Settings]
) -> _Settings:
    """The settings that the file has now for a running gateway. Raises Refused if the file is wrong
    or unsafe."""
    from gateway.control import Refused

    if started.source is None and users_at(started.data_dir / process.name):
        return settings_of(started)  # only the simulated traders can be new
    if started.source is None:
        raise Refused(f"the gateway was started without an {FILE_NAME}: restart it with one")
    try:
        config = dataclasses.replace(load(started.source), only_site=started.only_site)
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
        tls=settings.client_tls(config, process.name),
        cluster_id=exchange_of_gateway(config, process.name),
        on_cluster_id=partial(note_exchange_once, config.data_dir / process.name),
        trace_one_in=config.trace.one_in,
    )


# --- running a service ----------------------------------------------------------------------------


def run_process(config: Config, process: Process, supervised_by: int | None) -> int:
    """Run a process until SIGTERM or SIGINT; returns the exit code. Raises ConfigError if its
    ports, files, cores or certificates are unsafe or unusable."""
    tuning.use_huge_pages(config.tuning, process)
    warnings = check_exposure(config, {process.name})
    expiries_s: dict[str, float] = {}
    if config.tls.authority or settings.listener_tls(config, process.kind):
        from exchange.certificates import certificates_of  # slow to import

        for found in certificates_of(config, process.name):
            expiries_s[found.path.name] = found.not_after.timestamp()
            if found.authority is not None:
                expiries_s[found.authority.path.name] = found.authority.not_after.timestamp()
            if found.days_left < WARN_DAYS:
                warnings.append(f"{found.path} expires in {found.days_left} days")
    process_metrics.describe(build_labels(), expiries_s)
    with loading():
        waits = bool(config.sites.of_nodes and process.client_id)
        only_site = config.sites.here if waits and process.kind is not OPERATIONS else ""
        own = dataclasses.replace(config, only_site=only_site)
        make = resolve_name(process.kind.service)(own, process)
        if waits:
            from exchange.wiring.waiting import AtActiveSite

            check_here(config.sites)
            make = partial(AtActiveSite, config, process, make)
    tuning.use_cores(config.tuning, process)  # after the imports, which any core may do
    if process.kind is NODE:
        warnings += exchange_warnings(config)
    return _run_until_stopped(config, process, make, supervised_by, warnings)


def build_labels() -> dict[str, str]:
    """The labels of exchange_build_info for this program."""
    try:
        version = metadata.version(DISTRIBUTION)
    except metadata.PackageNotFoundError:  # it runs from a folder of source
        version = "unknown"
    compiled = str(native.IS_COMPILED).lower()
    return {"version": version, "rules": str(RULES_VERSION), "compiled": compiled}


def _run_until_stopped(
    config: Config, process: Process, make: Factory, supervised_by: int | None, warnings: list[str]
) -> int:
    """Log, pid file, event loop and exit code of one process. Any exception that arrives here
    stops the process."""
    if supervised_by is not None:
        processes.end_with_parent(supervised_by)
    _ignore_signals()  # until the event loop takes them
    # The usual soft limit of 1,024 open files exists for programs that use select().
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    name, source = process.name, config.source or "defaults"
    log_path = config.data_dir / "log" / f"{name}.log"
    with processes.writing_to(log_path):
        as_json = config.log_format == "json"
        log.set_up(log_path, config.log_level, to_stderr=supervised_by is None, as_json=as_json)
    processes.check_no_unfinished_restore(config)

    def report(level: int, sentence: str) -> None:
        logger.log(level, "%s", sentence)
        if supervised_by is not None:  # else the log is on stderr, too
            log.say(sentence)

    with processes.pid_file(config, name):
        try:
            logger.info("%s starts, pid %d, config %s", name, os.getpid(), source)
            for warning in warnings:
                logger.warning("%s", warning)
            uvloop.run(_serve(config, process, make))
        except (ConfigError, CannotStart, OldProgram) as error:
            report(logging.ERROR, f"{name} cannot run: {error}")
            return EXIT_CONFIG
        except NodeRemoved as error:
            report(logging.WARNING, f"{name} stops: {error}. Its folder is no longer needed")
        except Superseded as error:
            report(logging.ERROR, f"{name} stops: {error}")
            return EXIT_SUPERSEDED
        except JournalError as error:
            report(logging.CRITICAL, f"{name} stops: {error}")
            return EXIT_BUG
        except Exception as error:
            logger.critical("%s stops because of a bug", name, exc_info=True)
            log.say(f"{name} stops: {error}; the trace is in {log_path}")
            return EXIT_BUG
        finally:
            _ignore_signals()
    logger.info("%s has stopped", name)
    return EXIT_OK


def _ignore_signals() -> None:
    """Ignore signals that would end the process by default but are not meant to."""
    for number in (*_REOPEN, signal.SIGUSR2):
        signal.signal(number, signal.SIG_IGN)


async def _serve(config: Config, process: Process, make: Factory) -> None:
    """Run a service until a signal or a failure; recreate it when it returns.

    Raises CannotStart for an unavailable resource, OldProgram, and whatever the service raises.
    """
    loop = asyncio.get_running_loop()
    stop = asyncio.Event()
    for number in _STOP:
        loop.add_signal_handler(number, stop.set)
    for number in _REOPEN:
        loop.add_signal_handler(number, log.reopen)
    async with _under_known_rules(config, process, stop):
        while await _serve_once(config, process, make, stop):
            logger.info("starting again")


@contextlib.asynccontextmanager
async def _under_known_rules(
    config: Config, process: Process, stop: asyncio.Event
) -> AsyncIterator[None]:
    """Raise OldProgram before the block. If a leader answers only later, set `stop`, and raise it
    after the block."""
    if not process.client_id:
        yield
        return

    async def watch() -> None:
        try:
            await check.until_answered()
        except Exception:
            stop.set()
            raise

    check = RulesCheck(config, process)
    await check.ask()
    watching = asyncio.create_task(watch())
    try:
        yield
    finally:
        if not watching.cancel():
            watching.result()


async def _serve_once(config: Config, process: Process, make: Factory, stop: asyncio.Event) -> bool:
    """Run a service once; returns True if it returned by itself."""
    try:
        service = make()
        # The start may wait for other processes, so a signal must interrupt it too.
        if not await _finishes_before(service.start(), stop):
            return False
    except OSError as error:
        hint = " (is another exchange running? base_port in exchange.toml shifts all ports)"
        raise CannotStart(f"{error}{hint if error.errno == errno.EADDRINUSE else ''}") from error
    except ClientRefused as error:
        raise CannotStart(f"the cluster refuses the connection: {error}") from error
    # These objects live as long as the service, so the collector can skip them.
    gc.collect()
    gc.freeze()
    comparison = asyncio.create_task(_log_differences(config, process, service))
    try:
        try:
            mark = processes.started_mark_path(config, process.name)
            write_file(mark, b"%d\n" % os.getpid(), is_synced=False)
        except OSError as error:
            raise CannotStart(str(error)) from error
        return await _finishes_before(service.run(), stop)
    finally:
        logger.info("stopping")
        comparison.cancel()
        await service.close()
        gc.unfreeze()  # so that a recreated service frees the old one


async def _finishes_before(work: Awaitable[None], stop: asyncio.Event) -> bool:
    """Wait for `work`, and cancel it if `stop` is set first. Raises what `work` raised."""
    working, stopping = asyncio.ensure_future(work), asyncio.create_task(stop.wait())
    await asyncio.wait({working, stopping}, return_when=asyncio.FIRST_COMPLETED)
    stopping.cancel()
    if working.done():
        working.result()
        return True
    working.cancel()
    await asyncio.gather(working, return_exceptions=True)
    return False


async def _log_differences(config: Config, process: Process, service: Any) -> None:
    """Log where the file differs from the cluster, once there is something to compare it with."""
    if process.kind not in (NODE, FIX, OUCH):
        return
    held, wait_s = None, _POLL_S
    try:
        while held is None:
            await asyncio.sleep(wait_s)  # a node that has just started may lack the last entries
            wait_s = min(2 * wait_s, _LONGEST_POLL_S)
            if process.kind is NODE:
                held = replicated_configuration(service.state)
            else:
                with contextlib.suppress(Unreachable):
                    tls = settings.client_tls(config, process.name)
                    held = await configuration(settings.node_addresses(config), tls=tls)
        # With thousands of instruments this takes longer than a node may block its loop.
        for sentence in await asyncio.to_thread(differences, config, held):
            logger.warning("%s: %s", DIFFERS, sentence)
    except Exception:  # a node stops on an unhandled error in its loop
        logger.exception("%s cannot be compared with the exchange", FILE_NAME)
