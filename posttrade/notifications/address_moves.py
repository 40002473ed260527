"""Moves a customer's notifications to a new mail address, and reports that to both addresses.

The log has no address, so a gateway or an operator announces the new one here before the command.
The announcement is a row of `letters` that is never sent, with the digest of the old address as its
token. It takes effect when the nodes have the new address: also after a second operator's approval,
or if its sender has failed meanwhile.
"""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Callable
from functools import partial
from typing import Final

from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.oms.state.approvals import LIFETIME_NS
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.gateway_port import Caller, PortRoute, Refusal
from replicated_exchange.posttrade.notifications.database import Database, now_ms
from replicated_exchange.posttrade.notifications.letter_texts import (
    Letter,
    LetterKind,
)
from replicated_exchange.posttrade.notifications.outbox import Outbox
from replicated_exchange.posttrade.notifications.settings import NotificationSettings
from replicated_exchange.posttrade.notifications.standing import Standing
from replicated_exchange.posttrade.notifications.subscriptions import HOUR_MS
from replicated_exchange.posttrade.reports.remote import ADDRESSES_PATH
from replicated_exchange.protocols.mail_addresses import bare_address, keyed_digest

_KEPT_MS: Final = LIFETIME_NS // 10**6 + HOUR_MS
_MOVING: Final = f"kind = '{LetterKind.MOVING}'"


def _has_digest(db: sqlite3.Connection, address: str, digest: str) -> bool:
    keys = [bytes.fromhex(key) for (key,) in db.execute("SELECT key FROM address_keys")]
    return any(keyed_digest(address, key).hex().startswith(digest) for key in keys)


class AddressMoves:
    """A part of Letters, whose `send` stores a mail."""

    def __init__(
        self,
        database: Database,
        settings: NotificationSettings,
        standing: Standing,
        send: Callable[[sqlite3.Connection, Letter], None],
    ) -> None:
        self._database, self._settings = database, settings
        self._standing, self._send = standing, send
        self._turn = asyncio.Lock()

    def routes(self) -> list[PortRoute]:
        return [
            PortRoute(Caller.WEB_GATEWAY, web.post("/addresses/move", self._serve)),
            PortRoute(Caller.OPERATOR, web.post(f"{ADDRESSES_PATH}move", self._serve)),
        ]

    async def _serve(self, request: web.Request) -> web.Response:
        """The same request after the command makes the move at once."""
        asked = await request.json()
        if (address := bare_address(asked["address"])) is None:
            raise Refusal(400, "the new address is invalid")
        try:
            await self._follow(asked["user"], address.lower())
        except (Unavailable, ClientRefused, TimeoutError, ValueError) as error:
            raise Refusal(503, "no mail address can be changed now: try again") from error
        return web.json_response({})

    async def follow_all(self) -> None:
        """Raises Unavailable, and what the questions of Standing raise."""
        query = f"SELECT DISTINCT user FROM letters WHERE {_MOVING}"
        for (user,) in await self._database.run(lambda db: db.execute(query).fetchall()):
            await self._follow(user, "")

    async def _follow(self, user: str, announced: str) -> None:
        async with self._turn:  # an earlier answer must not undo a later one
            present = await self._standing.address_digest(user)
            await self._database.run(partial(self._take, user, present, announced), is_durable=True)

    def _take(self, user: str, present: str, announced: str, db: sqlite3.Connection) -> None:
        own = f"{_MOVING} AND user = ?"
        query = f"SELECT id, address, token FROM letters WHERE {own}"
        for key, address, old in db.execute(query, (user,)).fetchall():
            has_moved = present and _has_digest(db, address, present)
            if has_moved:
                self._move(db, user, old, address)
                db.execute(f"UPDATE letters SET token = ? WHERE {own}", (present, user))
            if has_moved or not present or address == announced:
                db.execute("DELETE FROM letters WHERE id = ?", (key,))
        if present and announced and not _has_digest(db, announced, present):
            row = system.token_hex(8), LetterKind.MOVING, user, announced, present
            query = "INSERT INTO letters VALUES (?, ?, ?, ?, ?, NULL, ?, 0)"
            db.execute(query, (*row, now_ms() + _KEPT_MS))

    def _move(self, db: sqlite3.Connection, user: str, old: str, new: str) -> None:
        outbox = Outbox(db, self._settings, now_ms())
        query = "SELECT * FROM destinations WHERE user = ? AND channel = 'MAIL'"
        rows = db.execute(query, (user,)).fetchall()
        olds = [row for row in rows if _has_digest(db, row["address"], old)]
        if olds:
            kept, *others = *olds, *(row for row in rows if row["address"].lower() == new)
            topics = dict.fromkeys(
                each for row in (kept, *others) for each in row["topics"].split()
            )
            db.executemany(
                "DELETE FROM destinations WHERE id = ?", [(row["id"],) for row in others]
            )
            status = "ACTIVE" if kept["error"] else kept["status"]  # a lost mailbox gets paused
            outbox.change(
                kept["id"], {"address": new, "topics": " ".join(topics), "status": status}
            )
            outbox.change(kept["id"], {"error": "", "failures": 0, "paused_until_ms": 0})
            outbox.changed.add(kept["id"])
            outbox.schedule()
            self._send(db, Letter(system.token_hex(8), LetterKind.LEFT, user, kept["address"], ""))
        self._send(db, Letter(system.token_hex(8), LetterKind.MOVED, user, new, ""))
