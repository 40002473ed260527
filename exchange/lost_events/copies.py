"""Reads lost events from the places that may still have them. Changes nothing."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.cluster.codec import CodecError, unpack
from replicated_exchange.cluster.gaps import Gap, base_of
from replicated_exchange.cluster.recovery.failed_entry import Rehearsal
from replicated_exchange.cluster.repair.evidence import Evidence
from replicated_exchange.cluster.replication.new_history import TERM_STEP, is_restored
from replicated_exchange.cluster.sites import losses
from replicated_exchange.cluster.snapshots.node_storage import EVENTS, NodeFolders
from replicated_exchange.cluster.snapshots.rebuild import read_journal
from replicated_exchange.cluster.storage.day_files import DayFileError
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.event_store import EVENT_FILES, stored_records
from replicated_exchange.cluster.storage.marker import find_marker
from replicated_exchange.cluster.storage.segment import JournalError
from replicated_exchange.cluster.tools.rescue import RescueError, is_unused_copy, log_end
from replicated_exchange.exchange.backups import manifest as backups
from replicated_exchange.exchange.backups.post_trade import STORE, in_postgres
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.partitions import FOLDER_PREFIX
from replicated_exchange.exchange.data_files import ASIDE, SPARE_RECORDS, STORE_FILE
from replicated_exchange.exchange.lost_events.effects import IN_COPIES, KINDS, matters
from replicated_exchange.exchange.lost_events.items import Found
from replicated_exchange.exchange.records.archive_location import FEW_ATTEMPTS, open_archive
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.oms.events import Event
from replicated_exchange.posttrade.archive import manifest as archived
from replicated_exchange.posttrade.archive.history import history
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.store.connect import connect
from replicated_exchange.posttrade.store.database import Location
from replicated_exchange.posttrade.store.lost_rows import outside_events

_DISK: Final = RealDisk()
_STORE_FILE: Final = Path(STORE_FILE).name
SINGLE_FILES: Final = losses.FILE_NAME, _STORE_FILE
"""The name of such a file stands for its folder."""
_DEEPEST: Final = 6
_SECOND_NS: Final = 10**9
_UNREADABLE: Final = (
    *(OSError, ValueError, CodecError, JournalError, DayFileError),
    *(Unavailable, ConfigError, backups.BackupError),
)


class Loss(NamedTuple):
    """The `gaps` of one partition. `known` has the number and the time of an event shortly before
    them, or zeros. An exchange that was reset has the same id and numbers, at other times."""

    exchange_id: str
    gaps: Sequence[Gap]
    known: tuple[int, int] = (0, 0)

    def has(self, first: int, last: int = 0) -> bool:
        """Whether this event is lost, or one of those up to `last`."""
        return any(gap.kept < (last or first) and first < gap.resumed for gap in self.gaps)

    def contradicts(self, event_seq: int, time_ns: int) -> bool:
        known, known_ns = self.known
        if event_seq > known:
            return time_ns < known_ns
        return 0 < known_ns <= time_ns - _SECOND_NS


class Places(NamedTuple):
    """Where to look besides the data folder, the archive and the store of exchange.toml."""

    named: Sequence[Path] = ()
    data_folders: Sequence[Path] = ()
    key: Path | None = None
    present_nodes: Collection[int] = ()
    """Their folders are known to have the present history."""


class Span(NamedTuple):
    first: int
    last: int
    last_ns: int


@dataclass
class Copy:
    """What one place has of the lost events."""

    place: str
    found: list[Found] = field(default_factory=list)
    spans: list[Span] = field(default_factory=list)
    is_store: bool = False
    """A store has only payments and fills."""
    problem: str = ""
    certain_seq: int = 0
    log_end: tuple[int, int] = (0, 0)
    """The term and the last event of a node's whole log."""
    nodes: set[int] = field(default_factory=set)
    """Those whose logs end in that term, and no later."""
    voters: Collection[int] = ()
    beside: Sequence[Path] = ()
    """The folders of nodes for which it stands."""
    is_diverged: bool = False
    """Whether it is the log of a node that has left the kept history before its end."""
    diverged: list[Found] = field(default_factory=list)
    """Its events since then. Their numbers may also belong to others, so they are in no span."""

    def is_in(self, folder: Path) -> bool:
        places = Path(self.place), *self.beside
        return any(each.resolve().is_relative_to(folder.resolve()) for each in places)

    def may_follow(self, known: Span) -> bool:
        """Whether it may have events after these. A folder gets none once it is set aside."""
        aside_ns = _set_aside_ns(Path(self.place))
        return not aside_ns or known.last_ns <= aside_ns + 2 * _SECOND_NS

    def covers(self, event_seq: int) -> bool:
        return not self.is_store and any(one.first <= event_seq <= one.last for one in self.spans)


def _set_aside_ns(path: Path) -> int:
    """The time in the name of the folder into which a command has moved this one, or 0. The times
    of files would not do, because a copy changes them."""
    for folder in path.parents:
        if folder.parent.name == ASIDE:
            with suppress(ValueError):
                moment = datetime.strptime(folder.name.partition("-")[0], "%Y%m%dT%H%M%S%z")
                return int(moment.timestamp()) * _SECOND_NS
    return 0


class _Foreign(Exception):
    """A place has another exchange, another partition, or a history from before a reset."""


class _Later(_Foreign):
    """A place has the number of a kept event at a later time."""


def copies_of(config: Config, loss: Loss, places: Places) -> list[Copy]:
    """All places that belong to this partition. One that cannot be read has a `problem`."""
    search = _Search(config, loss, places.key)
    own = f"{FOLDER_PREFIX}{config.partition}" if config.partition else ""
    present = {f"node-{node}" for node in places.present_nodes}
    for data in (config.data_dir, *(each / own for each in places.data_folders)):
        nodes = sorted(each for each in data.glob("node-*") if each.name not in present)
        for path in (*nodes, data / ASIDE, data / STORE, data / SPARE_RECORDS / STORE):
            search.visit(path)
    for path in places.named:
        search.visit(path)
    search.read_nodes()
    if config.archive.is_configured:
        location = str(config.archive.s3 or config.archive.folder)
        search.read(location, partial(search.archive, location))
    if (store := in_postgres(config)) is not None:
        search.read("the store in PostgreSQL", partial(search.store, store))
    return search.copies


def merged(copies: Sequence[Copy]) -> list[Found]:
    """Each event once. A replaced leader's last entries give way to those of a later term."""
    events: dict[int, Found] = {}
    ranked = sorted(copies, key=lambda each: (not each.is_store, each.log_end), reverse=True)
    for rank, copy in enumerate(ranked):
        for found in copy.found:
            number = found.event_seq
            if found.is_certain and not (number in events and events[number].is_certain):
                events[number] = found
            elif not found.is_certain and not any(
                other.covers(number) and (place < rank or number <= other.certain_seq)
                for place, other in enumerate(ranked)
            ):
                events.setdefault(number, found)
    return [events[number] for number in sorted(events)]


def diverged(copies: Sequence[Copy]) -> list[Found]:
    """Each event of the diverged logs once."""
    events = {(one.time_ns, one.event_seq): one for each in copies for one in each.diverged}
    return [events[key] for key in sorted(events)]


def abandoned(copies: Sequence[Copy]) -> set[int]:
    """The events after which an earlier history went on, as the real exchange does after a
    rehearsal. Otherwise no event is older than one with a lower number."""
    runs = _runs(span for each in copies if not each.is_store for span in each.spans)
    marks = [(each.event_seq, each.time_ns, each.is_certain) for each in merged(copies)]
    marks += ((run.last, run.last_ns, True) for run in runs)
    found, latest_ns = set(), 0
    for event_seq, time_ns, counts in sorted(marks):
        if time_ns < latest_ns - _SECOND_NS:
            found.add(event_seq)
        latest_ns = max(latest_ns, time_ns * counts)
    return found


def open_ends(copies: Sequence[Copy], loss: Loss) -> list[Span]:
    """The runs of known events that others may have followed. Only the logs of a majority of the
    voters show that a history has ended."""
    spans = [Span(gap.kept, gap.kept, 0) for gap in loss.gaps]
    runs = _runs([*spans, *(s for each in copies if not each.is_store for s in each.spans)])
    ends = set()
    for term, last in (each.log_end for each in copies):
        logs = [each for each in copies if each.log_end[0] == term]
        voters = {node for each in logs for node in each.voters}
        if 2 * len({node for each in logs for node in each.nodes} & voters) > len(voters):
            ends.add(last)
    return [run for run in runs if run.last not in ends]


def _runs(spans: Iterable[Span]) -> list[Span]:
    runs: list[Span] = []
    for span in sorted(spans):
        _extend(runs, span)
    return runs


def _extend(spans: list[Span], span: Span) -> None:
    if not spans or not spans[-1].first <= span.first <= spans[-1].last + 1:
        spans.append(span)
    elif span.last > spans[-1].last:
        spans[-1] = span._replace(first=spans[-1].first)


def _batches_in(folder: Path) -> Iterator[tuple[int, int, bool, Callable[[], Sequence[Event]]]]:
    """Of each batch of a node: its first number, its time, whether it is certain, and a function
    that returns its events."""
    log, (_, committed) = Rehearsal(ExchangeService, folder), read_journal(_DISK, folder / "wal")
    failed, end = log.first_failure(), log.replica.next_event_seq
    oldest = min(EVENT_FILES.firsts(_DISK.list_directory(folder / EVENTS)), default=end)
    for record in stored_records(folder / EVENTS, oldest, end) if oldest < end else ():
        if record.events:
            yield record.first_event_seq, record.time_ns, True, partial(unpack, record.packed)
    for entry, index, term in log.entries:
        if failed is not None and index >= failed.log_index:
            return
        batch = log.replica.apply(index, term, entry[1:])
        if batch.events:
            yield (
                batch.first_event_seq,
                batch.time_ns,
                index <= committed,
                partial(list, batch.events),
            )


class _Search:
    def __init__(self, config: Config, loss: Loss, key: Path | None) -> None:
        self._config, self._loss, self._key = config, loss, key
        self.copies: list[Copy] = []
        self._visited: set[Path] = set()
        self._logs: dict[tuple[Path, int], list[tuple[tuple[int, int], Path]]] = {}
        """The folders of nodes that lie side by side, and have one history."""

    def read(self, place: object, reader: Callable[[Copy], None]) -> Copy | None:
        """A copy keeps what was read before an error."""
        copy = Copy(str(place))
        try:
            reader(copy)
        except _Foreign:
            return None
        except _UNREADABLE as error:
            copy.problem = str(error).removeprefix(f"{place}: ")
        self.copies.append(copy)
        return copy

    def visit(self, path: Path, depth: int = 0) -> None:
        try:
            if not path.is_dir() or path.resolve() in self._visited:
                return
            self._visited.add(path.resolve())
            names = sorted(each.name for each in path.iterdir())
        except OSError as error:
            self.copies.append(Copy(str(path), problem=str(error)))
            return
        if losses.FILE_NAME in names:
            copy = self.read(path / losses.FILE_NAME, partial(self._lost_events, path))
            if copy is None or not copy.problem:
                return
        if "wal" in names:
            end = 0, 0
            with suppress(RescueError):  # its turn will report that
                end = log_end(path)
            self._logs.setdefault((path.parent, end[0] // TERM_STEP), []).append((end, path))
            self._visit_evidence(Evidence(_DISK, NodeFolders(path, {})))
        elif backups.FILE_NAME in names:
            self.read(path, partial(self._backup, path))
        elif archived.MANIFESTS.rstrip("/") in names:
            self.read(path, partial(self.archive, str(path)))
        elif _STORE_FILE in names:
            self.read(path, partial(self.store, Location(path / _STORE_FILE)))
        elif depth < _DEEPEST:
            for name in names:
                self.visit(path / name, depth + 1)

    def _visit_evidence(self, evidence: Evidence) -> None:
        """A node that has set its journal aside keeps its last events there. Those of a wrong
        state prove nothing."""
        events = evidence.folders.events

        def read(copy: Copy) -> None:
            with suppress(DayFileError):  # the spans show what is missing
                self._event_files(copy, events, self._loss.gaps[-1].resumed)

        if events.is_dir() and not evidence.states.indexes():
            copy = self.read(evidence.top, read)
            if copy is not None and not copy.spans:
                self.copies.remove(copy)

    def _check(self, exchange_id: str, event_seq: int = 0, time_ns: int = 0) -> None:
        is_elsewhere = event_seq and base_of(event_seq) != base_of(self._loss.gaps[0].resumed - 1)
        is_other = exchange_id not in ("", self._loss.exchange_id)
        if is_other or is_elsewhere:
            raise _Foreign
        if time_ns and self._loss.contradicts(event_seq, time_ns):
            raise _Later if event_seq <= self._loss.known[0] else _Foreign

    def _take(
        self, copy: Copy, first: int, time_ns: int, events: Sequence[Event], is_certain: bool = True
    ) -> None:
        """Take consecutive events."""
        last = first + len(events) - 1
        if events and self._loss.has(first, last):
            _extend(copy.spans, Span(first, last, time_ns))
            copy.certain_seq = max(copy.certain_seq, last * is_certain)
            numbered = enumerate(events, first)
            self._keep(
                copy, (Found(n, time_ns, e, is_certain) for n, e in numbered if e[0] in IN_COPIES)
            )

    def _keep(self, copy: Copy, events: Iterable[Found]) -> None:
        copy.found += (
            one for one in events if self._loss.has(one.event_seq) and matters(one.event)
        )

    # --- nodes and backups ---

    def read_nodes(self) -> None:
        """The longest log of each group is enough, unless it lacks something."""
        for logs in self._logs.values():
            for end, folder in sorted(logs, key=lambda each: each[0], reverse=True):
                copy = self.read(folder, partial(self._node, folder, end[0]))
                if copy is None or copy.is_diverged:
                    continue
                shorter = (path for other, path in logs if (end[0], 0) <= other <= end)
                # The copy of a survivor says nothing about the disk that it replaces.
                # Nor does a node that is still fetching its log, and so has no right to vote.
                names = (
                    path.name
                    for path in shorter
                    if not is_unused_copy(path, end[0]) and (path / "wal" / "voter").exists()
                )
                copy.nodes = {int(n) for name in names for n in re.findall(r"^node-(\d+)", name)}
                copy.beside = [path for _, path in logs]
                starts = {span.first for span in copy.spans}
                restored = {each.event_seq for each in copy.found}
                if not copy.problem and all(
                    n in restored or not self._loss.has(n - 1) for n in starts
                ):
                    break

    def _node(self, folder: Path, term: int, copy: Copy) -> None:
        try:
            self._continuing_node(folder, term, copy)
        except _Later:
            self._diverged_node(folder, copy)

    def _continuing_node(self, folder: Path, term: int, copy: Copy) -> None:
        """A node that was killed has its last events only as commands in its journal."""
        with suppress(JournalError):
            if (marker := find_marker(_DISK, folder / "wal")) is not None:
                self._check(marker.identity.cluster_id)
        with suppress(DayFileError, FileNotFoundError):  # the spans show what is missing
            self._event_files(copy, folder / EVENTS, self._loss.gaps[-1].resumed)
        log, (_, committed) = (
            Rehearsal(ExchangeService, folder),
            read_journal(_DISK, folder / "wal"),
        )
        replica, failed = log.replica, log.first_failure()
        for entry, index, entry_term in log.entries:
            if failed is not None and index >= failed.log_index:
                break  # no node has answered it, or any later one
            batch = replica.apply(index, entry_term, entry[1:])  # the first byte marks a batch
            if batch.events:
                self._check("", batch.first_event_seq, batch.time_ns)
            if not copy.covers(replica.next_event_seq - 1):
                self._take(
                    copy, batch.first_event_seq, batch.time_ns, batch.events, index <= committed
                )
        last = replica.next_event_seq - 1
        self._check(replica.identity.cluster_id, last)
        if last < self._loss.known[0]:  # a snapshot may cover all that shows another history
            with suppress(DayFileError, FileNotFoundError):
                for record in stored_records(folder / EVENTS, last, last + 1):
                    self._check("", last, record.time_ns * bool(record.events))
        if not is_restored(term):
            members = replica.membership
            copy.log_end = term, replica.next_event_seq - 1
            copy.voters = members.voter_ids if members else replica.identity.members

    def _diverged_node(self, folder: Path, copy: Copy) -> None:
        """Voters that have lost the end of their logs use its numbers again, at a later time. Their
        events also reach back into the kept history, unlike those from before or after a reset."""
        _, known_ns = self._loss.known
        has_earlier = False
        copy.is_diverged = True
        copy.beside = [folder]
        for first, time_ns, is_certain, events in _batches_in(folder):
            if time_ns <= known_ns:
                has_earlier = True
                continue
            if not has_earlier:
                raise _Foreign
            copy.diverged += (
                Found(number, time_ns, event, is_certain)
                for number, event in enumerate(events(), first)
                if event[0] in KINDS and matters(event)
            )

    def _event_files(self, copy: Copy, folder: Path, end: int) -> None:
        oldest = min(EVENT_FILES.firsts(_DISK.list_directory(folder)), default=end)
        start = max(oldest, self._loss.known[0] or self._loss.gaps[0].kept)
        for record in stored_records(folder, start, end) if start < end else ():
            if record.events:
                self._check("", record.first_event_seq, record.time_ns)
                self._take(copy, record.first_event_seq, record.time_ns, unpack(record.packed))

    def _backup(self, path: Path, copy: Copy) -> None:
        if (own := backups.read_manifests(path).get(self._config.partition)) is None:
            raise _Foreign
        folder, manifest = own
        self._check(manifest.exchange_id)
        self.visit(folder / STORE)
        if not manifest.is_partial:
            self._event_files(copy, folder / backups.NODE / EVENTS, manifest.event_seq + 1)

    def _lost_events(self, folder: Path, copy: Copy) -> None:
        if (content := losses.read_loss(_DISK, folder)) is None:
            return
        head, events = content
        self._check(head.cluster_id)
        copy.certain_seq, last, last_ns = head.committed_event_seq, head.last_event_seq, 0
        for number, _, last_ns, event in events:
            self._check("", number, last_ns)
            last = max(last, number)
            if event[0] in IN_COPIES:
                self._keep(copy, [Found(number, last_ns, event, number <= copy.certain_seq)])
        first = max(head.by.kept_event_seq + 1, head.first_stored_event_seq)
        if first <= last and self._loss.has(first, last):
            copy.spans.append(Span(first, last, last_ns))
        if head.is_intact and head.known_event_seq <= last:
            copy.log_end = head.last_term, max(last, head.by.kept_event_seq)
            copy.nodes, copy.voters = {head.node_id}, head.voters

    # --- archives and stores ---

    def archive(self, location: str, copy: Copy) -> None:
        archive = open_archive(self._config, location, self._key, FEW_ATTEMPTS)
        assert archive is not None, "it has a location"
        segments = archive.segments()
        counting = {each.segment.first_event for each in history(segments)}
        for segment in segments:
            is_other = self._loss.contradicts(segment.first_event, segment.first_time_ns)
            if is_other and segment.first_event not in counting:
                continue  # a rehearsal from before the backup, in the archive of this history
            self._check(segment.exchange_id, segment.first_event, segment.first_time_ns)
            if self._loss.has(segment.first_event, segment.last_event):
                try:
                    for _, _, time_ns, first, events in archive.frames(segment, archived.EVENTS):
                        if not self._loss.contradicts(first, time_ns):
                            self._take(copy, first, time_ns, events)
                except archived.Damaged as error:
                    copy.problem = str(error)

    def store(self, location: Location, copy: Copy) -> None:
        copy.is_store = True
        with closing(connect(location._replace(exchange_id=""), writes=False)) as database:
            database.begin()
            if (state := database.state()) is None:
                return
            self._check(state.exchange_id, state.first_event_seq, state.first_time_ns)
            self._check("", state.event_seq, state.time_ns)
            for gap in self._loss.gaps:
                self._keep(copy, self._of_this_history(outside_events(database, gap)))
        ends = [(each.event_seq, each.time_ns) for each in copy.found]
        ends += [(state.event_seq, state.time_ns)] * self._loss.has(state.event_seq)
        if ends:
            copy.spans.append(Span(self._loss.gaps[0].kept + 1, *max(ends)))

    def _of_this_history(self, rows: Iterable[tuple[int, int, Event]]) -> Iterator[Found]:
        """The tables that were set aside outlast a reset."""
        return (Found(*row) for row in rows if not self._loss.contradicts(*row[:2]))
