"""status, hash, verify, replay: read-only inspection of an exchange."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import click

from cluster import system, topology
from cluster.admin import NoQuorum, Unreachable, state_hash
from cluster.settings import Durability
from exchange.commands.archive import archive_key_option, is_archive, opened, replayed
from exchange.commands.backup import EXISTING, key_option, keys_in
from exchange.commands.nodes import on_nodes
from exchange.commands.options import (
    EXIT_NO_QUORUM,
    EXIT_OK,
    EXIT_PROBLEM,
    EXIT_UNREACHABLE,
    FOLDER,
    Failed,
    cli,
    config_path_option,
    config_verb,
    report_option,
    reraised,
    verb,
)
from exchange.config.differences import zone_warning
from exchange.config.file import Config, load
from exchange.config.keys import ConfigError
from exchange.http_client import aliases_in, leader_of, node_statuses, without_aliases
from exchange.output import Table, joined, report, time_text
from exchange.records.posttrade_status import (
    hold_warnings,
    only_copy,
    post_trade_lines,
    post_trade_status,
)
from exchange.traders_status import read_status, status_line
from oms.price import format_price

SHORT_HASH = 16
STATUS_HASH = 10  # what fits into 80 columns


@config_verb(cli, "status", "exchange status --json")
def status(config: Config) -> int:
    """Show the leader, and the role, log and state of each node.

    The leader sends ITCH line A, the standby line B. commit, applied and lag count log entries,
    event_seq events. Further lines describe observers, sites and the witness, if there are any.
    Exit 3 when no node answers, 4 when the answering nodes have no quorum.
    """
    facts = _status(config)
    answering = [node for node in facts["nodes"] if node["reachable"]]
    leader = f"leader: node {facts['leader']}" if facts["quorum"] else "NO QUORUM"
    title = f"{leader}; durability: {facts['durability']}"
    if not answering:
        title = "no node answers: is the exchange up?"
    members = facts["topology"]
    lines = [] if topology.is_plain(members) or not answering else [*topology.lines(members)]
    lines += [facts["problem"]] if facts["problem"] else []
    lines += [f"WARNING: {title}. {text}" for title, text in topology.problems(members)]
    lines += [
        f"WARNING: node {node['answered_by']} answers at {node['http']}, the address of node "
        f"{node['node_id']}. Correct addresses.node_http, or remove node {node['node_id']} with "
        "`exchange cluster nodes`"
        for node in facts["nodes"]
        if "answered_by" in node
    ]
    answering.sort(key=lambda node: node["node_id"] != facts["leader"])
    for node in answering:
        for sentence in filter(None, map(node.get, ("disk_warning", "snapshot_problem"))):
            lines.append(f"WARNING: node {node['node_id']}: {sentence}")
    for node in answering[:1]:  # all have the same warnings; the leader knows most about the others
        waits = filter(None, (each.get("waits_for") for each in answering))
        sentences = dict.fromkeys([*waits, *node.get("warnings", ())])
        lines += [f"WARNING: {sentence}" for sentence in sentences]
        if sentence := zone_warning(config, node.get("time_zone")):
            lines.append(f"WARNING: {sentence}")
        lines += _mark_warnings(**node.get("far_marks", {}))
    lines += hold_warnings(answering)
    lines += [
        f"WARNING: {node['signer_warning']}" for node in answering if "signer_warning" in node
    ]
    if config.addresses.posttrade is not None:
        newest: Any = max(answering, key=lambda node: node.get("event_seq", 0), default={})
        events = newest.get("event_seq", 0), newest.get("event_gaps", ())
        here, address = config.sites.here, config.addresses.posttrade
        is_waiting = bool(here) and newest.get("active_site", here) != here
        facts["posttrade"] = system.run(post_trade_status(address, *events, waits=is_waiting))
        if is_waiting:
            lines.append(f"post-trade: serves at site {newest['active_site']}, and follows here")
            lines += post_trade_lines(facts["posttrade"])
        elif answering:
            lines += post_trade_lines(facts["posttrade"])
            oldest = min(node.get("first_event_seq", 0) for node in answering)
            lines += only_copy(facts["posttrade"], oldest)
    if config.sites.of_nodes and answering:
        from exchange.site_files import compare_sites

        files = system.run(compare_sites(config))
        facts["differing_keys"] = None if files.unknown else files.keys
        lines += files.warnings()
    if (traders := read_status(config)) is not None:
        facts["traders"] = traders
        lines.append(status_line(traders))
    report(facts, Table(title, map(_status_row, facts["nodes"])), *lines)
    if not answering:
        return EXIT_UNREACHABLE
    return EXIT_OK if facts["quorum"] else EXIT_NO_QUORUM


def _mark_warnings(total: int = 0, symbols: Sequence[str] = ()) -> list[str]:
    if not total:
        return []
    more = f" and {total - len(symbols):,} more" if total > len(symbols) else ""
    return [
        f"WARNING: the marks of {', '.join(symbols)}{more} are far from their last prices, so "
        "accounts may count at wrong values: see `exchange risk marks`"
    ]


def _status(config: Config) -> dict[str, Any]:
    addresses = config.node_addresses("node_http")
    answers = system.run(node_statuses(addresses))
    statuses, aliases = without_aliases(answers), aliases_in(answers)
    leader = leader_of(statuses)
    hashes: dict[int, tuple[int, str] | None] = {}
    has_quorum, problem = leader is not None, None
    if leader is not None:
        try:
            hashes = on_nodes(config, state_hash, timeout_s=2.0, hashing_s=0.0)
        except NoQuorum:
            has_quorum = False
        except (Unreachable, ConfigError) as error:
            # Hashes need an operator's certificate, which not every machine has. A leader that
            # reports ready over HTTP has just heard from a majority.
            has_quorum = bool(statuses[leader]["ready"])
            problem = f"no state hashes: {error}"
    commit_index = max((node["commit_index"] for node in statuses.values()), default=0)
    nodes = []
    for node_id, address in addresses.items():
        node: dict[str, Any] = {"node_id": node_id, "reachable": False}
        if found := statuses.get(node_id):
            node = {"reachable": True, **found, "lag": commit_index - found["applied_index"]}
        elif node_id in aliases:
            node["answered_by"], hashes[node_id] = aliases[node_id], None
        node["http"] = str(address)
        node["event_seq_of_hash"], node["state_hash"] = hashes.get(node_id) or (None, None)
        nodes.append(node)
    # Durability lists its modes from strongest to weakest; show the weakest.
    promises = [Durability(node["durability"]) for node in statuses.values()]
    return {
        "cluster_id": next((node.get("cluster_id") for node in statuses.values()), None),
        "leader": leader,
        "quorum": has_quorum,
        "durability": max(promises, key=list(Durability).index, default=None),
        "nodes": nodes,
        "topology": topology.topology(statuses.values(), config.node_ids, config.observer_ids),
        "problem": problem,
    }


def _status_row(node: dict[str, Any]) -> dict[str, Any]:
    is_up = node["reachable"]
    return {
        "node": node["node_id"],
        "role": node.get("role", "down"),
        "term": node.get("term"),
        "commit": node.get("commit_index"),
        "applied": node.get("applied_index"),
        "event_seq": node.get("event_seq"),
        "state hash": (node["state_hash"] or "")[:STATUS_HASH] if is_up else None,
        "lag": node.get("lag"),
        "uptime": f"{node['uptime_s']:.0f} s" if is_up else None,
    }


@config_verb(cli, "cluster hash", "exchange cluster hash")
def compare_hashes(config: Config) -> int:
    """Compare the state of all nodes at one log position.

    The table has the first 16 digits of each hash, --json all 64. Exit 1 when a node differs or
    does not answer.
    """
    found = on_nodes(config, state_hash)
    silent = [node for node, mark in found.items() if mark is None]
    differ = len(set(found.values()) - {None}) > 1
    equal = not silent and not differ
    verdict = "NOT EQUAL" if differ else "equal"
    if silent:
        verdict += f"; no answer from node {joined(silent)}"
    nodes, rows = [], []
    for node, mark in found.items():
        event_seq, digits = mark or (None, "")
        nodes.append({"node": node, "event_seq": event_seq, "state_hash": digits or None})
        rows.append({"node": node, "event_seq": event_seq, "state hash": digits[:SHORT_HASH]})
    report({"equal": equal, "nodes": nodes, "no_answer": silent}, Table(verdict, rows))
    return EXIT_OK if equal else EXIT_PROBLEM


@verb(cli, "recovery verify", "exchange recovery verify data/node-1 data/node-2 data/node-3")
@click.argument("folders", nargs=-1, required=True, metavar="DIR...", type=EXISTING)
@key_option
@report_option
def verify_folders(folders: tuple[Path, ...], key: Path | None) -> int:
    """Check a backup, a data folder, or a part of one.

    Every file is opened and read to its end, and databases get a full integrity check. The journals
    of nodes must agree: no missing entry, the same entry at the same index. Stop the nodes first.
    DIR is a backup, a folder such as data/node-1, or data for all. Exit 1 on any problem.
    """
    from exchange.backups.contents import verify_all

    found = verify_all(folders, keys_in(key))
    report(found.as_dict(), *found.lines())
    return EXIT_OK if found.ok else EXIT_PROBLEM


def _nodes_in(folder: Path) -> list[Path]:
    """The folders of nodes in a data folder; any other folder itself."""
    nodes = [path.parent for path in sorted(folder.glob("node-*/wal"))]
    return [folder] if (folder / "wal").is_dir() or not nodes else nodes


@verb(cli, "recovery replay", "exchange recovery replay data/node-1 --at 120000")
@click.argument("folder", metavar="DIR|ARCHIVE")
@click.option("--at", type=click.IntRange(1), help="Up to this event; default: all.")
@click.option("--time", "moment", metavar="TIME", help="Of an archive: up to this time.")
@archive_key_option
@config_path_option(help="For an archive: the exchange that has its keys.")
@report_option
def replay(folder: str, at: int | None, moment: str | None, **options: Path | None) -> int:
    """Rebuild a state from the folder of a node, or from an archive.

    Loads the newest suitable snapshot and replays the commands, as a restart would, up to the log
    entry that contains the event of --at. Prints the position, the state hash and the open orders.
    DIR is a node's folder, such as data/node-1, and ARCHIVE a folder or s3://BUCKET/PREFIX. Neither
    is changed.

    TIME is a date with a time, a date (its end) or a time of today, in the time zone of the archive
    unless it names an offset: '2030-01-31 09:30:00.25'.
    """
    if at and moment:
        raise click.UsageError("choose --at or --time")
    is_bucket = folder.startswith("s3://")
    if is_bucket or is_archive(Path(folder)):
        config = load(options["config"]) if is_bucket or not options["key"] else None
        with opened(config, folder, options["key"]) as archive:
            facts = replayed(archive, at, moment)
    else:
        path = FOLDER.convert(folder, None, click.get_current_context())
        facts = _replay_node(Path(str(path)), at, moment)
    shown = {name: value for name, value in facts.items() if name not in ("books", "time_ns")}
    shown["time"] = time_text(facts["time_ns"])
    books = [
        {"symbol": symbol, "bids": bids, "asks": asks}
        | {"best bid": bid and format_price(bid), "best ask": ask and format_price(ask)}
        for symbol, bids, asks, bid, ask in facts["books"]
    ]
    report(facts, Table.of_values(folder, shown), Table("Books", books))
    return EXIT_OK


def _replay_node(folder: Path, at: int | None, moment: str | None) -> dict[str, Any]:
    from cluster.snapshots.rebuild import rebuild
    from cluster.snapshots.store import SnapshotStore
    from cluster.storage.disk import RealDisk
    from cluster.storage.segment import JournalError
    from exchange.journals import describe
    from exchange.service.replicated import ExchangeService

    disk, wal = RealDisk(), folder / "wal"
    if not wal.is_dir():
        nodes = _nodes_in(folder)
        hint = (
            f"; did you mean {nodes[0]}?"
            if nodes != [folder]
            else " (and no manifests/, as an archive has)"
        )
        raise click.UsageError(f"{folder}: not a node folder: it has no wal/{hint}")
    if moment is not None:
        raise click.UsageError(f"--time is for an archive, and {folder} is a node's: use --at")
    with reraised(JournalError, Failed):
        snapshots = SnapshotStore(disk, folder / "snapshots")
        return describe(rebuild(ExchangeService, disk, wal, snapshots, upto_event_seq=at))
