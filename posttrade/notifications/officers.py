"""Notifies compliance officers of the alerts of surveillance.

Surveillance raises an alert again whenever it reads the same events again. So the file of
notifications records each alert that it has seen, in the transaction that queues its notification.
"""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import system
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.follower import ConsumerRunner
from replicated_exchange.posttrade.notifications import messages
from replicated_exchange.posttrade.notifications.database import Database, now_ms
from replicated_exchange.posttrade.notifications.outbox import Outbox
from replicated_exchange.posttrade.notifications.settings import NotificationSettings
from replicated_exchange.posttrade.notifications.standing import Standing
from replicated_exchange.posttrade.status import PartFacts
from replicated_exchange.posttrade.surveillance.answers import RecentAlerts
from replicated_exchange.posttrade.surveillance.merging import AskAlerts
from replicated_exchange.posttrade.surveillance.questions import answer
from replicated_exchange.posttrade.surveillance.writer import AlertWriter

RECENT_NS: Final = 30 * 86_400 * 10**9
"""An alert about older conduct is not notified."""
SINGLY_MAX: Final = 20
"""More new alerts at one time share a notification."""
_LOOK_S: Final = 1.0
_OTHERS_S: Final = 5.0
_BEHIND_EVENTS: Final = 50_000
_BEHIND_S: Final = 300.0
"""While surveillance is that far behind, its alerts are collected for this long."""
_OF_OFFICERS: Final = (
    "SELECT id FROM destinations WHERE user IN (SELECT name FROM users WHERE account = '') "
    "AND status IN ('ACTIVE', 'PAUSED')"
)


class Raised(NamedTuple):
    """All that a notification says about an alert."""

    id: str
    rule: str
    event_seq: int
    time_ns: int
    is_open: bool


def unannounced(db: sqlite3.Connection, alerts: Sequence[Raised]) -> list[Raised]:
    known = {key for (key,) in db.execute("SELECT id FROM announced")}
    return [each for each in alerts if each.id not in known]


def announce(
    db: sqlite3.Connection, outbox: Outbox, alerts: Sequence[Raised], page_url: str
) -> None:
    """Queue the notifications of those alerts that are open and have had none."""
    new = sorted(unannounced(db, alerts), key=lambda each: (each.event_seq, each.id))
    rows = [(each.id, each.event_seq, each.time_ns) for each in new]
    db.executemany("INSERT INTO announced VALUES (?, ?, ?)", rows)
    new = [each for each in new if each.is_open]
    if len(new) > SINGLY_MAX:
        ids, last = [each.id for each in new], new[-1]
        queued = [messages.many_suspicions(last.event_seq, last.time_ns, ids, page_url)]
    else:
        queued = [
            messages.suspicion(each.event_seq, each.time_ns, each.id, each.rule, page_url)
            for each in new
        ]
    for (destination,) in db.execute(_OF_OFFICERS).fetchall():
        for message in queued:
            outbox.add(destination, message)
    outbox.schedule()


class Announcer:
    """A consumer of the post-trade process. `surveillance` runs `writer`."""

    name = "notifications-of-alerts"

    def __init__(
        self,
        database: Database,
        settings: NotificationSettings,
        standing: Standing,
        surveillance: ConsumerRunner,
        writer: AlertWriter,
        page_url: str,
        on_queued: Callable[[], object],
        others: Sequence[AskAlerts] = (),
    ) -> None:
        """`others` ask the further partitions, and block."""
        self._others = others
        self._database, self._settings, self._standing = database, settings, standing
        self._surveillance, self._writer = surveillance, writer
        self._page_url, self._on_queued = page_url, on_queued
        self._problems: dict[int, str] = {}

    @property
    def problem(self) -> str:
        causes = "; ".join(self._problems.values())
        return causes and f"compliance officers cannot be notified: {causes}"

    def facts(self) -> PartFacts:
        return {}

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._follow_own())
            for number, ask in enumerate(self._others, 1):
                tasks.create_task(self._follow_other(number, ask))

    async def _follow_other(self, number: int, ask: AskAlerts) -> None:
        while True:
            await asyncio.tasks.sleep(_OTHERS_S)
            try:
                await self._look(ask)
                self._problems.pop(number, None)
            except TimeoutError:
                pass  # the nodes or the follower report why
            except (Unavailable, ClientRefused, ValueError) as error:
                self._problems[number] = f"partition {number}: {error}"

    async def _follow_own(self) -> None:
        source, seen, level_s = self._surveillance, None, system.monotonic()
        while True:
            await asyncio.tasks.sleep(_LOOK_S)
            waits = source.behind > _BEHIND_EVENTS and system.monotonic() < level_s + _BEHIND_S
            if waits or not source.is_following:
                continue
            level_s, now = system.monotonic(), self._writer.revision
            try:
                if now != seen:
                    await self._look(partial(answer, self._writer.path))
                seen = now
                self._problems.pop(0, None)
            except TimeoutError:
                pass  # the nodes or the follower report why
            except (Unavailable, ClientRefused, ValueError) as error:
                self._problems[0] = str(error)

    async def close(self) -> None:
        """Standing closes the database."""

    async def _look(self, ask: AskAlerts) -> None:
        since_ns = system.time_ns() - RECENT_NS
        found: RecentAlerts = await asyncio.to_thread(ask, "recent", {"from_ns": since_ns})
        alerts = [Raised(*row) for row in found["alerts"]]
        if alerts := await self._database.run(lambda db: unannounced(db, alerts)):
            await self._standing.check_officers()
            await self._database.run(partial(self._announce, alerts, since_ns), is_durable=True)
            self._on_queued()

    def _announce(self, alerts: list[Raised], since_ns: int, db: sqlite3.Connection) -> None:
        db.execute("DELETE FROM announced WHERE time_ns < ?", (since_ns - RECENT_NS,))
        announce(db, Outbox(db, self._settings, now_ms()), alerts, self._page_url)
