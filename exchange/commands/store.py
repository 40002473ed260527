"""store: the state of the reporting store, its rebuild, and the removal of old days."""

from __future__ import annotations

import asyncio
from contextlib import aclosing, closing
from datetime import datetime
from itertools import pairwise
from typing import TYPE_CHECKING

import click

from cluster import system
from exchange.commands.options import Failed, cli, config_verb, confirm, reraised
from exchange.config.file import Config
from exchange.config.keys import ConfigError
from exchange.config.process_table import POST_TRADE
from exchange.output import Table, counted, report, say, time_text, warn, warning_if_slow

if TYPE_CHECKING:
    from posttrade.store.database import Location

_PATIENCE_S = 10.0
_yes_option = click.option("--yes", is_flag=True, help="Do not ask for confirmation.")


@cli.group(epilog="Example: exchange store status")
def store() -> None:
    """Look after the database of orders and trades."""


def _location(config: Config) -> Location:
    from exchange.records.store_location import store_location

    if not config.store.enabled:
        raise ConfigError("store.enabled", "is false, so this exchange has no store", "true")
    return store_location(config)


@config_verb(store, "status", "exchange store status")
def status(config: Config) -> None:
    """Show where the store is, and which events and days it has.

    `exchange status` shows how far it is behind the nodes.
    """
    from posttrade.consumer import Unavailable
    from posttrade.reports.selection import Store
    from posttrade.store.connect import read_store

    location = _location(config)
    with reraised(Unavailable, Failed), read_store(location) as database:
        state = database.state()
        assert state is not None, "read_store has checked it"
        query = "SELECT day FROM days WHERE event_seq >= ? ORDER BY day"
        days = [_date_text(day) for (day,) in database.rows(query, (state.first_event_seq,))]
        size_bytes, gaps = database.size_bytes(), Store(database).gaps()
    place = location.postgres or str(location.path)
    facts = {"location": place, "days": days, "size_bytes": size_bytes} | state._asdict()
    del facts["carry"]
    since = f"event {state.first_event_seq} at {time_text(state.first_time_ns)}"
    shown = {
        "location": place,
        "last event": f"{state.event_seq} at {time_text(state.time_ns)}",
        "complete from": "the start of the exchange" if state.first_event_seq == 1 else since,
        "days": f"{len(days)}, {days[0]} to {days[-1]}, in {state.time_zone}" if days else 0,
        "size": f"{size_bytes / 1e6:,.1f} MB",
    }
    empty = f"{location} has no events yet"
    facts["gaps"] = [gap._asdict() for gap in gaps]
    marks = (gap.sentence("the store is") for gap in gaps)
    report(facts, Table.of_values("The store", shown) if state.event_seq else empty, *marks)


def _date_text(day: int) -> str:
    return f"{day // 10_000:04}-{day // 100 % 100:02}-{day % 100:02}"


@config_verb(store, "rebuild", "exchange store rebuild")
@click.option("--force", is_flag=True, help="Also discard rows that cannot be written again.")
@_yes_option
def rebuild(config: Config, force: bool, yes: bool) -> None:
    """Empty the store, so that it is written again.

    The post-trade process notices it within five seconds or at its next start, and reads the events
    from the archive and the nodes. Exit 1 if the oldest events of the store can no longer be read.
    """
    from exchange.records.store_location import store_zone
    from posttrade.consumer import Unavailable
    from posttrade.ledger import reading, saving
    from posttrade.store.connect import read_store
    from posttrade.store.upkeep import discard

    location = _location(config)
    with reraised(Unavailable, Failed):
        if not force:
            with read_store(location) as database:
                found = database.state(), reading.saved_position(database)
            if starts := [each.first_event_seq for each in found if each and each.event_seq]:
                system.run(check_readable(config, min(starts), "the store"))
        confirm(yes, f"Discard all rows of {location}?", "nothing was changed")
        with warning_if_slow("waiting for the database: an open transaction may lock the store"):
            discard(location, str(store_zone(config)))
            if location.postgres:  # a file has gone with its ledger
                saving.discard(location)
    sentence = f"{location} is empty, and the post-trade process writes it again"
    report({"emptied": True}, f"{sentence}; `exchange status` shows how far it is behind")


async def check_readable(config: Config, first_seq: int, what: str) -> None:
    """Raise unless the event with which `what` starts can be read again."""
    from cluster.admin import Unreachable
    from cluster.errors import ClientRefused
    from cluster.reader import Position
    from exchange.wiring.posttrade_parts import event_source, store_writer

    source = event_source(config, config.process(POST_TRADE), store_writer(config))
    remedy = f"--force discards {what} all the same"
    try:
        async with (
            asyncio.timeout(_PATIENCE_S),
            aclosing(source.batches(Position(number=first_seq - 1))) as batches,
        ):
            await anext(batches)
    except ClientRefused as refused:
        problem = f"{what} starts with event {first_seq}, which cannot be read again"
        raise Failed(f"{problem} ({refused}). {remedy}") from None
    except TimeoutError:
        problem = f"no node has sent event {first_seq}, with which {what} starts"
        raise Unreachable(f"{problem}: is the exchange up? {remedy}") from None


@config_verb(store, "prune", "exchange store prune --before 2026-10-01")
@click.option(
    "--before",
    type=click.DateTime(["%Y-%m-%d"]),
    required=True,
    metavar="DATE",
    help="The first day that stays, as YYYY-MM-DD.",
)
@_yes_option
def prune(config: Config, before: datetime, yes: bool) -> None:
    """Remove the orders and trades of old days.

    Open orders, busts, bookings, balances and positions stay, and so does the store's last day.
    The removal stops at the first day with a trade that has not settled.
    """
    from posttrade.consumer import Unavailable
    from posttrade.reports.selection import Store
    from posttrade.reports.unsettled import first_unsettled
    from posttrade.store.connect import connect, read_store
    from posttrade.store.upkeep import remove_days

    location, first_kept = _location(config), int(f"{before:%Y%m%d}")
    with reraised(Unavailable, Failed):
        with read_store(location) as database:
            query = "SELECT day FROM days JOIN store ON days.event_seq >= first_event_seq"
            days = sorted(day for (day,) in database.rows(query))
            limit, cause = first_unsettled(Store(database), first_kept) or (first_kept, "")
        if kept := [_date_text(day) for day in days[:-1] if limit <= day < first_kept]:
            warn(f"the days from {kept[0]} on stay, because {cause}")
        steps = [(day, later) for day, later in pairwise(days) if day < limit]
        removed = [_date_text(day) for day, _ in steps]
        what = f"the orders and trades of {counted(len(steps), 'day')}"
        if steps:
            question = f"Remove {what}, {removed[0]} to {removed[-1]}, from {location}?"
            confirm(yes, question, "nothing was removed")
        with closing(connect(location, writes=True)) as database:
            for day, later in steps:
                say(f"removing {_date_text(day)}")
                database.begin()
                remove_days(database, later)
                database.commit()
    report({"removed_days": removed, "kept_days": kept}, f"removed {what}")
