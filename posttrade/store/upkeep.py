"""Changes to the store as a whole. A function that takes a database runs in its transaction."""

from __future__ import annotations

from replicated_exchange.oms.events import EventKind
from replicated_exchange.posttrade.store import schema as tables
from replicated_exchange.posttrade.store import union_views
from replicated_exchange.posttrade.store.database import Database, StoreState
from replicated_exchange.posttrade.store.lost_rows import set_aside
from replicated_exchange.posttrade.store.mapping import KEEP_THE_NAME, bust_marks, fill_mark
from replicated_exchange.posttrade.store.schema import (
    MIGRATIONS,
    OF_EVENTS,
    ORDER_STATE,
    VERSION,
    Dialect,
)
from replicated_exchange.posttrade.store.views import code_rows, views


def prepare(database: Database, time_zone: str) -> StoreState:
    """Create the store in an empty database, or bring its schema up to date."""
    state = database.state()
    version = state.version if state else 0
    for table in tables.OF_NO_VERSION:
        if not database.has_table(table.name):
            for statement in tables.create_table(table, database.dialect):
                database.execute(statement)
    if version < VERSION:
        union_views.remove(database, shared_names() if state else ())
        for name in views(database.dialect) if state else ():
            database.execute(f"DROP VIEW IF EXISTS {name}")
        for migration in MIGRATIONS[version:]:
            for statement in migration(database.dialect):
                database.execute(statement)
        for name, query in views(database.dialect).items():
            database.execute(f"CREATE VIEW {name} AS {query}")
    if database.dialect is Dialect.SQLITE:
        for replaced, index in tables.RANGED_INDEXES.items():
            database.execute(f"DROP INDEX IF EXISTS {replaced}")
            database.execute(f"CREATE INDEX IF NOT EXISTS {index}")
    database.advise_planner()  # also after the ANALYZE of a store that was still small
    if state is None or version < VERSION:
        state = state or StoreState(VERSION, database.location.exchange_id, time_zone)
        save_state(database, state := state._replace(version=VERSION))
    has_gaps = database.one("SELECT 1 FROM gaps LIMIT 1") is not None
    codes = code_rows(has_gaps=has_gaps, is_divided=database.location.partitions > 0)
    if sorted(database.rows("SELECT * FROM codes")) != sorted(codes):
        database.execute("DELETE FROM codes")
        database.insert(tables.CODES, codes)
    return state


def shared_names() -> list[str]:
    """The tables and the views that get a view over all partitions."""
    return [*(table.name for table in tables.TABLES), *views(Dialect.POSTGRES)]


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
    of_fills = "SELECT execution_seq FROM busts WHERE event_seq > ? AND match_number = 0"
    for (execution_seq,) in list(database.rows(of_fills, (kept,))):
        database.execute(*fill_mark(execution_seq, is_busted=False))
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
_IS_CANCEL = f"AND kind = {int(EventKind.ORDER_CANCELED)}"
_HAS_TERMS = "AND terms <> ''"
_RESTATE_ORDERS = f"""
    UPDATE orders SET ({", ".join(_STATE)}, last_event_seq, last_time_ns) =
            {_last(f"{', '.join(_STATE)}, event_seq, time_ns")},
        cl_ord_id = coalesce({_last(_NAME, f"AND kind NOT IN {KEEP_THE_NAME}")}, first_cl_ord_id),
        reason = coalesce({_last("reason", _IS_CANCEL)}, 0),
        terms = coalesce({_last("terms", _HAS_TERMS)}, '')
    WHERE last_event_seq > ?"""


def _number(database: Database, sql: str, *values: int) -> int:
    return int((database.one(sql, values) or (0,))[0] or 0)
