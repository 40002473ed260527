"""Check the journals of stopped nodes: each by itself, then against each other. Changes nothing.

Two Raft logs always satisfy the Log Matching Property ("In Search of an Understandable Consensus
Algorithm"): entries with the same index and term are equal, and so are all entries before them.
After the last such entry the logs may differ: at least one has a tail that was never committed and
is removed when its node hears from the leader. Entries that both nodes recorded as committed must
never differ.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from hashlib import blake2b
from itertools import combinations
from pathlib import Path
from typing import NamedTuple

from replicated_exchange.cluster.service import Service
from replicated_exchange.cluster.snapshots.store import (
    SnapshotError,
    decode_snapshot,
    restore_exactly,
    snapshot_index,
)
from replicated_exchange.cluster.storage import segment
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.replay import LogReplay, ReplayError
from replicated_exchange.cluster.storage.segment import (
    Record,
    RecordKind,
    SegmentScan,
    segment_number,
)

_DIGEST_BYTES = 16
_DISK = RealDisk()


@dataclass(frozen=True, slots=True)
class Problem:
    """A fault: its file or folder, its byte offset (0: the whole file), and its description."""

    file: str
    offset: int
    what: str


@dataclass(slots=True)
class NodeReport:
    """One journal. `entries` counts the log from `first_index` to `last_index`; a damaged log ends
    before its first problem. `torn_tail_bytes` were never acknowledged and are removed when the
    node starts."""

    directory: str
    segments: int = 0
    bytes_used: int = 0
    entries: int = 0
    first_index: int = 0
    last_index: int = 0
    last_term: int = 0
    commit_index: int = 0
    term: int = 0
    voted_for: str | None = None
    torn_tail_bytes: int = 0
    snapshots: list[int] = field(default_factory=list)
    """Log entries after which there are snapshots."""
    problems: list[Problem] = field(default_factory=list)

    def add(self, path: Path, what: str, offset: int = 0) -> None:
        """Add a problem."""
        self.problems.append(Problem(str(path), offset, what))


@dataclass(slots=True)
class VerifyReport:
    """All journals. `agreed_index` is the highest index at which a majority of them hold the same
    entry (0: none). `problems` are those of the nodes, then those between journals; `notes` are
    worth knowing, and legal."""

    nodes: list[NodeReport]
    agreed_index: int = 0
    problems: list[Problem] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)

    @property
    def ok(self) -> bool:
        """No problem anywhere."""
        return not self.problems

    def as_dict(self) -> Mapping[str, object]:
        """All fields, for a printer of JSON."""
        return {"ok": self.ok, **asdict(self)}

    def lines(self) -> list[str]:
        """For people: a line per journal, per problem and per note, and the verdict last."""
        lines = [
            f"{node.directory}: {_many(node.entries, 'entry', 'entries')}"
            f"{f' ({node.first_index} to {node.last_index})' if node.entries else ''}, "
            f"last term {node.last_term}, committed up to {node.commit_index}, term {node.term}, "
            f"voted for {node.voted_for or 'nobody'}, "
            f"{_many(node.segments, 'segment', 'segments')}, {node.bytes_used} bytes, "
            f"torn tail {node.torn_tail_bytes} bytes, "
            f"snapshots after {', '.join(map(str, node.snapshots)) or 'no entry'}"
            for node in self.nodes
        ]
        for problem in self.problems:
            at = f" at byte {problem.offset}" if problem.offset else ""
            lines.append(f"PROBLEM {problem.file}{at}: {problem.what}")
        lines += [f"note: {note}" for note in self.notes]
        found = _many(len(self.problems), "problem", "problems")
        verdict = "no problem found" if self.ok else f"{found} found"
        if len(self.nodes) > 1:
            verdict += f"; a majority agrees up to entry {self.agreed_index}"
        return [*lines, verdict]


def _many(number: int, one: str, many: str) -> str:
    return f"{number} {one if number == 1 else many}"


class _Log(NamedTuple):
    node: NodeReport
    entries: dict[int, tuple[int, bytes]]
    """Term and digest of the command, by index."""


def verify(service: type[Service], directories: list[Path]) -> VerifyReport:
    """Check the journals of a service in these folders, DATA/node-N or DATA/node-N/wal.

    The nodes must be stopped: a journal that is being written looks torn, or worse. After a failed
    sync its end may be in memory only, and is read all the same (cluster/storage/disk.py). Takes
    memory for one segment and some hundred bytes per entry. A file that cannot be read is a problem
    in the report, not an exception."""
    logs = [_verify_node(service, directory) for directory in directories]
    nodes = [log.node for log in logs]
    result = VerifyReport(nodes, problems=[p for node in nodes for p in node.problems])
    for one, other in combinations(logs, 2):
        _compare(one, other, result)
    result.agreed_index = _agreed_index(logs)
    for node in nodes:
        if node.commit_index > result.agreed_index:
            result.notes.append(
                f"{node.directory} knows entry {node.commit_index} to be committed, but a majority "
                f"of these journals agrees only up to {result.agreed_index}: expected if journals "
                "of the cluster are missing here or were rebuilt"
            )
    return result


def _verify_node(service: type[Service], directory: Path) -> _Log:
    """Read everything. After the first problem, continue to check files but not the log."""
    report = NodeReport(str(directory))
    if (directory / "wal").is_dir():
        directory = directory / "wal"
    replay = _verify_journal(directory, report)
    if replay.missing and not report.problems:
        what = f"entries {replay.missing[0]} to {replay.missing[-1]} are in none of the files"
        report.add(directory, what)
    if directory.name == "wal":
        _verify_snapshots(service, directory.parent / "snapshots", replay, report)
    entries = replay.entries
    report.entries = len(entries)
    report.first_index = entries[0][1] if entries else replay.first_index
    report.last_index = report.first_index + len(entries) - 1
    report.last_term = entries[-1][2] if entries else 0
    report.commit_index = min(replay.commit_index, report.last_index)
    report.term, report.voted_for = replay.term, replay.voted_for
    return _Log(report, {index: (term, digest) for digest, index, term in entries})


def _verify_journal(directory: Path, report: NodeReport) -> LogReplay:
    try:
        names = _DISK.list_directory(directory)
    except OSError as error:
        report.add(directory, f"cannot be read: {error}")
        return LogReplay(segment.EMPTY)
    paths = {n: directory / name for name in names if (n := segment_number(name)) is not None}
    report.segments = len(paths)
    if not paths:
        report.add(directory, "there is no journal here")
    replay: LogReplay | None = None
    expected, last = min(paths, default=0), max(paths, default=0)
    for number, path in paths.items():
        if number != expected:
            report.add(path, f"segment {expected} is missing")
        expected, broken = number + 1, bool(report.problems)
        scan = _scan(path, number, report, is_last=number == last)
        if scan is not None and not broken:
            replay = replay or LogReplay(scan.header.before)
            _replay(path, scan, replay, report)
    return replay or LogReplay(segment.EMPTY)


def _verify_snapshots(
    service: type[Service], directory: Path, replay: LogReplay, report: NodeReport
) -> None:
    """Load every snapshot, and check that the journal continues one of them."""
    try:
        names = _DISK.list_directory(directory)
    except OSError:
        names = []  # a node that never made the folder
    for name in names:
        if (index := snapshot_index(name)) is None:
            continue
        report.snapshots.append(index)
        path = directory / name
        try:
            snapshot = decode_snapshot(_DISK.read(path), path)
            restore_exactly(service, snapshot)
            if snapshot.header.log_index != index:
                raise SnapshotError(f"{path}: it belongs to entry {snapshot.header.log_index}")
        except (SnapshotError, OSError) as error:
            report.add(path, str(error))
    if not report.problems and replay.first_index > max([1, *report.snapshots]):
        what = f"the journal begins with entry {replay.first_index}, and no snapshot reaches it"
        report.add(directory, what)


def _scan(path: Path, number: int, report: NodeReport, *, is_last: bool) -> SegmentScan | None:
    """Check one file; None if its header is bad."""
    try:
        scan = segment.scan_segment(_DISK.read(path), number)
    except segment.SegmentError as error:
        report.add(path, error.what, error.offset)
        return None
    except OSError as error:
        report.add(path, f"cannot be read: {error}")
        return None
    report.bytes_used += scan.end
    if scan.damage is None:
        return scan
    if scan.mark_behind is not None:
        what = f"{scan.damage}, and synced data follows it (mark at byte {scan.mark_behind})"
        report.add(path, what, scan.end)
    elif is_last:
        report.torn_tail_bytes = scan.dirty_end - scan.end
    else:
        report.add(path, f"{scan.damage}, in a file that is not the last", scan.end)
    return scan


def _replay(path: Path, scan: SegmentScan, replay: LogReplay, report: NodeReport) -> None:
    """Bring the log up to the end of the segment, and check Raft's rules for terms and votes.

    Stops at the first problem."""
    offset = 0
    try:
        replay.check_header(scan.header.before)
        for record in scan.records:
            offset = record.offset
            _check_terms(record, replay)
            if record.kind == RecordKind.ENTRY:
                digest = blake2b(record.payload, digest_size=_DIGEST_BYTES).digest()
                replay.apply(record._replace(payload=digest))
            else:
                replay.apply(record)
    except ReplayError as error:
        report.add(path, str(error), offset)


def _check_terms(record: Record, replay: LogReplay) -> None:
    """Terms never go back, and a vote is given once in a term. Raises ReplayError."""
    if record.kind == RecordKind.ENTRY:
        if replay.entries and record.term < (before := replay.entries[-1][2]):
            found = f"entry {record.log_index} has term {record.term}"
            raise ReplayError(f"{found}, the one before it has {before}")
    elif record.kind == RecordKind.VOTE:
        if record.term < replay.term:
            raise ReplayError(f"the term goes back from {replay.term} to {record.term}")
        voted_for = record.payload.decode() if record.log_index else None
        if record.term == replay.term and replay.voted_for not in {None, voted_for}:
            raise ReplayError(
                f"a second vote in term {record.term}: {replay.voted_for!r}, then {voted_for!r}"
            )


def _compare(one: _Log, other: _Log, result: VerifyReport) -> None:
    """Two logs against the Log Matching Property and what both know to be committed."""
    names = f"{one.node.directory} and {other.node.directory}"
    ours, theirs = one.entries, other.entries
    common = [index for index in ours if index in theirs]
    if not common:
        result.notes.append(f"{names} have no entries in common")
    first = next((index for index in common if ours[index] != theirs[index]), None)
    if first is None:
        return
    same_term = max((index for index in common if ours[index][0] == theirs[index][0]), default=0)
    must_agree = max(same_term, min(one.node.commit_index, other.node.commit_index))
    where = f"entry {first}: " + " and ".join(
        f"term {term} digest {digest.hex()[:12]}" for term, digest in (ours[first], theirs[first])
    )
    if first <= must_agree:
        why = "which they have in the same term or both know to be committed"
        what = f"{where}, although they must agree up to entry {must_agree}, {why}"
        result.problems.append(Problem(names, 0, what))
    else:
        result.notes.append(
            f"{names}: diverging uncommitted tail from {where}; entries that the leader lacks are "
            "removed when the node hears from the leader"
        )


def _agreed_index(logs: list[_Log]) -> int:
    """Highest index at which more than half of the logs hold the same entry; 0 if there is none."""
    for index in range(max((log.node.last_index for log in logs), default=0), 0, -1):
        held = [log.entries[index] for log in logs if index in log.entries]
        if any(2 * held.count(entry) > len(logs) for entry in held):
            return index
    return 0
