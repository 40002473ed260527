"""kill leader, transfer, snapshot, rescue: maintenance of the cluster."""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
import tempfile
import time
from collections.abc import Iterable
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from cluster.admin import CommonCause, Unreachable, take_snapshot, transfer
from exchange.commands.options import (
    EXIT_NO_QUORUM,
    EXIT_PROBLEM,
    EXIT_UNREACHABLE,
    ExitWith,
    changing_config_option,
    config_option,
    json_option,
    verb,
)
from exchange.config.file import Config
from exchange.config.process_table import FIX
from exchange.config.settings import client_tls, node_addresses
from exchange.http_client import leader_of, node_statuses
from exchange.output import config_words, print_json, program
from exchange.processes import running_pid

if TYPE_CHECKING:
    from cluster.rescue import Survivor

KILL_TIMEOUT_S = 2.0


def register(cli: click.Group) -> None:
    """Add the verbs of this file."""
    _add_kill_verbs(cli)
    _add_transfer_verb(cli)
    _add_snapshot_verb(cli)
    _add_rescue_verb(cli)


def _add_kill_verbs(cli: click.Group) -> None:
    @cli.group(epilog="Example: exchange kill leader")
    def kill() -> None:
        """Inject a fault."""

    @verb(kill, "leader", "exchange kill leader --config my-exchange/exchange.toml")
    @changing_config_option
    @json_option
    def kill_leader(config: Config, as_json: bool) -> None:
        """Send SIGKILL to the leader of a local `exchange up`."""
        leader = asyncio.run(_find_leader(config))
        name = f"node-{leader}"
        pid = running_pid(config, name)
        if pid is None:
            where = config.data_dir / "run"
            raise ExitWith(
                EXIT_UNREACHABLE, f"{name} is the leader, but its pid file is not in {where}"
            )
        os.kill(pid, signal.SIGKILL)
        if not _has_ended(config, name):
            hint = "; from inside a container its process cannot be killed" if pid == 1 else ""
            sentence = f"{name} (pid {pid}) is still running after SIGKILL{hint}"
            raise ExitWith(EXIT_PROBLEM, sentence)
        if as_json:
            print_json({"killed": name, "pid": pid})
        else:
            click.echo(f"killed {name} (pid {pid}); start it again with:")
            click.echo(f"{program()} node --id {leader}{config_words(config)}")


def _add_transfer_verb(cli: click.Group) -> None:
    @verb(cli, "transfer", "exchange transfer --to 2")
    @changing_config_option
    @json_option
    @click.option("--to", type=int, help="The new leader; default: the most up-to-date follower.")
    def transfer_leadership(config: Config, as_json: bool, to: int | None) -> None:
        """Hand leadership over without an outage.

        For maintenance of the leader: nothing is lost or refused.
        """
        addresses = node_addresses(config)
        if to is not None and to not in addresses:
            raise click.UsageError(f"--to {to}: the nodes are {_listed(addresses)}")
        try:
            old, new, seconds = asyncio.run(transfer(addresses, to, tls=client_tls(config)))
        except ValueError as error:
            raise click.UsageError(str(error)) from error
        if as_json:
            print_json({"from": old, "to": new, "ms": round(1000 * seconds, 1)})
        else:
            click.echo(
                f"node {new} is the leader; node {old} has handed over ({1000 * seconds:.0f} ms)"
            )


def _add_snapshot_verb(cli: click.Group) -> None:
    @verb(cli, "snapshot", "exchange snapshot --node 2")
    @changing_config_option
    @json_option
    @click.option("--node", "node_id", type=int, help="Only this node; default: all, in turn.")
    def snapshot(config: Config, as_json: bool, node_id: int | None) -> None:
        """Take a snapshot on all nodes or on one.

        Nodes take snapshots automatically as the journal grows (cluster.snapshot_after_bytes). A
        snapshot before a planned restart shortens the restart. Trading continues meanwhile.
        """
        addresses = node_addresses(config)
        if node_id is not None and node_id not in addresses:
            raise click.UsageError(f"--node {node_id}: the nodes are {_listed(addresses)}")
        nodes = list(addresses) if node_id is None else [node_id]
        found = asyncio.run(_take_snapshots(config, nodes))
        problems = [f"node {one['node']}: {one['problem']}" for one in found if "problem" in one]
        if as_json:
            print_json(found)
        for facts in found:
            if as_json or "problem" in facts:
                continue
            size, seconds = facts["snapshot_bytes"], facts["snapshot_seconds"]
            more = "" if size is None else f", {size:,} bytes, {seconds:.1f} s"
            index = facts["snapshot_index"]
            click.echo(f"node {facts['node']}: snapshot after log entry {index}{more}")
        if problems:
            is_reached = any(one.get("is_reached", True) for one in found)
            code = EXIT_PROBLEM if is_reached else EXIT_UNREACHABLE
            raise ExitWith(code, "; ".join(problems))


def _add_rescue_verb(cli: click.Group) -> None:
    @verb(cli, "rescue", "exchange rescue data/node-1 --as 2")
    @click.argument(
        "folder", metavar="DIR", type=click.Path(exists=True, file_okay=False, path_type=Path)
    )
    @click.option(
        "--as", "node_id", type=int, required=True, help=("The node that the copy becomes.")
    )
    @click.option(
        "--to",
        "target",
        type=click.Path(path_type=Path),
        help="Folder to create.  [default: node-N in the data folder]",
    )
    @click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
    @config_option
    @json_option
    def rescue(
        config: Config,
        as_json: bool,
        folder: Path,
        node_id: int,
        target: Path | None,
        yes: bool,
    ) -> None:
        """Create another node from a surviving node's folder.

        Use it when a majority of the disks is destroyed. DIR is the folder of a surviving, stopped
        node. It is checked and copied as the folder of another node; it is not changed, and no
        folder is overwritten. Data that existed only on destroyed disks is lost. Read "Quorum lost
        permanently" in docs/runbooks.md first.
        """
        if node_id not in config.node_ids:
            raise click.UsageError(f"--as {node_id}: the nodes are {_listed(config.node_ids)}")
        _rescue(
            config, folder, node_id, target or config.data_dir / f"node-{node_id}", yes, as_json
        )


def _rescue(
    config: Config, folder: Path, node_id: int, target: Path, yes: bool, as_json: bool
) -> None:
    from cluster.rescue import RescueError, check_target, inspect, make_member, stopped
    from exchange.service import ExchangeService

    try:
        with stopped(folder):
            check_target(target)
            survivor = inspect(ExchangeService, folder)
            passed = _passed_by_gateways(config)
            facts = asdict(survivor) | {"gateway_event_seq": passed}
            for line in _what_may_be_lost(survivor, passed):
                click.echo(line, err=as_json)
            if not yes and not click.confirm(
                f"Create node {node_id} from it in {target}?", err=True
            ):
                raise ExitWith(EXIT_PROBLEM, "nothing was created")
            term = make_member(ExchangeService, survivor, node_id, target)
    except RescueError as error:
        raise ExitWith(EXIT_PROBLEM, str(error)) from error
    if as_json:
        print_json(facts | {"made": str(target), "as": node_id, "made_term": term})
    else:
        click.echo(f"created {target}: node {node_id}, starting in term {term}")


def _what_may_be_lost(survivor: Survivor, passed: int | None) -> list[str]:
    """The facts that the operator needs to decide. `passed` is the FIX gateways' last event, None
    without a gateway."""
    lines = [
        f"{survivor.folder} is intact: its log ends with entry {survivor.last_index} of term "
        f"{survivor.last_term}, event {survivor.event_seq}, state {survivor.state_hash}.",
        f"Known to be committed: up to entry {survivor.committed_index}, "
        f"event {survivor.committed_event_seq}.",
        "LOST, even if acknowledged: everything that is not in this folder.",
    ]
    if not survivor.may_vote:
        lines.append(
            "This node was still catching up and lacks entries that it once had. Prefer any "
            "other survivor. This one cannot vote, so a majority needs one more copy."
        )
    if survivor.is_copy:
        lines.append(
            "This folder is a copy: anything that its node did after the copy was made is "
            "missing too."
        )
    if passed is None:
        lines.append(
            "There is no FIX gateway store here that shows which reports clients have received."
        )
    elif passed <= survivor.committed_event_seq:
        lines.append(
            f"The FIX gateway has processed event {passed}: all reports that it sent are in the "
            "log. Keep its folder."
        )
    elif passed <= survivor.event_seq:
        lines.append(
            f"The FIX gateway has processed event {passed}. The log has as many events, but the "
            "last ones may differ: move the gateway's folder away."
        )
    else:
        lines.append(
            f"The FIX gateway has processed event {passed}: {passed - survivor.event_seq} events "
            "that may have been reported to clients are LOST. Move the gateway's folder away."
        )
    return lines


def _passed_by_gateways(config: Config) -> int | None:
    """The last event that any FIX gateway has put into its stores; None when none has a store."""
    folders = [config.data_dir / each.name for each in config.processes(FIX)]
    found = [passed for folder in folders if (passed := _passed_by_gateway(folder)) is not None]
    return max(found, default=None)


def _passed_by_gateway(folder: Path) -> int | None:
    """The last event in a FIX gateway's stores; None if it has none. Reads copies, because opening
    a store truncates a torn record."""
    from gateway.fix.session_layer.store import ProgressFile, SessionStore

    if not (folder / "progress").exists():
        return None
    with tempfile.TemporaryDirectory() as scratch:
        try:
            progress = ProgressFile(Path(shutil.copy(folder / "progress", scratch)))
            progress.close()
            found = progress.event_seq
            for path in folder.glob("*.store"):
                store = SessionStore(Path(shutil.copy(path, scratch)))
                store.close()
                found = max(found, store.last_event_seq)
        except OSError as error:
            problem = f"{folder} cannot be read: {error}. Move it away and repeat"
            raise ExitWith(EXIT_PROBLEM, problem) from error
    return found


def _listed(nodes: Iterable[int]) -> str:
    return ", ".join(str(node) for node in sorted(nodes))


def _has_ended(config: Config, name: str) -> bool:
    deadline_s = time.monotonic() + KILL_TIMEOUT_S
    while running_pid(config, name) is not None:
        if time.monotonic() > deadline_s:
            return False
        time.sleep(0.005)
    return True


async def _take_snapshots(config: Config, nodes: list[int]) -> list[dict[str, Any]]:
    """Take snapshots one node at a time. A failure is reported under "problem", and stops the
    remaining nodes only if they could fail in the same way."""
    found: list[dict[str, Any]] = []
    for place, node in enumerate(nodes):
        address, tls = node_addresses(config)[node], client_tls(config)
        try:
            facts = await take_snapshot(address, node, tls=tls)
        except CommonCause as error:
            found.append({"node": node, "problem": str(error)})
            text = f"skipped because of node {node}; after the repair run: exchange snapshot"
            return found + [{"node": other, "problem": text} for other in nodes[place + 1 :]]
        except (ValueError, Unreachable) as error:
            facts = {"problem": str(error), "is_reached": isinstance(error, ValueError)}
        found.append({"node": node, **facts})
    return found


async def _find_leader(config: Config) -> int:
    addresses = dict(enumerate(config.addresses.node_http, 1))
    statuses = await node_statuses(addresses)
    if not statuses:
        raise ExitWith(EXIT_UNREACHABLE, "no node answers: is `exchange up` running?")
    leader = leader_of(statuses)
    if leader is None:
        raise ExitWith(
            EXIT_NO_QUORUM, f"there is no leader; nodes that answer: {_listed(statuses)}"
        )
    return leader
