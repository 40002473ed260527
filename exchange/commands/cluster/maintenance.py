"""kill leader, transfer, snapshot, rescue: maintenance of the cluster."""

from __future__ import annotations

import os
import shutil
import signal
import tempfile
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, TypedDict

import click

from replicated_exchange.cluster.errors import NO_NODE_ANSWERS, are_all_down, no_node_answers
from replicated_exchange.cluster.gaps import SHARD_NUMBERS, distance
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.backups.destinations import announce_takeover
from replicated_exchange.exchange.backups.undone import undone_facts, undone_warning
from replicated_exchange.exchange.commands.nodes import on_nodes
from replicated_exchange.exchange.commands.options import (
    EXIT_NO_QUORUM,
    EXIT_PROBLEM,
    EXIT_UNREACHABLE,
    FOLDER,
    PATH,
    ExitWith,
    Failed,
    changing_verb,
    check_nodes,
    cli,
    config_verb,
    confirm,
    reraised,
    yes_option,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import FIX
from replicated_exchange.exchange.connections.http_client import leader_of, node_statuses
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.folders.data_at_rest import check_encrypted, check_start
from replicated_exchange.exchange.machine.processes import embedding_pid, running_pid
from replicated_exchange.exchange.supervision.lifecycle import supervisor_pid
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import (
    config_words,
    joined,
    program,
    report,
    wants_json,
)

if TYPE_CHECKING:
    from replicated_exchange.cluster.tools.rescue import Survivor

_UNDONE = "the survivor's last entry", "Quorum lost permanently"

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


@config_verb(cli, "recovery rescue", "exchange recovery rescue data/node-1 --as 2")
@click.argument("folder", metavar="DIR", type=FOLDER)
@click.option("--as", "node_id", type=int, required=True, help="The node that the copy becomes.")
@click.option("--to", type=PATH, help="Folder to create.  [default: node-N in the data folder]")
@click.option("--force", is_flag=True, help="Rescue even if another node or site has later events.")
@yes_option
def rescue(
    config: Config, folder: Path, node_id: int, to: Path | None, force: bool, yes: bool
) -> None:
    """Create another node from a surviving node's folder.

    Use it when a majority of the disks is destroyed. DIR is the folder of a surviving, stopped
    node. It is checked and copied as the folder of another node; it is not changed, and no folder
    is overwritten. Data that existed only on destroyed disks is lost. Read "Quorum lost
    permanently" in docs/operate/runbooks.md first.
    """
    from replicated_exchange.cluster.tools.rescue import (
        RescueError,
        check_target,
        inspect,
        make_member,
        stopped,
    )
    from replicated_exchange.exchange.backups.later_history import better_than, told_by_witness
    from replicated_exchange.exchange.backups.process_folders import folders_ahead, is_rescued
    from replicated_exchange.exchange.lost_events.listing import undone_after
    from replicated_exchange.exchange.service.replicated import ExchangeService

    check_nodes(config, "--as", node_id)
    target = to or config.data_dir / f"node-{node_id}"
    with reraised(RescueError, Failed), stopped(folder):
        survivor = inspect(ExchangeService, folder)
        if (partition := survivor.event_seq // SHARD_NUMBERS) != config.partition:
            raise Failed(
                f"{folder} has the log of partition {partition}: add --partition {partition}"
            )
        check_target(target)
        check_start(config, ())
        check_encrypted(config, [target])
        if config.learned is not None and survivor.voters and node_id not in survivor.voters:
            voters = joined(survivor.voters)
            raise Failed(f"--as {node_id}: by the log in {folder}, nodes {voters} vote")
        gateways = [config.data_dir / each.name for each in config.processes(FIX)]
        passed = max((seq for each in gateways for seq in _last_events(each)), default=None)
        for line in (*_what_may_be_lost(survivor), _advice_on_gateway(survivor, passed)):
            streams.echo(line, err=wants_json())
        for line in folders_ahead(config.data_dir, survivor.committed_event_seq):
            streams.echo(line, err=wants_json())
        undone = undone_after(config, survivor.cluster_id, survivor.event_seq, survivor.time_ns)
        for line in undone.lines(config.trading_day.time_zone):
            streams.echo(line, err=wants_json())
        outside, better = announce_takeover(config), list(better_than(config, survivor))
        told, is_running = told_by_witness(config, survivor.cluster_id, survivor.event_seq)
        for line in (*better, *told):
            streams.echo(line, err=wants_json())
        if (better or is_running) and not force:
            raise Failed(
                "nothing was created: this rescue would lose those later events permanently. "
                "Rescue from the best survivor, promote the other site, or let the exchange "
                "run. To lose those events anyway, repeat with --force"
            )
        confirm(yes, f"Create node {node_id} from it in {target}?", "nothing was created")
        term = make_member(ExchangeService, survivor, node_id, target, is_rescued)
    made = {"gateway_event_seq": passed, "made": str(target), "as": node_id, "made_term": term}
    facts = asdict(survivor) | made | undone_facts(*_UNDONE, partition=partition) | outside
    facts |= undone.facts()
    del facts["voters"], facts["gaps"]
    report(facts, f"created {target}: node {node_id}, starting in term {term}")


def _what_may_be_lost(survivor: Survivor) -> Iterator[str]:
    yield (
        f"{survivor.folder} is intact: its log ends with entry {survivor.last_index} of term "
        f"{survivor.last_term}, event {survivor.event_seq}, state {survivor.state_hash}."
    )
    committed = f"entry {survivor.committed_index}, event {survivor.committed_event_seq}"
    yield f"Known to be committed: up to {committed}."
    yield "LOST, even if acknowledged: everything that is not in this folder."
    yield undone_warning(*_UNDONE, partition=survivor.event_seq // SHARD_NUMBERS)
    if survivor.failure:
        yield (
            f"But {survivor.failure}. Run `exchange recovery quarantine --force` for the survivor "
            "and its copies before they start."
        )
    if not survivor.may_vote:
        yield (
            "This node was still catching up and lacks entries that it once had. Prefer any "
            "other survivor. This one cannot vote, so a majority needs one more copy."
        )
    if survivor.is_copy:
        yield (
            "This folder is a copy: anything that its node did after the copy was made is "
            "missing too."
        )


def _advice_on_gateway(survivor: Survivor, passed: int | None) -> str:
    """`passed` is the last event that any FIX gateway has stored, None if none has a store."""
    if passed is None:
        return "There is no FIX gateway store here that shows which reports clients have received."
    start = f"The FIX gateway has processed event {passed}"
    if passed <= survivor.committed_event_seq:
        return f"{start}: all reports that it sent are in the log. Keep its folder."
    if passed <= survivor.event_seq:
        unsure = "The log has as many events, but the last ones may differ"
        return f"{start}. {unsure}: keep its folder with `exchange recovery set-aside`."
    count = distance(survivor.event_seq, passed)
    lost = f"{count} events that may have been reported to clients are LOST"
    return f"{start}: {lost}. Keep its folder with `exchange recovery set-aside`."


def _last_events(folder: Path) -> Iterator[int]:
    """The last event in each file of a FIX gateway. Reads copies, because opening a store truncates
    a torn record."""
    from replicated_exchange.gateway.fix.session_layer.store import ProgressFile, SessionStore

    if not (folder / "progress").exists():
        return
    with tempfile.TemporaryDirectory() as scratch:
        try:
            progress = ProgressFile(Path(shutil.copy(folder / "progress", scratch)))
            progress.close()
            yield progress.event_seq
            for path in folder.glob("*.store"):
                store = SessionStore(Path(shutil.copy(path, scratch)))
                store.close()
                yield store.last_event_seq
        except OSError as error:
            remedy = f"Run `exchange recovery set-aside {folder.name}`, which keeps it, and repeat"
            raise Failed(f"{folder} cannot be read: {error}. {remedy}") from error
