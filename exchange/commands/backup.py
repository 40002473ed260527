"""backup, restore: copy a whole exchange, and recreate it from the copy."""

from __future__ import annotations

import os
import time
from pathlib import Path

import click

from exchange.backups.undone import undone_facts, undone_warning
from exchange.commands import options
from exchange.commands.options import FOLDER, PATH, Failed, check_nodes, cli, confirm, reraised
from exchange.config.file import Config
from exchange.output import joined, report, wants_json

_NICENESS = 5
_UNDONE = "the backup", "Restore a backup"


@options.changing_verb(cli, "backup", "exchange backup /backups/2026-10-01")
@click.argument("target", metavar="DIR", type=PATH)
@click.option(
    "--node", type=int, help="Copy this node's folder.  [default: a follower on this machine]"
)
def backup(config: Config, target: Path, node: int | None) -> None:
    """Back up the exchange while it trades.

    Creates DIR with the state, events and feed messages of one node, and the folders of the
    gateways on this machine. It contains everything acknowledged before the command started.
    `exchange verify DIR` checks it and `exchange restore DIR` restores it.
    """
    from exchange.backups.make import make_backup
    from exchange.backups.manifest import BackupError

    check_nodes(config, "--node", node)
    os.nice(_NICENESS)  # matching goes first
    begun_s = time.monotonic()
    with reraised(BackupError, Failed):
        manifest = make_backup(config, target, node)
    seconds = time.monotonic() - begun_s
    facts = {"backup": str(target), "seconds": round(seconds, 3), **manifest.facts()}
    size = f"{len(manifest.files)} files, {manifest.size:,} bytes"
    report(facts, f"{target}: {manifest.describe()}; {size}, {seconds:.1f} s")


@options.config_verb(cli, "restore", "exchange restore /backups/2026-10-01")
@click.argument("folder", metavar="DIR", type=FOLDER)
@click.option(
    "--node",
    type=int,
    multiple=True,
    help="Restore only this node; repeatable.  [default: all nodes]",
)
@click.option(
    "--gateways/--no-gateways",
    default=True,
    show_default=True,
    help="Also restore the folders of the gateways.",
)
@click.option(
    "--as-copy",
    is_flag=True,
    help="Create another exchange, with the cluster.id and feed_session of exchange.toml.",
)
@options.yes_option
def restore_backup(
    config: Config, folder: Path, node: tuple[int, ...], gateways: bool, as_copy: bool, yes: bool
) -> None:
    """Restore an exchange from a backup.

    DIR is a backup. Stop every process and move the folders of nodes and gateways away first:
    nothing is overwritten. Everything after the backup is lost, also revocations, kill switches
    and lowered limits. exchange.toml sets the number of nodes, which may differ from the backup's.
    Read "Restore a backup" in docs/runbooks.md first.
    """
    from exchange.backups.manifest import BackupError, read_manifest
    from exchange.backups.restore import check_files, check_target, restore, restored_identity

    check_nodes(config, "--node", *node)
    nodes = sorted(set(node)) or list(config.node_ids)
    with reraised(BackupError, Failed):
        manifest = read_manifest(folder)
        gateway_names = manifest.gateways if gateways else []
        names = [*(f"node-{each}" for each in nodes), *gateway_names]
        identity = restored_identity(config, manifest, as_copy=as_copy)
        check_target(config, nodes, with_gateways=gateways)
        check_files(folder, manifest)
        click.echo(
            f"{folder}: {manifest.describe()}.\n"
            "LOST, even if acknowledged: everything after this event.\n"
            f"{undone_warning(*_UNDONE)}",
            err=wants_json(),
        )
        question = f"Create {joined(names)} of exchange {identity.cluster_id} in {config.data_dir}?"
        confirm(yes, question, "nothing was created")
        term = restore(config, folder, manifest, identity, nodes, gateway_names)
    made = {"made": names, "term": term, "exchange_id": identity.cluster_id} | undone_facts(
        *_UNDONE
    )
    report(manifest.facts() | made, f"created {joined(names)}, starting in term {term}")
