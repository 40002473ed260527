"""restore: checks a backup, shows what is lost, asks once, and recreates the exchange."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from replicated_exchange.exchange.commands import options
from replicated_exchange.exchange.commands.options import Failed, check_nodes, cli, reraised
from replicated_exchange.exchange.commands.partition_turns import check_one_partition
from replicated_exchange.exchange.commands.recovery.backup import EXISTING, key_option, keys_in
from replicated_exchange.exchange.commands.recovery.point_in_time import recovery_options, wish_of
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.folders.data_at_rest import check_start
from replicated_exchange.exchange.terminal import streams

compose_step_option = click.option(
    "--compose-step", type=click.Choice(["check", "apply", "started"]), hidden=True
)
"""deploy/recover passes it: see backups/volumes.py."""


@options.config_verb(cli, "restore", "exchange restore /backups/2026-10-01")
@click.argument("backup", metavar="DIR", type=EXISTING)
@click.option(
    "--node",
    type=int,
    multiple=True,
    help="Restore only this node; repeatable.  [default: all nodes of this site]",
)
@click.option(
    "--gateways/--no-gateways",
    default=True,
    show_default=True,
    help="Also restore gateways, market data and the post-trade process.",
)
@click.option(
    "--process",
    multiple=True,
    metavar="NAME",
    help="Restore only this process, such as gateway-web-1 or posttrade; repeatable.",
)
@key_option
@recovery_options
@click.option(
    "--as-copy",
    is_flag=True,
    help="Create another exchange, with the cluster.id and feed_session of exchange.toml.",
)
@click.option(
    "--take-over",
    is_flag=True,
    help="Declare that this is the real exchange and no rehearsal. A data folder without earlier "
    "data needs it, if exchange.toml names destinations outside.",
)
@click.option(
    "--force",
    is_flag=True,
    help="Restore even if the witness reports that the exchange is running.",
)
@click.option(
    "--replace",
    is_flag=True,
    help="Stop the exchange, and set its data aside. Implied on a terminal without --yes.",
)
@click.option(
    "--up/--no-up",
    "start",
    default=None,
    help="Run `exchange up --detach` afterwards.  [default: if it replaces an exchange that has "
    "one machine]",
)
@compose_step_option
@options.yes_option
def restore_backup(
    config: Config,
    backup: Path,
    node: tuple[int, ...],
    gateways: bool,
    process: tuple[str, ...],
    key: Path | None,
    as_copy: bool,
    take_over: bool,
    force: bool,
    replace: bool,
    start: bool | None,
    compose_step: str | None,
    yes: bool,
    **moment: Any,
) -> None:
    """Restore an exchange from a backup.

    DIR is a backup. The command checks it, shows what is lost, and asks once. It then stops the
    exchange, moves its folders below DATA/aside, creates new ones, and starts it. The market stays
    halted, and nothing is paid out, until `exchange recovery confirm-restore`.

    A script needs --replace for that: with --yes alone, the command only fills an empty data
    folder. See docs/operate/restore.md.

    With --time or --at, the archived commands continue the backup up to that moment, and only what
    follows it is lost. `--time latest` is the end of the archive.
    """
    from replicated_exchange.exchange.backups.containers import as_folder
    from replicated_exchange.exchange.backups.manifest import BackupError
    from replicated_exchange.exchange.backups.volumes import ComposeStep
    from replicated_exchange.exchange.commands.recovery.confirm_restore import (
        end_replaced_credentials,
    )
    from replicated_exchange.exchange.commands.recovery.restore_steps import Request, restore_from

    if compose_step == ComposeStep.STARTED:
        if not as_copy:
            end_replaced_credentials(config)
        return
    moments = {f"--{name.replace('_', '-')}": value for name, value in moment.items()}
    check_one_partition(config, {"--node": node, "--process": process, **moments})
    check_nodes(config.as_written(), "--node", *node)
    if process and (node or not gateways):
        raise click.UsageError("--process excludes --node and --no-gateways: run two commands")
    is_whole = gateways and not (node or process)
    if compose_step and not is_whole:
        raise click.UsageError(
            "deploy/recover restores all containers, so it excludes --node, --no-gateways and "
            "--process"
        )
    if (replace or start) and not is_whole:
        raise click.UsageError(
            "--replace and --up concern all processes, so they exclude --node, --no-gateways "
            "and --process. `exchange reset --for-restore` sets the data of this machine aside"
        )
    if as_copy and take_over:
        raise click.UsageError("--as-copy is for a rehearsal, and --take-over is not: give one")
    check_start(config, ())
    request = Request(
        backup=backup,
        nodes=sorted(set(node)),
        has_gateways=gateways,
        processes=sorted(set(process)),
        key=key,
        wish=wish_of(moment, has_nodes=not process),
        as_copy=as_copy,
        take_over=take_over,
        force=force,
        replace=replace,
        may_offer=is_whole and not yes and streams.stdin().isatty(),
        start=False if compose_step else start,
        step=ComposeStep(compose_step) if compose_step else None,
        yes=yes,
    )
    with reraised(BackupError, Failed), as_folder(backup, keys_in(key), config.data_dir) as root:
        restore_from(config, root, request)
