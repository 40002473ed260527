"""set-aside: show what a folder holds, and move it out of the way without deleting it."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path

import click

from replicated_exchange.exchange.commands.options import (
    Failed,
    cli,
    config_verb,
    confirm,
    reraised,
    yes_option,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.data_files import ASIDE, PARTITIONS, process_of
from replicated_exchange.exchange.folders.own_disks import is_taken
from replicated_exchange.exchange.machine.processes import running_pid
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import joined, report, wants_json, warn


@config_verb(cli, "recovery set-aside", "exchange recovery set-aside gateway-fix")
@click.argument("names", nargs=-1, required=True, metavar="PATH...")
@click.option("--dry-run", is_flag=True, help="Only show what each one holds.")
@click.option(
    "--force", is_flag=True, help="Move a folder even if it has events that the nodes lack."
)
@yes_option
def set_aside(
    config: Config, names: tuple[str, ...], dry_run: bool, force: bool, yes: bool
) -> None:
    """Show what a folder holds, and move it to DATA/aside.

    PATH is a folder or file in the data folder, such as node-2 or gateway-fix, whose process is
    stopped. The command prints its size, its last event, and whether the nodes have that event.
    Nothing is deleted: to undo the step, move it back before its process starts. A folder that is
    a mount or a link stays, and its content moves into the folder aside within it.
    """
    from replicated_exchange.cluster.tools.rescue import RescueError, stopped
    from replicated_exchange.exchange.backups import process_folders
    from replicated_exchange.exchange.backups.holdings import answering_nodes, compared, holding_of
    from replicated_exchange.exchange.backups.manifest import BackupError

    data = config.data_dir.resolve()
    named = sorted({_in_data_folder(data, name) for name in names})
    paths = [path for path in named if not any(each in path.parents for each in named)]
    _check_stopped(config, (path.relative_to(data).parts[0] for path in paths))
    with reraised(BackupError, Failed):
        process_folders.check_movable(data, () if dry_run else paths)
    with reraised(RescueError, Failed), reraised(OSError, Failed), ExitStack() as locks:
        for top in {data / path.relative_to(data).parts[0] for path in paths}:
            if (top / "wal").is_dir():  # its node may run in another container
                locks.enter_context(stopped(top))
        holdings, nodes = [holding_of(data, path) for path in paths], answering_nodes(config)
        found = []
        for holding in holdings:
            sentence, is_later = compared(holding, nodes)
            streams.echo(
                f"{holding.describe(config.trading_day.time_zone)}.\n  {sentence}", err=wants_json()
            )
            found.append(holding._asdict() | {"is_later": is_later})
        own = {path.name for path in paths if (path / "wal").is_dir()}
        silent = [node for node in config.voter_ids if node not in nodes]
        if own and (silent := [node for node in silent if f"node-{node}" not in own]):
            warn(
                f"these voters do not answer: {joined(silent)}. This may be the only copy of the "
                "latest orders, so start a node with an empty folder only while all others are up"
            )
        if dry_run:
            report({"folders": found, "to": None}, "nothing was moved")
            return
        if any(each["is_later"] for each in found) and not force:
            raise Failed(
                "nothing was moved: this may be the only record of later events. Find out why the "
                "nodes lack them. If they are right, as after a reset, repeat with --force"
            )
        moved = joined(path.relative_to(data) for path in paths)
        confirm(yes, f"Set {moved} aside?", "nothing was moved")
        folder = process_folders.set_aside(data, paths, keeps_folders=True)
    report({"folders": found, "to": str(folder)}, f"moved {moved} to {folder}")


def _in_data_folder(data: Path, name: str) -> Path:
    """Raises UsageError for a path that must stay where it is."""
    places = (_below(data, each) for each in (data / name, Path(name).absolute()))
    inside = (each for each in places if data in each.parents and each.name != "..")
    path = next((each for each in inside if each.exists()), None)
    if path is None:
        raise click.UsageError(f"{name!r} is not a folder or file in {data}")
    top, *below = path.relative_to(data).parts
    if top in (ASIDE, "run") or ASIDE in below:
        raise click.UsageError(f"{name}: {ASIDE} and run hold no data of a process")
    if not is_taken(path):
        raise click.UsageError(f"{name} is empty, and stays because it has a disk of its own")
    if Path(top).match(PARTITIONS):
        raise click.UsageError(
            f"{name} belongs to another partition: add --partition {top[-1]}, and name a folder in "
            f"{top}"
        )
    if top.startswith("personal-"):
        raise click.UsageError(
            f"{name}: personal data that is set aside could not be erased later. "
            "`exchange compliance kyc repair` replaces damaged files"
        )
    if top.startswith("node-") and below[:1] == ["wal"]:
        raise click.UsageError(
            f"{name}: a node that lacks a part of its journal could lose acknowledged orders. "
            f"Name all of {top}"
        )
    return path


def _below(data: Path, path: Path) -> Path:
    """Resolve the links on the way to a path, apart from those that belong to the data folder."""
    real = path.parent.resolve() / path.name
    for link in (each for each in (*data.glob("*"), *data.glob("*/*")) if each.is_symlink()):
        if data not in real.parents and real.is_relative_to(link.resolve()):
            return link / real.relative_to(link.resolve())
    return real


def _check_stopped(config: Config, folders: Iterable[str]) -> None:
    owners = {process_of(name.replace("audit-", "node-")) for name in folders}
    running = (each.name for each in config.processes() if running_pid(config, each.name))
    if names := [name for name in running if name in owners]:
        raise Failed(f"{joined(names)}: still running. Stop it first")
