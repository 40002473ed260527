"""Turns events into queued notifications, in the transaction that stores the cursor."""

from __future__ import annotations

import sqlite3
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from functools import cache, partial
from typing import Final

from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.gaps import SHARD_NUMBERS, Gap
from replicated_exchange.cluster.reader import EventReader, Piece, Position, ReadBatch
from replicated_exchange.cluster.tools.consumer_lags import OF_PARTITION
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.events import (
    AccountCalled,
    CallEnded,
    CorporateActionApplied,
    Event,
    EventKind,
    ExchangeRestored,
    ExecutionBusted,
    OrderExecuted,
    OrderExecutedAway,
    OrderFields,
    UserRevoked,
)
from replicated_exchange.oms.events.table import FILLS, decode
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.posttrade.consumer import Consumer, EventSource
from replicated_exchange.posttrade.event_fields import getter
from replicated_exchange.posttrade.notifications import messages
from replicated_exchange.posttrade.notifications.database import (
    Database,
    cursor_in,
    cursor_of,
    forget_seen,
    now_ms,
    seen_ahead,
)
from replicated_exchange.posttrade.notifications.messages import Alert, Message, Topic
from replicated_exchange.posttrade.notifications.outbox import Outbox
from replicated_exchange.posttrade.notifications.settings import NotificationSettings
from replicated_exchange.posttrade.restore_confirmation import LaterEvents, Takeover

_OF_ACCOUNTS: Final = (
    *FILLS,
    EventKind.EXECUTION_BUSTED,
    EventKind.ACCOUNT_CALLED,
    EventKind.CALL_ENDED,
)
_EXECUTED: Final = int(EventKind.ORDER_EXECUTED)
_trade_of: Final[Callable[[Event], tuple[str, str, int]]] = getter(
    OrderExecuted, "account", "symbol", "last_price"
)
_ACTIVE: Final = "status = 'ACTIVE' AND symbol = ?"
_CONFIRMED: Final = "status IN ('ACTIVE', 'PAUSED')"
_IN_USE: Final = (
    "(channel != 'MAIL' OR sent_ms OR instr(topics, 'FILLS') OR user IN (SELECT user FROM alerts))"
)
"""Not the address of a sign-up that has had no notification. There may be a million of those, and
their mails would delay all others for hours."""
_SKIP: Final = "To continue with new events only, run `exchange users notifications skip`"


def price_after_split(alert: Alert, new_shares: int, old_shares: int) -> int:
    """Rounded away from the market, so that the split alone triggers nothing."""
    value = alert.price * old_shares
    price = -(-value // new_shares) if alert.direction == "ABOVE" else value // new_shares
    return min(max(price, 1), HIGHEST_PRICE)


class Reactions:
    """The effects of events, within one transaction."""

    def __init__(self, db: sqlite3.Connection, outbox: Outbox, gaps: Sequence[Gap] = ()) -> None:
        self._db, self._outbox, self._gaps = db, outbox, gaps
        self._subscribers = cache(self._read_subscribers)
        self._quiet_range = cache(self._read_quiet_range)
        self._seen = cache(partial(seen_ahead, db))
        self.has_erased = False

    def take(self, batch: ReadBatch) -> None:
        time_ns = batch.time_ns
        for seq, event in batch.events:
            if event[0] == _EXECUTED:  # most concern nobody, and are not decoded
                account, symbol, price = _trade_of(event)
                if self._subscribers(account, Topic.FILLS):
                    self._notify(
                        Topic.FILLS, messages.fill, seq, time_ns, wire.read(OrderExecuted, event)
                    )
                low, high = self._quiet_range(symbol)
                if not low < price < high:
                    self._trigger(seq, time_ns, symbol, price)
                continue
            match decoded := decode(event):
                case CorporateActionApplied(action=ActionKind.SPLIT):
                    self._split(seq, decoded)
                case UserRevoked() if seq < SHARD_NUMBERS:  # other partitions repeat it later
                    self._revoke(seq, decoded.name)
                case ExchangeRestored():
                    self._restore(seq, time_ns, decoded)
                case OrderExecutedAway():
                    self._notify(Topic.FILLS, messages.fill, seq, time_ns, decoded)
                case ExecutionBusted():
                    self._notify(Topic.FILLS, messages.bust, seq, time_ns, decoded)
                case AccountCalled(owner=""):  # sessions get copies
                    self._notify(Topic.MARGIN_CALLS, messages.call, seq, time_ns, decoded)
                case CallEnded(owner=""):
                    self._notify(Topic.MARGIN_CALLS, messages.call_ended, seq, time_ns, decoded)

    def erase(self, user: str) -> None:
        """Delete everything about a user."""
        if self._db.execute("DELETE FROM users WHERE name = ?", (user,)).rowcount:
            self.has_erased = True
            self._subscribers.cache_clear()

    def _is_new(self, seq: int, key: str) -> bool:
        """Whether a destination or an alert has not seen this event at either site."""
        return seq > self._seen(key)

    def _revoke(self, seq: int, user: str) -> None:
        """Rows that have seen the revocation belong to a later user of that name."""
        db, tables = self._db, ("destinations", "alerts")
        query = "SELECT id FROM {} WHERE user = ?".format
        rows = [(table, key) for table in tables for (key,) in db.execute(query(table), (user,))]
        revoked = [(table, key) for table, key in rows if self._is_new(seq, key)]
        if revoked == rows:
            self.erase(user)
            return
        for table, key in revoked:
            db.execute(f"DELETE FROM {table} WHERE id = ?", (key,))
        self.has_erased = True
        self._subscribers.cache_clear()

    def end_alerts(self, seq: int, time_ns: int, symbol: str) -> None:
        """The instrument is no longer listed."""
        for alert in self._alerts(_ACTIVE, symbol):
            self._end(alert, "ENDED", None, messages.alert_ended(seq, time_ns, alert))

    def _notify[OfAccount: OrderFields | AccountCalled | CallEnded](
        self,
        topic: Topic,
        message_of: Callable[[int, int, OfAccount], Message],
        seq: int,
        time_ns: int,
        event: OfAccount,
    ) -> None:
        if destinations := self._subscribers(event.account, topic):
            message = message_of(seq, time_ns, event)
            for destination in destinations:
                if self._is_new(seq, destination):
                    self._outbox.add(destination, message)

    def _trigger(self, seq: int, time_ns: int, symbol: str, price: int) -> None:
        for reached in ("direction = 'ABOVE' AND price <= ?", "direction = 'BELOW' AND price >= ?"):
            for alert in self._alerts(f"{_ACTIVE} AND {reached}", symbol, price):
                if self._is_new(seq, alert.id):
                    message = messages.alert_triggered(seq, time_ns, alert, price)
                    self._end(alert, "TRIGGERED", price, message)
        self._quiet_range.cache_clear()

    def _end(self, alert: Alert, status: str, trade_price: int | None, message: Message) -> None:
        self._db.execute(
            "UPDATE alerts SET status = ?, ended_seq = ?, ended_ns = ?, trade_price = ? "
            "WHERE id = ?",
            (status, message.event_seq, message.time_ns, trade_price, alert.id),
        )
        for destination in self._destinations("user = ?", alert.user, Topic.PRICE_ALERTS):
            self._outbox.add(destination, message)

    def _split(self, seq: int, split: CorporateActionApplied) -> None:
        db = self._db
        for alert in self._alerts(_ACTIVE, split.symbol):
            if not self._is_new(seq, alert.id):
                continue
            price = price_after_split(alert, split.new_shares, split.old_shares)
            db.execute(
                "REPLACE INTO prices_before_splits VALUES (?,?,?)", (alert.id, seq, alert.price)
            )
            db.execute("UPDATE alerts SET price = ? WHERE id = ?", (price, alert.id))
        self._quiet_range.cache_clear()

    def _restore(self, seq: int, time_ns: int, restored: ExchangeRestored) -> None:
        """Undo what the lost events have done. They may have added users, too."""
        db, gap = self._db, (restored.last_event_seq + 1, seq - 1)
        db.execute("DELETE FROM notices WHERE event_seq BETWEEN ? AND ?", gap)
        db.execute("DELETE FROM announced WHERE event_seq BETWEEN ? AND ?", gap)
        db.execute("UPDATE destinations SET skipped = 0 WHERE first_skipped BETWEEN ? AND ?", gap)
        db.execute(
            "UPDATE alerts SET status = 'ACTIVE', ended_seq = NULL, ended_ns = NULL, trade_price = "
            "NULL WHERE ended_seq BETWEEN ? AND ?",
            gap,
        )
        lost = "FROM prices_before_splits WHERE event_seq BETWEEN ? AND ?"
        for row in db.execute(
            f"SELECT price, alert {lost} ORDER BY event_seq DESC", gap
        ).fetchall():
            db.execute("UPDATE alerts SET price = ? WHERE id = ?", tuple(row))
        db.execute(f"DELETE {lost}", gap)
        db.execute("UPDATE state SET doubts = doubts + 1")
        message = messages.restored(seq, time_ns, restored, self._gaps)
        query = f"SELECT id FROM destinations WHERE {_CONFIRMED} AND {_IN_USE}"
        for row in db.execute(query).fetchall():
            if self._is_new(seq, row[0]):
                self._outbox.add(row[0], message)
        self._quiet_range.cache_clear()

    def _read_subscribers(self, account: str, topic: Topic) -> list[str]:
        return self._destinations(
            "user IN (SELECT name FROM users WHERE account = ?)", account, topic
        )

    def _destinations(self, condition: str, value: str, topic: Topic) -> list[str]:
        query = f"SELECT id FROM destinations WHERE {condition} AND {_CONFIRMED}"
        return [row[0] for row in self._db.execute(f"{query} AND instr(topics, ?)", (value, topic))]

    def _read_quiet_range(self, symbol: str) -> tuple[int, int]:
        """Trades between these two prices trigger no alert."""
        low, high = self._db.execute(
            f"SELECT (SELECT max(price) FROM alerts WHERE {_ACTIVE} AND direction = 'BELOW'), "
            f"(SELECT min(price) FROM alerts WHERE {_ACTIVE} AND direction = 'ABOVE')",
            (symbol, symbol),
        ).fetchone()
        return low or 0, high or HIGHEST_PRICE + 1

    def _alerts(self, condition: str, *values: str | int) -> list[Alert]:
        query = f"SELECT {', '.join(Alert._fields)} FROM alerts WHERE {condition}"
        return [Alert(*row) for row in self._db.execute(query, values)]


def watcher_name(partition: int) -> str:
    """The consumer of home's post-trade process that reads the log of a partition."""
    return f"{OF_PARTITION}{partition}" if partition else "notifications"


class Watcher(Consumer):
    """`on_queued` is called in the consumer's thread when there is something new to send."""

    name = "notifications"
    kinds = (
        *map(int, _OF_ACCOUNTS),
        int(EventKind.CORPORATE_ACTION_APPLIED),
        int(EventKind.USER_REVOKED),
        int(EventKind.EXCHANGE_RESTORED),
    )
    most_events = 2_000
    """Senders and users' requests wait for each transaction."""

    def __init__(
        self,
        database: Database,
        settings: NotificationSettings,
        on_queued: Callable[[], object],
        takeover: Takeover | None = None,
        partition: int = 0,
    ) -> None:
        self._takeover, self._partition = takeover, partition
        self.name = watcher_name(partition)
        self._opened_at: Position | None = None
        """Until the first write."""
        self._database, self._settings, self._on_queued = database, settings, on_queued

    def open(self) -> Position | None:
        with self._database.transaction() as db:
            self._opened_at = cursor_in(db, self._partition) if self._partition else cursor_of(db)
        return self._opened_at

    def _require_confirmation(self, takeover: Takeover, gap: Gap) -> None:
        """A receiver cannot be asked what it has, and the file of a backup does not know it."""
        with self._database.transaction() as db:
            query = f"SELECT count(*) FROM destinations WHERE {_CONFIRMED}"
            if not (count := db.execute(query).fetchone()[0]):
                return
            db.execute("UPDATE state SET doubts = max(doubts, 1)")  # the queue may have lost events
        receivers = f"the webhooks and mail addresses of members ({count:,})"
        receivers += f" for partition {self._partition}" * bool(self._partition)
        takeover.require(LaterEvents(receivers, gap, gap.kept, 0, detail="all notifications"))

    def write(self, batches: Sequence[ReadBatch]) -> None:
        takeover, gaps = self._takeover, []
        # The events between a backup and a later moment were notified already, by the original.
        if takeover and self._opened_at and (gap := takeover.restore_after(self._opened_at.number)):
            self._require_confirmation(takeover, gap)
        self._opened_at = None
        for seq, event in (batch.events[0] for batch in batches if batch.events):
            if takeover and event[0] == EventKind.EXCHANGE_RESTORED:
                restored = wire.read(ExchangeRestored, event)
                self._require_confirmation(takeover, Gap(restored.last_event_seq, seq))
                gaps = takeover.gaps()
        with self._database.transaction() as db:
            outbox = Outbox(db, self._settings, now_ms())
            reactions = Reactions(db, outbox, gaps)
            for batch in batches:
                reactions.take(batch)
            outbox.schedule()
            cursor = batches[-1].position
            if self._partition:
                row = self._partition, cursor.epoch, cursor.number
                db.execute("REPLACE INTO positions VALUES (?, ?, ?)", row)
            else:
                db.execute("UPDATE state SET shard = ?, epoch = ?, number = ?", cursor)
                forget_seen(db, cursor.number)
        if outbox.changed:
            self._on_queued()
        if reactions.has_erased:
            self._database.wipe_log()

    def close(self) -> None:
        """Leave the database open, because the senders still use it."""


class NewEvents:
    """A source that starts at the end of the log, and passes over what a restore has lost."""

    def __init__(self, source: EventSource, reader: EventReader) -> None:
        self._source, self._reader = source, reader

    async def pieces(self, after: Position | None = None) -> AsyncGenerator[Piece]:
        if after is None:
            after = (await self._reader.extent()).end
            yield [ReadBatch(0, 0, [], after, 0)]
        while True:
            try:
                async with aclosing(self._source.pieces(after)) as pieces:
                    async for piece in pieces:
                        after = piece[-1].position
                        yield piece
            except ClientRefused as refused:
                is_lost = refused.code in (Refusal.OTHER_HISTORY, Refusal.NOT_YET)
                if not (is_lost or refused.lacks_event):
                    raise
                gap = (await self._reader.gaps()).around(after.number)
                if gap is None:
                    raise ClientRefused(f"{refused}. {_SKIP}", refused.code) from refused
                after = Position(number=gap.kept)  # ExchangeRestored follows
