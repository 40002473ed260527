"""The steps of `exchange recovery rescue`. Everything that can refuse comes before the question.
The functions raise RescueError, BackupError and ExitWith."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.gaps import SHARD_NUMBERS, distance
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools.rescue import RescueError, Survivor, inspect, stopped
from replicated_exchange.exchange.backups import replacing
from replicated_exchange.exchange.backups.destinations import takeover_of
from replicated_exchange.exchange.backups.holdings import answering_nodes
from replicated_exchange.exchange.backups.later_history import better_than, told_by_witness
from replicated_exchange.exchange.backups.manifest import BackupError
from replicated_exchange.exchange.backups.process_folders import folders_ahead
from replicated_exchange.exchange.backups.rescue import (
    Plan,
    carry_out,
    check_free,
    create_node,
    plan_rescue,
)
from replicated_exchange.exchange.backups.restore import running_processes
from replicated_exchange.exchange.backups.undone import undone_facts, undone_warning
from replicated_exchange.exchange.backups.volumes import ComposeStep, Volumes
from replicated_exchange.exchange.commands.down import stop_exchange
from replicated_exchange.exchange.commands.options import ExitWith, Failed, confirm
from replicated_exchange.exchange.commands.recovery.confirm_restore import end_replaced_credentials
from replicated_exchange.exchange.commands.recovery.restore_steps import (
    STOP_S,
    next_step,
    starting,
    stopped_beside,
)
from replicated_exchange.exchange.commands.run import start_recovered
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import FIX
from replicated_exchange.exchange.folders.data_at_rest import check_encrypted, check_start
from replicated_exchange.exchange.lost_events.listing import undone_after
from replicated_exchange.exchange.machine.processes import check_no_unfinished_restore
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.exchange.supervision import lifecycle
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import joined, report, tell, wants_json
from replicated_exchange.gateway.fix.session_layer.store import ProgressFile, SessionStore

_UNDONE: Final = "the survivor's last entry", "Quorum lost permanently"
_LOSES_LATER: Final = (
    "nothing was created: this rescue would lose those later events permanently. Rescue from the "
    "best survivor, promote the other site, or let the exchange run. To lose those events anyway, "
    "repeat with --force"
)


def rescue_all(
    config: Config, step: ComposeStep | None, *, start: bool | None, force: bool, yes: bool
) -> None:
    """Rescue an exchange, or one partition, whose processes all run on this host."""
    volumes = Volumes(config, step)
    running = _check_exchange(config, volumes, step)
    plan = plan_rescue(config, volumes)
    check_encrypted(config, [volumes.folder(f"node-{node}") for node in plan.lost])
    waiting = stopped_beside(config)
    starts = not step and start is not False and (start or (system.owns_process() and not waiting))
    starts = starts and not plan.survivor.failure
    if starts and not system.owns_process():
        raise Failed("--up: an embedded exchange is started by its program. Leave it out")
    lines, facts = _losses(config, plan.survivor, volumes.others)
    if step is not ComposeStep.APPLY:
        _show([*_what_may_be_lost(plan.survivor), *_changes(plan, volumes), *lines, *plan.better])
    if plan.better and not force:
        raise Failed(_LOSES_LATER)
    whose = config.labelled(f"exchange {plan.survivor.cluster_id}")
    question = f"STOP {whose}, and rescue it" if running else f"Rescue {whose}"
    question += f" from {plan.survivor.folder}{', then start it' * starts}?"
    confirm(yes, question, "nothing was created")
    if step is ComposeStep.CHECK:
        return

    restarts = "--restart" in lifecycle.supervisor_words(config)
    if not step:
        stop_exchange(config, [config], STOP_S)
    with ExitStack() as locks:
        plan = _after_stop(config, volumes, plan, locks, has_stopped=bool(running))
        terms, places = carry_out(plan, volumes)
    made = [f"node-{node}" for node in terms]
    done = [f"moved the old folders to {joined(places)}"] * bool(places)
    done.append(f"created {joined(made)}, as of event {plan.survivor.event_seq}")
    if not wants_json():  # before the start, which may fail
        for line in done:
            tell(config.labelled(line))
    if starts:
        try:
            only = config.partition if config.partitions else None
            start_recovered(config, only, restarts=restarts)
        except ExitWith as error:
            problem = f"the rescue is complete, so continue with {starting(config)}, but {error}"
            raise ExitWith(error.code, problem) from error
        end_replaced_credentials(config)
    facts |= {"created": made, "gateways_set_aside": [*plan.ahead], "aside": places}
    last = [] if step else [next_step(config, waiting, has_started=starts)]
    report(facts | {"started": starts}, *last)


def _running(config: Config, volumes: Volumes) -> list[str]:
    return list(dict.fromkeys([*running_processes(config), *volumes.running_in_containers()]))


def _check_exchange(config: Config, volumes: Volumes, step: ComposeStep | None) -> list[str]:
    """Return the processes that run."""
    check_start(config, ())
    if config.sites.of_nodes or not (step or replacing.has_one_machine([config])):
        raise Failed(
            "nothing was changed: this exchange has several machines, whose folders this command "
            "cannot see. Create each missing node on its own machine, with `exchange recovery "
            "rescue DIR --as N` (docs/operate/runbooks-outages.md, Quorum lost permanently). "
            "For Docker Compose, run `deploy/recover rescue` on the host"
        )
    for each in volumes.all:
        check_no_unfinished_restore(each)
    for node, status in answering_nodes(config).items():
        if status["ready"]:
            raise Failed(
                f"nothing was changed: node {node} leads the exchange, so it needs no rescue. "
                "`exchange status` shows what the other nodes need"
            )
    running = _running(config, volumes)
    if step is not ComposeStep.CHECK:
        replacing.check_can_stop(config, running)
    return running


def _after_stop(
    config: Config, volumes: Volumes, shown: Plan, locks: ExitStack, *, has_stopped: bool
) -> Plan:
    """Lock the nodes' folders, and read them again: they may have changed during the question."""
    try:
        if names := joined(map(config.full_name, _running(config, volumes))):
            raise RescueError(f"{names}: started again by another program. Stop it there")
        for folder in (volumes.folder(f"node-{node}") for node in config.node_ids):
            if (folder / "wal").is_dir():
                locks.enter_context(stopped(folder))
        plan = plan_rescue(config, volumes)
        if plan.lost.keys() != shown.lost.keys() or plan.survivor.folder != shown.survivor.folder:
            raise RescueError("the nodes' folders have changed since the question. Repeat it")
    except (RescueError, BackupError) as error:
        state = ". The exchange was stopped, but nothing was moved" * has_stopped
        raise RescueError(f"{error}{state}") from error
    return plan


def _changes(plan: Plan, volumes: Volumes) -> Iterator[str]:
    for node, finding in plan.lost.items():
        yield f"Node {node} becomes a copy of the survivor: {finding}."
    for name, finding in plan.ahead.items():
        yield f"{volumes.folder(name)} is set aside: it {finding}."
    if plan.ahead:
        yield (
            "These gateways start without their sessions, and with only the history that the "
            "survivor has. To get older records back, add --no-up, and run `exchange restore "
            "BACKUP --process NAME` before the start."
        )


def rescue_one(
    config: Config, folder: Path, node_id: int, target: Path, *, force: bool, yes: bool
) -> None:
    """Create only the folder of one node."""
    with stopped(folder):
        survivor = inspect(ExchangeService, folder)
        if (partition := survivor.event_seq // SHARD_NUMBERS) != config.partition:
            raise Failed(
                f"{folder} has the log of partition {partition}: add --partition {partition}"
            )
        check_free(target)
        check_start(config, ())
        check_encrypted(config, [target])
        if config.learned is not None and survivor.voters and node_id not in survivor.voters:
            voters = joined(survivor.voters)
            raise Failed(f"--as {node_id}: by the log in {folder}, nodes {voters} vote")
        gateways = [config.data_dir / each.name for each in config.processes(FIX)]
        passed = max((seq for each in gateways for seq in _last_events(each)), default=None)
        ahead = [
            f"{config.data_dir / name} {finding}. Run `exchange recovery set-aside {name}`, which "
            f"keeps it. `exchange restore BACKUP --process {name}` brings back its records."
            for name, finding in folders_ahead(
                config.data_dir, survivor.committed_event_seq
            ).items()
        ]
        _show([*_what_may_be_lost(survivor), _advice_on_gateway(survivor, passed), *ahead])
        lines, facts = _losses(config, survivor)
        better = list(better_than(config, survivor))
        told, is_running = told_by_witness(config, survivor.cluster_id, survivor.event_seq)
        _show([*lines, *better, *told])
        if (better or is_running) and not force:
            raise Failed(_LOSES_LATER)
        confirm(yes, f"Create node {node_id} from it in {target}?", "nothing was created")
        term = create_node(survivor, node_id, target)
    facts |= {"gateway_event_seq": passed, "made": str(target), "as": node_id, "made_term": term}
    report(facts, f"created {target}: node {node_id}, starting in term {term}")


def _show(lines: Sequence[str]) -> None:
    for line in lines:
        streams.echo(line, err=wants_json())


def _losses(
    config: Config, survivor: Survivor, others: Sequence[Path] = ()
) -> tuple[list[str], dict[str, object]]:
    """The effects outside the exchange, as lines, and with the survivor as the facts of --json."""
    last = survivor.event_seq, survivor.time_ns
    undone = undone_after(config, survivor.cluster_id, *last, others)
    outside, taken = takeover_of(config)
    facts = asdict(survivor) | undone_facts(*_UNDONE, partition=config.partition) | outside
    facts |= undone.facts()
    del facts["voters"], facts["gaps"]
    return [*undone.lines(config.trading_day.time_zone), *taken], facts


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
