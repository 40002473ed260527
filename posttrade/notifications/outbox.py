"""The queue of each destination: its bounds, its order, and the pauses between attempts.

All functions work inside the caller's transaction, and get the time as an argument.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping, Sequence
from enum import Enum, auto
from typing import Final, NamedTuple

from replicated_exchange.posttrade.notifications import messages
from replicated_exchange.posttrade.notifications.messages import Message, Type
from replicated_exchange.posttrade.notifications.settings import NotificationSettings

URGENT_MAX: Final = 2_000
"""Urgent notifications that may wait for one destination, besides its fills."""
LINES_PER_MAIL: Final = 500
FAILURES_KEPT_MS: Final = 30 * 86_400_000
LONGEST_PAUSE_MS: Final = 3_600_000
_LONGEST_REST_MS: Final = 60_000
"""A failing destination gets one attempt in this time, however many notifications wait."""
_URGENT_MAILS_MS: Final = 5_000
_PUSHED_FILLS_MS: Final = 5_000
"""A device rings once in this time for all its fills."""
_MAIL_ATTEMPTS_MIN: Final = 6
"""A mail that has waited for the server for days must survive the greylisting that follows."""
_ALONE: Final = (Type.TEST, Type.CODE)
"""A user waits for these, so they pass the pauses of a destination, and share no mail."""
_WAITING: Final = "destination = ? AND has_failed = 0"


class Result(Enum):
    """Of one attempt."""

    SENT = auto()
    RETRY = auto()
    REFUSED = auto()
    """These notifications have failed for good."""
    GONE = auto()
    """The destination wants no more notifications."""
    SERVER_AWAY = auto()
    """The operator's mail server fails or refuses. Nothing is given up because of that."""
    HELD = auto()
    """The same, but the mail's text may be the cause, so later mail passes it."""


class Outcome(NamedTuple):
    """`error` is a sentence for the user. `pause_ms` is what the receiver has asked for."""

    result: Result
    error: str = ""
    pause_ms: int = 0


class Delivery(NamedTuple):
    """One request or mail. All attempts have the same `id` and `bodies`."""

    id: str
    destination: str
    channel: str
    address: str
    secrets: tuple[str, ...]
    type: Type
    attempts: int
    numbers: tuple[int, ...]
    bodies: tuple[str, ...]
    is_for_officer: bool = False


def pause_ms(first_ms: int, attempts: int) -> int:
    """The pause of a notification after this many failed attempts."""
    return min(first_ms << 2 * min(attempts - 1, 20), LONGEST_PAUSE_MS)


class Outbox:
    """The queues at one time, for one transaction. Call `schedule` after the last change."""

    def __init__(self, db: sqlite3.Connection, settings: NotificationSettings, now_ms: int) -> None:
        self._db, self._settings, self._now_ms = db, settings, now_ms
        self._rooms: dict[tuple[str, bool], int] = {}
        self.changed: set[str] = set()
        self.failed = 0

    # --- adding ---

    def add(self, destination: str, message: Message) -> None:
        """Queue a notification, or count it for the summary if the queue is full or the
        destination is paused."""
        if self._is_paused(destination):
            if message.type is Type.RESTORED:  # no summary could say which notifications are void
                self._insert(destination, message)
                self._fail(destination, "the destination was paused", "1")
                return
        elif self._take_room(destination, message.type.is_urgent):
            self._insert(destination, message)
            return
        self._db.execute(
            "UPDATE destinations SET first_skipped = iif(skipped, first_skipped, :seq), "
            "last_skipped = :seq, skipped = skipped + 1 WHERE id = :id",
            {"seq": message.event_seq, "id": destination},
        )

    def add_requested(self, destination: str, message: Message) -> str:
        """Queue a test or a code, whose number is limited elsewhere; return its id."""
        self._db.execute("UPDATE destinations SET paused_until_ms = 0 WHERE id = ?", (destination,))
        return self._insert(destination, message, due_ms=0)

    def resend(self, destination: str, notice_id: str | None = None) -> int:
        """Queue failed notifications again, as many as fit; return their number."""
        rows = self._db.execute(
            "SELECT number, is_urgent FROM notices WHERE destination = ? AND has_failed = 1 "
            "AND id = coalesce(?, id) ORDER BY number",
            (destination, notice_id),
        ).fetchall()
        fitting = [number for number, urgent in rows if self._take_room(destination, bool(urgent))]
        self._db.executemany(
            "UPDATE notices SET has_failed = 0, attempts = 0, mail_id = NULL, error = '', "
            "queued_ms = :now, due_ms = :now WHERE number = :number",
            ({"now": self._now_ms, "number": number} for number in fitting),
        )
        self.changed.add(destination)
        return len(fitting)

    def _is_paused(self, destination: str) -> bool:
        query = "SELECT 1 FROM destinations WHERE id = ? AND status = 'PAUSED'"
        return self._db.execute(query, (destination,)).fetchone() is not None

    def _take_room(self, destination: str, is_urgent: bool) -> bool:
        key = destination, is_urgent
        if key not in self._rooms:
            most = URGENT_MAX if is_urgent else self._settings.max_waiting
            self._rooms[key] = most - self._count(*key)
        self._rooms[key] -= 1
        return self._rooms[key] >= 0

    def _count(self, destination: str, is_urgent: bool) -> int:
        query = f"SELECT count(*) FROM notices WHERE {_WAITING} AND is_urgent = ?"
        return int(self._db.execute(query, (destination, is_urgent)).fetchone()[0])

    def _insert(self, destination: str, message: Message, due_ms: int | None = None) -> str:
        notice_id, now = f"{destination}_{message.key}", self._now_ms
        self._db.execute(
            "INSERT OR IGNORE INTO notices (id, destination, type, body, event_seq, is_urgent, "
            "queued_ms, due_ms) VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
            (
                *(notice_id, destination, message.type, message.body(notice_id), message.event_seq),
                *(message.type.is_urgent, now, now if due_ms is None else due_ms),
            ),
        )
        self.changed.add(destination)
        return notice_id

    # --- sending ---

    def take(self, destination: str) -> Delivery | None:
        """The next attempt that is due."""
        target = self._destination(destination)
        if target is None or self._db.execute("SELECT doubts FROM state").fetchone()[0]:
            return None
        head = next((row for due, row in self._heads(target) if due <= self._now_ms), None)
        if head is None:
            self.changed.add(destination)
            return None
        rows, delivery_id, secrets = [head], head["id"], [target["secret"]]
        if target["channel"] == "MAIL" or (target["channel"] == "PUSH" and not head["is_urgent"]):
            rows = self._of_mail(head)
            delivery_id = rows[0]["mail_id"]
        elif target["valid_until_ms"] > self._now_ms:
            secrets.append(target["old_secret"])
        return Delivery(
            *(delivery_id, destination, target["channel"], target["address"], tuple(secrets)),
            *(Type(head["type"]), head["attempts"]),
            tuple(row["number"] for row in rows),
            tuple(row["body"] for row in rows),
            self._is_for_officer(destination),
        )

    def _of_mail(self, head: sqlite3.Row) -> list[sqlite3.Row]:
        """The notifications that share a mail or a push message. Its id names its content, because
        receivers discard a mail with a known id."""
        mail_id = head["mail_id"]
        if mail_id is None:
            numbers = [head["number"]]
            if head["type"] not in _ALONE:
                rows = self._db.execute(
                    f"SELECT number FROM notices WHERE {_WAITING} AND is_urgent = ? AND mail_id IS "
                    "NULL AND type NOT IN (?, ?) ORDER BY due_ms, number LIMIT ?",
                    (head["destination"], head["is_urgent"], *_ALONE, LINES_PER_MAIL),
                )
                numbers = [number for (number,) in rows]
            mail_id = f"{head['id']}.{len(numbers)}.{self._now_ms}"
            self._update(numbers, "mail_id = ?", mail_id)
        query = "SELECT * FROM notices WHERE mail_id = ? AND has_failed = 0 ORDER BY number"
        return self._db.execute(query, (mail_id,)).fetchall()

    def settle(self, delivery: Delivery, outcome: Outcome) -> None:
        """Record an attempt."""
        target = self._destination(delivery.destination)
        if target is None:  # its user has deleted it meanwhile
            return
        self.changed.add(delivery.destination)
        if outcome.result is Result.SENT:
            self._settle_success(delivery)
        else:
            self._settle_failure(delivery, outcome, target["failures"] + 1)

    def _settle_success(self, delivery: Delivery) -> None:
        now, interval_ms = self._now_ms, 1_000 * self._settings.mail_interval_s
        numbers = [(number,) for number in delivery.numbers]
        self._db.executemany("DELETE FROM notices WHERE number = ?", numbers)
        changes: dict[str, int | str] = {"failures": 0, "error": "", "sent_ms": now}
        if delivery.channel == "MAIL" and not delivery.type.is_urgent:
            changes["fills_after_ms"] = now + interval_ms
        elif delivery.channel == "MAIL" and delivery.type not in _ALONE:
            changes["paused_until_ms"] = now + min(interval_ms, _URGENT_MAILS_MS)
        elif delivery.channel == "PUSH" and not delivery.type.is_urgent:
            changes["fills_after_ms"] = now + _PUSHED_FILLS_MS
        self.change(delivery.destination, changes)

    def _settle_failure(self, delivery: Delivery, outcome: Outcome, failures: int) -> None:
        now, first_ms = self._now_ms, self._settings.first_pause_ms
        result, error, asked_ms = outcome
        destination, asked_ms = delivery.destination, min(asked_ms, LONGEST_PAUSE_MS)
        rest_ms = max(min(first_ms << min(failures - 1, 20), _LONGEST_REST_MS), asked_ms)
        changes: dict[str, int | str] = {"failures": failures, "error": error}
        self.change(destination, changes | {"paused_until_ms": now + rest_ms})
        if result is Result.HELD:
            self._update(delivery.numbers, "due_ms = ?", now + rest_ms)
        if result in (Result.SERVER_AWAY, Result.HELD):
            if delivery.type is Type.CODE:
                self._drop_expired_code(delivery)
            return
        due_ms = now + pause_ms(first_ms, delivery.attempts + 1)
        self._update(delivery.numbers, "attempts = attempts + 1, due_ms = ?", due_ms)
        if result is Result.GONE:
            self.pause(destination, error)
        elif result is Result.REFUSED or delivery.type is Type.TEST:
            numbers = ",".join(map(str, delivery.numbers))
            self._fail(destination, error, f"number IN ({numbers})")
        elif delivery.type is Type.CODE:
            self._drop_expired_code(delivery)
        elif delivery.channel != "MAIL" or delivery.attempts + 1 >= _MAIL_ATTEMPTS_MIN:
            oldest_ms = now - 1_000 * self._settings.give_up_after_s
            self._fail(destination, error, f"queued_ms <= {oldest_ms}")

    def _drop_expired_code(self, delivery: Delivery) -> None:
        self._db.execute(
            "DELETE FROM notices WHERE number = ? AND queued_ms <= ?",
            (delivery.numbers[0], self._now_ms - 60_000 * messages.CODE_MINUTES),
        )

    def pause(self, destination: str, error: str) -> None:
        """Send nothing more to a destination. All that waits for it fails."""
        self.change(destination, {"status": "PAUSED"})
        self._summarize_skipped(destination)
        self._fail(destination, error, "1")
        self.changed.add(destination)

    def _fail(self, destination: str, error: str, condition: str) -> None:
        db, which = self._db, f"{_WAITING} AND {condition}"
        # The list of failures would show a code to the user who must prove that it has arrived.
        db.execute(f"DELETE FROM notices WHERE {which} AND type = ?", (destination, Type.CODE))
        failed = db.execute(
            f"UPDATE notices SET has_failed = 1, error = ?, due_ms = ? WHERE {which}",
            (error, self._now_ms, destination),
        ).rowcount
        self.failed += failed
        if failed:
            db.execute(
                "DELETE FROM notices WHERE number IN (SELECT number FROM notices WHERE destination"
                " = ? AND has_failed = 1 ORDER BY is_urgent DESC, number DESC LIMIT -1 OFFSET ?)",
                (destination, self._settings.max_waiting + 2 * URGENT_MAX),
            )

    # --- the time of the next attempt ---

    def schedule(self) -> None:
        """Set the next attempt of each destination whose queue has changed."""
        for destination in list(self.changed):
            if (target := self._destination(destination)) is None:
                continue
            has_gap = target["skipped"] and target["status"] != "PAUSED"
            if has_gap and self._count(destination, False) <= self._half:
                self._summarize_skipped(destination)
            due_ms = min((due for due, _ in self._heads(target)), default=None)
            self.change(destination, {"due_ms": due_ms})

    @property
    def _half(self) -> int:
        """A summary waits until the queue has this length, so that a long burst needs few."""
        return self._settings.max_waiting // 2

    def _summarize_skipped(self, destination: str) -> None:
        query = "SELECT skipped, first_skipped, last_skipped FROM destinations WHERE id = ?"
        count, first, last = self._db.execute(query, (destination,)).fetchone()
        if count:
            summary = messages.overflow(
                self._now_ms * 1_000_000, count, first, last, self._is_for_officer(destination)
            )
            self._insert(destination, summary)
            self.change(destination, {"skipped": 0})

    def _heads(self, target: sqlite3.Row) -> list[tuple[int, sqlite3.Row]]:
        """The first urgent notification and the first fill, each with the time when it is due."""
        query = f"SELECT * FROM notices WHERE {_WAITING} AND is_urgent = ? ORDER BY due_ms, number"
        heads = []
        for is_urgent, after_ms in ((True, 0), (False, target["fills_after_ms"])):
            if row := self._db.execute(f"{query} LIMIT 1", (target["id"], is_urgent)).fetchone():
                heads.append((max(row["due_ms"], target["paused_until_ms"], after_ms), row))
        return heads

    def _destination(self, destination: str) -> sqlite3.Row | None:
        query = "SELECT * FROM destinations WHERE id = ?"
        row: sqlite3.Row | None = self._db.execute(query, (destination,)).fetchone()
        return row

    def _is_for_officer(self, destination: str) -> bool:
        query = "SELECT account FROM users JOIN destinations ON name = user WHERE id = ?"
        return not self._db.execute(query, (destination,)).fetchone()[0]

    def change(self, destination: str, values: Mapping[str, int | str | None]) -> None:
        """Set columns of a destination."""
        columns = ", ".join(f"{name} = ?" for name in values)
        query = f"UPDATE destinations SET {columns} WHERE id = ?"
        self._db.execute(query, (*values.values(), destination))

    def _update(self, numbers: Sequence[int], change: str, value: int | str) -> None:
        query = f"UPDATE notices SET {change} WHERE number = ? AND has_failed = 0"
        self._db.executemany(query, [(value, number) for number in numbers])
