"""The tables of the store, which are the same in SQLite and PostgreSQL. See
docs/reference/sql-schema.md. rows.py has the columns of the tables that the events fill.

All numbers have 64 bits, and no column is NULL. Every row names the event that made it, so the
rows of events that a restore has lost can be found again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final

from replicated_exchange.posttrade.store import rows


class Dialect(StrEnum):
    SQLITE = "sqlite"
    POSTGRES = "postgres"


_TEXT_COLUMNS: Final = frozenset(
    """
    account capacity cl_ord_id detail exchange_id firm first_cl_ord_id gateway into_symbol name note
    orig_cl_ord_id parties session source_address symbol terms time_zone bust_reason
    buy_account sell_account field user_name carry subject operator asset content
    scope setting restrictions attributes venue exec_id fields
    """.split()  # noqa: SIM905
)


@dataclass(frozen=True, eq=False)
class Table:
    """A table. In PostgreSQL a table `is_daily` has one partition for each day, and the day is part
    of its key. An index is its columns, and optionally " WHERE " and a condition."""

    name: str
    columns: tuple[str, ...]
    key: tuple[str, ...]
    indexes: tuple[str, ...]
    is_daily: bool

    @property
    def types(self) -> list[str]:
        return ["text" if name in _TEXT_COLUMNS else "bigint" for name in self.columns]

    def key_in(self, dialect: Dialect) -> str:
        adds_day = dialect is Dialect.POSTGRES and self.is_daily and "day" not in self.key
        return ", ".join((*self.key, "day") if adds_day else self.key)


def _table(
    name: str, columns: tuple[str, ...], key: str, *indexes: str, is_daily: bool = False
) -> Table:
    return Table(name, columns, tuple(key.split()), indexes, is_daily)


STORE: Final = _table(
    "store",
    (
        "version",
        "exchange_id",
        "time_zone",
        "shard",
        "epoch",
        "event_seq",
        "time_ns",
        "first_event_seq",
        "first_time_ns",
        "carry",
    ),
    "version",
)
DAYS: Final = _table("days", rows.DayRow._fields, "day")
ORDER_DAYS: Final = _table("order_days", rows.OrderDayRow._fields, "day")
EPOCHS: Final = _table("epochs", ("event_seq", "epoch", "event_seq_before"), "event_seq")
ORDER_STATE: Final = (
    "cl_ord_id side order_type time_in_force quantity price cum_qty leaves_qty cum_value ord_status"
)
"""The columns of an order that each of its events states again."""
ORDERS: Final = _table(
    "orders",
    rows.OrderRow._fields,
    "order_id",
    "day, account",
    "day, first_cl_ord_id",
    is_daily=True,
)
ORDER_EVENTS: Final = _table(
    "order_events",
    rows.OrderEventRow._fields,
    "event_seq",
    "order_id",
    "cl_ord_id WHERE kind = 4",
    is_daily=True,
)
CANCEL_REJECTS: Final = _table(
    "cancel_rejects",
    rows.CancelRejectRow._fields,
    "event_seq",
    "day, account",
    is_daily=True,
)
EXECUTIONS: Final = _table(
    "executions",
    rows.ExecutionRow._fields,
    "event_seq",
    "day, account",
    is_daily=True,
)
TRADES: Final = _table(
    "trades",
    rows.TradeRow._fields,
    "match_number",
    "day, symbol",
    is_daily=True,
)
BUSTS: Final = _table(
    "busts",
    rows.BustRow._fields,
    "event_seq",
    "account, day",
    "match_number",
)
BOOKINGS: Final = _table(
    "bookings",
    rows.BookingRow._fields,
    "event_seq",
    "account, day",
)
BALANCES: Final = _table(
    "balances",
    rows.BalanceRow._fields,
    "account event_seq",
    "day",
)
POSITIONS: Final = _table(
    "positions",
    rows.PositionRow._fields,
    "account event_seq symbol",
    "day",
)
INSTRUMENT_DAYS: Final = _table(
    "instrument_days",
    rows.InstrumentDayRow._fields,
    "event_seq",
    "symbol, day",
    "day",
)
CORPORATE_ACTIONS: Final = _table(
    "corporate_actions",
    rows.CorporateActionRow._fields,
    "event_seq",
)
ACCOUNT_HISTORY: Final = _table("account_history", rows.AccountRow._fields, "account event_seq")
LOGONS: Final = _table("logons", rows.LogonRow._fields, "session event_seq")
RESTORES: Final = _table("restores", rows.RestoreRow._fields, "event_seq")
SESSIONS: Final = _table("sessions", rows.SessionRow._fields, "session event_seq")
MARK_RULES: Final = _table("mark_rules", rows.MarkRulesRow._fields, "event_seq")
CODES: Final = _table("codes", ("field", "code", "name"), "field code")
CLOSES: Final = _table("closes", rows.CloseRow._fields, "event_seq")
NOTES: Final = _table("notes", rows.NoteRow._fields, "event_seq")
IDENTIFIERS: Final = _table(
    "identifiers",
    rows.IdentifierRow._fields,
    "event_seq scope name field",
)
ORDER_ATTRIBUTES: Final = _table("order_attributes", rows.OrderAttributesRow._fields, "event_seq")
PHASES: Final = _table("phases", rows.PhaseRow._fields, "event_seq", "symbol, event_seq")
INDICATIONS: Final = _table("indications", rows.IndicationRow._fields, "event_seq")
ROUTES: Final = _table(
    "routes",
    rows.RouteRow._fields,
    "event_seq",
    "child_id",
    "order_id",
    "day, kind",
)
ALLOCATIONS: Final = _table(
    "allocations",
    rows.AllocationRow._fields,
    "event_seq",
)
GAPS: Final = _table(
    "gaps", ("event_seq", "first_event_seq", "from_ns", "to_ns", "is_mended"), "event_seq"
)
"""No version requires it, so the previous release can still open a store that has it."""
ZONES: Final = _table("zones", ("number", "since_ns", "first_date", "time_zone"), "number")
"""The ZoneChanges of oms/calendar.py. Like `gaps`, it belongs to no version."""
CLOSING_PRICES: Final = _table("closing_prices", rows.ClosingPriceRow._fields, "symbol event_seq")
REQUEST_PARTIES: Final = _table("request_parties", rows.RequestPartiesRow._fields, "event_seq")
MOVED_CASH: Final = _table("moved_cash", rows.MovedCashRow._fields, "account event_seq")
MANDATES: Final = _table("mandates", rows.MandateRow._fields, "session account event_seq")
FIX_FIELDS: Final = _table("fix_fields", rows.FixFieldsRow._fields, "event_seq")
OF_NO_VERSION: Final = (
    *(GAPS, ZONES, CLOSING_PRICES, REQUEST_PARTIES, MOVED_CASH, MANDATES, FIX_FIELDS),
)
UNKNOWN_STATUS: Final = -1
"""The `ord_status` of an order that has ended in a gap."""

_OF_VERSION_2: Final = (CLOSES, NOTES)
_OF_VERSION_3: Final = (IDENTIFIERS, ORDER_ATTRIBUTES, PHASES, INDICATIONS)
OF_EVENTS: Final = (
    *(DAYS, ORDERS, ORDER_EVENTS, CANCEL_REJECTS, EXECUTIONS, TRADES, BUSTS, BOOKINGS, BALANCES),
    *(POSITIONS, INSTRUMENT_DAYS, CORPORATE_ACTIONS, ACCOUNT_HISTORY, LOGONS, RESTORES),
    *(ORDER_DAYS, EPOCHS, SESSIONS, MARK_RULES),
    *_OF_VERSION_2,
    *_OF_VERSION_3,
    *(ROUTES, ALLOCATIONS, GAPS, CLOSING_PRICES, REQUEST_PARTIES, MOVED_CASH, MANDATES, FIX_FIELDS),
)
"""The tables whose rows come from events. Each has the column event_seq."""
TABLES: Final = (STORE, CODES, ZONES, *OF_EVENTS)


def create_table(table: Table, dialect: Dialect) -> Iterator[str]:
    """The statements that create a table and its indexes."""
    is_sqlite = dialect is Dialect.SQLITE
    # Only a key of the type INTEGER, which has 64 bits too, needs no index of its own in SQLite.
    types = {"bigint": "INTEGER", "text": "TEXT"} if is_sqlite else {"text": 'text COLLATE "C"'}
    columns = ", ".join(
        f"{name} {types.get(kind, kind)} NOT NULL"
        for name, kind in zip(table.columns, table.types, strict=True)
    )
    if is_sqlite:
        end = " WITHOUT ROWID" if len(table.key) > 1 else ""
    else:
        end = " PARTITION BY RANGE (day)" if table.is_daily else ""
    yield f"CREATE TABLE {table.name} ({columns}, PRIMARY KEY ({table.key_in(dialect)})){end}"
    for index in table.indexes:
        names, where, condition = index.partition(" WHERE ")
        if not is_sqlite and table.is_daily:
            names = names.removeprefix("day, ")  # a partition has one day
        name = f"{table.name}_by_{names.replace(', ', '_')}"
        yield f"CREATE INDEX {name} ON {table.name} ({names}){where}{condition}"


RANGE_EVENTS: Final = 1 << 18
"""The events in one range of an index of client order IDs."""
RANGE: Final = f"event_seq / {RANGE_EVENTS}"
"""The SQL for the number of a row's range."""
RANGED_INDEXES: Final = {
    "orders_by_day_first_cl_ord_id": (
        f"orders_by_day_part_first_cl_ord_id ON orders ({RANGE}, first_cl_ord_id, day)"
    ),
    "order_events_by_cl_ord_id": (
        f"order_events_by_day_part_cl_ord_id ON order_events ({RANGE}, cl_ord_id) WHERE kind = 4"
    ),
}
"""The indexes that SQLite has in place of those with these names. They belong to no version, and
release 0.5 can search in them because their names contain `_by_day_`.

Random IDs, such as UUIDs, are scattered over a whole index, and SQLite writes each changed page at
each commit. With ranges, they are scattered only over the pages of the latest range. A search
visits each range, which PostgreSQL before version 18 cannot do."""


def _first_tables(dialect: Dialect) -> Iterator[str]:
    for table in TABLES:
        if table is EXECUTIONS:
            yield from create_table(replace(table, columns=table.columns[:-1]), dialect)
        elif table not in (*_OF_VERSION_2, *_OF_VERSION_3, ROUTES, ALLOCATIONS, *OF_NO_VERSION):
            yield from create_table(table, dialect)


def _tables_of_version_2(dialect: Dialect) -> Iterator[str]:
    for table in _OF_VERSION_2:
        yield from create_table(table, dialect)


def _tables_of_version_3(dialect: Dialect) -> Iterator[str]:
    for table in _OF_VERSION_3:
        yield from create_table(table, dialect)


def _venues_of_version_4(dialect: Dialect) -> Iterator[str]:
    text = "TEXT" if dialect is Dialect.SQLITE else 'text COLLATE "C"'
    yield f"ALTER TABLE executions ADD COLUMN venue {text} NOT NULL DEFAULT ''"
    yield from create_table(ROUTES, dialect)


def _allocations_of_version_5(dialect: Dialect) -> Iterator[str]:
    return create_table(ALLOCATIONS, dialect)


MIGRATIONS: Final[tuple[Callable[[Dialect], Iterator[str]], ...]] = (
    _first_tables,
    _tables_of_version_2,
    _tables_of_version_3,
    _venues_of_version_4,
    _allocations_of_version_5,
)
"""Entry N gives the statements that make version N + 1 of version N. The writer runs the missing
ones in one transaction, and then creates the views again. The statements of a released entry never
change, so a later table or column gets an entry of its own."""
VERSION: Final = len(MIGRATIONS)
