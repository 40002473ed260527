"""The Raft log and vote on disk: pysyncobj's Journal contract over append-only segment files.

The log is a list of tuples in memory. Every change to it, and every vote, is also a record in a
buffer. A flush writes the whole buffer with one write and one fdatasync (group commit), optionally
on a FlushThread while the loop continues to add. No message that promises durability may leave the
node before `durable_index` and `durable_term_vote` cover it.

A truncation is a record too: nothing is overwritten. After the first failed write or sync the
journal refuses every change, because a failed sync must never be repeated (see disk.py). The next
process that opens it copies the readable content to a new file before that counts as durable.
segment.py describes the file format and the handling of a torn tail.
"""

from __future__ import annotations

import contextlib
import functools
import queue
import threading
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NoReturn, overload

from replicated_exchange import native
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.timings import Timings
from replicated_exchange.cluster.storage.disk import Disk, RealDisk, is_full
from replicated_exchange.cluster.storage.replay import Entry, LogReplay, recover
from replicated_exchange.cluster.storage.segment import (
    MAX_VOTED_FOR_BYTES,
    RECORD_BYTES,
    TEMPORARY_SUFFIX,
    JournalError,
    LogState,
    RecordKind,
    SegmentFile,
    SegmentWriter,
    encode_record,
)

logger = system.logger(__name__)

_CLOSE_TIMEOUT_S: Final = 5.0
_TRIM_ENTRIES: Final = 512
_TRIM_BYTES: Final = 4 << 20
FEW_BYTES: Final = 16 << 10
"""The most that an event loop writes and syncs itself."""
DEFAULT_SEGMENT_BYTES: Final = 64 << 20
_REAL_DISK: Final = RealDisk()
_TORN: Final = (
    "%s: the last write before the crash was torn; bytes %d to %d are cut off (nothing shows that "
    "an fdatasync covered them)"
)


@dataclass(slots=True)
class FlushJob:
    """One flush. The loop makes it and ends it; in between it may run on another thread.

    `before` is the state of log and vote before `data`. `durable_index` and `durable_term_vote` are
    what will be on disk; a truncation while the job runs lowers the former. Entries below
    `first_index` are not needed any more; `highest_index` is the last one after `data`.
    """

    data: bytes
    before: LogState
    highest_index: int
    first_index: int
    durable_index: int
    durable_term_vote: tuple[int, str | None]
    done: bool = False
    seconds: float = 0.0


FlushDone = Callable[[FlushJob, BaseException | None], None]


class Journal:
    """Log and vote of one node. All methods but `flush_run` belong to one thread (the loop).

    `segment_bytes` is the size of a segment file; a larger flush gets a larger file. Opening makes
    the directory if need be, locks it and reads everything back; it raises JournalError if another
    process has it, if a file is damaged, or if a newer program wrote it.
    """

    __slots__ = native.slots_of("Journal")

    def __init__(
        self,
        directory: Path,
        *,
        segment_bytes: int = DEFAULT_SEGMENT_BYTES,
        disk: Disk = _REAL_DISK,
    ) -> None:
        self._directory = directory
        self._disk = disk
        self._failure: str | None = None
        self._failed_by: BaseException | None = None
        self._closed = False
        self._running: FlushJob | None = None
        self._buffer: list[bytes] = []
        self._buffered_bytes = 0
        self._writer = SegmentWriter(disk, directory, segment_bytes)
        self._writer_lock = threading.Lock()
        self.fsync_count = 0
        """Flushes since the journal was opened."""
        self.flush_timings = Timings()
        """Durations of flushes: write, fdatasync, and the creation of a file where needed."""
        self.bytes_written = 0
        """Bytes of all flushes since the journal was opened."""
        try:
            disk.make_directory(directory)
            self._unlock = disk.lock(directory)
        except BlockingIOError as error:
            raise JournalError(
                f"{directory}: another process uses this journal; stop it first, or give this node "
                "its own data folder"
            ) from error
        except OSError as error:
            raise JournalError(f"{directory}: cannot be opened: {error}") from error
        try:
            replay = self._recover()
        except BaseException:
            self._writer.close()
            self._unlock()
            raise
        self._entries: list[Entry] = replay.entries
        self.first_index = replay.first_index
        """Index of the first entry; for an empty log, the next index."""
        self._term = replay.term
        self._voted_for = replay.voted_for
        self._submitted = replay.state
        self._commit_index = replay.commit_index
        self.recovered_commit_index = min(replay.commit_index, self.last_index)
        """When the journal was opened, entries up to here were known to be committed (0: none).
        Usually all but those of the last flush."""
        self.durable_index = self.last_index
        """Every entry of the log up to here is on disk, by an fdatasync that returned."""
        self.durable_term_vote: tuple[int, str | None] = (self._term, self._voted_for)
        """The (term, voted for) that is on disk."""

    def _recover(self) -> LogReplay:
        try:
            recovered = recover(self._disk, self._directory)
        except OSError as error:
            raise JournalError(f"{self._directory}: cannot be read back: {error}") from error
        try:
            for name in self._disk.list_directory(self._directory):
                if name.endswith(TEMPORARY_SUFFIX):
                    self._disk.remove(self._directory / name)
            if recovered.segments:
                last = recovered.segments[-1]
                if recovered.dirty_end > last.used_bytes:
                    logger.warning(_TORN, last.path, last.used_bytes, recovered.dirty_end)
                self._writer.resume(recovered.segments, recovered.last_content)
        except OSError as error:
            raise JournalError(self._describe(error)) from error
        return recovered.replay

    # --- the contract of pysyncobj, under its names -----------------------------------------------

    def add(self, command: bytes, idx: int, term: int) -> None:
        """Append an entry. An empty log takes any index, else it must be the next one."""
        self._refuse_after_failure()
        entries = self._entries
        if entries:
            expected = self.first_index + len(entries)
            assert idx == expected, f"entry {idx} was added where {expected} comes next"
        else:
            self._note_truncation(idx - 1)
            self.first_index = idx
        entries.append((command, idx, term))
        self._buffer += *encode_record(RecordKind.ENTRY, idx, term, command), command
        self._buffered_bytes += RECORD_BYTES + len(command)

    def clear(self) -> None:
        """Drop all entries. The vote stays."""
        self._note(RecordKind.CLEAR, 0, 0)
        self._note_truncation(0)
        self._entries = []
        self.first_index = 1

    def rebase(self, command: bytes, index: int, term: int) -> None:
        """Durably restart the log with one entry that a snapshot includes. The vote stays."""
        self.clear()
        self.add(command, index, term)
        self._commit_index = index
        self.flush_sync()

    def trim(self, first_index: int) -> bool:
        """Forget some of the entries below `first_index`, which a durable snapshot includes;
        returns whether there are more. Freeing a million of them at once takes a fifth of a second,
        in which no thread of Python runs."""
        count = min(first_index, self.last_index) - self.first_index
        step = size = 0
        while step < min(count, _TRIM_ENTRIES) and size < _TRIM_BYTES:
            size += len(self._entries[step][0])
            step += 1
        self.deleteEntriesTo(step)
        return count > step

    def deleteEntriesFrom(self, entryFrom: int) -> None:
        """Keep the entries at the list positions [0:entryFrom]."""
        if entryFrom >= len(self._entries):
            return
        assert entryFrom >= 0, f"list position {entryFrom}"
        index = self.first_index + entryFrom
        self._note(RecordKind.TRUNCATE, index, 0)
        self._note_truncation(index - 1)
        del self._entries[entryFrom:]

    def drop_uncommitted(self) -> None:
        """Remove the entries after the commit index, which reaches the disk first.

        E3: entries after a stop entry may be the reason why it is committed. Story: (1) the leader
        of term 5 commits the stop entry 8 of term 3 by its empty 9; (2) a node removes that 9, and
        the power fails before its commit index is written; (3) it restarts in the old epoch, and
        votes for a node whose 8 is a batch of term 4."""
        if self.last_index > self.commit_index:
            self._note_commit_index()
            self.deleteEntriesFrom(self.commit_index + 1 - self.first_index)

    def deleteEntriesTo(self, entryTo: int) -> None:
        """Keep the entries at the list positions [entryTo:]. Files that hold only dropped entries
        are removed by a later flush, once it is durable that they are not needed."""
        if entryTo <= 0 or not self._entries:
            return
        count = min(entryTo, len(self._entries))
        self._note(RecordKind.HEAD, self.first_index + count, 0)
        del self._entries[:count]
        self.first_index += count

    @overload
    def __getitem__(self, item: int) -> Entry: ...
    @overload
    def __getitem__(self, item: slice) -> list[Entry]: ...
    def __getitem__(self, item: int | slice) -> Entry | list[Entry]:
        """Entries by list position."""
        return self._entries[item]

    def __len__(self) -> int:
        return len(self._entries)

    def setRaftCommitIndex(self, raftCommitIndex: int) -> None:
        """Record the commit index for the next flush. It needs no flush of its own: after a restart
        the leader reports later commits. Called on every append."""
        self._commit_index = raftCommitIndex

    def getRaftCommitIndex(self) -> int:
        """1: pysyncobj is to start there and apply the log; see `recovered_commit_index`."""
        return 1

    def setCurrentTerm(self, term: int, votedForNodeId: str | None) -> None:
        """Note term and vote. No message that shows them may leave before `durable_term_vote`."""
        if (term, votedForNodeId) == (self._term, self._voted_for):
            return
        voted_for = b"" if votedForNodeId is None else votedForNodeId.encode()
        assert len(voted_for) <= MAX_VOTED_FOR_BYTES, f"a node id of {len(voted_for)} bytes"
        self._note(RecordKind.VOTE, 0 if votedForNodeId is None else 1, term, voted_for)
        self._term, self._voted_for = term, votedForNodeId

    def getCurrentTerm(self) -> int:
        return self._term

    def getVotedForNodeId(self) -> str | None:
        return self._voted_for

    def onOneSecondTimer(self) -> None:
        """Nothing to do."""

    def _destroy(self) -> None:
        """Flush what is left (unless something failed), close the files, release the lock.

        Waits for a flush that runs on another thread. The journal refuses every change after it."""
        try:
            if self._failure is None and self._running is None:
                self._note_commit_index()
                self.flush_sync()
        finally:
            with self._writer_lock:
                if not self._closed:
                    self._closed = True
                    self._failure = self._failure or f"{self._directory}: the journal is closed"
                    self._writer.close()
                    self._unlock()

    # --- reading ----------------------------------------------------------------------------------

    @property
    def last_index(self) -> int:
        """Index of the last entry; first_index - 1 for an empty log."""
        return self.first_index + len(self._entries) - 1

    @property
    def last_term(self) -> int:
        """Term of the last entry; 0 for an empty log."""
        return self._entries[-1][2] if self._entries else 0

    @property
    def commit_index(self) -> int:
        """The last entry known to be committed. (pysyncobj starts at 1 after each restart.)"""
        return max(self._commit_index, self.recovered_commit_index)

    def term_at(self, index: int) -> int | None:
        """Term of the entry at `index`; None if the log does not hold it."""
        position = index - self.first_index
        return self._entries[position][2] if 0 <= position < len(self._entries) else None

    def entry(self, index: int) -> Entry:
        """The entry at `index`. Raises IndexError if the log does not hold it."""
        position = index - self.first_index
        if not 0 <= position < len(self._entries):
            raise IndexError(
                f"entry {index}: the journal holds {self.first_index} to {self.last_index}"
            )
        return self._entries[position]

    @property
    def bytes_on_disk(self) -> int:
        """Bytes in use in all segment files."""
        return self._writer.bytes_on_disk

    @property
    def segments(self) -> list[SegmentFile]:
        """The files, oldest first."""
        return self._writer.segments

    def end_segment(self) -> None:
        """Let the next flush begin a new file. Does nothing while a flush runs."""
        if self._running is None:
            self._writer.end_segment()

    # --- flushing ---------------------------------------------------------------------------------

    def needs_sync(self) -> bool:
        """Whether anything was noted since the last flush_begin."""
        return bool(self._buffer)

    @property
    def waiting_bytes(self) -> int:
        """Bytes that are recorded but not yet on the disk."""
        return self._buffered_bytes + (0 if self._running is None else len(self._running.data))

    def flush_begin(self) -> FlushJob | None:
        """Take everything noted so far; None if that is nothing. One job at a time."""
        self._refuse_after_failure()
        assert self._running is None, "a flush is still running"
        if not self._buffer:
            return None
        self._note_commit_index()
        state = LogState(
            self.first_index, self.last_index + 1, self._commit_index, self._term, self._voted_for
        )
        job = FlushJob(
            data=b"".join(self._buffer),
            before=self._submitted,
            highest_index=self.last_index,
            first_index=self.first_index,
            durable_index=self.last_index,
            durable_term_vote=(self._term, self._voted_for),
        )
        self._buffer, self._buffered_bytes = [], 0
        self._submitted = state
        self._running = job
        return job

    def only_writes(self, job: FlushJob) -> bool:
        """Whether flush_run will take no longer than the disk needs for a few bytes."""
        is_small = len(job.data) <= FEW_BYTES
        return is_small and self._writer.only_writes(len(job.data), job.first_index)

    def flush_run(self, job: FlushJob) -> None:
        """Write and sync; any thread. Raises JournalError, after which the journal is unusable.

        Removes files that are no longer needed, after the record that says so is on disk."""
        with self._writer_lock:
            self._refuse_after_failure()
            started_s = system.monotonic()
            try:
                self._writer.append(job.data, job.before, job.highest_index)
                job.seconds = system.monotonic() - started_s
                self.fsync_count += 1
                self.bytes_written += len(job.data)
                self._writer.remove_below(job.first_index)
            except OSError as error:
                self.fail(error)
            job.done = True

    def fail(self, error: OSError) -> NoReturn:
        """Refuse every further change, because a write or a sync has failed."""
        self._failure, self._failed_by = self._describe(error), error
        raise JournalError(self._failure) from error

    def flush_end(self, job: FlushJob) -> None:
        """Count what the job wrote as durable, as far as it is still part of the log."""
        self._refuse_after_failure()
        assert job is self._running, "this is not the flush that was started last"
        assert job.done, "flush_run has not returned yet"
        self._running = None
        self.flush_timings.add(job.seconds)
        self.durable_index = job.durable_index
        self.durable_term_vote = job.durable_term_vote

    def flush_sync(self) -> None:
        """Make everything noted so far durable before returning."""
        job = self.flush_begin()
        if job is not None:
            self.flush_run(job)
            self.flush_end(job)

    # --- inside -----------------------------------------------------------------------------------

    def _note(self, kind: RecordKind, index: int, term: int, payload: bytes = b"") -> None:
        self._refuse_after_failure()
        self._buffer += *encode_record(kind, index, term, payload), payload
        self._buffered_bytes += RECORD_BYTES + len(payload)

    def _note_commit_index(self) -> None:
        if self._commit_index != self._submitted.commit_index:
            self._note(RecordKind.COMMIT, self._commit_index, 0)

    def _note_truncation(self, last_index: int) -> None:
        """Entries beyond `last_index` are removed. They no longer count as durable, not even when
        the running flush, which wrote entries with the same indexes, ends."""
        self.durable_index = min(self.durable_index, last_index)
        if self._running is not None:
            self._running.durable_index = min(self._running.durable_index, last_index)

    def _refuse_after_failure(self) -> None:
        if self._failure is not None:
            raise JournalError(self._failure) from self._failed_by

    def _describe(self, error: OSError) -> str:
        advice = (
            "the last writes may not be on the disk. The other nodes continue. Check the disk "
            "(dmesg, SMART). Replace it, or start this node again: it rewrites the end of its "
            "journal before it relies on it"
        )
        if is_full(error):
            needed, free = self._writer.segment_bytes >> 20, ""
            with contextlib.suppress(OSError):
                free_mib = self._disk.free_bytes(self._directory) / (1 << 20)
                free = f", and {free_mib:.1f} MiB are free"
            advice = (
                f"the disk is full. This node needs {needed} MiB for the next file of its log"
                f"{free}. Free space, and start it again"
            )
        return f"{self._directory}: write or sync failed ({error}); {advice}"


class FlushThread:
    """Writes and syncs beside the loop, so that heartbeats continue while a disk is slow.

    `done(job, error)` follows each flush on the loop; `on_loop` schedules it from the thread."""

    def __init__(
        self, journal: Journal, done: FlushDone, on_loop: Callable[[Callable[[], None]], None]
    ) -> None:
        self._journal = journal
        self._done = done
        self._on_loop = on_loop
        self._jobs: queue.SimpleQueue[FlushJob | None] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._serve, name="journal", daemon=True)
        self._thread.start()

    def submit(self, job: FlushJob) -> None:
        """Run a flush on the thread."""
        self._jobs.put(job)

    def run(self, job: FlushJob) -> None:
        """Run a flush on the loop. No submitted flush may be unfinished."""
        self._done(job, try_flush(self._journal, job))

    def close(self) -> None:
        """Finish the submitted flushes, unless the disk hangs."""
        self._jobs.put(None)
        self._thread.join(_CLOSE_TIMEOUT_S)

    def _serve(self) -> None:
        while (job := self._jobs.get()) is not None:
            self._on_loop(functools.partial(self._done, job, try_flush(self._journal, job)))


def try_flush(journal: Journal, job: FlushJob) -> Exception | None:
    """Run a flush, and return its error, for which the caller stops the node."""
    try:
        journal.flush_run(job)
    except Exception as error:
        return error
    return None
