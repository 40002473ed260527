"""store: the state of the reporting store, its rebuild, and the removal of old days."""

from __future__ import annotations

import asyncio
from contextlib import aclosing, closing, suppress
from typing import TYPE_CHECKING

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands.dates import DATE
from replicated_exchange.exchange.commands.options import (
    ExitWith,
    Failed,
    cli,
    config_verb,
    confirm,
    reraised,
)
from replicated_exchange.exchange.commands.partition_turns import in_each_partition
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.terminal.output import (
    Table,
    counted,
    report,
    time_text,
    warn,
    warning_if_slow,
)
from replicated_exchange.oms.settlement_dates import date_text

if TYPE_CHECKING:
    from replicated_exchange.posttrade.store.database import Location

_PATIENCE_S = 10.0
_CAUSES_SHOWN = 5
_yes_option = click.option("--yes", is_flag=True, help="Do not ask for confirmation.")


@cli.group("records store", epilog="Example: exchange records store status")
def store() -> None:
    """Manage the database of orders and trades."""


def _location(config: Config) -> Location:
    from replicated_exchange.exchange.connections.serving_records import of_serving
    from replicated_exchange.exchange.records.store_location import store_location

    if not config.store.enabled:
        raise ConfigError("store.enabled", "is false, so this exchange has no store", "true")
    return store_location(of_serving(config))


@config_verb(store, "status", "exchange records store status")
@in_each_partition
def status(config: Config) -> None:
    """Show where the store is, and which events and days it has.

    `exchange status` shows how far it is behind the nodes.
    """
    from replicated_exchange.posttrade.consumer import Unavailable
    from replicated_exchange.posttrade.reports.selection import Store
    from replicated_exchange.posttrade.store.connect import read_store

    location = _location(config)
    with reraised(Unavailable, Failed), read_store(location) as database:
        state = database.state()
        assert state is not None, "read_store has checked it"
        query = "SELECT day FROM days WHERE event_seq >= ? ORDER BY day"
        days = [date_text(day) for (day,) in database.rows(query, (state.first_event_seq,))]
        records = Store(database)
        size_bytes, gaps = database.size_bytes(), records.gaps()
    place = location.postgres or str(location.path)
    facts = {"location": place, "days": days, "size_bytes": size_bytes} | state._asdict()
    del facts["carry"]
    facts["zones"] = [each._asdict() for each in records.calendar.changes]
    zone = records.calendar.zone
    since = f"event {state.first_event_seq} at {time_text(state.first_time_ns, zone)}"
    shown = {
        "location": place,
        "last event": f"{state.event_seq} at {time_text(state.time_ns, zone)}",
        "complete from": "the start of the exchange" if state.first_event_seq == 1 else since,
        "days": f"{len(days)}, {days[0]} to {days[-1]}, in {records.zone}" if days else 0,
        "size": f"{size_bytes / 1e6:,.1f} MB",
    }
    empty = f"{location} has no events yet"
    facts["gaps"] = [gap._asdict() for gap in gaps]
    marks = (gap.sentence("the store is", zone) for gap in gaps)
    report(facts, Table.of_values("The store", shown) if state.event_seq else empty, *marks)


@config_verb(store, "rebuild", "exchange records store rebuild")
@click.option("--force", is_flag=True, help="Proceed even if some rows cannot be rebuilt.")
@_yes_option
def rebuild(config: Config, force: bool, yes: bool) -> None:
    """Set the store aside, so that it is written again.

    The file moves into DATA/aside, and in PostgreSQL the rows move into tables named aside_...
    The post-trade process notices it within five seconds or at its next start, and reads the events
    from the archive and the nodes. Exit 1 if the oldest events of the store can no longer be read.
    """
    from replicated_exchange.exchange.backups.process_folders import set_aside
    from replicated_exchange.exchange.records.store_location import store_zone
    from replicated_exchange.posttrade.consumer import Unavailable
    from replicated_exchange.posttrade.store_aside import set_store_aside

    location = _location(config)
    with reraised(Unavailable, Failed), reraised(OSError, Failed):
        announce_loss(config, location, force=force, of_ledger=False)
        confirm(yes, f"Set all rows of {location} aside?", "nothing was changed")
        with warning_if_slow("waiting for the database: an open transaction may lock the store"):
            place = ""
            if location.postgres:
                prefix = set_store_aside(location, str(store_zone(config)))
                place = prefix and f"the tables {prefix}*"
            elif location.path.exists():
                place = str(set_aside(config.data_dir, [location.path.parent]))
    sentence = f"{location} is empty, and the post-trade process writes it again"
    lines = [f"its rows are in {place}, until you delete them"] * bool(place)
    facts = {"emptied": True, "aside": place or None}
    report(facts, f"{sentence}; `exchange status` shows how far it is behind", *lines)


def announce_loss(config: Config, location: Location, *, force: bool, of_ledger: bool) -> None:
    """Say which rows a rebuild cannot write again. Without `force`, raise if there are any."""
    from replicated_exchange.cluster.tools.admin import Unreachable
    from replicated_exchange.posttrade.consumer import Unavailable
    from replicated_exchange.posttrade.ledger import reading
    from replicated_exchange.posttrade.store.connect import read_store

    what = "the ledger" if of_ledger else "the store"
    try:
        with read_store(location) as database:
            found = reading.saved_cursor(database), None if of_ledger else database.state()
    except Unavailable as error:
        if not force:
            raise
        warn(f"the rows cannot be counted, and all may be missing afterwards: {error}")
        return
    if not (starts := [each.first_event_seq for each in found if each and each.event_seq]):
        return
    try:
        system.run(_check_readable(config, min(starts), what))
    except (ExitWith, Unreachable) as error:
        loss = _loss(config, location, of_ledger=of_ledger)
        if not force:
            remedy = (
                f"`exchange recovery skip-gap` keeps all rows; --force sets {what} aside anyway"
            )
            ending = Failed if isinstance(error, ExitWith) else Unreachable
            raise ending(f"{error}. {loss}. {remedy}") from None
        warn(f"{error}. {loss}")


def _loss(config: Config, location: Location, *, of_ledger: bool) -> str:
    """The rows from before the oldest event of the nodes, or all if they do not answer."""
    from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
    from replicated_exchange.exchange.records.archive_location import archive_client
    from replicated_exchange.posttrade.ledger import reading
    from replicated_exchange.posttrade.ledger.schema import TRANSFERS
    from replicated_exchange.posttrade.reports.selection import NEVER_NS, Store
    from replicated_exchange.posttrade.store.connect import read_store
    from replicated_exchange.posttrade.store.schema import BOOKINGS, ORDERS, TRADES

    oldest = NEVER_NS
    with suppress(ClientRefused, NoQuorum, Unreachable):
        oldest = system.run(archive_client(config).extent()).first
    tables = {} if of_ledger else {"order": ORDERS, "trade": TRADES, "booking": BOOKINGS}
    with read_store(location) as database:
        store, items = Store(database), []
        if reading.saved_cursor(database) is not None:
            tables["transfer"] = TRANSFERS
            items = [counted(store.number("SELECT count(*) FROM clearing_fails"), "open fail")]
        amounts = (
            counted(database.count(table, f"event_seq < {oldest:d}"), noun)
            for noun, table in tables.items()
        )
        lost = ", ".join([*amounts, *items])
    return f"A rebuild would lose up to {lost}, and the loans and penalties of that time"


async def _check_readable(config: Config, first_seq: int, what: str) -> None:
    """Raise unless the event with which `what` starts can be read again."""
    from replicated_exchange.cluster.errors import ClientRefused
    from replicated_exchange.cluster.reader import Position
    from replicated_exchange.cluster.tools.admin import Unreachable
    from replicated_exchange.exchange.wiring.posttrade_parts import event_source, store_writer

    source = event_source(config, config.process(POST_TRADE), store_writer(config))
    try:
        async with (
            asyncio.timeout(_PATIENCE_S),
            aclosing(source.pieces(Position(number=first_seq - 1))) as pieces,
        ):
            await anext(pieces)
    except ClientRefused as refused:
        problem = f"{what} starts with event {first_seq}, which cannot be read again"
        raise Failed(f"{problem} ({refused})") from None
    except TimeoutError:
        problem = f"no node has sent event {first_seq}, with which {what} starts"
        raise Unreachable(f"{problem}, so the exchange may be down") from None


@config_verb(store, "prune", "exchange records store prune --before 2026-10-01")
@click.option(
    "--before",
    type=DATE,
    required=True,
    help="The first day that stays, as YYYY-MM-DD.",
)
@_yes_option
@in_each_partition
def prune(config: Config, before: int, yes: bool) -> None:
    """Remove the orders, trades and transfers of old days.

    Open orders, unsettled trades, busts, bookings, balances and positions stay, and so does the
    store's last day. With store.kept_days, the post-trade process does this by itself.
    """
    from replicated_exchange.posttrade import retention
    from replicated_exchange.posttrade.consumer import Unavailable
    from replicated_exchange.posttrade.reports.selection import Store
    from replicated_exchange.posttrade.reports.unsettled import unsettled
    from replicated_exchange.posttrade.store import months
    from replicated_exchange.posttrade.store.connect import connect, read_store

    location = _location(config)
    with reraised(Unavailable, Failed), reraised(OSError, Failed):
        first_archived, archived_seq = _archived(config)
        if location.postgres:  # the post-trade process may not have run since an upgrade
            with closing(connect(location, writes=True)) as database:
                for _ in months.joining(database):
                    system.sleep(retention.PAUSE_S)
        with read_store(location) as database:
            records = Store(database)
            found = retention.reach(records, before, archived_seq)
            lack = retention.unarchived(records, first_archived)
            has_work = bool(found.days or (found.first_kept and records.last_removed_day()))
            staying = unsettled(records, found.first_kept) if has_work else []
        if found.later:
            warn(f"the days from {date_text(found.later[0])} on stay, because {found.cause}")
        for each in staying[:_CAUSES_SHOWN]:
            warn(f"trades of {date_text(each.day)} in {each.symbol} stay, because {each.cause}")
        removed = [*map(date_text, found.days)]
        what = f"the orders and trades of {counted(len(removed), 'day')}"
        if removed:
            if lack:
                warn(f"{lack}. Only earlier backups will have them")
            elif not config.archive.is_configured:
                warn("no archive is configured, so only earlier backups will have these days")
            question = f"Remove {what}, {removed[0]} to {removed[-1]}, from {location}?"
            confirm(yes, question, "nothing was removed")
        if has_work:
            with closing(retention.removal(location, found.first_kept)) as steps:
                for _ in steps:
                    system.sleep(retention.PAUSE_S)
    kept = [*map(date_text, sorted({*found.later, *(each.day for each in staying)}))]
    report({"removed_days": removed, "kept_days": kept}, f"removed {what}")


def _archived(config: Config) -> tuple[int, int]:
    """The first and the last event of the archive. Without one, nothing waits for it."""
    from replicated_exchange.exchange.records.archive_location import open_archive
    from replicated_exchange.posttrade.reports.entries import NEVER_SEQ

    if (archive := open_archive(config)) is None:
        return 0, NEVER_SEQ
    if not (numbers := archive.numbers()):
        return 0, 0
    return archive.segment(numbers[0]).first_event, archive.segment(numbers[-1]).last_event
