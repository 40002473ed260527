"""kill leader, transfer, snapshot: maintenance of the cluster."""

from __future__ import annotations

import os
import signal
from typing import TypedDict

import click

from replicated_exchange.cluster.errors import NO_NODE_ANSWERS, are_all_down, no_node_answers
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.commands.nodes import on_nodes
from replicated_exchange.exchange.commands.options import (
    EXIT_NO_QUORUM,
    EXIT_PROBLEM,
    EXIT_UNREACHABLE,
    ExitWith,
    Failed,
    changing_verb,
    check_nodes,
    cli,
    reraised,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.http_client import leader_of, node_statuses
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.machine.processes import embedding_pid, running_pid
from replicated_exchange.exchange.supervision.lifecycle import supervisor_pid
from replicated_exchange.exchange.terminal.output import (
    config_words,
    joined,
    program,
    report,
)

KILL_TIMEOUT_S = 2.0


@changing_verb(cli, "cluster kill-leader", "exchange cluster kill-leader")
def kill_leader(config: Config) -> None:
    """Kill the leader's process, to test a failover.

    It sends SIGKILL to the leader of a local `exchange up`.
    """
    found = system.run(node_statuses(config.node_addresses("node_http")))
    if not found:
        raise ExitWith(EXIT_UNREACHABLE, NO_NODE_ANSWERS)
    if (leader := leader_of(found)) is None:
        raise ExitWith(EXIT_NO_QUORUM, f"there is no leader; nodes that answer: {joined(found)}")
    name = f"node-{leader}"
    if (pid := running_pid(config, name)) is None:
        problem = (
            f"{name} is the leader, but its pid file is not in {config.data_dir / 'run'}, so it "
            "runs on another machine or in a container. Kill it there; for the containers, type "
            f"on their host: docker kill $(docker compose ps -q node{leader})"
        )
        raise ExitWith(EXIT_UNREACHABLE, problem)
    if embedding_pid(config, name) is not None:
        raise Failed(
            f"{name} is the leader, but it is embedded in the program with pid {pid}, which "
            "SIGKILL would end as a whole. Call kill_leader() in that program"
        )
    os.kill(pid, signal.SIGKILL)
    deadline_s = system.monotonic() + KILL_TIMEOUT_S
    while running_pid(config, name) is not None:
        if system.monotonic() > deadline_s:
            hint = "; from inside a container its process cannot be killed" if pid == 1 else ""
            raise Failed(f"{name} (pid {pid}) is still running after SIGKILL{hint}")
        system.sleep(0.005)
    start = "up" if supervisor_pid(config) else f"run node --id {leader}"
    again = f"{program()} {start}{config_words(config)}"
    report({"killed": name, "pid": pid}, f"killed {name} (pid {pid}); start it again with:", again)


@changing_verb(cli, "cluster transfer-leader", "exchange cluster transfer-leader --to 2")
@click.option("--to", type=int, help="The new leader; default: the most up-to-date follower.")
@click.option("--from", "from_id", type=int, help="Do nothing unless this node leads.")
def transfer(config: Config, to: int | None, from_id: int | None) -> None:
    """Hand leadership over without an outage.

    For maintenance of the leader: nothing is lost or refused. Run it with --from before a node is
    stopped, as the Helm chart does.
    """
    check_nodes(config, "--to", to)
    check_nodes(config, "--from", from_id)
    with reraised(ValueError, click.UsageError):
        old, new, seconds = on_nodes(config, admin.transfer, to, only_from=from_id)
    sentence = f"node {new} is the leader; node {old} has handed over ({1000 * seconds:.0f} ms)"
    if old == new:
        sentence = f"node {new} is the leader; node {from_id} has nothing to hand over"
    report({"from": old, "to": new, "ms": round(1000 * seconds, 1)}, sentence)


@changing_verb(cli, "cluster snapshot", "exchange cluster snapshot --node 2")
@click.option("--node", type=int, help="Only this node; default: all, in turn.")
@click.option("--check", is_flag=True, help="First check each state against its journal.")
def snapshot(config: Config, node: int | None, check: bool) -> None:
    """Take a snapshot on all nodes or on one.

    Nodes take snapshots automatically as the journal grows (cluster.snapshot_after_bytes). A
    snapshot before a planned restart shortens the restart. Trading continues meanwhile. With
    --check, a node whose state differs from its journal stops, and the others are skipped.
    """
    check_nodes(config, "--node", node)
    nodes = list(config.node_ids) if node is None else [node]
    errors: list[Exception] = []
    found = system.run(_take_snapshots(config, nodes, check, errors))
    lines = []
    for one in (one for one in found if "problem" not in one):
        size, seconds = one["snapshot_bytes"], one["snapshot_seconds"]
        more = "" if size is None else f", {size:,} bytes, {seconds:.1f} s"
        if check:
            more += f"; its journal gives its state at entry {one['checked_index']}"
        lines.append(f"node {one['node']}: snapshot after log entry {one['snapshot_index']}{more}")
    report(found, *lines)
    if problems := [f"node {one['node']}: {one['problem']}" for one in found if "problem" in one]:
        is_reached = any(one.get("is_reached", True) for one in found)
        if node is None and not is_reached:
            sentence = NO_NODE_ANSWERS if are_all_down(errors) else no_node_answers(problems)
            raise ExitWith(EXIT_UNREACHABLE, sentence)
        raise ExitWith(EXIT_PROBLEM if is_reached else EXIT_UNREACHABLE, "; ".join(problems))


class _SnapshotRow(TypedDict, total=False):
    """The result for one node: its `problem`, or else all keys of its SnapshotFacts."""

    node: int
    problem: str
    is_reached: bool
    checked_index: int
    snapshot_index: int
    snapshot_bytes: int | None
    snapshot_seconds: float | None
    snapshot_problem: str | None
    snapshot_unloadable: bool
    snapshot_running: bool


async def _take_snapshots(
    config: Config, nodes: list[int], check: bool, errors: list[Exception]
) -> list[_SnapshotRow]:
    """Take snapshots one node at a time. A failure is reported under "problem", and stops the
    remaining nodes only if they could fail in the same way. The other failures are added to
    `errors`."""
    found: list[_SnapshotRow] = []
    cluster = Nodes(config)
    addresses, tls = cluster.addresses, cluster.tls
    for place, node in enumerate(nodes):
        try:
            facts: _SnapshotRow = {}
            if check:
                facts["checked_index"] = await admin.check_replay(addresses[node], node, tls=tls)
            taken = await admin.take_snapshot(addresses[node], node, tls=tls)
            facts = {**facts, **taken}
        except admin.CommonCause as error:
            found.append({"node": node, "problem": str(error)})
            text = (
                f"skipped because of node {node}; after the repair run: exchange cluster snapshot"
            )
            return found + [_SnapshotRow(node=other, problem=text) for other in nodes[place + 1 :]]
        except (ValueError, admin.Unreachable) as error:
            errors.append(error)
            facts = {"problem": str(error), "is_reached": isinstance(error, ValueError)}
        found.append({"node": node, **facts})
    return found
