"""Checks an archive: the chain of its manifests, every stored byte, and what the files contain."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import pairwise, zip_longest

from replicated_exchange.cluster.codec import pack, unpack
from replicated_exchange.cluster.service import Service
from replicated_exchange.cluster.snapshots.rebuild import Rebuilt
from replicated_exchange.posttrade.archive import replay
from replicated_exchange.posttrade.archive.manifest import (
    CHECKSUMS,
    DAYS,
    EVENTS,
    MANIFESTS,
    Damaged,
    Manifest,
    checksums_key,
    manifest_key,
    number_in,
)
from replicated_exchange.posttrade.archive.reading import Archive


@dataclass
class Findings:
    """`head` is the SHA-256 of the last manifest."""

    parts: int = 0  # the number of segments; the name is a key of --json
    files: int = 0
    size: int = 0
    events: int = 0
    replayed_events: int = 0
    head: str = ""
    problems: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


class Verifier:
    """With a `service`, the commands are also replayed and their events compared. Methods raise
    Unavailable and OSError if the archive cannot be read; damage is a finding."""

    def __init__(self, archive: Archive, service: type[Service] | None = None) -> None:
        self.findings = Findings()
        self.readable: list[Manifest] = []
        """The checked segments whose files are undamaged and can be decrypted."""
        self.damaged: dict[str, list[str]] = {}
        """For each checked day, the problems of its files."""
        self.differing: dict[str, list[str]] = {}
        """For each replayed day, the problems of the replay."""
        self._archive, self._service = archive, service
        self._state: Rebuilt | None = None

    @contextmanager
    def _finding(self, day: str = "", among: list[str] | None = None) -> Iterator[None]:
        try:
            yield
        except Damaged as damage:
            self._state = None
            self.findings.problems.append(f"{day}: {damage}" if day else str(damage))
            if among is not None:
                among.append(str(damage))

    def check_chain(self, now_s: int, head: str = "") -> list[Manifest]:
        """Check that no segment is missing or changed, and return the readable manifests. `head` is
        that of an earlier check."""
        archive, findings = self._archive, self.findings
        # In the reverse order of writing, so that a segment that is being written is no problem.
        summed = {number_in(key) or 0 for key in archive.storage.keys(CHECKSUMS)} - {0}
        numbers, segments = archive.numbers(), []
        for number in numbers:
            with self._finding():
                segments.append(archive.segment(number))
        has_expired = bool(segments) and 0 < segments[0].previous_kept_until_s < now_s
        oldest = segments[0].number if has_expired else 1
        if has_expired:
            findings.notes.append(
                f"the segments before {oldest} were deleted after their retention period"
            )
        present = sorted({oldest - 1, *numbers, max([0, *numbers, *summed]) + 1})
        for before, after in pairwise(present):
            if after > before + 1 >= oldest:
                findings.problems.append(_missing_segments(before + 1, after - 1, segments))
        for earlier, segment in pairwise(segments):
            if segment.number == earlier.number + 1 and segment.previous != earlier.sha256:
                key = manifest_key(earlier.number)
                findings.problems.append(
                    f"{key} was changed: the next manifest records a different checksum for it"
                )
        if head and all(segment.sha256 != head for segment in segments):
            findings.problems.append(
                f"no manifest has the SHA-256 {head}: segments are gone or changed"
            )
        findings.head = segments[-1].sha256 if segments else ""
        self._note_strangers(segments)
        return segments

    def _note_strangers(self, segments: Sequence[Manifest]) -> None:
        storage = self._archive.storage
        known = {file.key for segment in segments for file in segment.files.values()}
        self.findings.notes += [
            f"{key} is not listed in any manifest; an upload may be in progress, or was abandoned"
            for key in storage.keys(DAYS)
            if key not in known
        ]
        others = (key for prefix in (MANIFESTS, CHECKSUMS) for key in storage.keys(prefix))
        self.findings.notes += [
            f"{key} is not an archive file" for key in others if not number_in(key)
        ]
        self.findings.notes += storage.remarks()

    def check_segment(self, segment: Manifest) -> None:
        """Check the files of a segment. Call it for consecutive segments."""
        archive, findings = self._archive, self.findings
        findings.parts += 1
        findings.notes += [
            f"{segment.day}, segment {segment.number}: {each}" for each in segment.lacks
        ]
        if hole := segment.missing_events:
            text = f"events {hole[0]} to {hole[-1]} were deleted before the archive had them"
            findings.problems.append(f"{segment.day}: {text}")
        known, damaged = len(findings.problems), self.damaged.setdefault(segment.day, [])
        for name, file in segment.files.items():
            findings.files, findings.size = findings.files + 1, findings.size + file.size
            with self._finding(segment.day, damaged):
                self._check_file(segment, name)
        if len(findings.problems) == known and archive.can_read(segment):
            self.readable.append(segment)
            differing = self.differing.setdefault(segment.day, []) if self._service else None
            with self._finding(segment.day, differing):
                self._check_replay(segment)
        with (
            self._finding(segment.day, damaged),
            archive.storage.opened(key := checksums_key(segment.number)) as path,
        ):
            if path.read_bytes() != segment.checksums():
                raise Damaged(f"{key} does not match its manifest: one of the two was changed")

    def _check_file(self, segment: Manifest, name: str) -> None:
        archive, file = self._archive, segment.files[name]
        if not archive.can_read(segment):
            with archive.checked(segment, name):
                return
        if name == EVENTS:
            self._check_events(segment)
        elif (size := sum(map(len, archive.chunks(segment, name)))) != file.plain_size:
            raise Damaged(f"{file.key} has {size} bytes of content, not {file.plain_size}")

    def _check_events(self, segment: Manifest) -> None:
        wanted, key = segment.first_event, segment.files[EVENTS].key
        for _, _, _, first, events in self._archive.frames(segment, EVENTS):
            if first != wanted:
                raise Damaged(f"{key} has event {first} in place of event {wanted}")
            wanted += len(events)
        if wanted != segment.last_event + 1:
            raise Damaged(f"{key} ends with event {wanted - 1}, not {segment.last_event}")
        self.findings.events += wanted - segment.first_event

    def _check_replay(self, segment: Manifest) -> None:
        if self._service is None or segment.commands_after is None:
            self._state = None
        elif segment.starts_replay:
            self._state = replay.start(self._service, self._archive, segment)
        if self._state is not None:
            self._compare(self._state, segment)

    def _compare(self, state: Rebuilt, segment: Manifest) -> None:
        replayed = (
            (event_seq, batch.time_ns, event)
            for batch in replay.advance(state, self._archive, segment)
            if batch.first_event_seq >= segment.first_event
            for event_seq, event in enumerate(
                unpack(pack(list(batch.events))), batch.first_event_seq
            )
        )
        for ours, stored in zip_longest(replayed, self._archive.events(segment)):
            if ours != stored:
                number = (stored or ours)[0]
                raise Damaged(
                    f"the replay of segment {segment.number} differs from the archive at event "
                    f"{number}"
                )
            self.findings.replayed_events += 1


def _missing_segments(first: int, last: int, segments: Sequence[Manifest]) -> str:
    what = manifest_key(first) + (f" to {manifest_key(last)} are" if last > first else " is")
    before = [segment.day for segment in segments if segment.number < first][-1:]
    after = [segment.day for segment in segments if segment.number > last][:1]
    around = [*(f"after {day}" for day in before), *(f"before {day}" for day in after)]
    return f"{what} missing" + (f", {' and '.join(around)} or on that day" if around else "")
