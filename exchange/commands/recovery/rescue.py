"""rescue: continues an exchange from one surviving node."""

from __future__ import annotations

from pathlib import Path

import click

from replicated_exchange.exchange.commands.options import (
    FOLDER,
    PATH,
    Failed,
    check_nodes,
    cli,
    config_verb,
    reraised,
    yes_option,
)
from replicated_exchange.exchange.commands.recovery.restore import compose_step_option
from replicated_exchange.exchange.config.file import Config


@config_verb(cli, "recovery rescue", "exchange recovery rescue")
@click.argument("folder", metavar="[DIR]", type=FOLDER, required=False)
@click.option("--as", "node_id", type=int, help="With DIR: the node that the copy becomes.")
@click.option(
    "--to", type=PATH, help="With DIR: the folder to create.  [default: node-N in the data folder]"
)
@click.option("--force", is_flag=True, help="Rescue even if another node or site has later events.")
@click.option(
    "--up/--no-up",
    "start",
    default=None,
    help="Without DIR: run `exchange up --detach` afterwards.  [default: up]",
)
@compose_step_option
@yes_option
def rescue(
    config: Config,
    folder: Path | None,
    node_id: int | None,
    to: Path | None,
    force: bool,
    start: bool | None,
    compose_step: str | None,
    yes: bool,
) -> None:
    """Continue from a surviving node, when most disks are destroyed.

    The command finds the node with the longest log, shows what is lost, and asks once. It then
    stops the exchange, makes each lost node a copy of the survivor, moves the folders that no
    longer fit below DATA/aside, and starts the exchange. The market stays halted, and nothing is
    paid out, until `exchange recovery confirm-restore`.

    On several machines, `rescue DIR --as N` creates only node N from DIR, the folder of a stopped
    survivor, and leaves all else to you. Read "Quorum lost permanently" in
    docs/operate/runbooks-outages.md first.
    """
    from replicated_exchange.cluster.tools.rescue import RescueError
    from replicated_exchange.exchange.backups.manifest import BackupError
    from replicated_exchange.exchange.backups.volumes import ComposeStep
    from replicated_exchange.exchange.commands.recovery import rescue_steps
    from replicated_exchange.exchange.commands.recovery.confirm_restore import (
        end_replaced_credentials,
    )

    check_nodes(config, "--as", node_id)
    step = ComposeStep(compose_step) if compose_step else None
    with reraised(RescueError, Failed), reraised(BackupError, Failed):
        if step is ComposeStep.STARTED:
            end_replaced_credentials(config)
        elif folder is None and node_id is None and to is None:
            rescue_steps.rescue_all(config, step, start=start, force=force, yes=yes)
        elif folder is None or node_id is None:
            raise click.UsageError(
                "to create one node, give both DIR and --as. To rescue the whole exchange, give "
                "neither, and no --to"
            )
        elif start or step:
            raise click.UsageError(
                f"{'deploy/recover' if step else '--up'} concerns the whole exchange, so it "
                "excludes DIR and --as"
            )
        else:
            target = to or config.data_dir / f"node-{node_id}"
            rescue_steps.rescue_one(config, folder, node_id, target, force=force, yes=yes)
