"""The mails of sign-up and password reset: their limits, their queue, and the addresses that wait
for their confirmation. See docs/use/signup.md.

A letter goes to an address that belongs to no destination, so it has a queue of its own. A flood of
sign-ups therefore delays no margin call. The row of a sign-up stays until its link expires. If its
user exists by then, the address becomes a destination, however long this process was down.

The nodes know an address only by a keyed digest. Its key is kept here too, beside the addresses
themselves, so a backup and the second site have all that a login by address needs.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import sqlite3
from datetime import UTC
from functools import partial
from typing import Final, NamedTuple

from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.waits import wait_at_most
from replicated_exchange.cluster.server import bugs
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.gateway_port import Caller, PortRoute, Refusal
from replicated_exchange.posttrade.notifications.address_moves import AddressMoves
from replicated_exchange.posttrade.notifications.database import Database, address_key, now_ms
from replicated_exchange.posttrade.notifications.letter_texts import (
    Letter,
    LetterKind,
    compose_letter,
)
from replicated_exchange.posttrade.notifications.mail import Mailer
from replicated_exchange.posttrade.notifications.messages import Topic, Type
from replicated_exchange.posttrade.notifications.outbox import Delivery, Outbox, Outcome, Result
from replicated_exchange.posttrade.notifications.settings import NotificationSettings
from replicated_exchange.posttrade.notifications.standing import Standing
from replicated_exchange.posttrade.notifications.subscriptions import HOUR_MS
from replicated_exchange.posttrade.status import PartFacts
from replicated_exchange.protocols.mail_addresses import bare_address

_TOGETHER: Final = 32
_LOOK_S: Final = 1.0
_USERS_MS: Final = 10_000
"""Between two searches for confirmed sign-ups, unless a gateway reports one."""
_LONGEST_PAUSE_MS: Final = 60_000
_GRACE_MS: Final = 60_000
"""A confirmation in the last second of its link may reach the log later."""
_TOPICS: Final = f"{Topic.MARGIN_CALLS} {Topic.PRICE_ALERTS}"
_AFTER_RESET: Final = "the password was reset: resume this device if you still have it"
_PLAIN: Final = re.compile(r"[\w.-]{0,1024}", re.ASCII)
_KEY: Final = re.compile("[0-9a-f]{8} [0-9a-f]{64}")
_COUNTED: Final = {
    LetterKind.PASSKEY: "new passkeys",
    LetterKind.CONFIRM: "sign-ups",
    LetterKind.REGISTERED: "sign-ups",
    LetterKind.RESET: "password resets",
    LetterKind.UNKNOWN: "password resets",
    LetterKind.CHANGED: "new passwords",
    LetterKind.NEW_ADDRESS: "changes of address",
    LetterKind.KEY: "new API keys",
}
"""The kinds for a registered and for another address share their counts."""


class LetterRules(NamedTuple):
    """The keys of [signup], and web.public_url."""

    mails_per_address: int
    mails_per_hour: int
    link_minutes: int
    page_url: str


class Letters:
    """A consumer of the post-trade process."""

    name = "signup-mail"

    def __init__(
        self,
        database: Database,
        settings: NotificationSettings,
        rules: LetterRules,
        mailer: Mailer,
        standing: Standing,
    ) -> None:
        self._database, self._settings, self._rules = database, settings, rules
        self._mailer, self._standing = mailer, standing
        self._moves = AddressMoves(database, settings, standing, self._insert)
        self._has_news = asyncio.Event()
        self._searched_ms = 0
        self._has_deleted = False
        self._database_problem = ""
        self._counts: PartFacts = {"sent_total": 0, "failures": 0, "limited_total": 0, "queued": 0}

    @property
    def problem(self) -> str:
        return self._database_problem

    def facts(self) -> PartFacts:
        return self._counts | self._mailer.facts()

    def routes(self) -> list[PortRoute]:
        routes = web.post("/letters", self._serve), web.get("/keys/{id}", self._serve_key)
        return [PortRoute(Caller.WEB_GATEWAY, route) for route in routes] + self._moves.routes()

    async def close(self) -> None:
        """Standing closes the database."""

    # --- requests of gateways ---

    async def _serve(self, request: web.Request) -> web.Response:
        """A gateway chooses the kind of a letter, but neither its text nor the host of its link."""
        asked = await request.json()
        token, address = asked.get("token", ""), bare_address(asked["address"])
        if address is None or not _PLAIN.fullmatch(token) or asked["kind"] == LetterKind.MOVING:
            raise Refusal(400, "the address or the token of the mail is invalid")
        letter = Letter(
            system.token_hex(8), LetterKind(asked["kind"]), asked["user"], address, token
        )
        key = asked["key_id"], asked["key"]
        if not _KEY.fullmatch(" ".join(key)):
            raise Refusal(400, "the key of the addresses is invalid")
        take = partial(self._take, letter, asked.get("counted_as", letter.user), key)
        try:
            await self._database.run(take, is_durable=True)
        except Unavailable as error:
            raise Refusal(503, "no mail can be stored now: try again") from error
        if letter.kind is LetterKind.CONFIRMED:
            self._searched_ms = 0
        self._has_news.set()
        return web.json_response({})

    async def _serve_key(self, request: web.Request) -> web.Response:
        try:
            key = await self._database.run(partial(address_key, key_id=request.match_info["id"]))
        except Unavailable as error:
            raise Refusal(503, "no mail address can be looked up now: try again") from error
        return web.json_response(key.hex())

    def _take(
        self, letter: Letter, counted_as: str, key: tuple[str, str], db: sqlite3.Connection
    ) -> None:
        db.execute("INSERT OR IGNORE INTO address_keys VALUES (?, ?)", key)
        if what := _COUNTED.get(letter.kind):
            rules = self._rules
            whose = "of one user" if letter.kind is LetterKind.NEW_ADDRESS else "for one address"
            self._count(db, f"{what} {counted_as}", rules.mails_per_address, f"{what} {whose}")
            self._count(db, what, rules.mails_per_hour, what)
        if letter.kind is not LetterKind.UNKNOWN:
            self._insert(db, letter)
        if letter.kind is LetterKind.CHANGED:
            self._pause_devices(db, letter.user)

    def _pause_devices(self, db: sqlite3.Connection, user: str) -> None:
        """The cause of a reset may be a lost phone."""
        outbox = Outbox(db, self._settings, now_ms())
        query = "SELECT id FROM destinations WHERE (user, channel, status) = (?, 'PUSH', 'ACTIVE')"
        for (device,) in db.execute(query, (user,)).fetchall():
            outbox.pause(device, _AFTER_RESET)
            outbox.change(device, {"error": _AFTER_RESET})
        outbox.schedule()

    def _count(self, db: sqlite3.Connection, key: str, most: int, what: str) -> None:
        query, now = "SELECT count(*) FROM recent_requests WHERE key = ? AND time_ms > ?", now_ms()
        if db.execute(query, (key, now - HOUR_MS)).fetchone()[0] >= most:
            self._counts["limited_total"] += 1
            sentence = f"the exchange takes at most {most:,} {what} in an hour: try again later"
            raise Refusal(429, sentence)
        db.execute("INSERT INTO recent_requests VALUES (?, ?)", (key, now))

    def _insert(self, db: sqlite3.Connection, letter: Letter) -> None:
        if not letter.kind.has_link:
            letter = letter._replace(token="")
        now = now_ms()
        due_ms = None if letter.kind is LetterKind.CONFIRMED else now
        end_ms = now + 60_000 * self._rules.link_minutes
        db.execute("INSERT INTO letters VALUES (?, ?, ?, ?, ?, ?, ?, 0)", (*letter, due_ms, end_ms))

    # --- sending ---

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._follow_users())
            while True:
                self._has_news.clear()
                try:
                    due = await self._database.run(self._due)
                    await asyncio.gather(*(self._send(*each) for each in due))
                    self._database_problem = ""
                except Unavailable as error:
                    due, self._database_problem = [], str(error)
                if not due:
                    await wait_at_most(self._has_news, _LOOK_S)

    def _due(self, db: sqlite3.Connection) -> list[tuple[Letter, int]]:
        """Like notifications, letters wait after a restore until an operator has confirmed it."""
        waiting, now = "FROM letters WHERE due_ms IS NOT NULL AND end_ms > :now", {"now": now_ms()}
        ids = {key for (key,) in db.execute(f"SELECT id {waiting}", now)}
        self._counts["queued"] = len(ids)
        self._mailer.keep_only(ids)
        rows = db.execute(
            f"SELECT id, kind, user, address, token, attempts {waiting} AND due_ms <= :now AND NOT "
            f"(SELECT doubts FROM state) ORDER BY due_ms LIMIT {_TOGETHER}",
            now,
        )
        return [(Letter(key, LetterKind(kind), *rest), count) for key, kind, *rest, count in rows]

    async def _send(self, letter: Letter, attempts: int) -> None:
        rules, sender = self._rules, self._settings.mail_from
        head = letter.id, f"letter {letter.id}", "MAIL", letter.address
        delivery, now = Delivery(*head, (), Type.CODE, attempts, (), ()), system.now(UTC)
        try:
            mail = compose_letter(letter, sender, now, rules.page_url, rules.link_minutes)
            outcome = await self._mailer.send(delivery, mail)
        except Exception as error:
            bugs.report(error, f"letter {letter.id} is not sent")
            outcome = Outcome(Result.REFUSED)
        if outcome.result is Result.SENT:
            self._counts["sent_total"] += 1
        else:
            self._counts["failures"] += 1
        pause_ms = min(self._settings.first_pause_ms << min(attempts, 20), _LONGEST_PAUSE_MS)

        def settle(db: sqlite3.Connection) -> None:
            if outcome.result not in (Result.SENT, Result.REFUSED):
                query = "UPDATE letters SET attempts = attempts + 1, due_ms = ? WHERE id = ?"
                db.execute(query, (now_ms() + pause_ms, letter.id))
            elif outcome.result is Result.SENT and letter.kind is LetterKind.CONFIRM:
                db.execute(
                    "UPDATE letters SET due_ms = NULL, token = '' WHERE id = ?", (letter.id,)
                )
            else:
                db.execute("DELETE FROM letters WHERE id = ?", (letter.id,))

        await self._database.run(settle)
        self._has_deleted = True

    # --- sign-ups that are confirmed or have expired ---

    async def _follow_users(self) -> None:
        while True:
            if abs(now_ms() - self._searched_ms) >= _USERS_MS:
                self._searched_ms = now_ms()
                # The other consumers report that the nodes or the file are away.
                with contextlib.suppress(
                    Unavailable, ClientRefused, Refusal, TimeoutError, ValueError
                ):
                    await self._search_users(self._searched_ms)
            await asyncio.tasks.sleep(_LOOK_S / 4)

    async def _search_users(self, started_ms: int) -> None:
        query = "SELECT user, address FROM letters WHERE kind IN (?, ?)"
        kinds = LetterKind.CONFIRM, LetterKind.CONFIRMED
        addresses = await self._database.run(lambda db: dict(map(tuple, db.execute(query, kinds))))
        for user, account, generation in await self._standing.active_users(list(addresses)):
            await self._standing.admit(user, account, generation, adds=True)
            await self._database.run(partial(self._welcome, user, addresses[user]), is_durable=True)
            self._has_news.set()
        await self._moves.follow_all()
        expired = "DELETE FROM letters WHERE end_ms < ?", (started_ms - _GRACE_MS,)
        if await self._database.run(lambda db: db.execute(*expired).rowcount) or self._has_deleted:
            self._has_deleted = not await asyncio.to_thread(self._database.wipe_log)

    def _welcome(self, user: str, address: str, db: sqlite3.Connection) -> None:
        """The first of two calls makes the destination, unless the user is revoked or erased."""
        query = "DELETE FROM letters WHERE address = ? AND kind IN (?, ?)"
        if db.execute(query, (address, LetterKind.CONFIRM, LetterKind.CONFIRMED)).rowcount and (
            db.execute(
                "INSERT INTO destinations (id, user, channel, address, topics, status, created_ms, "
                "key_id) SELECT ?1, name, 'MAIL', ?3, ?4, 'ACTIVE', ?5, '' FROM users WHERE name = "
                "?2 AND NOT EXISTS (SELECT 1 FROM destinations WHERE user = ?2 AND address = ?3)",
                (system.token_hex(8), user, address, _TOPICS, now_ms()),
            ).rowcount
        ):
            self._insert(db, Letter(system.token_hex(8), LetterKind.WELCOME, user, address, ""))
