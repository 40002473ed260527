"""`exchange up --detach`: starts `exchange up` in the background, and follows its log."""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.cluster.server.readiness import SERVES, Readiness
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.config.settings import has_https
from replicated_exchange.exchange.connections.http_client import readiness
from replicated_exchange.exchange.data_files import SPARE_RECORDS
from replicated_exchange.exchange.machine.log_reader import LogReader
from replicated_exchange.exchange.machine.processes import writing_to
from replicated_exchange.exchange.status.traders_status import NAME as TRADERS
from replicated_exchange.exchange.supervision.announcements import Event, ending
from replicated_exchange.exchange.supervision.lifecycle import lock_owner
from replicated_exchange.exchange.supervision.obstacles import (
    Lasting,
    NoElection,
    why_no_first_election,
    why_no_records,
)
from replicated_exchange.exchange.terminal.output import say

LOG_NAME: Final = "up"
_LOG_BYTES: Final = 1 << 20
"""A longer log is rotated at the next start."""
_POLL_S: Final = 0.05
_ASK_S: Final = 0.5
_PROGRESS_S: Final = 10.0
_EXIT_UNREACHABLE: Final = 3


class StartFailed(Exception):
    """The exchange did not start, and none of its processes is left."""

    def __init__(self, sentence: str, code: int) -> None:
        super().__init__(sentence)
        self.code = code if code > 0 else _EXIT_UNREACHABLE


def start(
    config: Config, partitions: Sequence[Config], options: Sequence[str], timeout_s: float
) -> Event:
    """Return the event "ready" when all processes are ready or wait for the confirmation of a
    restore, or the event "standby". If a post-trade process waits for an operator, "ready" has the
    advice in "needs_operator". Raises StartFailed. After NoElection and TimeoutError the start
    continues in the background."""
    path = config.data_dir / "log" / f"{LOG_NAME}.log"
    file = [] if config.source is None else ["--config", str(config.source)]
    with writing_to(path):
        if path.exists() and path.stat().st_size > _LOG_BYTES:
            path.replace(f"{path}.1")
        output = path.open("ab")
    with output, contextlib.closing(LogReader(path)) as log:
        child = subprocess.Popen(
            [*run_module("replicated_exchange"), "up", *file, *options, "--in-background"],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,  # it outlives the terminal
        )
        try:
            return _until_ready(config, partitions, child, log, timeout_s)
        except StartFailed, KeyboardInterrupt:
            child.terminate()
            child.wait()
            list(_events(log))  # the last messages may name the cause
            raise


def _until_ready(
    config: Config,
    partitions: Sequence[Config],
    child: subprocess.Popen[bytes],
    log: LogReader,
    timeout_s: float,
) -> Event:
    ready: Event = {}
    elections = [Lasting(partial(why_no_first_election, each)) for each in partitions]
    records = {
        each.full_name(process.name): Lasting(partial(why_no_records, each, process.name))
        for each in partitions
        for process in each.processes(POST_TRADE)
    }
    started_s = told_s = asked_s = system.monotonic()
    while (code := child.poll()) is None:
        # Of two simultaneous starts, one loses. It must not report the other's events.
        for event in _events(log) if lock_owner(config) == child.pid else ():
            if event["event"] == "standby":
                return event
            if event["event"] == "ready":
                ready = event
            elif event["event"] == "process_ready":
                ready["not_ready"].remove(event["process"])
                ready["seconds"] = event["seconds"]
            elif event["event"] == "exited" and ready:  # before that, the child ends by itself
                raise StartFailed(f"{event['process']} {ending(event['code'])}", event["code"])
        if ready and not ready["not_ready"]:
            return ready
        if system.monotonic() - asked_s > _ASK_S:
            if not ready:
                for advice in filter(None, (each.advice() for each in elections)):
                    raise NoElection(advice)
            elif stuck := _only_records_lack(config, ready, records):
                return ready | {"needs_operator": stuck}
            elif _only_confirmation_lacks(config, ready):
                return ready | {"unconfirmed": True}
            asked_s = system.monotonic()
        if system.monotonic() - started_s > timeout_s:
            raise TimeoutError
        if ready and system.monotonic() - told_s > _PROGRESS_S:
            told_s = system.monotonic()
            for name in ready["not_ready"]:
                reason = _readiness_of(config, name).reason
                say(f"waiting for {name}: {reason or 'it is almost ready'}")
        system.sleep(_POLL_S)
    raise StartFailed(f"`exchange up` {ending(code)}", code)


def _events(log: LogReader) -> Iterator[Event]:
    """The new events in the log. Its other lines are messages, which go to stderr."""
    for line in log.lines():
        try:
            event = json.loads(line)
            del event["time"]
        except ValueError, TypeError, KeyError:
            say(line)
        else:
            yield event


def _only_records_lack(config: Config, ready: Event, records: Mapping[str, Lasting]) -> list[str]:
    """The advice for post-trade processes, once no process of another kind is worth a wait."""
    late = ready["not_ready"]
    advice = [*filter(None, (records[name].advice() for name in late if name in records))]
    others = ready | {"not_ready": [name for name in late if name not in records]}
    return advice if advice and _only_confirmation_lacks(config, others) else []


def _only_confirmation_lacks(config: Config, ready: Event) -> bool:
    """The operator confirms after this command, so it must not wait for that. A post-trade spare
    and the simulated traders may wait for it without saying so."""

    def waits(name: str) -> bool:
        answer = _readiness_of(config, name)
        is_spare = name.endswith(SPARE_RECORDS) and answer.is_spare
        is_held = "unconfirmed" in ready and (is_spare or name == TRADERS)
        return is_held or answer.needs_confirmation

    return all(map(waits, ready["not_ready"]))


def _readiness_of(config: Config, full_name: str) -> Readiness:
    for partition in config.all_partitions():
        for each in partition.processes():
            if partition.full_name(each.name) == full_name:
                return system.run(readiness(each.http, has_https=has_https(partition, each)))
    return SERVES
