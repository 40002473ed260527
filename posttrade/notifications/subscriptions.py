"""What users enter: destinations and price alerts, with their limits. Answers have the JSON of /v1.

All methods work inside the caller's transaction, and raise Refusal.
"""

from __future__ import annotations

import hashlib
import hmac
import json
import sqlite3
from collections.abc import Mapping, Sequence
from typing import Any, Final, TypeAlias

from replicated_exchange.cluster.machine import system
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.price import format_price
from replicated_exchange.posttrade.gateway_port import Refusal
from replicated_exchange.posttrade.notifications import messages, push
from replicated_exchange.posttrade.notifications.messages import Topic, Type
from replicated_exchange.posttrade.notifications.outbox import Outbox
from replicated_exchange.posttrade.notifications.settings import NotificationSettings
from replicated_exchange.posttrade.notifications.targets import (
    Forbidden,
    checked_mail_address,
    checked_url,
)
from replicated_exchange.protocols.standard_webhooks import secret_of

Json: TypeAlias = dict[str, Any]

HOUR_MS: Final = 3_600_000
CODES_PER_HOUR: Final = 5
TESTS_PER_HOUR: Final = 20
WRONG_CODES_MAX: Final = 5
OLD_SECRET_MS: Final = 24 * HOUR_MS
_LAST: Final = 2**63 - 1


def _time(time_ms: int | None) -> str | None:
    return time_text(time_ms * 1_000_000) if time_ms else None


def key_of_address(address: str) -> str:
    """The key under which the codes to a mail address are counted."""
    return f"codes to {hashlib.sha256(address.lower().encode()).hexdigest()}"


def destination_facts(db: sqlite3.Connection, row: sqlite3.Row) -> Json:
    """Without its secret or code."""
    query = "SELECT has_failed, count(*) FROM notices WHERE destination = ? GROUP BY has_failed"
    counts = dict(map(tuple, db.execute(query, (row["id"],))))
    return {
        "destinationId": row["id"],
        "channel": row["channel"],
        "address": row["address"],
        "topics": row["topics"].split(),
        "status": row["status"],
        "created": _time(row["created_ms"]),
        "keyId": row["key_id"] or None,
        "waiting": counts.get(0, 0),
        "failed": counts.get(1, 0),
        "lastSent": _time(row["sent_ms"]),
        "lastError": row["error"] or None,
        "nextAttempt": _time(row["due_ms"]),
    }


def alert_facts(row: sqlite3.Row) -> Json:
    return {
        "alertId": row["id"],
        "symbol": row["symbol"],
        "direction": row["direction"],
        "price": format_price(row["price"]),
        "note": row["note"],
        "status": row["status"],
        "created": _time(row["created_ms"]),
        "ended": row["ended_ns"] and time_text(row["ended_ns"]),
        "tradePrice": row["trade_price"] and format_price(row["trade_price"]),
    }


def failure_rows(
    db: sqlite3.Connection, user: str | None, limit: int, before: int | None = None
) -> list[sqlite3.Row]:
    """The newest failures of a user, or of all."""
    whose = "AND user = :user" if user else ""
    return db.execute(
        "SELECT notices.*, user, address FROM destinations JOIN notices ON destination = "
        f"destinations.id WHERE has_failed = 1 AND number < :before {whose}"
        " ORDER BY number DESC LIMIT :limit",
        {"user": user, "limit": limit, "before": before or _LAST},
    ).fetchall()


def failure_facts(row: sqlite3.Row) -> Json:
    return {
        "notificationId": row["id"],
        "destinationId": row["destination"],
        "address": row["address"],
        "failed": _time(row["due_ms"]),
        "attempts": row["attempts"],
        "error": row["error"],
        "payload": json.loads(row["body"]),
    }


class Subscriptions:
    """Of one user. Call `outbox.schedule` after a change."""

    def __init__(
        self, db: sqlite3.Connection, settings: NotificationSettings, user: str, now_ms: int
    ) -> None:
        self._db, self._settings, self._user, self._now_ms = db, settings, user, now_ms
        self.outbox = Outbox(db, settings, now_ms)

    def overview(self) -> Json:
        settings = self._settings
        offered = {
            "WEBHOOK": settings.webhook_hosts,
            "MAIL": settings.mail_server,
            "PUSH": settings.push_contact,
        }
        key = {"pushKey": push.public_key(self._db)} if settings.push_contact else {}
        return {
            "channels": [channel for channel, setting in offered.items() if setting],
            "webhookHosts": settings.webhook_hosts,
            **key,
            "maxDestinations": settings.max_destinations,
            "maxAlerts": settings.max_alerts,
            "destinations": [destination_facts(self._db, row) for row in self._own("destinations")],
            "alerts": [alert_facts(row) for row in self._own("alerts")],
        }

    # --- destinations ---

    def add_destination(
        self,
        channel: str,
        address: str,
        topics: Sequence[str],
        key_id: str = "",
        keys: Mapping[str, str] | None = None,
    ) -> Json:
        """`keys` are those of a browser's push subscription."""
        address, own = self._checked(channel, address), self._own("destinations")
        if same := next((row["id"] for row in own if row["address"] == address), None):
            raise Refusal(400, f"destination {same} has this address already: change that one")
        if len(own) >= (most := self._settings.max_destinations):
            raise Refusal(400, f"a user may have {most} destinations: delete one first")
        self._check_known()
        destination, is_mail = system.token_hex(8), channel == "MAIL"
        self._db.execute(
            "INSERT INTO destinations (id, user, channel, address, topics, status, created_ms, "
            "key_id) VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
            (
                *(destination, self._user, channel, address, _topics_text(topics)),
                *("UNCONFIRMED" if is_mail else "ACTIVE", self._now_ms, key_id),
            ),
        )
        if channel == "PUSH":
            try:
                self._set(destination, secret=push.secret_of(self._db, keys or {}))
            except Forbidden as error:
                raise Refusal(400, str(error)) from error
            return self.show_destination(destination)
        return self.send_code(destination) if is_mail else self.renew_secret(destination)

    def show_destination(self, destination: str) -> Json:
        return destination_facts(self._db, self._destination(destination))

    def change_destination(
        self, destination: str, topics: Sequence[str] | None = None, status: str | None = None
    ) -> Json:
        row = self._destination(destination)
        if status is not None and status != row["status"]:
            _require_confirmed(row)
            if status == "PAUSED":
                self.outbox.pause(destination, "the destination was paused")
            else:
                self._checked(row["channel"], row["address"])
                self._set(destination, status=status, failures=0, error="")
                self.outbox.changed.add(destination)  # for the summary of the pause
        if topics is not None:
            self._set(destination, topics=_topics_text(topics))
        return self.show_destination(destination)

    def delete_destination(self, destination: str) -> None:
        self._destination(destination)
        self._db.execute("DELETE FROM destinations WHERE id = ?", (destination,))

    def renew_secret(self, destination: str) -> Json:
        """The old secret signs for a day, too, so that a receiver can change without a gap."""
        row = self._destination(destination)
        if row["channel"] != "WEBHOOK":
            raise Refusal(400, "only a webhook has a secret")
        secret = secret_of(system.token_bytes(32))
        until_ms = self._now_ms + OLD_SECRET_MS if row["secret"] else 0
        self._set(destination, secret=secret, old_secret=row["secret"], valid_until_ms=until_ms)
        return self.show_destination(destination) | {"secret": secret}

    def send_code(self, destination: str) -> Json:
        row = self._destination(destination)
        if row["status"] != "UNCONFIRMED":
            raise Refusal(400, "this destination needs no code")
        self._count_request(f"codes of {self._user}", CODES_PER_HOUR, "codes for one user")
        self._count_request(key_of_address(row["address"]), CODES_PER_HOUR, "codes for one address")
        code = f"{system.chance().randrange(10**8):08d}"
        until_ms = self._now_ms + 60_000 * messages.CODE_MINUTES
        self._set(destination, secret=code, valid_until_ms=until_ms, wrong_codes=0)
        self._drop_codes(destination)
        message = messages.code(self._now_ms * 1_000_000, system.token_hex(6), self._user, code)
        self.outbox.add_requested(destination, message)
        return self.show_destination(destination)

    def confirm(self, destination: str, code: str) -> Json | Refusal:
        """Returns the refusal of a wrong code, because an exception would undo its count."""
        row = self._destination(destination)
        if row["status"] == "UNCONFIRMED":
            if row["wrong_codes"] >= WRONG_CODES_MAX or row["valid_until_ms"] <= self._now_ms:
                raise Refusal(
                    400,
                    "the code has expired or was entered incorrectly too often: ask for a new one",
                )
            if not hmac.compare_digest(code.strip().encode(), row["secret"].encode()):
                self._set(destination, wrong_codes=row["wrong_codes"] + 1)
                return Refusal(400, "the code is wrong: enter the 8 digits of the latest mail")
            self._set(destination, status="ACTIVE", secret="", valid_until_ms=0)
            self._drop_codes(destination)
        return self.show_destination(destination)

    def send_test(self, destination: str) -> Json:
        _require_active(self._destination(destination))
        self._count_request(f"tests of {self._user}", TESTS_PER_HOUR, "tests")
        message = messages.test(self._now_ms * 1_000_000, system.token_hex(6), self._user)
        return {"notificationId": self.outbox.add_requested(destination, message)}

    def _checked(self, channel: str, address: str) -> str:
        settings = self._settings
        try:
            if channel == "PUSH" and not settings.push_contact:
                raise Forbidden(push.NOT_OFFERED)
            if channel != "MAIL":
                return checked_url(address, settings.webhook_hosts, settings.webhook_networks)
            if settings.mail_server is None:
                raise Forbidden(
                    "the exchange cannot send mail: ask its operator to configure a mail server"
                )
            return checked_mail_address(address)
        except Forbidden as error:
            raise Refusal(400, str(error)) from error

    def _drop_codes(self, destination: str) -> None:
        query = "DELETE FROM notices WHERE destination = ? AND type = ?"
        self._db.execute(query, (destination, Type.CODE))

    def _count_request(self, key: str, most: int, what: str) -> None:
        query = "SELECT count(*) FROM recent_requests WHERE key = ? AND time_ms > ?"
        if self._db.execute(query, (key, self._now_ms - HOUR_MS)).fetchone()[0] >= most:
            raise Refusal(
                429, f"the exchange sends at most {most} {what} in an hour: try again later"
            )
        self._db.execute("INSERT INTO recent_requests VALUES (?, ?)", (key, self._now_ms))

    # --- price alerts ---

    def add_alert(self, symbol: str, direction: str, price: int, note: str = "") -> Json:
        """A request that is sent twice makes one alert."""
        terms, own = (symbol, direction, price, note), self._own("alerts")
        active = [row for row in own if row["status"] == "ACTIVE"]
        for row in active:
            if (row["symbol"], row["direction"], row["price"], row["note"]) == terms:
                return alert_facts(row)
        if len(active) >= (most := self._settings.max_alerts):
            raise Refusal(400, f"a user may have {most} active price alerts: delete one first")
        self._check_known()
        for row in [row for row in own if row["status"] != "ACTIVE"][most:]:
            self.delete_alert(row["id"])
        alert = system.token_hex(8)
        self._db.execute(
            "INSERT INTO alerts VALUES (?, ?, ?, ?, ?, ?, 'ACTIVE', ?, NULL, NULL, NULL)",
            (alert, self._user, *terms, self._now_ms),
        )
        return alert_facts(self._one("alerts", "price alert", alert))

    def delete_alert(self, alert: str) -> None:
        self._one("alerts", "price alert", alert)
        self._db.execute("DELETE FROM alerts WHERE id = ?", (alert,))

    # --- failures ---

    def failures(self, limit: int, before: int | None = None) -> Json:
        rows = failure_rows(self._db, self._user, limit + 1, before)
        cursor = str(rows[limit - 1]["number"]) if len(rows) > limit else None
        return {"failures": [failure_facts(row) for row in rows[:limit]], "nextCursor": cursor}

    def resend(self, destination: str, notice: str | None = None) -> Json:
        """Queue one failure of a destination again, or all that fit."""
        _require_active(self._destination(destination))
        query = "SELECT 1 FROM notices WHERE id = ? AND destination = ? AND has_failed = 1"
        if notice is not None and not self._db.execute(query, (notice, destination)).fetchone():
            raise Refusal(404, f"this destination has no failed notification {notice[:80]!r}")
        queued = self.outbox.resend(destination, notice)
        return {"queued": queued, "failed": self.show_destination(destination)["failed"]}

    # --- rows ---

    def _check_known(self) -> None:
        if not self._db.execute("SELECT 1 FROM users WHERE name = ?", (self._user,)).fetchone():
            raise Refusal(403, f"user {self._user} is revoked")

    def _own(self, table: str) -> list[sqlite3.Row]:
        query = f"SELECT * FROM {table} WHERE user = ? ORDER BY rowid DESC"
        return self._db.execute(query, (self._user,)).fetchall()

    def _destination(self, destination: str) -> sqlite3.Row:
        return self._one("destinations", "destination", destination)

    def _one(self, table: str, noun: str, key: str) -> sqlite3.Row:
        query = f"SELECT * FROM {table} WHERE id = ? AND user = ?"
        row: sqlite3.Row | None = self._db.execute(query, (key, self._user)).fetchone()
        if row is None:
            raise Refusal(404, f"{self._user} has no {noun} {key[:40]!r}")
        return row

    def _set(self, destination: str, **values: int | str) -> None:
        self.outbox.change(destination, values)


def _topics_text(topics: Sequence[str]) -> str:
    return " ".join(topic for topic in Topic if topic in topics)


def _require_confirmed(row: sqlite3.Row) -> None:
    if row["status"] == "UNCONFIRMED":
        raise Refusal(400, "this address is not confirmed: enter the code that was sent to it")


def _require_active(row: sqlite3.Row) -> None:
    _require_confirmed(row)
    if row["status"] != "ACTIVE":
        raise Refusal(400, "this destination is paused: make it active first")
