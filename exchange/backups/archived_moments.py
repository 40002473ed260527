"""Finds a moment in an archive, and the segments that lead to it from a backup.

An archive also has the events that restores have lost. A moment is the state that the exchange had
at that time, so it may lie among them. The way to it is found backwards, because each segment names
the event that it follows.
"""

from __future__ import annotations

from contextlib import closing, suppress
from itertools import pairwise
from typing import NamedTuple

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.exchange.backups.manifest import BackupError
from replicated_exchange.exchange.terminal.output import time_text
from replicated_exchange.oms.calendar import zone_named
from replicated_exchange.posttrade.archive.history import Span, history
from replicated_exchange.posttrade.archive.manifest import CHECKSUMS, EVENTS, Damaged, number_in
from replicated_exchange.posttrade.archive.reading import Archive
from replicated_exchange.posttrade.archive.replay import NEVER

_VERIFY = "`exchange records archive verify` shows what is missing or changed"


class Changes(NamedTuple):
    """How a return to a moment changes the history that counts in an archive."""

    lost_events: int
    lost_until_ns: int
    returning_events: int
    """Events up to the moment that an earlier restore had lost."""


class ArchivedMoments:
    """A damaged manifest costs only the moments that need its segment. A moment is a Span, which
    ends with its event. Methods raise BackupError, Unavailable and OSError."""

    def __init__(self, archive: Archive, exchange_id: str) -> None:
        self.archive, self._place = archive, archive.location
        summed = [number_in(key) or 0 for key in archive.storage.keys(CHECKSUMS)]
        numbers, segments = archive.numbers(), []
        with suppress(Damaged):
            archive.segments()  # reads many manifests at once
        for number in numbers:
            with suppress(Damaged):
                segments.append(archive.segment(number))
        changed = {
            segment.number
            for segment, later in pairwise(segments)
            if later.number == segment.number + 1 and later.previous != segment.sha256
        }
        self.segments = [segment for segment in segments if segment.number not in changed]
        if not self.segments:
            raise BackupError(
                f"{self._place} has no readable segment. Mount it, or name the archive with "
                "--archive: `exchange reset` without --for-restore renames one beside "
                "exchange.toml. If the exchange was killed before it wrote its first segment, "
                "restore without --time and --at"
            )
        if others := {segment.exchange_id for segment in self.segments} - {exchange_id}:
            raise BackupError(
                f"{self._place} is the archive of exchange {min(others)}, but the backup is from "
                f"exchange {exchange_id}. Name the archive of the backup's exchange"
            )
        name = self.segments[-1].time_zone
        self.zone = zone_named(name)
        expected = range(min(numbers), max(*numbers, *summed, 0) + 1)
        self.unreadable = sorted({*expected} - {segment.number for segment in self.segments})
        """The segments whose manifests are missing or changed."""

    def latest(self) -> Span:
        last = self.segments[-1]
        if last.number + 1 in self.unreadable:
            raise BackupError(
                f"the end of {self._place} is unknown: the manifest of segment {last.number + 1} "
                f"is missing or changed. Use another copy of the archive, or --at {last.last_event}"
            )
        return Span(last, last.last_event)

    def at_event(self, event_seq: int) -> Span:
        for segment in reversed(self.segments):
            if segment.first_event <= event_seq <= segment.last_event:
                return Span(segment, event_seq)
        raise BackupError(
            f"{self._place} has no event {event_seq}. It ends with event "
            f"{self.segments[-1].last_event}, and `exchange records archive list` shows each day's "
            "numbers"
        )

    def at_time(self, time_ns: int, text: str) -> Span:
        """The last event at or before a time, which messages call `text`."""
        end = max(self.segments, key=lambda segment: segment.last_time_ns)
        if time_ns > end.last_time_ns:
            raise BackupError(
                f"{text} is after the end of {self._place}, whose last event is from "
                f"{time_text(end.last_time_ns, self.zone)}. Name an earlier time, or use --time "
                "latest"
            )
        if not (
            started := [segment for segment in self.segments if segment.first_time_ns <= time_ns]
        ):
            raise BackupError(f"{text} is before the start of {self._place}. Name a later time")
        segment = max(started, key=lambda each: (min(each.last_time_ns, time_ns), each.number))
        # A rehearsal may have written segments while the exchange was only stopped.
        for (before, last), (after, _) in pairwise(history(self.segments)):
            is_between = before.last_time_ns <= time_ns < after.first_time_ns
            if is_between and last == before.last_event == after.first_event - 1:
                segment = before
        if time_ns > segment.last_time_ns:
            later = next((one for one in self.segments if one.number == segment.number + 1), None)
            if segment.number + 1 in self.unreadable or (later and later.missing_events):
                raise BackupError(
                    f"{self._place} lacks the events around {text}: {_VERIFY}. The last event "
                    f"before the gap is --at {segment.last_event}"
                )
            return Span(segment, segment.last_event)
        event_seq = segment.first_event
        with closing(self.archive.frames(segment, EVENTS)) as frames:
            for _, _, entry_ns, first, events in frames:
                if entry_ns > time_ns:
                    break
                event_seq = first + len(events) - 1
        return Span(segment, event_seq)

    def way(self, after: int, moment: Span) -> list[Span]:
        """The spans with the events from the one that follows `after` to the moment, ascending.
        Each has its commands. Events that came back in a restore are in the archive twice, and
        only their first copy may have commands."""
        spans: list[Span] = []
        wanted = moment.last_event
        for segment in reversed(self.segments[: self.segments.index(moment.segment) + 1]):
            has_it = segment.first_event <= wanted <= segment.last_event
            if wanted > after and has_it and segment.commands_after is not None:
                spans.append(Span(segment, wanted))
                wanted = segment.after_event if segment.follows_loss else segment.first_event - 1
                if segment.follows_loss and wanted < after < segment.first_event:
                    when = time_text(segment.first_time_ns, self.zone)
                    raise BackupError(
                        "this point in time cannot be reached from the backup: a restore or a "
                        f"rescue went back to event {wanted} at {when}, and the backup has event "
                        f"{after}. Use a backup from before event {wanted + 1} or from after that "
                        "time, or choose a point before that time"
                    )
        if wanted > after:
            raise BackupError(
                f"{self._place} has a gap between the backup and this point in time: it lacks "
                f"event {wanted} or its command; {_VERIFY}. Use a backup that has this event, or "
                "choose a point before the gap"
            )
        return spans[::-1]

    def changes(self, gaps: Gaps, event_seq: int) -> Changes:
        """For the state after an event, whose history has these gaps."""
        shared = history(self.segments, Gaps([*gaps, (event_seq, NEVER)]))
        last_shared = shared[-1].last_event if shared else 0
        lost = [span for span in history(self.segments) if span.last_event > last_shared]
        count = sum(last - max(segment.first_event - 1, last_shared) for segment, last in lost)
        if not lost:
            return Changes(0, 0, 0)
        archived = min(event_seq, max(segment.last_event for segment in self.segments))
        returning = gaps.count(max(last_shared, self.segments[0].first_event - 1), archived)
        return Changes(count, lost[-1].segment.last_time_ns, returning)
