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
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.gateway.control import Refused


def start_ended(partitions: Sequence[Config], timeout_s: float) -> dict[str, int]:
    """Return the new pids by full name when these processes are ready. All start before the first
    wait, because one may need another. Raises RollStopped."""
    started = [
        (config, name, pid)
        for config in partitions
        if supervisor_pid(config) is not None
        for name, pid in _start(config, timeout_s).items()
    ]
    for config, name, pid in started:
        Steps(config, timeout_s).wait_for(name, partial(_check_alive, config.full_name(name), pid))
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


def _check_alive(name: str, pid: int, status: NodeStatus | None) -> str:
    if not Path(f"/proc/{pid}").exists():
        raise RollStopped(f"{name} has ended again: see `exchange logs {name}`")
    return ""
