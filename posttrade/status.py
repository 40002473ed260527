"""The answer of the post-trade process to /status. It has an entry for each consumer, which it
calls a part. FIGURES in server.py explains the numbers that are also metrics."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypedDict


class LaterEventsFacts(TypedDict):
    """The fields of restore_confirmation.LaterEvents, and its description as `text`."""

    destination: str
    gap: Sequence[int]
    after: int
    events: int
    last_time_ns: int
    detail: str
    is_of_copy: bool
    after_time_ns: int
    is_advancing: bool
    is_back: bool
    unchanged_s: float
    text: str


class PartFacts(TypedDict, total=False):
    """What a part reports about itself. Each has only the keys of its own work."""

    alert: str
    """A warning about something that does not stop the part."""
    failures: int

    # A part does not report these itself
    later_events: LaterEventsFacts
    """The server adds it while the part waits for the confirmation of a restore."""
    has_bug: bool
    """The problem is an internal error. Releases after 1652e47a send this with each problem."""
    behind_s: float | None
    """exchange/records/lags.py adds it to the answer of the process."""

    # Every part that follows the log
    event_seq: int
    behind: int
    is_starting: bool

    # The store, the archive and the historical data
    first_event_seq: int
    drafted: int
    drafted_event_seq: int
    parts: int
    days: int

    # The repair of the databases
    damage: list[str]
    """A warning for each file that has a note of damage."""

    # Clearing
    fails: int
    debtors: int
    differences: int
    is_incomplete: bool

    # Surveillance
    open_alerts: int
    forgotten_total: int

    # The bridge to Kafka
    dead_letters: int

    # Notifications and letters
    sent_total: int
    given_up_total: int
    limited_total: int
    queued: int
    failed: int
    left_out: int
    mail_waits: int
    destinations: int
    mail_destinations_due: int
    alerts: int


class PartStatus(PartFacts):
    problem: str
    """Why the part cannot work, or ""."""


class ProcessStatus(TypedDict):
    parts: dict[str, PartStatus]
