"""A second `exchange up` lets the first one start the processes that have ended."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.http_client import leader_of
from replicated_exchange.exchange.machine.processes import running_pid
from replicated_exchange.exchange.roll.control import SupervisorLink
from replicated_exchange.exchange.roll.platform import RollStopped
from replicated_exchange.exchange.roll.steps import Steps, statuses_of
from replicated_exchange.exchange.supervision.lifecycle import supervisor_pid
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.gateway.control import Refused

_LASTING_S: Final = 3.0
"""A node that has just started may still report a wait that is about to end."""


class NoElection(Exception):
    """The nodes wait for an operator. The text has their advice."""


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
        _Waiting(config).check(at_once=True)
    for config, name, pid in started:
        check = partial(_check_start, config, name, pid, _Waiting(config))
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


def _why_no_election(config: Config) -> str:
    """The advice of `exchange status` if most voters cannot vote, and they have heard from all
    nodes that run; else ""."""
    try:
        statuses = statuses_of(config)
    except admin.Unreachable, ConfigError:  # or this user has no certificate
        return ""
    voters = {node: each for node, each in statuses.items() if node in config.voter_ids}
    without_vote = sum(not each["may_vote"] for each in voters.values())
    if leader_of(statuses) is not None or 2 * without_vote < len(config.voter_ids):
        return ""
    for node, each in voters.items():
        if each.get("waits_for") and voters.keys() <= {node, *each["peers_connected"]}:
            return config.labelled(each["waits_for"])
    return ""


class _Waiting:
    """Notices that the nodes keep waiting for the same reason."""

    def __init__(self, config: Config) -> None:
        self._config, self._reason, self._since_s = config, "", 0.0

    def check(self, *, at_once: bool = False) -> None:
        """Raises NoElection."""
        reason, now_s = _why_no_election(self._config), system.monotonic()
        if reason != self._reason:
            self._reason, self._since_s = reason, now_s
        if reason and (at_once or now_s - self._since_s >= _LASTING_S):
            raise NoElection(f"the processes run, but there is NO QUORUM: {reason}")


def _check_start(
    config: Config, name: str, pid: int, waiting: _Waiting, status: NodeStatus | None
) -> str:
    if not Path(f"/proc/{pid}").exists():
        name = config.full_name(name)
        raise RollStopped(f"{name} has ended again: see `exchange logs {name}`")
    waiting.check()
    return ""
