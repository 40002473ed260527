"""backup, restore: copy a whole exchange, and recreate it from the copy."""

from __future__ import annotations

import os
import time
from pathlib import Path

import click

from exchange.commands.options import (
    EXIT_PROBLEM,
    ExitWith,
    changing_config_option,
    config_option,
    json_option,
    verb,
)
from exchange.config.file import Config
from exchange.output import print_json

_NICENESS = 5


def register(cli: click.Group) -> None:
    """Add the verbs of this file."""
    _add_backup_verb(cli)
    _add_restore_verb(cli)


def _add_backup_verb(cli: click.Group) -> None:
    @verb(cli, "backup", "exchange backup /backups/2026-10-01")
    @click.argument("target", metavar="DIR", type=click.Path(path_type=Path))
    @click.option(
        "--node",
        "node_id",
        type=int,
        help="Copy this node's folder.  [default: a follower on this machine]",
    )
    @changing_config_option
    @json_option
    def backup(config: Config, as_json: bool, target: Path, node_id: int | None) -> None:
        """Back up the exchange while it trades.

        Creates DIR with the state, events and feed messages of one node, and the folders of the
        gateways on this machine. It contains everything acknowledged before the command started.
        `exchange verify DIR` checks it and `exchange restore DIR` restores it.
        """
        from exchange.backups.make import make_backup
        from exchange.backups.manifest import BackupError

        if node_id is not None and node_id not in config.node_ids:
            raise click.UsageError(f"--node {node_id}: {_nodes_of(config)}")
        os.nice(_NICENESS)  # matching goes first
        begun_s = time.monotonic()
        try:
            manifest = make_backup(config, target, node_id)
        except BackupError as error:
            raise ExitWith(EXIT_PROBLEM, str(error)) from error
        seconds = time.monotonic() - begun_s
        if as_json:
            print_json({"backup": str(target), "seconds": round(seconds, 3), **manifest.facts()})
        else:
            click.echo(
                f"{target}: {manifest.describe()}; {len(manifest.files)} files, "
                f"{manifest.size:,} bytes, {seconds:.1f} s"
            )


def _add_restore_verb(cli: click.Group) -> None:
    @verb(cli, "restore", "exchange restore /backups/2026-10-01")
    @click.argument(
        "folder", metavar="DIR", type=click.Path(exists=True, file_okay=False, path_type=Path)
    )
    @click.option(
        "--node",
        "node_ids",
        type=int,
        multiple=True,
        help="Restore only this node; repeatable.  [default: all nodes]",
    )
    @click.option(
        "--gateways/--no-gateways",
        "with_gateways",
        default=True,
        show_default=True,
        help="Also restore the folders of the gateways.",
    )
    @click.option(
        "--as-copy",
        is_flag=True,
        help="Create another exchange, with the cluster.id and feed_session of exchange.toml.",
    )
    @click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
    @config_option
    @json_option
    def restore(
        config: Config,
        as_json: bool,
        folder: Path,
        node_ids: tuple[int, ...],
        with_gateways: bool,
        as_copy: bool,
        yes: bool,
    ) -> None:
        """Restore an exchange from a backup.

        DIR is a backup. Stop every process and move the folders of nodes and gateways away first:
        nothing is overwritten. Everything after the backup is lost. exchange.toml sets the number
        of nodes, which may differ from the backup's. Read "Back up and restore" in docs/runbooks.md
        first.
        """
        if unknown := set(node_ids) - set(config.node_ids):
            raise click.UsageError(f"--node {min(unknown)}: {_nodes_of(config)}")
        nodes = sorted(set(node_ids)) or list(config.node_ids)
        _restore(config, folder, nodes, with_gateways, as_copy, yes, as_json)


def _restore(
    config: Config,
    folder: Path,
    nodes: list[int],
    with_gateways: bool,
    as_copy: bool,
    yes: bool,
    as_json: bool,
) -> None:
    from exchange.backups.manifest import BackupError, read_manifest
    from exchange.backups.restore import (
        check_files,
        check_target,
        restore,
        restored_identity,
    )

    try:
        manifest = read_manifest(folder)
        gateways = manifest.gateways if with_gateways else []
        names = [*(f"node-{node}" for node in nodes), *gateways]
        identity = restored_identity(config, manifest, as_copy=as_copy)
        check_target(config, nodes, with_gateways=with_gateways)
        check_files(folder, manifest)
        session = config.marketdata.feed_session
        click.echo(f"{folder}: {manifest.describe()}.", err=as_json)
        click.echo("LOST, even if acknowledged: everything after this event.", err=as_json)
        click.echo(
            f"The feed continues with message {manifest.feed_message + 1} of session {session}. "
            "If receivers have seen later messages of that session, answer no and set another "
            "marketdata.feed_session first.",
            err=as_json,
        )
        question = (
            f"Create {', '.join(names)} of exchange {identity.cluster_id} in {config.data_dir}?"
        )
        if not yes and not click.confirm(question, err=True):
            raise ExitWith(EXIT_PROBLEM, "nothing was created")
        term = restore(config, folder, manifest, identity, nodes, gateways)
    except BackupError as error:
        raise ExitWith(EXIT_PROBLEM, str(error)) from error
    if as_json:
        made = {"made": names, "term": term, "exchange_id": identity.cluster_id}
        print_json({**manifest.facts(), **made})
    else:
        click.echo(f"created {', '.join(names)}, starting in term {term}")


def _nodes_of(config: Config) -> str:
    return f"the nodes are {', '.join(map(str, config.node_ids))}"
