"""hash, verify, replay: read-only inspection of an exchange."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click

from replicated_exchange.cluster.machine import priority, system
from replicated_exchange.cluster.tools.admin import state_hash
from replicated_exchange.exchange.commands.nodes import on_nodes
from replicated_exchange.exchange.commands.options import (
    EXIT_OK,
    EXIT_PROBLEM,
    FOLDER,
    Failed,
    cli,
    config_path_option,
    config_verb,
    report_option,
    reraised,
    verb,
)
from replicated_exchange.exchange.commands.records.archive import (
    archive_key_option,
    is_archive,
    opened,
    replayed,
)
from replicated_exchange.exchange.commands.recovery.backup import EXISTING, key_option, keys_in
from replicated_exchange.exchange.config.file import Config, load
from replicated_exchange.exchange.terminal.output import Table, joined, report, time_text, warn
from replicated_exchange.oms.price import format_price

if TYPE_CHECKING:
    from replicated_exchange.exchange.folders.journals import StateFacts

SHORT_HASH = 16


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
    of nodes must agree: no missing entry, the same entry at the same index. The entries after the
    newest snapshot are applied, and one that fails is named. Stop the nodes first.
    DIR is a backup, a folder such as data/node-1, or data for all. Exit 1 on any problem.
    """
    from replicated_exchange.exchange.backups.contents import verify_all

    if system.owns_process():
        priority.give_way()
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


def _replay_node(folder: Path, at: int | None, moment: str | None) -> StateFacts:
    from replicated_exchange.cluster.recovery.failed_entry import Rehearsal
    from replicated_exchange.cluster.snapshots.rebuild import rebuild
    from replicated_exchange.cluster.snapshots.store import SnapshotStore
    from replicated_exchange.cluster.storage.disk import RealDisk
    from replicated_exchange.cluster.storage.segment import JournalError
    from replicated_exchange.exchange.folders.journals import describe
    from replicated_exchange.exchange.service.replicated import ExchangeService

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
        failed = Rehearsal(ExchangeService, folder).first_failure()
        if failed is not None:
            warn(f"the replay ends early, because {failed.with_advice()}")
        end = None if failed is None else failed.log_index
        return describe(
            rebuild(ExchangeService, disk, wal, snapshots, upto_event_seq=at, before_index=end)
        )
