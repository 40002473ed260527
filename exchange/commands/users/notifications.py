"""notifications: the destinations, price alerts and failures of all users."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from typing import TYPE_CHECKING, Any

import click

from replicated_exchange.cluster.codec import REASON_LENGTH
from replicated_exchange.exchange.commands.nodes import act_or_fail, concerned
from replicated_exchange.exchange.commands.options import (
    Failed,
    cli,
    config_verb,
    confirm,
    reraised,
    yes_option,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import Cells, Table, counted, report
from replicated_exchange.oms.operators.cases import destination_note
from replicated_exchange.posttrade.notifications.settings import FILE_NAME

if TYPE_CHECKING:
    from replicated_exchange.posttrade.notifications.subscriptions import Subscriptions

_user_option = click.option("--user", help="Only those of this user.")


@cli.group(
    "users notifications", epilog="Example: exchange users notifications failures --user ann"
)
def notifications() -> None:
    """Show the webhooks, mail addresses and price alerts of users.

    Run these commands on the machine of the post-trade process, which may be running or not.
    """


@contextmanager
def _file(config: Config, *, erases: bool = False) -> Iterator[sqlite3.Connection]:
    from replicated_exchange.exchange.connections.serving_records import of_serving
    from replicated_exchange.posttrade.consumer import Unavailable
    from replicated_exchange.posttrade.gateway_port import Refusal
    from replicated_exchange.posttrade.notifications.database import Database

    path = of_serving(config.of_partition(0)).records_dir / FILE_NAME
    if not path.exists():
        remedy = "run this command where the post-trade process runs"
        if config.addresses.posttrade_spare:
            remedy = "run this command on the machine whose post-trade process serves"
        if not config.notifications.is_enabled:
            remedy = "set notifications.webhook_hosts or notifications.mail_server"
        raise Failed(f"there is no {path}: {remedy}")
    with reraised(Unavailable, Failed), reraised(Refusal, Failed), closing(Database(path)) as file:
        with file.transaction(is_durable=True) as db:
            yield db
        if erases:
            file.wipe_log()


def record_destination(config: Config, officer: str, change: str, destination: str) -> None:
    """Give the change of a compliance officer's destination its row in the audit trail."""
    command, text = destination_note(officer, change, destination)
    meta = click.get_current_context().meta
    meta["reason"] = "; ".join(filter(None, (text, meta.get("reason"))))[:REASON_LENGTH]
    act_or_fail(config, command)


def _rows(db: sqlite3.Connection, table: str, user: str | None) -> list[sqlite3.Row]:
    query = f"SELECT * FROM {table} WHERE user = coalesce(?, user) ORDER BY user, rowid"
    return db.execute(query, (user,)).fetchall()


def _table(title: str, facts: Sequence[Cells], columns: str) -> Table:
    def cell(value: Any) -> Any:
        return " ".join(value) if isinstance(value, list) else "" if value is None else value

    names = columns.split()
    return Table(title, ({name: cell(each[name]) for name in names} for each in facts), names)


@config_verb(notifications, "list", "exchange users notifications list --user ann")
@_user_option
def list_destinations(config: Config, user: str | None) -> None:
    """Show each destination, and how many notifications wait for it or have failed."""
    from replicated_exchange.posttrade.notifications.subscriptions import destination_facts

    with _file(config) as db:
        rows = _rows(db, "destinations", user)
        facts = [{"user": row["user"]} | destination_facts(db, row) for row in rows]
    columns = "user destinationId address topics status waiting failed lastError"
    report(facts, _table("destinations", facts, columns))


@config_verb(notifications, "alerts", "exchange users notifications alerts --user ann")
@_user_option
def list_alerts(config: Config, user: str | None) -> None:
    """Show the price alerts."""
    from replicated_exchange.posttrade.notifications.subscriptions import alert_facts

    with _file(config) as db:
        rows = _rows(db, "alerts", user)
    facts = [{"user": row["user"]} | alert_facts(row) for row in rows]
    report(facts, _table("price alerts", facts, "user symbol direction price status tradePrice"))


@config_verb(notifications, "failures", "exchange users notifications failures --json")
@_user_option
@click.option(
    "--limit", type=click.IntRange(1, 10**6), default=100, show_default=True, help="Rows."
)
def list_failures(config: Config, user: str | None, limit: int) -> None:
    """Show the notifications that have failed permanently, the newest first."""
    from replicated_exchange.posttrade.notifications.subscriptions import (
        failure_facts,
        failure_rows,
    )

    with _file(config) as db:
        rows = failure_rows(db, user, limit + 1)
    facts = [
        {"user": row["user"], "type": row["type"]} | failure_facts(row) for row in rows[:limit]
    ]
    table = _table("failures", facts, "user notificationId type attempts error")
    more = ["there are older ones: raise --limit"] * (len(rows) > limit)
    report({"failures": facts, "hasMore": bool(more)}, table, *more)


def _of_owner(config: Config, db: sqlite3.Connection, destination: str) -> Subscriptions:
    from replicated_exchange.posttrade.notifications.database import now_ms
    from replicated_exchange.posttrade.notifications.subscriptions import Subscriptions

    known = destination if destination.isascii() else ""
    row = db.execute("SELECT user FROM destinations WHERE id = ?", (known,)).fetchone()
    if row is None:
        raise Failed(
            f"there is no destination {destination!r}: see `exchange users notifications list`"
        )
    return Subscriptions(db, config.notifications, row[0], now_ms())


@config_verb(notifications, "resend", "exchange users notifications resend 9f2c41d07be3a655")
@click.argument("destination")
def resend(config: Config, destination: str) -> None:
    """Send the failed notifications of a destination again."""
    with _file(config) as db:
        own = _of_owner(config, db, destination)
        facts = own.resend(destination)
        own.outbox.schedule()
    left = f"; {facts['failed']:,} do not fit into the queue yet" if facts["failed"] else ""
    report(facts, f"{counted(facts['queued'], 'notification', 'is', 'are')} queued again{left}")


@config_verb(notifications, "remove", "exchange users notifications remove 9f2c41d07be3a655")
@click.argument("destination")
def remove(config: Config, destination: str) -> None:
    """Erase a destination with its address, its secret and its notifications.

    The audit trail records that for a compliance officer, so the nodes must then be running.
    """
    with _file(config) as db:
        query = "SELECT name FROM destinations, users WHERE name = user AND id = ? AND account = ''"
        officer = db.execute(query, (destination,)).fetchone()
    if officer:
        record_destination(config, officer[0], "removed", destination)
    with _file(config, erases=True) as db:
        _of_owner(config, db, destination).delete_destination(destination)
    report({"removed": destination}, f"destination {destination} is erased")


@config_verb(notifications, "skip", "exchange users notifications skip")
@yes_option
def skip(config: Config, yes: bool) -> None:
    """Continue with new events, if the nodes no longer have the next one.

    Nobody is notified of the events in between, and their splits adjust no price alert.
    """
    from replicated_exchange.posttrade.notifications.database import skip_in

    confirm(yes, "Send no notifications of the events so far?", "nothing was changed")
    with _file(config) as db:
        for each in concerned(config):
            skip_in(db, each.partition)
    report({"skipped": True}, "notifications that cannot read their next event continue at the end")
