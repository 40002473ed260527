"""quarantine, end-quarantine: the way out of a command that stops all nodes."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING

import click

from replicated_exchange.exchange.commands.nodes import act_or_fail
from replicated_exchange.exchange.commands.options import (
    Failed,
    acting_verb,
    cli,
    config_verb,
    confirm,
    reraised,
    yes_option,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import joined, report, wants_json
from replicated_exchange.oms.commands import CommandKind, EndQuarantine

if TYPE_CHECKING:
    from replicated_exchange.cluster.storage.replay import Entry
    from replicated_exchange.exchange.backups.quarantine import Plan


@config_verb(cli, "recovery quarantine", "exchange recovery quarantine")
@click.option(
    "--resting", is_flag=True, help="Cancel the open orders that make it fail, and reject nothing."
)
@click.option("--undo", is_flag=True, help="Take it back, before the nodes have elected a leader.")
@click.option(
    "--force", is_flag=True, help="Let a majority start without a voter whose machine is lost."
)
@yes_option
def quarantine(config: Config, resting: bool, undo: bool, force: bool, yes: bool) -> None:
    """Let the nodes reject a command that stops them all.

    Stop the nodes, and run it on each of their machines. It finds the command by replaying the log,
    shows what it would do, and asks. The nodes then reject that command and its repetitions, and
    carry out all others. First read "A command stops all nodes" in
    docs/operate/runbooks-outages.md.
    """
    from replicated_exchange.cluster.recovery.amendment import end_log_with
    from replicated_exchange.cluster.storage.segment import JournalError
    from replicated_exchange.exchange.status.failed_nodes import forget_failure

    if undo and (resting or force):
        raise click.UsageError("--undo takes neither --resting nor --force")
    folders = {each: config.data_dir / f"node-{each}" for each in config.node_ids}
    folders = {each: folder for each, folder in folders.items() if (folder / "wal").is_dir()}
    if not folders:
        raise Failed(f"{config.data_dir} has no folder of a node: run this where the nodes run")
    with reraised(JournalError, Failed), reraised(OSError, Failed):
        entries, plans = _new_entries(config, folders, resting=resting, undo=undo)
        for plan in plans:
            lines = filter(None, (plan.failed.describe(), *plan.effects, plan.hint))
            streams.echo("\n  ".join(lines), err=wants_json())
        if entries:
            risk = " If the lost voter has applied the entry, its answers are LOST." * force
            confirm(yes, f"Change the log of node {joined(entries)}?{risk}", "nothing was changed")
        for node_id, entry in entries.items():
            size = config.cluster.segment_bytes
            end_log_with(folders[node_id], entry, size, awaits_all=not force)
            forget_failure(config, node_id)
    done = f"node {joined(entries)}: done. Do the same on other machines, and start all nodes"
    nothing = "there is nothing to undo" if undo else "no entry fails"
    found = [plan.failed._asdict() | {"effects": plan.effects, "hint": plan.hint} for plan in plans]
    text = done if entries else f"{nothing} on node {joined(folders)}, so nothing was changed"
    report({"nodes": [*entries], "entries": found}, text)


def _new_entries(
    config: Config, folders: dict[int, Path], *, resting: bool, undo: bool
) -> tuple[dict[int, Entry], list[Plan]]:
    """The last entry that each node gets, and the different plans among them."""
    from replicated_exchange.cluster.recovery.amendment import without_remedies
    from replicated_exchange.cluster.tools.rescue import RescueError, stopped
    from replicated_exchange.exchange.backups.quarantine import (
        NoAmendment,
        pending_amendment,
        plan_for,
    )
    from replicated_exchange.exchange.service.replicated import ExchangeService

    entries: dict[int, Entry] = {}
    plans: list[Plan] = []
    with reraised(RescueError, Failed), reraised(NoAmendment, Failed), ExitStack() as locks:
        for folder in folders.values():
            locks.enter_context(stopped(folder))
        for node_id, folder in folders.items():
            if pending := pending_amendment(folder):
                if not undo:
                    note = f"node {node_id} keeps its remedy. For another one, use --undo first"
                    streams.echo(note, err=wants_json())
                entries[node_id] = without_remedies(ExchangeService, pending) if undo else pending
            elif not undo and (plan := plan_for(config, folder, cancels_resting=resting)):
                entries[node_id] = plan.amended
                plans.append(plan)
    return entries, [*dict.fromkeys(plans)]


@acting_verb(cli, "recovery end-quarantine", "exchange recovery end-quarantine")
@yes_option
def end_quarantine(config: Config, yes: bool) -> None:
    """Carry out quarantined commands again from now on.

    Use it when all nodes run a corrected program, or when the order that caused the fault is gone.
    Commands that were rejected stay rejected.
    """
    question = "End the quarantine? If the fault remains, the next such command stops all nodes"
    confirm(yes, question, "nothing was changed")
    act_or_fail(config, EndQuarantine(CommandKind.END_QUARANTINE))
    report({"quarantined": []}, "no command is quarantined any longer")
