"""What an exchange uses during a load: CPU time by process, and Python instead of its core."""

from __future__ import annotations

import os
from collections.abc import Container, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.exchange.machine.processes import cpu_seconds
from replicated_exchange.harness.bench.rig import per_process
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import LocalExchange, LocalExchangeError
from replicated_exchange.posttrade.consumer_process import has_cores

NODE_CHILDREN: Final = "node-children"
"""The processes that nodes start: for snapshots, hashes and checks, and for their HTTP pages."""
_STATUS_TIMEOUT_S: Final = scaled(20.0)
_PARENT, _ENDED_USER_TICKS, _ENDED_SYSTEM_TICKS = 1, 13, 14
"""Places in /proc/PID/stat, behind the name of the program."""


def cpu_by_process(exchange: LocalExchange) -> dict[str, float]:
    """CPU seconds so far of each process (0 if it is down), and of NODE_CHILDREN."""
    down = {process.name: 0.0 for process in exchange.config.processes()}
    nodes = (exchange.pid(f"node-{node_id}") for node_id in exchange.config.node_ids)
    children_s = cpu_of_children(pid for pid in nodes if pid is not None)
    own_s = down | per_process(exchange, cpu_seconds)
    return own_s | _of_post_trade_helpers(exchange, own_s) | {NODE_CHILDREN: children_s}


def _of_post_trade_helpers(exchange: LocalExchange, names: Container[str]) -> dict[str, float]:
    """Those of the store and of surveillance, on a machine that has the cores for them."""
    if POST_TRADE.name not in names or not has_cores():
        return {}
    parent = exchange.pid(POST_TRADE.name)
    helpers = [] if parent is None else sorted(children_of({parent}))
    used_s = [*map(cpu_seconds, helpers), 0.0, 0.0]
    return {f"{POST_TRADE.name}-helper-{n}": used_s[n - 1] for n in (1, 2)}


def cpu_of_children(pids: Iterable[int]) -> float:
    """CPU seconds of the children of these processes, running or ended."""
    parents = set(pids)
    while True:
        ended_s = _of_ended_children(parents)
        running_s = sum(map(cpu_seconds, children_of(parents)))
        if _of_ended_children(parents) == ended_s:  # else one of them has ended in between
            return ended_s + running_s


def children_of(parents: Container[int]) -> list[int]:
    """The running children of these processes."""
    everybody = (int(name) for name in os.listdir("/proc") if name.isdecimal())
    return [pid for pid in everybody if _stat(pid, _PARENT) in parents]


def _of_ended_children(parents: set[int]) -> float:
    places = (_ENDED_USER_TICKS, _ENDED_SYSTEM_TICKS)
    return sum(_stat(pid, place) for pid in parents for place in places) / os.sysconf("SC_CLK_TCK")


def _stat(pid: int, place: int) -> int:
    with suppress(OSError):  # the process has ended
        return int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[place])
    return 0


def by_role(by_process: Mapping[str, float], leader_id: int) -> dict[str, float]:
    """The same figures under names that do not depend on the result of an election. The followers
    count together, and so do the gateways of one kind."""
    roles: dict[str, float] = {}
    for name, value in by_process.items():
        role = name.rstrip("0123456789").removesuffix("-")
        if role == "node":
            role = "leader" if name == f"node-{leader_id}" else "followers"
        roles[role] = round(roles.get(role, 0) + value, 2)
    return {"leader": roles.pop("leader"), **roles}


class CommandCounts(NamedTuple):
    """The commands that one node has applied, and those of them that left the compiled core. Both
    are 0 for a program that does not count them."""

    node_id: int
    executed: int = 0
    python: int = 0


async def count_commands(exchange: LocalExchange, node_id: int | None = None) -> CommandCounts:
    """The present counts of a node; by default of a follower, which outlives a killed leader.
    Raises LocalExchangeError."""
    if node_id is None:
        leader = await exchange.leader()
        node_id = next(each for each in exchange.config.node_ids if each != leader)
    status = await node_status(exchange, node_id)
    executed = status.get("executed_commands", 0)
    return CommandCounts(node_id, executed, status.get("python_commands", 0))


async def node_status(exchange: LocalExchange, node_id: int) -> NodeStatus:
    """The present status of a node; that of its HTTP page is up to a second old. Raises
    LocalExchangeError."""
    address, tls = node_addresses(exchange.config)[node_id], client_tls(exchange.config)
    try:
        return await admin.status(address, _STATUS_TIMEOUT_S, node_id=node_id, tls=tls)
    except admin.Unreachable as error:
        raise LocalExchangeError(str(error)) from error


async def snapshot_figures(exchange: LocalExchange, cpu_s: Mapping[str, float]) -> dict[str, Any]:
    """What snapshots have cost, from the CPU time of each process during a load. The time errs on
    the high side: it has all NODE_CHILDREN, and each fork counts as the longest one of its node.
    Raises LocalExchangeError."""
    nodes = [await node_status(exchange, node_id) for node_id in exchange.config.node_ids]
    forks_ms = [(node.get("forks", 0), node.get("longest_fork_ms", 0.0)) for node in nodes]
    used_s = cpu_s[NODE_CHILDREN] + sum(count * ms for count, ms in forks_ms) / 1000
    of_exchange_s = sum(used for name, used in cpu_s.items() if name != "clients")
    return {
        "taken": sum(node["snapshots_taken"] for node in nodes),
        "cpu_s": round(used_s, 3),
        "cpu_share": round(used_s / of_exchange_s, 4) if of_exchange_s else None,
        "longest_fork_ms": max(ms for _, ms in forks_ms),
    }


async def python_share(exchange: LocalExchange, since: CommandCounts | None = None) -> float | None:
    """The share of commands that left the compiled core `since` these counts, or since the start of
    a node. None if no command was counted. Raises LocalExchangeError."""
    now = await count_commands(exchange, None if since is None else since.node_id)
    _, executed, python = since or CommandCounts(now.node_id)
    if now.executed <= executed:
        return None
    return round((now.python - python) / (now.executed - executed), 4)
