"""The calendar of the column `day`: the zone in `store`, and then those of the table `zones`."""

from __future__ import annotations

from replicated_exchange.oms.calendar import Calendar, zone_named
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.store.database import Database, StoreState
from replicated_exchange.posttrade.store.schema import ZONES


def calendar_in(database: Database, state: StoreState) -> Calendar:
    """Raises Unavailable for a zone that this machine does not know."""
    sql = f"SELECT {', '.join(ZONES.columns[1:])} FROM zones ORDER BY number"
    changes = list(database.rows(sql)) if database.has_table(ZONES.name) else []
    try:
        return Calendar(zone_named(state.time_zone), changes)
    except ValueError as error:
        raise Unavailable(str(error)) from error


def save_changes(database: Database, calendar: Calendar) -> None:
    database.execute("DELETE FROM zones")
    database.insert(ZONES, [(number, *each) for number, each in enumerate(calendar.changes, 1)])
