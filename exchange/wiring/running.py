"""Runs the service of a process: its log, signals and exit codes."""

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
import sys
from collections.abc import AsyncIterator, Awaitable
from functools import partial
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

import uvloop

from replicated_exchange import native
from replicated_exchange.cluster.client import ClientRefused
from replicated_exchange.cluster.errors import EntryFailed, NodeRemoved, Superseded
from replicated_exchange.cluster.machine import priority, system, versions
from replicated_exchange.cluster.machine.folders import working_in
from replicated_exchange.cluster.machine.garbage import CONSUMERS_YOUNG_OBJECTS, keep_buffers
from replicated_exchange.cluster.monitoring import process_metrics
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.cluster.storage.segment import JournalError
from replicated_exchange.cluster.tools.admin import Unreachable
from replicated_exchange.exchange import VERSION
from replicated_exchange.exchange.checks.active_rules import OldProgram, RulesCheck
from replicated_exchange.exchange.checks.machine_clock import guarding_process
from replicated_exchange.exchange.config import settings
from replicated_exchange.exchange.config.differences import DIFFERS, differences, zone_warning
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.exposure import check_exposure, exposure_notes
from replicated_exchange.exchange.config.file import FILE_NAME, Config
from replicated_exchange.exchange.config.partitions import check_none_removed
from replicated_exchange.exchange.config.process_table import (
    DROP_COPY,
    FIX,
    MARKET_DATA,
    NODE,
    OPERATIONS,
    OUCH,
    POST_TRADE,
    WEB,
    WITNESS,
    Process,
)
from replicated_exchange.exchange.config.sites import check_here
from replicated_exchange.exchange.config.warnings import exchange_warnings
from replicated_exchange.exchange.connections.node_queries import configuration
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.folders.data_at_rest import check_start
from replicated_exchange.exchange.machine import log, processes, tuning
from replicated_exchange.exchange.machine.loading import loading
from replicated_exchange.exchange.machine.volumes import note_settings
from replicated_exchange.exchange.status.failed_nodes import noting_failure
from replicated_exchange.exchange.terminal.partition_remedies import with_partition
from replicated_exchange.exchange.wiring.races import first_of
from replicated_exchange.exchange.wiring.services import Factory
from replicated_exchange.oms.state.replicated_configuration import named_accounts, outline
from replicated_exchange.oms.version import RULES_VERSION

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


_THREAD_SWITCH_S = 0.001
"""A part of the post-trade process waits this long for the GIL after each call of its database,
while another part computes. Python's 5 ms would let one busy part hold up all others."""
_YOUNG_OBJECTS_OF_WEB = 20_000
"""A threshold of the collector for a thousand waiting requests. More would lengthen its pauses."""

logger = system.logger(__name__)


class CannotStart(Exception):
    """A resource is unavailable: a port, a folder, a multicast group or a library."""


def run_process(config: Config, process: Process, supervised_by: int | None) -> int:
    """Run a process until SIGTERM or SIGINT; returns the exit code. Raises ConfigError if its
    ports, files, cores or certificates are unsafe or unusable."""
    tuning.use_huge_pages(config.tuning, process)
    warnings = check_exposure(config, {process.name})
    check_start(config, [process])
    processes.check_not_nested(config)
    expiries_s: dict[str, float] = {}
    if config.tls.authority or settings.listener_tls(config, process.kind):
        from replicated_exchange.exchange.folders.certificates import (
            certificates_of,  # slow to import
        )

        for found in certificates_of(config, process.name):
            expiries_s[found.path.name] = found.not_after.timestamp()
            if found.authority is not None:
                expiries_s[found.authority.path.name] = found.authority.not_after.timestamp()
            if found.days_left < WARN_DAYS:
                warnings.append(f"{found.path} expires in {found.days_left} days")
    process_metrics.describe(build_labels(), expiries_s)
    with loading():
        make = factory_of(config, process)
    tuning.use_cores(config.tuning, process)  # after the imports, which any core may do
    if process.kind is NODE:
        warnings += exchange_warnings(config)
    return _run_until_stopped(config, process, make, supervised_by, warnings)


def factory_of(config: Config, process: Process) -> Factory:
    """Load the service that the process table names. Raises ConfigError."""
    if process.kind is POST_TRADE:
        config = dataclasses.replace(config, of_spare=process.is_spare)
    waits = bool(config.sites.of_nodes and process.client_id)
    only_site = config.sites.here if waits and process.kind is not OPERATIONS else ""

    def factory_for(now: Config) -> Factory:
        own = dataclasses.replace(now, only_site=only_site)
        factory: Factory = resolve_name(process.kind.service)(own, process)
        return factory

    make = factory_for(config)
    if not waits:
        return make
    from replicated_exchange.exchange.wiring.failover.waiting import AtActiveSite

    check_here(config.sites)
    return partial(
        AtActiveSite, config, process, lambda now: (make if now is config else factory_for(now))()
    )


def build_labels() -> dict[str, str]:
    """The labels of exchange_build_info for this program."""
    compiled = str(native.IS_COMPILED).lower()
    return {"version": VERSION, "rules": str(RULES_VERSION), "compiled": compiled}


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
    if process.kind is POST_TRADE:
        priority.give_way()  # its session or container keeps one full share for all its threads
    name, source = process.name, config.source or "defaults"
    log_path = config.data_dir / "log" / f"{name}.log"
    with processes.writing_to(log_path):
        as_json = config.log_format == "json"
        log.set_up(log_path, config.log_level, to_stderr=supervised_by is None, as_json=as_json)
    completed = partial(with_partition, config.partition)
    if config.partitions:
        log.rewrite_messages(completed)
    processes.check_no_unfinished_restore(config)
    chosen = exposure_notes(config, {name})

    with processes.pid_file(config, name), working_in(config.data_dir):
        if supervised_by is None and (notes := os.environ.get("EXCHANGE_HEALTH_NOTES")):
            from replicated_exchange.exchange.healthcheck import (  # see deploy/entrypoint
                url_of,
                write_notes,
            )

            write_notes(Path(notes), config.data_dir / "run", [url_of(config, process)])
            note_settings(config, name)
        try:
            logger.info("%s starts, pid %d, config %s", name, os.getpid(), source)
            for warning in warnings:
                logger.log(logging.INFO if warning in chosen else logging.WARNING, "%s", warning)
            uvloop.run(serve(config, process, make))
        except Exception as error:
            code, sentence = log_ending(name, error, log_path)
            # Without a supervisor the log is on stderr, too, but it does not name its file.
            if supervised_by is not None or str(log_path) in sentence:
                log.say(completed(sentence) if config.partitions else sentence)
            if code != EXIT_OK:
                return code
        finally:
            _ignore_signals()
    logger.info("%s has stopped", name)
    return EXIT_OK


def log_ending(name: str, error: Exception, log_path: Path) -> tuple[int, str]:
    """Log the error that has ended a service. Returns the exit code, and a sentence for stderr."""
    sentence = f"{name} stops: {error}"
    if isinstance(error, ConfigError | CannotStart | OldProgram):
        code, level, sentence = EXIT_CONFIG, logging.ERROR, f"{name} cannot run: {error}"
    elif isinstance(error, NodeRemoved):
        code, level = EXIT_OK, logging.WARNING
        sentence += ". Its folder is no longer needed"
    elif isinstance(error, Superseded):
        code, level = EXIT_SUPERSEDED, logging.ERROR
    elif isinstance(error, JournalError | EntryFailed):
        code, level = EXIT_BUG, logging.CRITICAL
    else:
        logger.critical("%s stops because of a bug", name, exc_info=error)
        return EXIT_BUG, f"{sentence}; the trace is in {log_path}"
    logger.log(level, "%s", sentence)
    return code, sentence


def _ignore_signals() -> None:
    """Ignore signals that would end the process by default but are not meant to."""
    for number in (*_REOPEN, signal.SIGUSR2):
        signal.signal(number, signal.SIG_IGN)


async def serve(config: Config, process: Process, make: Factory) -> None:
    """Run a service until a signal or a failure; recreate it when it returns.

    Raises CannotStart for an unavailable resource, OldProgram, and whatever the service raises.
    """
    if process.kind.uses_sqlite and (refusal := versions.old_sqlite()):
        raise CannotStart(refusal)
    loop = asyncio.get_running_loop()
    stop = asyncio.Event()
    for number in _STOP:
        loop.add_signal_handler(number, stop.set)
    for number in _REOPEN:
        loop.add_signal_handler(number, log.reopen)
    with contextlib.ExitStack() as stack:
        if process.kind is not WITNESS:  # its leases are durations
            stack.enter_context(guarding_process(config, process.name))
        if process.kind is NODE:
            stack.enter_context(noting_failure(config, process.number))
        async with _under_known_rules(config, process, stop):
            if process.is_optional:
                from replicated_exchange.exchange.wiring import outdated_journals

                await outdated_journals.remove_outdated_journals(config, process)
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
    if process.kind in (NODE, FIX, DROP_COPY, MARKET_DATA, POST_TRADE) and system.owns_process():
        keep_buffers()
    try:
        service: Any = make()
        # The start may wait for other processes, so a signal must interrupt it too.
        if not await _finishes_before(service.start(), stop):
            return False
    except OSError as error:
        hint = " (is another exchange running? base_port in exchange.toml shifts all ports)"
        raise CannotStart(f"{error}{hint if error.errno == errno.EADDRINUSE else ''}") from error
    except ClientRefused as error:
        raise CannotStart(f"the cluster refuses the connection: {error}") from error
    if system.owns_process():
        # These objects live as long as the service, so the collector can skip them.
        gc.collect()
        gc.freeze()
        if process.kind is POST_TRADE:
            sys.setswitchinterval(_THREAD_SWITCH_S)
            gc.set_threshold(CONSUMERS_YOUNG_OBJECTS)
        elif process.kind is WEB:
            gc.set_threshold(_YOUNG_OBJECTS_OF_WEB)
    comparison = asyncio.create_task(_log_differences(config, process, service))
    try:
        if process.kind is NODE:
            check_none_removed(config, len(service.state.partitions.peers))
        try:
            mark = processes.started_mark_path(config, process.name)
            write_file(mark, b"%d\n" % os.getpid(), is_synced=False)
        except OSError as error:
            raise CannotStart(str(error)) from error
        has_archive = process.kind is POST_TRADE and config.archive.is_configured
        if has_archive and system.owns_process():
            return await _run_until_flushed(config, process, service, stop)
        return await _finishes_before(service.run(), stop)
    finally:
        logger.info("stopping")
        comparison.cancel()
        await service.close()
        if system.owns_process():
            gc.unfreeze()  # so that a recreated service frees the old one


async def _run_until_flushed(
    config: Config, process: Process, service: Any, stop: asyncio.Event
) -> bool:
    """The service continues after the signal until the archive has all events."""
    from replicated_exchange.exchange.records.archive_flush import flush_briefly

    async def flush() -> None:
        await stop.wait()
        if cause := await flush_briefly(config, process):
            logger.warning("the archive was not flushed before the stop: %s", cause)

    await first_of(service.run(), flush())
    return not stop.is_set()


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


async def _differences(config: Config, process: Process, service: Any) -> list[str]:
    held, wait_s, accounts = None, _POLL_S, config.by_name("accounts")
    while held is None:
        await asyncio.tasks.sleep(wait_s)  # a node that has just started may lack the last entries
        wait_s = min(2 * wait_s, _LONGEST_POLL_S)
        if process.kind is NODE:
            held = outline(service.state)
            held = held and held._replace(accounts=named_accounts(service.state, *accounts))
        else:
            with contextlib.suppress(Unreachable):
                held = await Nodes(config, process).call(configuration, accounts)
    # With thousands of instruments this takes longer than a node may block its loop.
    return await asyncio.to_thread(differences, config, held)


async def _log_differences(config: Config, process: Process, service: Any) -> None:
    """Log where the file differs from the cluster, once there is something to compare it with."""
    if process.kind not in (NODE, FIX, OUCH):
        return
    try:
        # A new exchange with many instruments takes its configuration in several log entries.
        before, sentences = list[str](), await _differences(config, process, service)
        while sentences and sentences != before:
            before, sentences = sentences, await _differences(config, process, service)
        for sentence in sentences:
            logger.warning("%s: %s", DIFFERS, sentence)
        if process.kind is NODE and (sentence := zone_warning(config, service.state.dates.zone)):
            logger.warning("%s", sentence)
    except Exception:  # a node stops on an unhandled error in its loop
        logger.exception("%s cannot be compared with the exchange", FILE_NAME)
