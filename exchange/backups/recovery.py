"""Recovery to a point in time: continues a backup with the commands of the archive.

The result is a later backup in a scratch folder, which restore.py takes like any other. Its node
has the state, events, feed messages and commands up to the moment. Its other files are links to
those of the backup, whose processes catch up from the nodes.

The archive has stand-ins for secrets (oms/credentials.py), and a command with a stand-in acts on a
state with stand-ins as the original did. So the replay runs without secrets, and those that the
backup knows are put back into its results.
"""

from __future__ import annotations

import dataclasses
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from itertools import chain, dropwhile
from pathlib import Path
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.codec import CodecError, pack, unpack
from replicated_exchange.cluster.gaps import Gap, Gaps
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.replication.confirmed_losses import losses_of
from replicated_exchange.cluster.replication.new_history import SECOND
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.retention.command_store import CommandStore
from replicated_exchange.cluster.snapshots.maker import snapshot_bytes
from replicated_exchange.cluster.snapshots.node_storage import EVENTS
from replicated_exchange.cluster.snapshots.store import (
    Snapshot,
    SnapshotStore,
    decode_snapshot,
    restore,
)
from replicated_exchange.cluster.storage.copying import describe_file
from replicated_exchange.cluster.storage.day_files import COMMAND_FILES, DayFileError
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.epoch_entries import FIRST_ENTRY
from replicated_exchange.cluster.storage.event_store import (
    EVENT_FILES,
    EventStore,
    EventStoreError,
    stored_records,
)
from replicated_exchange.cluster.storage.segment import JournalError
from replicated_exchange.exchange.backups.archived_moments import ArchivedMoments
from replicated_exchange.exchange.backups.manifest import NODE, BackupError, Manifest
from replicated_exchange.exchange.backups.scratch import scratch_folder
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.marketdata.message_store import MessageStore
from replicated_exchange.marketdata.publisher import SINK_NAME
from replicated_exchange.oms.credentials import EVENT_KINDS, Swap, event_without_secrets, stand_in
from replicated_exchange.oms.operators.confirmations import CONFIRMING
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.snapshots.snapshot import without_secrets
from replicated_exchange.posttrade.archive import manifest as archived
from replicated_exchange.posttrade.archive.history import Span
from replicated_exchange.posttrade.archive.reading import Archive
from replicated_exchange.posttrade.archive.replay import NEVER

_DISK: Final = RealDisk()
_MEMORY_BYTES: Final = 1 << 20


class Recovered(NamedTuple):
    """The later backup."""

    folder: Path
    manifest: Manifest
    state: ExchangeState
    gaps: Gaps
    time_ns: int
    events: int
    """Those that were replayed and compared."""
    day_files_bytes: int
    """The size of their files, or of those of their feed messages if that is greater."""
    has_long_work: bool
    crossed: dict[Gap, str]
    """Each restore, rescue or promotion on the way: "confirmed", "unconfirmed" or "promotion"."""


@contextmanager
def recovered(
    backup: Path, manifest: Manifest, moments: ArchivedMoments, moment: Span, parent: Path
) -> Iterator[Recovered]:
    """Continue a verified backup up to the log entry with the last event of `moment`, in a scratch
    folder in `parent`. Raises BackupError and Unavailable."""
    spans = moments.way(manifest.event_seq, moment)
    with ExitStack() as stack:
        try:
            _DISK.make_directory(parent)
            folder = stack.enter_context(scratch_folder(parent))
            with closing(_Replay(backup, manifest, moments.archive, folder)) as replay:
                replay.check_is_same_history(moments.segments, spans or [moment])
                for span in spans:
                    replay.add(span)
                result = replay.finish()
        except (OSError, DayFileError, EventStoreError, JournalError, CodecError) as error:
            raise BackupError(f"the backup cannot be continued: {error}") from error
        del replay  # with its copy of the state
        yield result


def _swapped(parts: Iterator[Any], swap: Swap) -> Iterator[Any]:
    """The first part of a snapshot is the replica's, which has no secret."""
    return chain([next(parts)], without_secrets(parts, swap))


class _Replay:
    """Writes the files that follow those of the backup, as cluster/applier.py does in a node."""

    def __init__(self, backup: Path, manifest: Manifest, archive: Archive, folder: Path) -> None:
        self._backup, self._manifest, self._archive = backup, manifest, archive
        self._folder, self._node = folder, folder / NODE
        self._secrets: dict[str | bytes, str | bytes] = {}
        """Those of the backup, by their stand-ins."""
        snapshot = SnapshotStore(_DISK, backup / NODE / "snapshots").load(manifest.log_index)
        self._start = snapshot.header
        self._load(snapshot._replace(parts=_swapped(snapshot.parts, self._hide)))
        self._time_ns, self._compared = self._start.time_ns, 0
        self._events = EventStore(self._node / EVENTS, max_bytes=NEVER, recent_records=1)
        self._events.next_event_seq = manifest.event_seq + 1
        self._events.day_files.begin_at(manifest.event_seq + 1)
        self._messages = MessageStore(
            self._node / SINK_NAME, manifest.feed_session, _MEMORY_BYTES, max_bytes=NEVER
        )
        self._messages.begin_at(manifest.feed_message + 1)
        self._commands = CommandStore(self._node / EVENTS, manifest.log_index, _DISK)
        self._continues_commands = True
        self._losses: dict[Gap, str] = {}

    def close(self) -> None:
        for store in (self._events.day_files, self._messages.day_files, self._commands.files):
            store.close()

    def _hide(self, secret: str | bytes) -> str | bytes:
        self._secrets[stand_in(secret)] = secret
        return stand_in(secret)

    def _reveal(self, value: str | bytes) -> str | bytes:
        return self._secrets.get(value, value)

    def _load(self, snapshot: Snapshot) -> None:
        self._replica, self._feed = restore(ExchangeService, snapshot), ItchFeed()
        self._feed.restore(snapshot.header.derived.get(SINK_NAME))
        self._index, self._term = snapshot.header.log_index, snapshot.header.term

    # --- the backup and the archive ---

    def check_is_same_history(self, segments: Sequence[archived.Manifest], way: list[Span]) -> None:
        """An exchange that was reset has the same id and the same numbers, at other times."""
        last, backup_ns = self._manifest.event_seq, self._start.time_ns
        for segment, _ in way:
            is_too_late = segment.last_event <= last and segment.last_time_ns > backup_ns
            if is_too_late or (segment.first_event > last and segment.first_time_ns < backup_ns):
                raise self._other_history()
        having = [
            segment for segment in segments if segment.first_event <= last <= segment.last_event
        ]
        folder = self._backup / NODE / EVENTS
        if having and EVENT_FILES.firsts(_DISK.list_directory(folder)):
            *_, record = stored_records(folder, last, last + 1)
            event = event_without_secrets(unpack(record.packed)[last - record.first_event_seq])
            with closing(self._archive.events(having[-1])) as events:
                found = next((each for each in events if each[0] == last), None)
            if found != (last, record.time_ns, event):
                raise self._other_history()

    def _other_history(self) -> BackupError:
        return BackupError(
            f"{self._archive.location} does not match the backup, for example after `exchange "
            "reset`. Name the archive that the exchange had when the backup was made"
        )

    # --- the replay ---

    def add(self, span: Span) -> None:
        """Apply the commands of a span, and store and compare what is new."""
        segment, archive, stored = span.segment, self._archive, self._events
        assert segment.commands_after is not None, "the way has only segments with commands"
        # Entries without events may be missing between segments, and a restore changes the nodes.
        if segment.starts_replay and (segment.commands_after > self._index or segment.follows_loss):
            self._start_at_snapshot(segment)
        with (
            closing(archive.frames(segment, archived.COMMANDS)) as entries,
            closing(archive.events(segment)) as events,
        ):
            known = stored.next_event_seq
            expected = dropwhile(lambda each: each[0] < known, events)
            for index, term, payload in entries:
                if index > self._index:
                    batch = self._replica.apply(index, term, payload)
                    self._index, self._term = index, term
                    messages = self._feed.messages(batch)
                    self._commands.append(index, term, self._feed.next_sequence_number, payload)
                    if batch.events and batch.first_event_seq >= known:
                        self._store(self._compare(batch, expected, segment), messages)
                    if self._replica.next_event_seq > span.last_event:
                        break
        if stored.next_event_seq <= span.last_event:
            raise self._mismatch(segment, stored.next_event_seq)
        self._note_losses()

    def _start_at_snapshot(self, segment: archived.Manifest) -> None:
        """The files of commands start again there, because they must have every entry."""
        if archived.SNAPSHOT in segment.files:
            name = Path(segment.files[archived.SNAPSHOT].key)
            self._load(decode_snapshot(self._archive.read(segment, archived.SNAPSHOT), name))
        else:
            self._replica, self._feed, self._index = Replica(ExchangeService()), ItchFeed(), 0
        if self._replica.next_event_seq > self._events.next_event_seq:
            raise self._mismatch(segment, self._events.next_event_seq)
        self._commands.files.close()
        for path in (self._node / EVENTS).glob(f"*{COMMAND_FILES.suffix}"):
            path.unlink()
        self._commands = CommandStore(self._node / EVENTS, self._index, _DISK)
        self._continues_commands = False

    def _compare(
        self, batch: AppliedBatch, expected: Iterator[Any], segment: archived.Manifest
    ) -> AppliedBatch:
        """Return the batch with the secrets of the backup."""
        events = unpack(pack(list(batch.events)))
        for event_seq, event in enumerate(events, batch.first_event_seq):
            if next(expected, None) != (event_seq, batch.time_ns, event):
                raise self._mismatch(segment, event_seq)
        self._compared += len(events)
        if EVENT_KINDS.isdisjoint([event[0] for event in events]):
            return batch
        return batch._replace(events=[event_without_secrets(one, self._reveal) for one in events])

    def _mismatch(self, segment: archived.Manifest, event_seq: int) -> BackupError:
        return BackupError(
            f"the replay of segment {segment.number} of {self._archive.location} does not give the "
            f"archived event {event_seq}. Check the archive with `exchange records archive verify "
            f"--replay`. The last event that matches is --at {self._events.next_event_seq - 1}"
        )

    def _store(self, batch: AppliedBatch, messages: Sequence[bytes]) -> None:
        if batch.first_event_seq != self._events.next_event_seq:
            self._events.skip_to(batch.first_event_seq)
        self._events.append(batch)
        first = self._feed.next_sequence_number - len(messages)
        if first != self._messages.next_sequence_number:
            self._messages.skip_to(first)
        if messages:
            self._messages.append(messages)
        self._time_ns = batch.time_ns

    # --- the later backup ---

    def finish(self) -> Recovered:
        """Write the snapshot, and link the files of the backup that stay."""
        before = self._manifest
        self._commands.flush(self._index)
        self._commands.files.files()
        size = max(sum(n for _, n in each.files()) for each in (self._events, self._messages))
        if self._messages.failed:
            raise OSError(self._messages.failed)
        parts = _swapped(self._replica.snapshot_parts(), self._reveal)
        replica = Replica.restore(ExchangeService, parts)
        service = replica.service
        assert isinstance(service, ExchangeService)
        folder, manifest = self._backup, before
        if self._compared:
            folder, manifest = self._folder, self._later_backup(replica)
        return Recovered(
            folder,
            manifest,
            service.state,
            replica.gaps,
            self._time_ns,
            self._compared,
            size,
            service.continuation() is not None,
            self._crossed(replica),
        )

    def _crossed(self, replica: Replica) -> dict[Gap, str]:
        self._note_losses()
        return {
            gap: self._losses.get(gap, "unconfirmed")
            for gap in replica.gaps
            if gap.resumed > self._manifest.event_seq
        }

    def _note_losses(self) -> None:
        """A state lists only the latest actions, and a restore forgets the promotions."""
        replica = self._replica
        promoted_after, confirmed = losses_of(replica.membership, replica.actions)
        self._losses |= {gap: "confirmed" for gap, by in confirmed if tuple(by) == CONFIRMING}
        self._losses |= {gap: "promotion" for gap in replica.gaps if gap.kept in promoted_after}

    def _later_backup(self, replica: Replica) -> Manifest:
        """All of it follows from the backup and the moment, so it is the same on each machine."""
        before, snapshots = self._manifest, SnapshotStore(_DISK, self._node / "snapshots")
        _DISK.make_directory(snapshots.directory)
        entry, derived = (FIRST_ENTRY, self._index, self._term), {SINK_NAME: self._feed.snapshot()}
        snapshots.write_draft(self._index, snapshot_bytes(replica, entry, derived))
        snapshots.publish(self._index)
        new = {
            path.relative_to(self._folder).as_posix(): describe_file(path)
            for path in sorted(self._node.glob("*/*"))
        }
        kept = {name: file for name, file in before.files.items() if self._stays(Path(name))}
        for name in kept:
            (self._folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self._folder / name).symlink_to((self._backup / name).absolute())
        time_s = self._time_ns // 10**9
        return dataclasses.replace(
            before,
            log_index=self._index,
            restore_term=max(before.restore_term, self._term + 1, time_s * SECOND),
            event_seq=replica.next_event_seq - 1,
            event_time=time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time_s)),
            state_hash=snapshots.header(self._index).state_hash,
            feed_message=self._feed.next_sequence_number - 1,
            files=kept | new,
        )

    def _stays(self, name: Path) -> bool:
        if name.suffix == COMMAND_FILES.suffix:
            return self._continues_commands
        return name.parent != Path(NODE, "snapshots")
