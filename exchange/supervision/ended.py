"""A second `exchange up` lets the first one start the processes that have ended."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from functools import partial
from pathlib import Path

from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.machine.processes import running_pid
from replicated_exchange.exchange.roll.control import SupervisorLink
from replicated_exchange.exchange.roll.platform import RollStopped
from replicated_exchange.exchange.roll.steps import Steps
from replicated_exchange.exchange.supervision.lifecycle import supervisor_pid
from replicated_exchange.exchange.supervision.obstacles import (
    Lasting,
    NoElection,
    why_no_election,
    why_no_records,
)
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.gateway.control import Refused


def start_ended(partitions: Sequence[Config], timeout_s: float) -> dict[str, int]:
    """Return the new pids by full name when these processes are ready. All start before the first
    wait, because one may need another. Raises RollStopped, and NoElection if only an operator can
    give the nodes a leader."""
    started = [
        (config, name, pid)
        for config in partitions
        if supervisor_pid(config) is not None
        for name, pid in _start(config, timeout_s).items()
    ]
    for config in (each for each in partitions if not started and supervisor_pid(each)):
        if advice := why_no_election(config):
            raise NoElection(advice)
    for config, name, pid in started:
        election = Lasting(partial(why_no_election, config))
        records = Lasting(partial(why_no_records, config, name))
        check = partial(_check_start, config, name, pid, election, records)
        Steps(config, timeout_s).wait_for(name, check)
    return {config.full_name(name): pid for config, name, pid in started}


def _start(config: Config, timeout_s: float) -> dict[str, int]:
    processes = config.local_processes() if config.sites.of_nodes else config.processes()
    names = [each.name for each in processes if running_pid(config, each.name) is None]
    pids: dict[str, int] = {}
    if not names:
        return pids
    try:
        with closing(SupervisorLink(config.data_dir, timeout_s)) as link:
            for name in names:
                try:
                    pids[name] = link.restart(name, "")
                except Refused as refusal:
                    say(f"{config.full_name(name)} is not started: {refusal}")
    except (Refused, OSError) as error:
        say(f"the running `exchange up` takes no request: {error}")
    return pids


def _check_start(
    config: Config, name: str, pid: int, election: Lasting, records: Lasting, _: NodeStatus | None
) -> str:
    if not Path(f"/proc/{pid}").exists():
        name = config.full_name(name)
        raise RollStopped(f"{name} has ended again: see `exchange logs {name}`")
    if advice := election.advice():
        raise NoElection(advice)
    if advice := records.advice():
        raise RollStopped(advice)
    return ""
