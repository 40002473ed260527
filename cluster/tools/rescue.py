"""After the loss of a majority of the disks: create another member's folder from a survivor's.

A minority can never commit or elect, because it cannot know what the lost majority acknowledged
without it. An operator must decide that the survivor's log is now the truth. This module copies the
survivor's folder so that it votes as another member. Survivor and copies form a majority again;
entries that only the lost disks had are gone.

Three rules keep that decision from corrupting the log:

* Votes. The replaced member may have voted in terms that the survivor never saw. So the copy starts
  in a far higher term, in which it has voted for itself.
* A lost disk that reappears. The first entry after the rescue has that far higher term, so its
  holders win every election against the old disk. When the old node meets them, it drops its tail,
  or stops (A19) if it knew the tail to be committed.
* Two independent rescues. Two histories with the same term at the same index would pass as one, so
  the term is random: the histories differ, and the nodes detect it (A19).

The term also makes the first leader skip all numbers that the lost disks may have given out
(new_history.py).

Nothing here prevents a majority of OLD disks from being started on its own. It knows nothing of the
rescue and forms a working cluster: see docs/operate/runbooks.md.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.codec import batch_payload
from replicated_exchange.cluster.members.identity import Identity
from replicated_exchange.cluster.recovery.failed_entry import Rehearsal
from replicated_exchange.cluster.replication.new_history import TERM_STEP, term_after_rescue
from replicated_exchange.cluster.service import Service
from replicated_exchange.cluster.snapshots.install import MARKER
from replicated_exchange.cluster.snapshots.node_storage import NodeFolders, NodeStorage
from replicated_exchange.cluster.snapshots.rebuild import rebuild
from replicated_exchange.cluster.snapshots.store import SnapshotStore
from replicated_exchange.cluster.storage import marker
from replicated_exchange.cluster.storage.copying import copy_file
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.journal import DEFAULT_SEGMENT_BYTES
from replicated_exchange.cluster.storage.replay import Entry, recover
from replicated_exchange.cluster.storage.segment import TEMPORARY_SUFFIX, JournalError
from replicated_exchange.cluster.tools.verify import verify

_DISK: Final = RealDisk()


class RescueError(Exception):
    """Nothing was created; the text gives the obstacle and the remedy."""


@dataclass(frozen=True, slots=True)
class Survivor:
    """The content of a stopped node's folder, after all checks of verify and replay.

    The log ends with entry `last_index` of `last_term`, the node had seen `term`. `event_seq` is
    the last event that the log brings, `state_hash` the hash of the state after it. Entries up to
    `committed_index`, and events up to `committed_event_seq`, were known to be committed; later
    ones were on this disk and may never have been acknowledged. `may_vote`: the node had the right
    to vote, so its log lacks nothing that it ever promised; of a copy (`is_copy`) that is true up
    to the time when it was made.
    """

    folder: Path
    last_index: int
    last_term: int
    term: int
    event_seq: int
    state_hash: str
    committed_index: int
    committed_event_seq: int
    may_vote: bool
    is_copy: bool
    cluster_id: str
    members: tuple[int, ...]
    voters: tuple[int, ...] = ()
    """Those that its log knows to be committed; `members` are those of the first epoch."""
    time_ns: int = 0
    """The time of its last entry."""
    gaps: tuple[tuple[int, int], ...] = ()
    failure: str = ""
    """Names an entry that cannot be applied. Events and state are then those before it."""


@contextmanager
def stopped(folder: Path) -> Iterator[None]:
    """Lock a node's folder. Raises RescueError if it is not a node's folder, or is in use."""
    wal = NodeFolders(folder, {}).wal
    if not wal.is_dir():
        raise RescueError(f"{folder}: not a node's folder: there is no {wal.name}/ in it")
    try:
        unlock = _DISK.lock(wal)
    except BlockingIOError as error:
        raise RescueError(f"{folder}: its node is running; stop it first") from error
    try:
        yield
    finally:
        unlock()


def inspect(service: type[Service], folder: Path) -> Survivor:
    """Check every byte of a stopped node's folder and describe its content. Changes nothing. Raises
    RescueError if it must not be copied."""
    folders = NodeFolders(folder, {})
    if (folders.incoming / MARKER).exists():
        raise RescueError(
            f"{folder}: this node has received a snapshot but has not installed it; "
            "start this node alone, stop it again, and repeat"
        )
    if problems := verify(service, [folder]).problems:
        first = problems[0]
        raise RescueError(
            f"{first.file} at byte {first.offset}: {first.what} (`exchange recovery verify "
            f"{folder}` shows all problems). Use the folder of another surviving node. If this is "
            "a snapshot and an older one is beside it, take the damaged one out with `exchange "
            "recovery set-aside FILE` and repeat"
        )
    return replayed(service, folder)


def replayed(service: type[Service], folder: Path) -> Survivor:
    """The same with only the checks of a node's start."""
    try:
        return _replayed(service, folder, NodeFolders(folder, {}))
    except (JournalError, ValueError, OSError) as error:
        raise RescueError(f"{folder}: {error}") from error


def log_end(folder: Path) -> tuple[int, int]:
    """The term and the index of the last entry in a node's folder. Raises RescueError."""
    folders = NodeFolders(folder, {})
    try:
        if entries := recover(_DISK, folders.wal).replay.entries:
            return entries[-1][2], entries[-1][1]
        snapshots = SnapshotStore(_DISK, folders.snapshots)
        headers = map(snapshots.header, snapshots.indexes()[-1:])
        return next(((each.term, each.log_index) for each in headers), (0, 0))
    except (JournalError, ValueError, OSError) as error:
        raise RescueError(f"{folder}: {error}") from error


def is_unused_copy(folder: Path, last_term: int) -> bool:
    """Whether a rescue has made this folder, whose log still ends with an entry of the survivor in
    `last_term`. A folder that cannot be read may be one."""
    try:
        return recover(_DISK, NodeFolders(folder, {}).wal).replay.term >= last_term + TERM_STEP
    except JournalError, ValueError, OSError:
        return True


def _replayed(service: type[Service], folder: Path, folders: NodeFolders) -> Survivor:
    log = recover(_DISK, folders.wal).replay
    failed = Rehearsal(service, folder).first_failure()
    end = log.next_index if failed is None else failed.log_index
    snapshots = SnapshotStore(_DISK, folders.snapshots)
    rebuilt = rebuild(service, _DISK, folders.wal, snapshots, before_index=end)
    replica = rebuilt.replica
    _, committed_index, _ = last = rebuilt.entry
    committed_event_seq = replica.next_event_seq - 1
    voters = replica.membership.voter_ids if replica.membership else replica.identity.members
    tail: list[Entry] = [entry for entry in log.entries if entry[1] > committed_index]
    for command, index, term in tail:
        if index < end and (payload := batch_payload(command)) is not None:
            replica.apply(index, term, payload)
    _, last_index, last_term = tail[-1] if tail else last
    if not last_index:
        raise RescueError(f"{folder}: its log is empty: there is nothing to rescue")
    found = marker.find_marker(_DISK, folders.wal)
    return Survivor(
        folder,
        last_index=last_index,
        last_term=last_term,
        term=log.term,
        event_seq=replica.next_event_seq - 1,
        state_hash=replica.service.state_hash(),
        committed_index=committed_index,
        committed_event_seq=committed_event_seq,
        may_vote=found is not None,
        is_copy=found is not None and found.is_copy,
        cluster_id=replica.identity.cluster_id,
        members=replica.identity.members,
        voters=voters,
        time_ns=replica.last_time_ns,
        gaps=replica.gaps.rows(),
        failure="" if failed is None else failed.describe(),
    )


def check_target(target: Path) -> None:
    """Raise RescueError if the target folder, or a partial one, exists."""
    if target.exists():
        raise RescueError(
            f"{target}: already exists and is not overwritten. It may have more data than the "
            f"surviving node: `exchange recovery set-aside {target.name}` shows what it has, and "
            "keeps it"
        )
    if (partial := partial_of(target)).exists():
        raise RescueError(
            f"{partial}: left by a rescue that was interrupted, and only a partial copy. Run "
            f"`exchange recovery set-aside {partial.name}`, and repeat"
        )


def make_member(
    service: type[Service],
    survivor: Survivor,
    node_id: int,
    target: Path,
    is_copied: Callable[[Path], bool] = lambda _: True,
) -> int:
    """Make the folder of node `node_id` out of a survivor's, which is `stopped` and was inspected
    meanwhile; returns the term in which it begins. `is_copied` selects files by their path below
    the folder.

    The folder appears as a whole or not at all. Raises RescueError."""
    check_target(target)
    try:
        with appearing_whole(target) as partial:
            return fill_member(service, survivor, node_id, partial, is_copied)
    except (OSError, JournalError) as error:
        raise RescueError(f"{target} was not made: {error}") from error


def fill_member(
    service: type[Service],
    survivor: Survivor,
    node_id: int,
    folder: Path,
    is_copied: Callable[[Path], bool],
) -> int:
    """The same in a folder that the caller moves into place. Raises OSError and JournalError."""
    term = term_after_rescue(survivor.term)
    _copy(survivor.folder, folder, is_copied)
    become_voter(service, folder, node_id, term, Identity(survivor.cluster_id, survivor.members))
    return term


def partial_of(target: Path) -> Path:
    """The name of a folder while it is written."""
    return target.with_name(f"{target.name}.partial")


@contextmanager
def appearing_whole(target: Path) -> Iterator[Path]:
    """Yield the partial folder of `target`. It then gets its final name durably, or is removed
    after an error."""
    try:
        yield partial_of(target)
        _DISK.rename(partial_of(target), target)
    except BaseException:
        shutil.rmtree(partial_of(target), ignore_errors=True)
        raise
    _DISK.sync_directory(target.parent)


def become_voter(
    service: type[Service],
    folder: Path,
    node_id: int,
    term: int,
    identity: Identity,
    segment_bytes: int = DEFAULT_SEGMENT_BYTES,
) -> None:
    """Open the folder of a node as that node does when it starts, give up the vote in every term up
    to `term`, and mark the folder as that of a voter. Raises OSError, JournalError."""
    folders = NodeFolders(folder, {})
    storage = NodeStorage(service, _DISK, folders, node_id=node_id, segment_bytes=segment_bytes)
    with closing(storage):
        storage.journal.setCurrentTerm(term, str(node_id))
        storage.journal.flush_sync()
    marker.write_marker(_DISK, folders.wal, node_id, identity)


def _copy(source: Path, target: Path, is_copied: Callable[[Path], bool]) -> None:
    """Copy a node's folder durably, except for the survivor's own and unfinished files. A node
    keeps no file deeper than in a subfolder."""
    folders = {target}
    for path in sorted([*source.glob("*"), *source.glob("*/*")]):
        name = path.relative_to(source)
        is_own = path.name == marker.FILE_NAME or path.suffix == TEMPORARY_SUFFIX
        is_received = path.parent == NodeFolders(source, {}).incoming
        if path.is_file() and not (is_own or is_received) and is_copied(name):
            _DISK.make_directory((target / name).parent)
            copy_file(_DISK, path, target / name)
            folders.add((target / name).parent)
    for folder in sorted(folders):
        _DISK.sync_directory(folder)
