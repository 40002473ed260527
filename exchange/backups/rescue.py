"""The folders in a rescue: which node has survived, which are lost, and what must make way.

cluster/tools/rescue.py has the rules that make a copy of the survivor a voter. The functions raise
RescueError and BackupError.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.segment import JournalError
from replicated_exchange.cluster.tools.rescue import (
    RescueError,
    Survivor,
    check_target,
    fill_member,
    inspect,
    log_end,
    make_member,
    replayed,
)
from replicated_exchange.exchange.backups import replacing
from replicated_exchange.exchange.backups.holdings import files_below
from replicated_exchange.exchange.backups.process_folders import (
    check_movable,
    folders_ahead,
    is_rescued,
    set_aside,
)
from replicated_exchange.exchange.backups.scratch import scratch_folder
from replicated_exchange.exchange.backups.volumes import Volumes
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.folders import own_disks
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.exchange.terminal.output import joined


class Plan(NamedTuple):
    """The rescue of an exchange whose folders are all here."""

    survivor: Survivor
    lost: dict[int, str]
    """Each voter that becomes a copy of the survivor, with the finding about its folder."""
    ahead: dict[str, str]
    """The finding about each folder of a gateway that is set aside."""
    better: list[str]
    """A sentence for each unusable folder whose log is longer than the survivor's."""

    @property
    def names(self) -> list[str]:
        """All folders that change."""
        return [*self.ahead, *(f"node-{node}" for node in self.lost)]


def plan_rescue(config: Config, volumes: Volumes) -> Plan:
    """Read all folders, and check that the plan can be carried out. It changes nothing."""
    folders = {node: volumes.folder(f"node-{node}") for node in config.node_ids}
    check_movable(config.data_dir, folders.values())
    logs, findings = {}, {}
    for node, folder in folders.items():
        try:
            if _has_log(folder):
                logs[node] = replayed(ExchangeService, folder)
            else:
                findings[node] = f"{folder} has no log"
        except RescueError as error:
            findings[node] = f"{folder} cannot be used: {str(error).removeprefix(f'{folder}: ')}"
    if not logs:
        raise RescueError(
            f"nothing was changed: no node has a usable log ({'; '.join(findings.values())}). "
            "Check that the right disks are mounted, or use `exchange restore`"
        )
    if len(ids := {config.cluster.id, *(log.cluster_id for log in logs.values())} - {""}) > 1:
        raise RescueError(
            f"nothing was changed: the nodes' folders and exchange.toml name the exchanges "
            f"{joined(sorted(ids))}. Check that the right disks are mounted"
        )
    best = max(logs, key=lambda node: (_end(logs[node]), _can_vote(logs[node])))
    voters = logs[best].voters or config.voter_ids
    if unknown := [node for node in voters if node not in folders]:
        raise RescueError(
            f"nothing was changed: by the log in {folders[best]}, node {joined(unknown)} votes, "
            "which exchange.toml lacks. Add it, and repeat"
        )
    intact = [node for node in voters if node in logs and logs[node].may_vote]
    if 2 * len(intact) > len(voters):
        raise RescueError(
            f"nothing was changed: the folders of nodes {joined(intact)} are intact, and a "
            "majority needs no rescue. Start them, and see `exchange status`"
        )
    lost = {
        node: findings.get(node, f"{folders[node]} has no right to vote")
        for node in voters
        if node != best and not (node in logs and _can_vote(logs[node]))
    }
    if 2 * (len(voters) - (best in voters and not _can_vote(logs[best]))) <= len(voters):
        raise RescueError(
            f"nothing was changed: {folders[best]} has the longest log, but no right to vote. "
            "Move it elsewhere, and name it: `exchange recovery rescue DIR --as N` for each voter"
        )
    survivor = inspect(ExchangeService, folders[best])
    ahead = {
        name: finding
        for each in volumes.all
        for name, finding in folders_ahead(each.data_dir, survivor.committed_event_seq).items()
    }
    plan = Plan(survivor, lost, ahead, [*_longer([folders[n] for n in findings], survivor)])
    for own, names in volumes.divided(plan.names):
        check_movable(own.data_dir, [own.data_dir / name for name in names])
    size = _size(survivor.folder) + config.cluster.segment_bytes
    replacing.check_room("rescue", [(folders[node], size) for node in lost])
    return plan


def _end(log: Survivor) -> tuple[int, int]:
    return log.last_term, log.last_index


def _can_vote(log: Survivor) -> bool:
    return log.may_vote and not log.is_copy


def _has_log(folder: Path) -> bool:
    """A node that has started on an empty folder has only an entry of term 0."""
    return (folder / "wal").is_dir() and log_end(folder)[0] > 0


def _longer(folders: Sequence[Path], survivor: Survivor) -> Iterator[str]:
    for folder in folders:
        with suppress(RescueError):
            if (end := log_end(folder)) > _end(survivor):
                yield f"{folder} has a longer log, up to entry {end[1]} of term {end[0]}."


def _size(folder: Path) -> int:
    size = 0
    for path in files_below(folder):
        with suppress(FileNotFoundError):  # the node still runs
            size += path.stat().st_size * is_rescued(path.relative_to(folder))
    return size


def carry_out(plan: Plan, volumes: Volumes) -> tuple[dict[int, int], list[Path]]:
    """Return the first term of each new node, and the folders with what was set aside.

    Nothing moves before all copies are complete. The gateways then leave before the first copy
    arrives, so after a crash there is either no majority, or an exchange that can start."""
    targets = {node: volumes.folder(f"node-{node}") for node in plan.lost}
    places = []
    with _staged(plan.survivor, targets) as terms:
        for own, names in volumes.divided(plan.names):
            if paths := [*filter(own_disks.is_taken, (own.data_dir / name for name in names))]:
                places.append(set_aside(own.data_dir, paths))
    return terms, places


def check_free(target: Path) -> None:
    """Refuse a folder for one new node that exists, unless it is an empty disk."""
    if not own_disks.stays(target) or own_disks.is_taken(target):
        check_target(target)


def create_node(survivor: Survivor, node_id: int, target: Path) -> int:
    """Create one node in a free folder, and return its first term."""
    if not own_disks.stays(target):
        return make_member(ExchangeService, survivor, node_id, target, is_rescued)
    with _staged(survivor, {node_id: target}) as terms:
        return terms[node_id]


@contextmanager
def _staged(survivor: Survivor, targets: Mapping[int, Path]) -> Iterator[dict[int, int]]:
    """Yield the first terms when the copies are on their disks, and then move them into place."""
    terms, staged, state = {}, {}, "Nothing was moved"
    try:
        with ExitStack() as stack:
            for node, target in targets.items():
                # The parent of a disk may be closed to this user, and gets only a link.
                parent = None if own_disks.has_own_disk(target) else target.parent
                if parent is not None:
                    RealDisk().make_directory(parent)
                scratch = stack.enter_context(scratch_folder(parent))
                stack.callback(own_disks.discard, scratch)
                staged[node] = scratch / target.name
                own_disks.make_staged(staged[node], target)
                terms[node] = fill_member(ExchangeService, survivor, node, staged[node], is_rescued)
            state = "The survivor is unchanged"
            yield terms
            for node, target in targets.items():
                own_disks.move_in(staged[node], target)
    except (OSError, JournalError) as error:
        raise RescueError(f"the rescue has failed: {error}. {state}: repeat the rescue") from error
