"""The views for people: decimals for amounts, timestamps for times, and names for codes."""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from typing import Final

from replicated_exchange.matching.types import OrderType, Side, TimeInForce
from replicated_exchange.oms import events as e
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.posttrade.store import schema as tables
from replicated_exchange.posttrade.store.database import Row
from replicated_exchange.posttrade.store.schema import Dialect, Table

_CODES: Final[dict[str, type[IntEnum]]] = {
    "side": Side,
    "order_type": OrderType,
    "time_in_force": TimeInForce,
    "ord_status": e.OrdStatus,
    "kind": e.EventKind,
    "liquidity": e.Liquidity,
    "cancel_reason": e.CancelReason,
    "reject_reason": e.RejectReason,
    "response_to": e.CancelRejectedResponseTo,
    "booking_reason": e.BookingReason,
    "occasion": e.Occasion,
    "action": ActionKind,
}
_OF_AN_ORDER: Final = (
    f"CASE ord_status WHEN {e.OrdStatus.REJECTED:d} THEN 'reject_reason' ELSE 'cancel_reason' END"
)
_REASONS: Final = {
    tables.ORDERS: _OF_AN_ORDER,
    tables.ORDER_EVENTS: _OF_AN_ORDER,
    tables.CANCEL_REJECTS: "'reject_reason'",
    tables.BOOKINGS: "'booking_reason'",
}
_AMOUNTS: Final = frozenset(
    """
    price cum_value fee amount cost cash market_value equity mark open_price high_price low_price
    close_price value price_before price_after paid
    """.split()  # noqa: SIM905
)
_WITH_VIEWS: Final = (
    *(tables.ORDERS, tables.ORDER_EVENTS, tables.CANCEL_REJECTS, tables.EXECUTIONS, tables.TRADES),
    *(tables.BUSTS, tables.BOOKINGS, tables.BALANCES, tables.POSITIONS, tables.INSTRUMENT_DAYS),
    *(tables.CORPORATE_ACTIONS, tables.ROUTES),
)
_SHARES: Final = f"CASE side WHEN {Side.BUY:d} THEN quantity ELSE -quantity END"
_MOVEMENTS: Final = f"""
    SELECT event_seq, day, time_ns, account, symbol, {_SHARES} AS quantity,
        -price * {_SHARES} - fee AS amount FROM executions
    UNION ALL SELECT event_seq, day, time_ns, account, symbol, -{_SHARES},
        price * {_SHARES} + fee FROM busts
    UNION ALL SELECT event_seq, day, time_ns, account, symbol, quantity, amount FROM bookings"""


def code_rows(*, has_gaps: bool = False, is_divided: bool = False) -> list[Row]:
    """The rows of the table `codes`."""
    rows = [(field, int(one), one.name.lower()) for field, kind in _CODES.items() for one in kind]
    if not is_divided:
        rows = [
            row for row in rows if row[:2] != ("booking_reason", e.BookingReason.PARTITION_MOVE)
        ]
    return [*rows, *[("ord_status", tables.UNKNOWN_STATUS, "unknown")] * has_gaps]


def views(dialect: Dialect) -> dict[str, str]:
    """The query of each view, by its name."""
    found = {"movements": _MOVEMENTS}
    for table in _WITH_VIEWS:
        columns = ", ".join(_columns(table, dialect))
        found[f"{table.name}_view"] = f"SELECT {columns} FROM {table.name}"
    return found


def _columns(table: Table, dialect: Dialect) -> Iterator[str]:
    for name in table.columns:
        if name in _AMOUNTS or name == "cash_per_share":
            yield f"{_decimal(name, 4 if name in _AMOUNTS else 8, dialect)} AS {name}"
        elif name.endswith("time_ns"):
            yield f"{_timestamp(name, dialect)} AS {name.removesuffix('_ns')}"
        elif name in _CODES or name in ("reason", "aggressor_side"):
            field = _REASONS[table] if name == "reason" else repr(name.removeprefix("aggressor_"))
            yield f"(SELECT name FROM codes WHERE field = {field} AND code = {name}) AS {name}"
        else:
            yield name


def _decimal(column: str, places: int, dialect: Dialect) -> str:
    if dialect is Dialect.SQLITE:
        return f"{column} / 1e{places}"
    return f"{column} * 0.{'1'.zfill(places)}"  # exact, and with this many decimals


def _timestamp(column: str, dialect: Dialect) -> str:
    if dialect is Dialect.SQLITE:
        seconds = f"strftime('%Y-%m-%d %H:%M:%S', {column} / 1000000000, 'unixepoch')"
        return f"{seconds} || printf('.%06d', {column} / 1000 % 1000000)"
    return f"timestamptz 'epoch' + {column} / 1000 * interval '1 microsecond'"
