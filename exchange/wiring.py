"""Runs a process from its settings: components, logging, signals and exit codes.

Each process imports only its own components.
"""

from __future__ import annotations

import asyncio
import dataclasses
import errno
import fcntl
import functools
import gc
import logging
import os
import resource
import signal
from collections.abc import Callable
from pkgutil import resolve_name
from typing import Any, TypeVar

import uvloop

from cluster.client import ClientRefused, ClusterClient
from cluster.interface import Derivation, EventSink
from cluster.storage.segment import JournalError
from exchange import log
from exchange.certificate_checks import certificates_of
from exchange.comparison import ComparingService, Service, read_from_nodes
from exchange.config.exposure import Unsafe, check_exposure
from exchange.config.file import FILE_NAME, Config, load
from exchange.config.keys import ConfigError
from exchange.config.process_table import NODE, Process
from exchange.config.settings import (
    client_tls,
    drop_copy_settings,
    feed_settings,
    fix_gateway_settings,
    marketdata_settings,
    node_settings,
    operations_settings,
    ouch_gateway_settings,
    trading_days,
    web_gateway_settings,
)
from exchange.config.warnings import exchange_warnings
from exchange.exchange_ids import configured_exchange, exchange_of_gateway, note_exchange_once
from exchange.processes import (
    end_with_parent,
    pid_path,
    started_mark_path,
    unfinished_restore,
    unwritable,
    write_started_mark,
)
from exchange.stored_feed import check_feed_session
from gateway.control import Refused
from oms.state.replicated_configuration import ReplicatedConfiguration, replicated_configuration

EXIT_OK = 0
EXIT_CONFIG = 2
EXIT_BUG = 70

WARN_DAYS = 30
"""A certificate that expires sooner is logged as a warning."""

_STOP = (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT)
_REOPEN = (signal.SIGHUP, signal.SIGUSR1)
"""Signals of log rotation tools. Without a handler they would end the process."""

_Settings = TypeVar("_Settings")

logger = logging.getLogger(__name__)


class CannotStart(Exception):
    """A resource is unavailable: a port, a folder or a multicast group."""


def run_process(config: Config, process: Process, supervised_by: int | None) -> int:
    """Run a process until SIGTERM or SIGINT; returns the exit code."""
    remarks = _check_access(config, process.name)
    make: Callable[[], Service] = resolve_name(process.kind.service)(config, process)
    if process.kind is NODE:
        remarks += exchange_warnings(config)
    return _run_until_stopped(config, process.name, make, supervised_by, remarks)


def node(config: Config, process: Process) -> Callable[[], Service]:
    """Raft, matching and the feed."""
    from cluster.node import Node
    from exchange.service import ExchangeService
    from marketdata.publisher import SINK_NAME, ItchPublisher

    settings = node_settings(config, process.number)
    check_feed_session(config, process.number)
    days = trading_days(config)
    upkeep = None if days is None else days.due_commands

    def make() -> Service:
        feed = ItchPublisher(feed_settings(config, process.number))
        sinks: dict[str, EventSink] = {SINK_NAME: feed}
        node = Node(settings, ExchangeService, sinks, "exchange.wiring:derivations", upkeep)

        async def read() -> ReplicatedConfiguration | None:
            return replicated_configuration(node.state)

        return ComparingService(node, config, read)

    return make


def derivations() -> dict[str, Derivation]:
    """New derivations whose state a snapshot holds for each sink of a node, by the sink's name."""
    from marketdata.feed import ItchFeed
    from marketdata.publisher import SINK_NAME

    return {SINK_NAME: ItchFeed()}


def fix_gateway(config: Config, process: Process) -> Callable[[], Service]:
    """Order entry over FIX."""
    from gateway.fix.server import FixGateway

    settings = functools.partial(fix_gateway_settings, number=process.number)
    reread = functools.partial(reread_settings, config, process, settings)
    gateway = functools.partial(FixGateway, settings(config), reread=reread)
    return _comparing(config, process, gateway)


def drop_copy_gateway(config: Config, process: Process) -> Callable[[], Service]:
    """Copies of reports over FIX."""
    from gateway.fix.server import DropCopyGateway

    return functools.partial(
        DropCopyGateway,
        drop_copy_settings(config),
        cluster=_cluster_client(config, process),
        reread=functools.partial(reread_settings, config, process, drop_copy_settings),
    )


def ouch_gateway(config: Config, process: Process) -> Callable[[], Service]:
    """Order entry over OUCH."""
    from gateway.ouch.server import OuchGateway

    settings = functools.partial(ouch_gateway_settings, number=process.number)
    reread = functools.partial(reread_settings, config, process, settings)
    gateway = functools.partial(OuchGateway, settings(config), reread=reread)
    return _comparing(config, process, gateway)


def web_gateway(config: Config, process: Process) -> Callable[[], Service]:
    """REST and WebSocket."""
    from gateway.web.server import WebGateway

    settings = web_gateway_settings(config, process.number)
    return functools.partial(WebGateway, settings, cluster=_cluster_client(config, process))


def operations(config: Config, process: Process) -> Callable[[], Service]:
    """The operations page."""
    from gateway.operations.server import OperationsSite

    return functools.partial(
        OperationsSite,
        operations_settings(config, process.number),
        cluster=_cluster_client(config, process),
        tls=client_tls(config, process.name),
    )


def market_data(config: Config, process: Process) -> Callable[[], Service]:
    """Books, trades and the feed's history."""
    from marketdata.server import MarketDataServer

    return functools.partial(
        MarketDataServer,
        marketdata_settings(config),
        tls=client_tls(config, process.name),
        cluster_id=configured_exchange(config),
    )


def reread_settings(
    started: Config, process: Process, settings_of: Callable[[Config], _Settings]
) -> _Settings:
    """The settings that the file has now for a running gateway. Raises Refused if the file is wrong
    or unsafe."""
    if started.source is None:
        raise Refused(f"the gateway was started without an {FILE_NAME}: restart it with one")
    try:
        config = load(started.source)
        settings = settings_of(config)
        check_exposure(config, {process.name})
        # The new clients meet the ports and certificates with which the process was started.
        clients = {process.kind.clients: getattr(config, process.kind.clients)}
        check_exposure(dataclasses.replace(started, **clients), {process.name})
    except Unsafe as error:
        raise Refused(f"the file is unsafe: {'; '.join(error.sentences[1:-1])}") from error
    except ConfigError as error:
        raise Refused(str(error)) from error
    return settings


def _comparing(
    config: Config, process: Process, gateway: Callable[..., Service]
) -> Callable[[], Service]:
    """A gateway that logs where its file differs from the cluster."""
    client = _cluster_client(config, process)
    read = read_from_nodes(config, process.name)
    return lambda: ComparingService(gateway(cluster=client), config, read)


def _cluster_client(config: Config, process: Process) -> Callable[..., ClusterClient]:
    """The cluster client of a gateway, with its certificate and its exchange id."""
    return functools.partial(
        ClusterClient,
        tls=client_tls(config, process.name),
        cluster_id=exchange_of_gateway(config, process.name),
        on_cluster_id=functools.partial(note_exchange_once, config.data_dir / process.name),
    )


def _check_access(config: Config, process: str) -> list[str]:
    """Warnings about the ports, files and certificates of a process. Raises ConfigError if they are
    unsafe or unusable."""
    return [
        *check_exposure(config, {process}),
        *(
            f"{found.path} expires in {found.days_left} days"
            for found in certificates_of(config, process)
            if found.days_left < WARN_DAYS
        ),
    ]


async def _serve(make: Callable[[], Service], started: Callable[[], None]) -> None:
    """Run a service until a signal or a failure; recreate it when it returns.

    Raises CannotStart for an unavailable resource, and whatever the service raises later.
    """
    loop = asyncio.get_running_loop()
    stop = asyncio.Event()
    for number in _STOP:
        loop.add_signal_handler(number, stop.set)
    for number in _REOPEN:
        loop.add_signal_handler(number, _reopen_log)
    stopping = asyncio.ensure_future(stop.wait())
    try:
        while await _serve_once(make(), stopping, started):
            logger.info("starting again")
    finally:
        stopping.cancel()


async def _serve_once(
    service: Service, stopping: asyncio.Future[Any], started: Callable[[], None]
) -> bool:
    """Run a service once; returns True if it returned by itself."""
    # The start may wait for other processes, so a signal must interrupt it too.
    try:
        if not await _finished_first(asyncio.ensure_future(service.start()), stopping):
            return False
    except OSError as error:
        hint = ""
        if error.errno == errno.EADDRINUSE:
            hint = "(is another exchange running? base_port in exchange.toml shifts all ports)"
        raise CannotStart(f"{error}{hint}") from error
    except ClientRefused as error:
        raise CannotStart(f"the cluster refuses the connection: {error}") from error
    # These objects live as long as the service, so the collector can skip them.
    gc.collect()
    gc.freeze()
    try:
        try:
            started()
        except OSError as error:
            raise CannotStart(str(error)) from error
        return await _finished_first(asyncio.ensure_future(service.run()), stopping)
    finally:
        logger.info("stopping")
        await service.close()
        gc.unfreeze()  # so that a recreated service frees the old one


async def _finished_first(work: asyncio.Future[None], stopping: asyncio.Future[Any]) -> bool:
    """Wait for either; cancel `work` when it was `stopping`. Raises what `work` raised."""
    await asyncio.wait({work, stopping}, return_when=asyncio.FIRST_COMPLETED)
    if work.done():
        work.result()
        return True
    work.cancel()
    await asyncio.gather(work, return_exceptions=True)
    return False


def _ignore_signals() -> None:
    """Ignore signals that would end the process by default but are not meant to."""
    for number in (*_REOPEN, signal.SIGUSR2):
        signal.signal(number, signal.SIG_IGN)


def _reopen_log() -> None:
    """Reopen the log after an external rotation."""
    log.reopen()
    logger.info("log file reopened")


def _allow_many_files() -> None:
    """Raise the limit on open files to the system's maximum. The usual soft limit of 1,024 exists
    for programs that use select()."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


def _run_until_stopped(
    config: Config,
    name: str,
    make: Callable[[], Service],
    supervised_by: int | None,
    remarks: list[str],
) -> int:
    """Log, pid file, event loop and exit code of one process.

    Any exception that arrives here stops the process. The only other catch-all is in cli.py.
    """
    if supervised_by is not None:
        end_with_parent(supervised_by)
    _ignore_signals()  # until the event loop takes them
    _allow_many_files()
    _set_up_logging(config, name, to_stderr=supervised_by is None)
    _check_no_unfinished_restore(config)
    pid_file = _lock_pid_file(config, name)
    try:
        logger.info("%s starts, pid %d, config %s", name, os.getpid(), config.source or "defaults")
        for remark in remarks:
            logger.warning("%s", remark)
        uvloop.run(_serve(make, lambda: write_started_mark(config, name)))
    except (ConfigError, CannotStart) as error:
        logger.error("%s cannot run: %s", name, error)
        if supervised_by is not None:  # else the log is on stderr, too
            log.say(f"{name} cannot run: {error}")
        return EXIT_CONFIG
    except JournalError as error:
        logger.critical("%s stops: %s", name, error)
        if supervised_by is not None:
            log.say(f"{name} stops: {error}")
        return EXIT_BUG
    except Exception as error:
        logger.critical("%s stops because of a bug", name, exc_info=True)
        log.say(f"{name} stops: {error}; the trace is in {config.data_dir}/log/{name}.log")
        return EXIT_BUG
    finally:
        _ignore_signals()
        started_mark_path(config, name).unlink(missing_ok=True)
        pid_path(config, name).unlink(missing_ok=True)
        os.close(pid_file)
    logger.info("%s has stopped", name)
    return EXIT_OK


def _check_no_unfinished_restore(config: Config) -> None:
    """Raise ConfigError if an interrupted restore may have left folders missing."""
    path = unfinished_restore(config)
    if path.exists():
        problem = (
            f"{path} was left by an interrupted restore. Move it away, together with all node-* "
            f"and gateway-* in {config.data_dir}, and restore again"
        )
        raise ConfigError("data_dir", problem, "exchange restore my-backup")


def _lock_pid_file(config: Config, name: str) -> int:
    """Write DATA/run/NAME.pid and lock it for the life of the process; returns its descriptor.

    Raises ConfigError when another process of that name works on the same data folder.
    """
    path = pid_path(config, name)
    while True:
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
        except OSError as error:
            raise unwritable(path, error) from error
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            pid = os.read(descriptor, 20).decode().strip()
            os.close(descriptor)
            problem = f"{name} already runs on {config.data_dir} as pid {pid}"
            example = "exchange init other-folder --base-port 10000"
            raise ConfigError("data_dir", problem, example) from error
        # The previous process removes its file at exit; a lock on a removed file excludes nobody.
        if path.exists() and path.stat().st_ino == os.fstat(descriptor).st_ino:
            break
        os.close(descriptor)
    try:
        os.ftruncate(descriptor, 0)
        os.write(descriptor, b"%d\n" % os.getpid())
    except OSError as error:
        os.close(descriptor)
        raise unwritable(path, error) from error
    return descriptor


def _set_up_logging(config: Config, name: str, *, to_stderr: bool) -> None:
    """Log to DATA/log/NAME.log and, if the process is not supervised, to stderr."""
    path = config.data_dir / "log" / f"{name}.log"
    try:
        log.set_up(path, config.log_level, to_stderr=to_stderr)
    except OSError as error:
        raise unwritable(path, error) from error
