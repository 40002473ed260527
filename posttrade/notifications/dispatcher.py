"""Sends what is due. Each destination has a task of its own, so a slow one delays no other."""

from __future__ import annotations

import asyncio
import sqlite3
from functools import partial
from typing import Final

from replicated_exchange.cluster.clocks.long_stops import kept_from_ns
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.waits import wait_at_most
from replicated_exchange.cluster.server import bugs
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.notifications.database import Database, now_ms
from replicated_exchange.posttrade.notifications.mail import Mailer
from replicated_exchange.posttrade.notifications.outbox import (
    FAILURES_KEPT_MS,
    Delivery,
    Outbox,
    Outcome,
    Result,
)
from replicated_exchange.posttrade.notifications.settings import NotificationSettings
from replicated_exchange.posttrade.notifications.subscriptions import HOUR_MS
from replicated_exchange.posttrade.notifications.webhooks import Webhooks
from replicated_exchange.posttrade.status import PartFacts

SENDERS_MAX: Final = 1_000
"""Destinations of one channel with an attempt under way."""
_TURN: Final = 100
"""After this many attempts a destination yields its place to those that have waited longer."""
_LOOK_S: Final = 1.0
"""`exchange users notifications` changes the file without waking the process."""
_SURVEY_MS: Final = 5_000

logger = system.logger(__name__)


class Dispatcher:
    """A consumer of the post-trade process. A notification is deleted after its receiver has taken
    it, so a kill in between sends it again."""

    name = "notifications-sender"

    def __init__(
        self, database: Database, settings: NotificationSettings, webhooks: Webhooks, mailer: Mailer
    ) -> None:
        self._database, self._settings = database, settings
        self._webhooks, self._mailer = webhooks, mailer
        self._busy: dict[str, set[str]] = {"WEBHOOK": set(), "MAIL": set(), "PUSH": set()}
        self._has_news = asyncio.Event()
        self._database_problem = self._logged = ""
        self._counts: PartFacts = {"sent_total": 0, "failures": 0, "given_up_total": 0}
        self._survey: PartFacts = {}
        self._surveyed_ms = 0

    @property
    def problem(self) -> str:
        return self._database_problem

    def facts(self) -> PartFacts:
        return self._counts | self._survey | self._mailer.facts()

    def wake(self) -> None:
        """Look for due notifications now."""
        self._has_news.set()

    async def run(self) -> None:
        for busy in self._busy.values():  # a run that has raised has canceled its senders
            busy.clear()
        async with asyncio.TaskGroup() as tasks:
            while True:
                self._has_news.clear()
                wait_s = _LOOK_S
                try:
                    wait_s = await self._start_due(tasks)
                    if abs(now_ms() - self._surveyed_ms) >= _SURVEY_MS:
                        await self._tidy_up()
                except Unavailable as error:
                    self._database_problem = str(error)
                self._log_problem()
                await wait_at_most(self._has_news, wait_s)

    async def close(self) -> None:
        await self._webhooks.close()

    async def _start_due(self, tasks: asyncio.TaskGroup) -> float:
        """Returns the time until the next destination is due."""
        now, wait_s = now_ms(), _LOOK_S
        for channel, busy in self._busy.items():
            for destination, due_ms in await self._database.run(partial(_soonest, channel, now)):
                if due_ms > now:
                    wait_s = min(wait_s, (due_ms - now) / 1_000)
                elif destination not in busy and len(busy) < SENDERS_MAX:
                    busy.add(destination)
                    tasks.create_task(self._serve(channel, destination))
        return wait_s

    async def _serve(self, channel: str, destination: str) -> None:
        sender = self._mailer if channel == "MAIL" else self._webhooks
        delivery = await self._step(destination, None, takes=True)
        for left in reversed(range(_TURN)):
            if delivery is None:
                break
            try:
                outcome = await sender.send(delivery)
            except Exception as error:
                bugs.report(error, f"a notification to destination {destination} has failed")
                outcome = Outcome(Result.REFUSED, "the exchange has had an internal error")
            if outcome.result is Result.SENT:
                self._counts["sent_total"] += len(delivery.numbers)
            else:
                self._counts["failures"] += 1
            delivery = await self._step(destination, (delivery, outcome), takes=left > 0)
        self._busy[channel].discard(destination)
        self.wake()

    async def _step(
        self, destination: str, attempt: tuple[Delivery, Outcome] | None, *, takes: bool
    ) -> Delivery | None:
        """Record an attempt and take the next. While the disk is full, nothing is sent again."""

        def work(db: sqlite3.Connection) -> tuple[Delivery | None, int]:
            outbox = Outbox(db, self._settings, now_ms())
            if attempt is not None:
                outbox.settle(*attempt)
            delivery = outbox.take(destination) if takes else None
            outbox.schedule()
            return delivery, outbox.failed

        while True:
            try:
                delivery, failed = await self._database.run(work)
            except Unavailable as error:
                self._database_problem = str(error)
                await asyncio.tasks.sleep(_LOOK_S)
            else:
                self._counts["given_up_total"] += failed
                return delivery

    async def _tidy_up(self) -> None:
        self._surveyed_ms = now = now_ms()
        self._survey = await self._database.run(partial(_tidy_up, now))
        self._database_problem = ""
        self._mailer.keep_only(await self._database.run(_waiting_mails))

    def _log_problem(self) -> None:
        problem = self.problem or self._mailer.warning
        if problem and problem != self._logged:
            logger.error("notifications wait: %s", problem)
        elif self._logged and not problem:
            logger.info("notifications are sent again")
        self._logged = problem


def _soonest(channel: str, now: int, db: sqlite3.Connection) -> list[sqlite3.Row]:
    return db.execute(
        "SELECT id, due_ms FROM destinations WHERE due_ms <= ? AND channel = ? AND NOT "
        "(SELECT doubts FROM state) ORDER BY due_ms LIMIT ?",
        (now + int(1_000 * _LOOK_S), channel, 2 * SENDERS_MAX),
    ).fetchall()


def _waiting_mails(db: sqlite3.Connection) -> set[str]:
    query = "SELECT DISTINCT mail_id FROM notices WHERE mail_id IS NOT NULL AND has_failed = 0"
    return {mail_id for (mail_id,) in db.execute(query)}


def _tidy_up(now: int, db: sqlite3.Connection) -> PartFacts:
    """Delete what is too old, and count the rest."""
    first_ms = kept_from_ns(now * 10**6, FAILURES_KEPT_MS * 10**6) // 10**6
    db.execute("DELETE FROM notices WHERE has_failed AND due_ms < ?", (first_ms,))
    db.execute("DELETE FROM recent_requests WHERE time_ms < ?", (now - HOUR_MS,))

    def count(rows: str) -> int:
        return int(db.execute(f"SELECT count(*) FROM {rows}").fetchone()[0])

    survey: PartFacts = {
        "mail_destinations_due": count(
            "destinations WHERE due_ms IS NOT NULL AND channel = 'MAIL'"
        ),
        "alerts": count("alerts WHERE status = 'ACTIVE'"),
        "queued": count("notices WHERE has_failed = 0"),
        "failed": count("notices WHERE has_failed"),
    }
    survey["destinations"], survey["left_out"] = db.execute(
        "SELECT destinations, (SELECT coalesce(sum(skipped), 0) FROM destinations WHERE skipped > "
        "0) FROM totals"
    ).fetchone()
    return survey
