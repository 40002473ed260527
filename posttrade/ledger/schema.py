"""The tables of the ledger in the store's database. See docs/reference/ledger.md.

Transfers lie in *pages*, and within a page in the order of the accounts. So the writer appends to
one small part of the table, and a reader finds an account with one step for each page.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, get_type_hints

from replicated_exchange.oms.events import BookingReason
from replicated_exchange.posttrade.clearing.ledger import Balance, Code, Kind, Transfer
from replicated_exchange.posttrade.clearing.state import LAYOUTS, RECORDS
from replicated_exchange.posttrade.store.schema import Dialect, Table, create_table

VERSION: Final = 1
PAGE_TRANSFERS: Final = 1 << 14


class LedgerCursor(NamedTuple):
    """The row of clearing_position. The ledger has the events from `first_event_seq` to
    `event_seq`; the last of them may be a settlement run that `is_settling`."""

    version: int = VERSION
    shard: int = 0
    epoch: int = 0
    event_seq: int = 0
    time_ns: int = 0
    first_event_seq: int = 0
    is_settling: int = 0
    page: int = 0
    page_day: int = 0
    page_transfers: int = 0
    saved_page: int = 0
    saved_seq: int = 0
    saved_number: int = 0
    """The saved balances include the transfers before (saved_seq, saved_number). All others are in
    `saved_page` or later pages."""


class Page(NamedTuple):
    """Up to PAGE_TRANSFERS transfers of one day, from one of this event on."""

    page: int
    day: int
    event_seq: int


class Checkpoint(NamedTuple):
    """The cursor and the tables of the state after an event, in JSON. If it lacks the members,
    they follow from their FormerMember rows."""

    event_seq: int
    content: str


class FormerMember(NamedTuple):
    """The row of a member before the transaction that ends with an event. `member` is its JSON, or
    null for a new one."""

    event_seq: int
    account: str
    member: str


class Excess(NamedTuple):
    """The part of a balance beyond the 64 bits of its saved row, in decimal digits."""

    kind: int
    asset: str
    symbol: str
    serial: int
    account: str
    amount: str


@dataclass(frozen=True, eq=False)
class _Table(Table):
    texts: frozenset[str]

    @property
    def types(self) -> list[str]:
        return ["text" if name in self.texts else "bigint" for name in self.columns]


def _table(name: str, row: type[Any], key: int | str, *indexes: str, before: str = "") -> Table:
    """A table with the fields of a named tuple. `key` counts its columns, or names them."""
    columns = (*before.split(), *row._fields)
    texts = frozenset(field for field, kind in get_type_hints(row).items() if kind is str)
    keys = columns[:key] if isinstance(key, int) else tuple(key.split())
    return _Table(f"clearing_{name}", columns, keys, indexes, False, texts)


_INDEXES: Final = {"netted": ("day, symbol",), "failed": ("account",), "buy_ins": ("account",)}

POSITION: Final = _table("position", LedgerCursor, 1)
PAGES: Final = _table("pages", Page, 1, "day", "event_seq")
TRANSFERS: Final = _table("journal", Transfer, "page account event_seq number", before="page")
BALANCES: Final = _table("saved_balances", Balance, 5)
EXCESS: Final = _table("excess", Excess, 5)
REMOVED: Final = _table("removed_sums", Balance, 5)
"""The sums of the transfers that the retention has removed."""
CHECKPOINTS: Final = _table("checkpoints", Checkpoint, 1)
FORMER_MEMBERS: Final = _table("former_members", FormerMember, 2)
OF_STATE: Final = {name: _table(name, *layout) for name, layout in LAYOUTS.items()}
OF_HISTORY: Final = {
    name: _table(name, *layout, *_INDEXES.get(name, ())) for name, layout in RECORDS.items()
}
TABLES: Final = (
    *(POSITION, PAGES, TRANSFERS, BALANCES, EXCESS, REMOVED, CHECKPOINTS, FORMER_MEMBERS),
    *OF_STATE.values(),
    *OF_HISTORY.values(),
)
ADDED: Final = EXCESS, REMOVED, FORMER_MEMBERS, OF_STATE["called"], OF_STATE["debtors"]
"""The tables that the ledger of an earlier release lacks."""

KIND_NAMES: Final = {int(kind): kind.name.lower() for kind in Kind}
CODE_NAMES: Final = {int(code): code.name.lower() for code in Code if code is not Code.BOOKING} | {
    Code.BOOKING + reason: f"booking_{reason.name.lower()}" for reason in BookingReason
}
MOVE: Final = Code.BOOKING + BookingReason.PARTITION_MOVE


def halves(condition: str) -> str:
    """A query with two rows in the form of a Balance for each transfer that meets a condition."""
    return " UNION ALL ".join(
        f"SELECT {side}_kind AS kind, asset, {side}_symbol AS symbol, {side}_serial AS serial, "
        f"CASE WHEN {side}_kind < {Kind.BANK:d} THEN account ELSE '' END AS account, "
        f"{sign}amount AS amount FROM {TRANSFERS.name} WHERE {condition}"
        for side, sign in (("debit", "-"), ("credit", ""))
    )


EXACT_SUM: Final = "sum(amount / 4294967296), sum(amount - amount / 4294967296 * 4294967296)"
"""Two columns for `whole_sum`. SQLite fails if a plain sum passes 63 bits on its way."""


def whole_sum(high: int, low: int) -> int:
    return int(high) * 2**32 + int(low)


def _named(column: str, names: dict[int, str]) -> str:
    cases = " ".join(f"WHEN {code} THEN '{name}'" for code, name in names.items())
    return f"CASE {column} {cases} ELSE CAST({column} AS TEXT) END"


def _views(dialect: Dialect, is_divided: bool = False) -> dict[str, str]:
    kinds = {kind: name for kind, name in KIND_NAMES.items() if is_divided or kind != Kind.TRANSIT}
    codes = {code: name for code, name in CODE_NAMES.items() if is_divided or code != MOVE}
    book = "kind, asset, symbol, serial, account"
    saved = {name: f"(SELECT {name} FROM {POSITION.name})" for name in LedgerCursor._fields}
    unsaved = (
        f"page >= {saved['saved_page']} "
        f"AND (event_seq, number) >= ({saved['saved_seq']}, {saved['saved_number']})"
    )
    money = "amount / 1e4" if dialect is Dialect.SQLITE else "amount * 0.0001"
    decimal = f"CASE asset WHEN '' THEN {money} ELSE amount END AS amount"
    asset = "CASE asset WHEN '' THEN 'cash' ELSE asset END AS asset"
    fields = ", ".join(f"t.{name}" for name in Transfer._fields)
    return {
        "clearing_transfers": (
            f"SELECT p.day, {fields} FROM {PAGES.name} AS p CROSS JOIN {TRANSFERS.name} AS t "
            "WHERE t.page = p.page"
        ),
        "clearing_balances": (
            f"SELECT {book}, CAST(sum(amount) AS BIGINT) AS amount FROM (SELECT * FROM "
            f"{BALANCES.name} UNION ALL {halves(unsaved)}) AS parts GROUP BY {book} "
            "HAVING sum(amount) <> 0"
        ),
        "clearing_transfers_view": (
            f"SELECT day, event_seq, number, link, {_named('code', codes)} AS code, account, "
            f"{asset}, {_named('debit_kind', kinds)} AS debit, "
            f"{_named('credit_kind', kinds)} AS credit, {decimal}, reference "
            "FROM clearing_transfers"
        ),
        "clearing_balances_view": (
            f"SELECT account, {asset}, {_named('kind', kinds)} AS book, symbol, serial, "
            f"{decimal} FROM clearing_balances"
        ),
    }


def creation(dialect: Dialect) -> Iterator[str]:
    """The statements that create all tables and views."""
    for table in TABLES:
        yield from create_table(table, dialect)
    for name, query in _views(dialect).items():
        yield f"CREATE VIEW {name} AS {query}"


def renewal(dialect: Dialect, is_divided: bool = False) -> Iterator[str]:
    """The statements that teach the views of an earlier release the names of this one, and
    those of a divided exchange."""
    for name, query in _views(dialect, is_divided).items():
        if dialect is Dialect.POSTGRES:
            yield f"CREATE OR REPLACE VIEW {name} AS {query}"
        else:
            yield from (f"DROP VIEW IF EXISTS {name}", f"CREATE VIEW {name} AS {query}")


def shared_names() -> list[str]:
    """The tables and the views that get a view over all partitions."""
    tables = POSITION, *OF_STATE.values(), *OF_HISTORY.values()
    return [*(table.name for table in tables), *_views(Dialect.POSTGRES)]


def removal(dialect: Dialect) -> Iterator[str]:
    """The statements that remove them."""
    end = " CASCADE" if dialect is Dialect.POSTGRES else ""
    for name in reversed(_views(dialect)):
        yield f"DROP VIEW IF EXISTS {name}{end}"
    for table in TABLES:
        yield f"DROP TABLE IF EXISTS {table.name}{end}"
