"""Changes to the store as a whole. A function that takes a database runs in its transaction."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

from oms.events import BookingReason
from posttrade.consumer import Unavailable
from posttrade.store import schema as tables
from posttrade.store.connect import connect
from posttrade.store.database import Database, Location, StoreState
from posttrade.store.lost_rows import set_aside
from posttrade.store.mapping import bust_marks
from posttrade.store.schema import MIGRATIONS, OF_EVENTS, ORDER_STATE, TABLES, VERSION, Dialect
from posttrade.store.views import code_rows, views


def prepare(database: Database, time_zone: str) -> StoreState:
    """Create the store in an empty database, or bring its schema up to date."""
    state = database.state()
    version = state.version if state else 0
    if version < VERSION:
        for name in views(database.dialect) if state else ():
            database.execute(f"DROP VIEW IF EXISTS {name}")
        for migration in MIGRATIONS[version:]:
            for statement in migration(database.dialect):
                database.execute(statement)
        for name, query in views(database.dialect).items():
            database.execute(f"CREATE VIEW {name} AS {query}")
        database.advise_planner()
    if state is None or version < VERSION:
        state = state or StoreState(VERSION, database.location.exchange_id, time_zone)
        save_state(database, state := state._replace(version=VERSION))
    if sorted(database.rows("SELECT * FROM codes")) != sorted(code_rows()):
        database.execute("DELETE FROM codes")
        database.insert(tables.CODES, code_rows())
    return state


def save_state(database: Database, state: StoreState) -> None:
    database.execute("DELETE FROM store")
    database.execute(f"INSERT INTO store VALUES ({', '.join('?' * len(state))})", state)


def empty(database: Database, time_zone: str) -> None:
    """Remove all rows. The tables stay, and with them the grants and the views of their users."""
    names = [table.name for table in OF_EVENTS]
    if database.dialect is Dialect.POSTGRES:
        database.execute(f"TRUNCATE {', '.join(names)}")
    else:
        for name in names:
            database.execute(f"DELETE FROM {name}")
    save_state(database, StoreState(VERSION, database.location.exchange_id, time_zone))


def discard(location: Location, time_zone: str) -> None:
    """Remove all rows, whatever the store holds, in a transaction of its own. A
    running writer then starts again."""
    if not location.postgres:
        try:
            for suffix in ("-wal", "-shm", ""):
                Path(f"{location.path}{suffix}").unlink(missing_ok=True)
        except OSError as error:
            raise Unavailable(f"{location} cannot be deleted: {error.strerror}") from error
        return
    with closing(connect(location, writes=True)) as database:
        database.begin()
        if not database.has_table("store"):
            return
        if database.one("SELECT version FROM store") == (VERSION,):
            empty(database, time_zone)
        else:
            names = ", ".join(table.name for table in TABLES)
            database.execute(f"DROP TABLE IF EXISTS {names} CASCADE")
        database.commit()


def cut_back(database: Database, state: StoreState, kept: int) -> str:
    """Undo all events after number `kept`, which ends a log entry. Return the start of the names of
    the tables that keep their rows."""
    # The store has no event between two epochs, so it cannot know the epoch of a number there.
    between = "SELECT min(event_seq_before) FROM epochs WHERE event_seq > ?"
    (before,) = database.one(between, (kept,)) or (None,)
    kept = kept if before is None else min(kept, before)
    columns = dict.fromkeys(OF_EVENTS, "event_seq") | {tables.ORDERS: "last_event_seq"}
    aside = set_aside(database, ((table, f"{name} > {kept}") for table, name in columns.items()))
    if kept < state.first_event_seq:
        empty(database, state.time_zone)
        return aside
    # A store that returns into a gap stays before it, because the lost events were not read.
    skipped = "SELECT min(first_event_seq) FROM gaps WHERE event_seq > ?"
    kept = min(kept, (_number(database, skipped, kept) or kept + 1) - 1)
    database.execute("UPDATE gaps SET is_mended = 0")
    lost_busts = "SELECT DISTINCT match_number FROM busts WHERE event_seq > ?"
    for (match_number,) in list(database.rows(lost_busts, (kept,))):
        for statement, parameters in bust_marks(match_number, is_busted=False):
            database.execute(statement, parameters)
    database.execute("DELETE FROM orders WHERE event_seq > ?", (kept,))
    for table in (each.name for each in OF_EVENTS if each is not tables.ORDERS):
        database.execute(f"DELETE FROM {table} WHERE event_seq > ?", (kept,))
    has_no_event = f"{_last('1')} IS NULL"  # the nodes have listed it after a gap
    database.execute(f"DELETE FROM orders WHERE last_event_seq > ? AND {has_no_event}", (kept,))
    database.execute(_RESTATE_ORDERS, (kept,))
    (epoch,) = database.one("SELECT epoch FROM epochs ORDER BY event_seq DESC LIMIT 1") or (0,)
    latest = "SELECT time_ns FROM order_events ORDER BY event_seq DESC LIMIT 1"
    (time_ns,) = database.one(latest) or (state.first_time_ns,)
    save_state(database, state._replace(epoch=epoch, event_seq=kept, time_ns=time_ns, carry=""))
    return aside


def _last(columns: str, condition: str = "") -> str:
    return (
        f"(SELECT {columns} FROM order_events AS e WHERE e.order_id = orders.order_id "
        f"AND e.day >= orders.day {condition} ORDER BY e.event_seq DESC LIMIT 1)"
    )


_NAME = "CASE WHEN kind = 3 AND orig_cl_ord_id <> '' THEN orig_cl_ord_id ELSE cl_ord_id END"
_STATE = ORDER_STATE.split()[1:]
_HAS_TERMS = "AND terms <> ''"
_RESTATE_ORDERS = f"""
    UPDATE orders SET (cl_ord_id, {", ".join(_STATE)}, last_event_seq, last_time_ns) =
            {_last(f"{_NAME}, {', '.join(_STATE)}, event_seq, time_ns")},
        reason = coalesce({_last("reason", "AND reason <> 0")}, 0),
        terms = coalesce({_last("terms", _HAS_TERMS)}, '')
    WHERE last_event_seq > ?"""


def _number(database: Database, sql: str, *values: int) -> int:
    return int((database.one(sql, values) or (0,))[0] or 0)


def _known_balances(database: Database, before_seq: int) -> int:
    """The event from which on trades are needed to know each account's balances at `before_seq`:
    the start of the last statement of balances, or else the first account's opening."""
    closes = "SELECT event_seq FROM closes WHERE event_seq < ? ORDER BY 1 DESC LIMIT 1 OFFSET 1"
    stated = (
        "SELECT min(seq) FROM (SELECT max(event_seq) AS seq FROM balances "
        "WHERE event_seq > ? AND event_seq < ? GROUP BY account) AS latest"
    )
    opened = "SELECT min(event_seq) FROM bookings WHERE reason = ? AND event_seq < ?"
    return (
        _number(database, stated, _number(database, closes, before_seq), before_seq)
        or _number(database, opened, int(BookingReason.OPENING_CASH), before_seq)
        or before_seq
    )


def _first_needed(database: Database, first_seq: int, day: int) -> tuple[int, int]:
    """The event and the day from which on the statements of `day`, which starts with `first_seq`,
    need the trades. They are earlier if a trading day continues over midnight."""
    following = "SELECT event_seq, day FROM executions WHERE event_seq >= ? ORDER BY 1 LIMIT 1"
    trade = database.one(following, (_known_balances(database, first_seq),))
    allocated = "SELECT min(event_seq) FROM bookings WHERE reason = ? AND event_seq >= ?"
    allocation = _number(database, allocated, int(BookingReason.ALLOCATION), first_seq)
    if allocation and (trade is None or allocation < trade[0]):  # it settles with an earlier day
        last = "SELECT max(event_seq) FROM executions WHERE event_seq < ?"
        start = _known_balances(database, _number(database, last, allocation))
        trade = database.one(following, (start,))
    return (trade[0], trade[1]) if trade and trade[0] < first_seq else (first_seq, day)


def remove_days(database: Database, before: int) -> None:
    """Remove the earlier days from the daily tables. `before` must be in the table `days`. An order
    stays with all its events while it is open, and until the day of its last event is removed.
    The trades of a trading day that reaches into `before` stay too."""
    first = database.one("SELECT event_seq, time_ns FROM days WHERE day = ?", (before,))
    state = database.state()
    if first is None or state is None:
        raise Unavailable(f"{database.location} no longer has day {before}: run the command again")
    first_seq, first_ns = first
    needed_seq, needed_day = _first_needed(database, first_seq, before)
    ended = f"FROM orders WHERE day < {before} AND leaves_qty = 0 AND last_event_seq < {needed_seq}"
    database.execute(
        f"DELETE FROM order_events WHERE day < {before} AND order_id IN (SELECT order_id {ended})"
    )
    database.execute(f"DELETE {ended}")
    for table in (tables.ORDERS, tables.ORDER_EVENTS):
        database.drop_days(table, before, only_empty=True)
    database.drop_days(tables.CANCEL_REJECTS, before, only_empty=False)
    for table in (tables.EXECUTIONS, tables.TRADES):
        database.drop_days(table, needed_day, only_empty=False)
        if needed_day < before:
            earlier = f"day = {needed_day} AND event_seq < {needed_seq}"
            database.execute(f"DELETE FROM {table.name} WHERE {earlier}")
    for table in (tables.INDICATIONS, tables.ROUTES):
        database.execute(f"DELETE FROM {table.name} WHERE event_seq < ?", (needed_seq,))
    database.execute(
        "DELETE FROM order_attributes WHERE event_seq < ? AND event_seq NOT IN "
        "(SELECT event_seq FROM orders WHERE day < ?)",
        (first_seq, before),
    )
    if first_seq > state.first_event_seq:
        save_state(database, state._replace(first_event_seq=first_seq, first_time_ns=first_ns))
