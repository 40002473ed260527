"""The statements of accounts in the journal (oms/accounts/statement.py).

The table `statement` adds two running sums to the executions, busts and bookings of the table
`events`. A query makes the lines of each event again, so it costs in proportion to its answer.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import msgspec

from replicated_exchange.cluster.storage.database import insert_rows
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.accounts.statement import BOOKINGS, CASH, FEE, Line, Statement
from replicated_exchange.oms.events import (
    AccountBooked,
    BookingReason,
    Event,
    EventKind,
    ExecutionBusted,
)
from replicated_exchange.oms.events.table import FILLS

TABLES: Final = """
-- `cash` and `position` lack the opening balances. Rows with a `shelf` are Alpaca's activities
-- other than fills. The event of a row that `is_stated` holds the lines themselves.
CREATE TABLE statement (
    sequence INTEGER PRIMARY KEY, account TEXT NOT NULL, shelf INTEGER NOT NULL,
    is_stated INTEGER NOT NULL, cash INTEGER NOT NULL, position INTEGER NOT NULL
);
CREATE INDEX statement_by_account ON statement (account);
CREATE INDEX statement_by_shelf ON statement (account, shelf) WHERE shelf > 0;

-- The state of each account's Statement.
CREATE TABLE statement_heads (account TEXT PRIMARY KEY, head BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE statement_sums (
    account TEXT, symbol TEXT, sum INTEGER NOT NULL, PRIMARY KEY (account, symbol)
) WITHOUT ROWID;
"""

_BUSTED: Final = int(EventKind.EXECUTION_BUSTED)
_pack: Final = msgspec.msgpack.Encoder().encode


class Head(NamedTuple):
    """The fields of a Statement that change rarely."""

    first_seq: int = 0
    first_ns: int = 0
    is_whole: bool = False
    last_booking: int = 0
    opening: dict[str, int] | None = None

    @classmethod
    def of(cls, each: Statement) -> Head:
        return cls(each.first_seq, each.first_ns, each.is_whole, each.last_booking, each.opening)


class Posted(NamedTuple):
    """The effect of an event on a statement. `head` is None if it stays as it is."""

    account: str
    event: Event
    lines: Sequence[Line]
    head: Head | None
    starts_again: bool


def shelf_of(reason: int, *, moves_shares: bool) -> int:
    """The shelf of a booking, or with BookingReason.FEE of an execution that has a fee."""
    return 2 * reason + moves_shares


def read_head(connection: sqlite3.Connection, account: str) -> Head:
    text = "SELECT head FROM statement_heads WHERE account = ?"
    found = connection.execute(text, (account,)).fetchone()
    return msgspec.msgpack.decode(found[0], type=Head) if found else Head()


def load(connection: sqlite3.Connection, account: str) -> Statement:
    """The statement of an account as of the journal's position."""
    text = "SELECT symbol, sum FROM statement_sums WHERE account = ?"
    sums = dict(connection.execute(text, (account,)))
    return Statement(account, *read_head(connection, account), sums)


def store(connection: sqlite3.Connection, posted: Sequence[Posted]) -> None:
    """Write rows. The journal has written the events of executions and busts."""
    sums: dict[str, dict[str, int]] = {}
    rows: list[tuple[Any, ...]] = []
    busted: list[tuple[int]] = []
    for account, event, lines, head, starts_again in posted:
        if starts_again:
            sums.pop(account, None)
            connection.execute("DELETE FROM statement_sums WHERE account = ?", (account,))
        if head is not None:
            opening = head.opening and {key: clamped(each) for key, each in head.opening.items()}
            packed = _pack(head._replace(opening=opening))
            connection.execute("REPLACE INTO statement_heads VALUES (?, ?)", (account, packed))
        if not lines:
            continue
        of_account = sums.setdefault(account, {})
        for line in lines:
            of_account[line.symbol] = line.position
            of_account[CASH] = line.cash
        last, kind = lines[-1], event[0]
        is_stated = kind not in (*FILLS, _BUSTED, *BOOKINGS)
        balances = clamped(last.cash), clamped(last.position)
        rows.append((last.event_seq, account, _shelf(event, last), is_stated, *balances))
        if kind == _BUSTED:
            busted.append((wire.read(ExecutionBusted, event).execution_seq,))
        elif kind not in FILLS:
            text = "INSERT INTO events VALUES (?, ?, ?, 0, 0, 0, NULL, NULL, 0, ?)"
            blob = _pack([_fitting(line) for line in lines] if is_stated else event)
            connection.execute(text, (last.event_seq, last.time_ns, account, blob))
    insert_rows(connection, "INSERT INTO statement VALUES {}", rows)
    connection.executemany("UPDATE statement SET shelf = 0 WHERE sequence = ?", busted)
    sum_rows = ((name, key, clamped(n)) for name, own in sums.items() for key, n in own.items())
    insert_rows(connection, "REPLACE INTO statement_sums VALUES {}", sum_rows)


def _shelf(event: Event, last: Line) -> int:
    if event[0] in BOOKINGS and (last.amount or last.quantity):
        booked = wire.read(AccountBooked, event)
        return shelf_of(booked.reason, moves_shares=last.quantity != 0)
    is_fee = event[0] in FILLS and last.reason == FEE
    return shelf_of(BookingReason.FEE, moves_shares=False) if is_fee else 0


def _fitting(line: Line) -> list[int | str]:
    return [value if isinstance(value, str) else clamped(value) for value in line]
