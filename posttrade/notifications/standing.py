"""Compares stored users and instruments with the state of the exchange.

No event reports a delisting, or the users that a restore has lost. An answer of the nodes is used
only when the events up to its cursor are processed, so earlier trades still trigger alerts.
"""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.access import EVERYBODY
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.queries.query import Query
from replicated_exchange.oms.queries.standing import NAMES_PER_QUERY
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.follower import ConsumerRunner
from replicated_exchange.posttrade.gateway_port import Refusal
from replicated_exchange.posttrade.notifications.database import Database, now_ms
from replicated_exchange.posttrade.notifications.outbox import Outbox
from replicated_exchange.posttrade.notifications.settings import NotificationSettings
from replicated_exchange.posttrade.notifications.watcher import Reactions
from replicated_exchange.posttrade.status import PartFacts

PATIENCE_S: Final = 8.0
_OTHER_LOG_S: Final = 1.0
"""So long a user's request waits for a partition that it does not need."""
_POLL_S: Final = 0.02
_LOOK_S: Final = 0.5
_INSTRUMENTS_S: Final = 5.0
_USERS_S: Final = 60.0
"""Rules before version 5 do not report revocations."""
_USERS_IN_A_TURN = 5_000
"""Each check continues with the next so many users."""
_DOUBTED: Final = (
    "account != '' AND (name != lower(account) OR name IN (SELECT user FROM alerts WHERE status = "
    "'ACTIVE' UNION ALL SELECT user FROM destinations WHERE due_ms IS NOT NULL))"
)
"""The users for whose check all notifications wait after a restore. An idle customer is not among
them: if the restore has lost one, it has lost the account too, which then has no events."""


class Log(NamedTuple):
    """The nodes of a partition, and the consumer that turns its events into notifications."""

    reader: EventReader
    follower: ConsumerRunner


class Standing:
    """A consumer of the post-trade process. It owns the database, and closes it."""

    name = "notifications-checks"

    def __init__(
        self,
        database: Database,
        settings: NotificationSettings,
        reader: EventReader,
        follower: ConsumerRunner,
        on_queued: Callable[[], object],
        others: Sequence[Log] = (),
    ) -> None:
        """`others` are the logs of the further partitions."""
        self._database, self._settings, self._on_queued = database, settings, on_queued
        self._logs = [Log(reader, follower), *others]
        self._checked_name = ""
        self.problem = ""

    def facts(self) -> PartFacts:
        return {}

    async def run(self) -> None:
        users_s = instruments_s = float("-inf")
        while True:
            now_s = system.monotonic()
            try:
                doubts = await self._column("SELECT doubts FROM state")
                if doubts[0] or now_s - users_s >= _USERS_S:
                    await self.check_users()
                    users_s = now_s
                if now_s - instruments_s >= _INSTRUMENTS_S:
                    await self.check_instruments()
                    instruments_s = now_s
                self.problem = ""
            except TimeoutError:
                pass  # the nodes or the follower report why
            except (Unavailable, ClientRefused, ValueError) as error:
                self.problem = f"users and instruments cannot be checked: {error}"
                await asyncio.tasks.sleep(_INSTRUMENTS_S)
            await asyncio.tasks.sleep(_LOOK_S)

    async def close(self) -> None:
        self._database.close()

    # --- for the requests of users ---

    async def admit(self, user: str, account: str, generation: int, *, adds: bool) -> None:
        """Return when no data of an earlier user of this name is left. If the request `adds`
        something, the past is processed, too, so it is not sent. Raises Refusal and what `_ask`
        raises."""
        known = await self._column("SELECT generation FROM users WHERE name = ?", user)
        if not adds and known in ([], [generation]):
            return
        if adds:  # a revocation from now on deletes this row, and the request then fails
            await self._database.run(partial(_note_user, user, account, generation))
        query = catalog.ACTIVE_USERS if account else catalog.OFFICERS
        _, found = await query.read(self._ask, EVERYBODY, user)
        if [tuple(each) for each in found] != [(user, account, generation)]:
            raise Refusal(403, f"the login of {user} has ended: log in again")
        if adds:
            await asyncio.gather(*map(self._pass, self._logs[1:]))
        await self._database.run(partial(_renew_user, user, account, generation))
        if adds and not await self._column("SELECT 1 FROM users WHERE name = ?", user):
            await self.admit(user, account, generation, adds=True)  # it was the earlier user's row

    async def generation_of_officer(self, user: str) -> int:
        """Raises Refusal and what `_ask` raises."""
        _, found = await catalog.OFFICERS.read(self._ask, EVERYBODY, user)
        if not found:
            raise Refusal(403, f"{user[:64]} is not a user with the role compliance")
        return int(found[0][2])

    async def active_users(self, names: Sequence[str]) -> list[Any]:
        """(name, account, generation) of those that exist. Raises what `_ask` raises."""
        answers = [
            await catalog.ACTIVE_USERS.read(self._ask, EVERYBODY, *some) for some in _pieces(names)
        ]
        return [row for _, found in answers for row in found]

    async def address_digest(self, user: str) -> str:
        """That of the address with which a user logs in, or "". Raises what `_ask` raises."""
        return (await catalog.ADDRESS_OF.read(self._ask, EVERYBODY, user))[1]

    async def is_live(self, symbol: str) -> bool:
        """The partition that lists it answers, also while another is away."""
        asking = (
            catalog.LIVE_INSTRUMENTS.read(partial(self._ask, log=log), symbol) for log in self._logs
        )
        tasks = [asyncio.create_task(each) for each in asking]
        try:
            for task in asyncio.as_completed(tasks):
                with suppress(TimeoutError, ClientRefused):
                    if (await task)[1]:
                        return True
            return any(task.result()[1] for task in tasks)  # raises if one is away
        finally:
            for each in tasks:
                each.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _pass(self, log: Log) -> None:
        """Wait until the past of a partition is processed, unless it is away."""
        with suppress(TimeoutError, ClientRefused):
            async with asyncio.timeout(_OTHER_LOG_S):
                await catalog.LIVE_INSTRUMENTS.read(partial(self._ask, log=log))

    # --- all rows ---

    async def check_users(self) -> None:
        """Erase the users that the exchange no longer has."""
        (doubts,) = await self._column("SELECT doubts FROM state")
        if doubts:
            await self._erase_gone(catalog.ACTIVE_USERS, _DOUBTED)
        turn = self._checked_name, _USERS_IN_A_TURN
        self._checked_name = await self._erase_gone(catalog.ACTIVE_USERS, "account != ''", *turn)
        await self.check_officers()
        if doubts:
            query = "UPDATE state SET doubts = max(0, doubts - ?)"
            await self._database.run(lambda db: db.execute(query, (doubts,)).rowcount)
            self._on_queued()

    async def check_officers(self) -> None:
        """Erase the users who are no longer compliance officers. Rules 5 do not report that."""
        await self._erase_gone(catalog.OFFICERS, "account = ''")

    async def _erase_gone(
        self,
        users: Query[Sequence[tuple[str, str, int]], str, *tuple[str, ...]],
        condition: str,
        after: str = "",
        most: int = -1,
    ) -> str:
        """Check the `most` users (-1: all) behind a name. Return the name behind which to go on."""
        query = (
            f"SELECT name, account, generation FROM users WHERE {condition} AND name > ? "
            "ORDER BY name LIMIT ?"
        )
        rows = await self._database.run(lambda db: db.execute(query, (after, most)).fetchall())
        for some in _pieces(rows):
            _, found = await users.read(self._ask, EVERYBODY, *(row[0] for row in some))
            active = {(name, account) for name, account, _ in found}
            if gone := [tuple(row) for row in some if (row[0], row[1]) not in active]:
                await self._database.run(partial(_erase_users, gone))
                await asyncio.to_thread(self._database.wipe_log)
        return str(rows[-1][0]) if len(rows) == most else ""

    async def check_instruments(self) -> None:
        """End the alerts of instruments that are no longer listed."""
        symbols = await self._column("SELECT DISTINCT symbol FROM alerts WHERE status = 'ACTIVE'")
        for some in _pieces(symbols):
            seq, live = await catalog.LIVE_INSTRUMENTS.read(self._ask, *some)
            ended = sorted(set(some) - set(live))
            for log in self._logs[1:]:
                if ended:
                    _, live = await catalog.LIVE_INSTRUMENTS.read(
                        partial(self._ask, log=log), *ended
                    )
                    ended = sorted(set(ended) - set(live))
            if ended:
                await self._database.run(partial(self._end_alerts, seq, ended))
                self._on_queued()

    def _end_alerts(self, seq: int, symbols: list[str], db: sqlite3.Connection) -> None:
        outbox = Outbox(db, self._settings, now_ms())
        for symbol in symbols:
            Reactions(db, outbox).end_alerts(seq, system.time_ns(), symbol)
        outbox.schedule()

    async def _ask(self, question: str, *values: str, log: Log | None = None) -> tuple[int, Any]:
        """Raises TimeoutError, ClientRefused, and ValueError if the nodes refuse the question."""
        reader, follower = log or self._logs[0]
        async with asyncio.timeout(PATIENCE_S):
            cursor, answer = await reader.ask(question, *values)
            while follower.cursor is None or follower.number < cursor.number:
                await asyncio.tasks.sleep(_POLL_S)
        return cursor.number, answer

    async def _column(self, query: str, *values: str) -> list[Any]:
        return await self._database.run(lambda db: [row[0] for row in db.execute(query, values)])


def _pieces(items: Sequence[Any]) -> list[Sequence[Any]]:
    return [items[at : at + NAMES_PER_QUERY] for at in range(0, len(items), NAMES_PER_QUERY)]


def _note_user(user: str, account: str, generation: int, db: sqlite3.Connection) -> None:
    db.execute("INSERT OR IGNORE INTO users VALUES (?, ?, ?)", (user, account, generation))


def _renew_user(user: str, account: str, generation: int, db: sqlite3.Connection) -> None:
    """A new password changes the generation. A user never changes the account."""
    db.execute("DELETE FROM users WHERE name = ? AND account != ?", (user, account))
    db.execute("UPDATE users SET generation = ? WHERE name = ?", (generation, user))


def _erase_users(rows: list[tuple[Any, ...]], db: sqlite3.Connection) -> None:
    db.executemany("DELETE FROM users WHERE name = ? AND account = ? AND generation = ?", rows)
