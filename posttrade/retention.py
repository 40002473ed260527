"""Removes old days from the store and the ledger, in small transactions. See
docs/records/store.md.

The first transaction moves the store's first event, so that readers no longer count on those days.
The others delete what lies before it. A later removal therefore finishes an interrupted one, and
takes the trades that have settled meanwhile.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager
from typing import Final, NamedTuple

from replicated_exchange.oms.events import BookingReason
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.posttrade.clearing.ledger import Code
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.ledger import reading, saving
from replicated_exchange.posttrade.ledger import schema as ledger
from replicated_exchange.posttrade.reports.entries import NEVER_SEQ, Entries
from replicated_exchange.posttrade.reports.selection import Store
from replicated_exchange.posttrade.reports.unsettled import Unsettled, unsettled
from replicated_exchange.posttrade.store import schema as tables
from replicated_exchange.posttrade.store.connect import connect, read_store
from replicated_exchange.posttrade.store.database import Database, Location
from replicated_exchange.posttrade.store.schema import Table
from replicated_exchange.posttrade.store.upkeep import save_state

ROWS_PER_STEP: Final = 10_000
PAUSE_S: Final = 0.1
"""The least between two steps. A writer of SQLite looks for its lock this often."""
_UNSETTLED: Final = Table(
    "unsettled", Unsettled._fields[:4], Unsettled._fields[:3], indexes=(), is_daily=False
)
_OF_OPEN_SHARES: Final = f"{Code.NETTING:d}, {Code.DELIVERY:d}, {Code.CONVERSION:d}"


class Reach(NamedTuple):
    """The `days` that can go, and the `first_kept` one. `cause` says why the `later` days stay,
    although they are old enough."""

    days: list[int]
    first_kept: int
    later: list[int]
    cause: str


def reach(store: Store, before: int, archived_seq: int = NEVER_SEQ) -> Reach:
    """How far the days before this one can be removed. The store's last day always stays."""
    sql = "SELECT day, event_seq FROM days WHERE event_seq >= ? ORDER BY day"
    starts: dict[int, int] = dict(store.rows(sql, (store.state.first_event_seq,)))
    limits = [(before, "")]
    cursor = reading.saved_cursor(store.database)
    if cursor is None or cursor.event_seq < store.state.event_seq:
        day = store.day_of(cursor.time_ns) if cursor else 0
        limits.append((day, "the ledger has not read all their trades: see `exchange status`"))
    if archived_seq < store.state.event_seq:
        day = max((day for day, seq in starts.items() if seq <= archived_seq + 1), default=0)
        limits.append((day, "the archive lacks some of their events: see `exchange status`"))
    limit, cause = min(limits)
    old = [day for day in list(starts)[:-1] if day < before]
    days = [day for day in old if day < limit]
    return Reach(days, list(starts)[len(days)] if starts else 0, old[len(days) :], cause)


def unarchived(store: Store, first_archived: int) -> str:
    """A sentence about the store's days from before the archive's first event; "" without any."""
    if first_archived <= store.state.first_event_seq:
        return ""
    day = store.number("SELECT max(day) FROM days WHERE event_seq < ?", first_archived)
    return (
        f"the archive starts with event {first_archived}, so it lacks the store's days up to "
        f"{date_text(day)}"
    )


class _Plan(NamedTuple):
    """The first day that stays, with its first event and time. The trades from `needed_seq` on
    stay too, because its statements need them."""

    day: int
    event_seq: int
    time_ns: int
    needed_seq: int
    unsettled: list[Unsettled]


def removal(location: Location, first_kept: int) -> Generator[None]:
    """Remove the days before one that the store has, and give their space back. It pauses between
    transactions, so that the writers get their turn. Raises Unavailable."""
    with read_store(location) as reader:
        store = Store(reader)
        first = store.one("SELECT event_seq, time_ns FROM days WHERE day = ?", (first_kept,))
        if first is None:
            raise Unavailable(f"{location} no longer has day {first_kept}: try again")
        needed_seq, kept = _first_needed(store, first[0]), unsettled(store, first_kept)
        plan = _Plan(first_kept, first[0], first[1], needed_seq, kept)
        sweeps, (last_seq, stays) = list(_sweeps(store, plan)), _ledger_sweep(store, plan)
    with closing(connect(location, writes=True)) as database:
        _start(database, plan)
        for sweep in sweeps:
            yield from _sweep(database, plan, sweep)
        if last_seq:
            yield from _prune_ledger(database, plan, last_seq, stays)
        yield from database.give_space_back(first_kept)


def _start(database: Database, plan: _Plan) -> None:
    database.begin()
    state = database.state()
    if state is not None and state.first_event_seq < plan.event_seq <= state.event_seq:
        moved = state._replace(first_event_seq=plan.event_seq, first_time_ns=plan.time_ns)
        save_state(database, moved)
    database.commit()


@contextmanager
def _with_unsettled(database: Database, plan: _Plan, condition: str) -> Iterator[None]:
    """A transaction with the temporary table `unsettled`, if its condition needs that. Behind a
    pooler, the next transaction may have another session."""
    _begin(database, plan)
    if is_needed := _UNSETTLED.name in condition:
        for statement in tables.create_table(_UNSETTLED, database.dialect):
            database.execute(statement.replace("CREATE TABLE", "CREATE TEMP TABLE"))
        database.insert(_UNSETTLED, [each[:4] for each in plan.unsettled])
    yield
    if is_needed:
        database.execute(f"DROP TABLE {_UNSETTLED.name}")
    database.commit()


def _begin(database: Database, plan: _Plan) -> None:
    database.begin()
    if (state := database.state()) is None or state.first_event_seq < plan.event_seq:
        raise Unavailable(f"{database.location} was rebuilt or restored meanwhile: try again")


# --- the store ---


def _known_balances(store: Store, before_seq: int) -> int:
    """The event from which on trades are needed to know each account's balances at `before_seq`:
    the start of the last statement of balances, or else the first account's opening."""
    stated = (
        "SELECT min(seq) FROM (SELECT max(event_seq) AS seq FROM balances "
        "WHERE event_seq > ? AND event_seq < ? GROUP BY account) AS latest"
    )
    opened = "SELECT min(event_seq) FROM bookings WHERE reason = ? AND event_seq < ?"
    return (
        store.number(stated, _second_last_close(store, before_seq), before_seq)
        or store.number(opened, int(BookingReason.OPENING_CASH), before_seq)
        or before_seq
    )


def _second_last_close(store: Store, before_seq: int) -> int:
    sql = "SELECT event_seq FROM closes WHERE event_seq < ? ORDER BY 1 DESC LIMIT 1 OFFSET 1"
    return store.number(sql, before_seq)


def _first_needed(store: Store, first_seq: int) -> int:
    """The event from which on the statements of the day that starts with `first_seq` need the
    trades. It is earlier if a trading day continues over midnight."""
    following = "SELECT event_seq FROM executions WHERE event_seq >= ? ORDER BY 1 LIMIT 1"
    trade = store.number(following, _known_balances(store, first_seq)) or NEVER_SEQ
    allocated = "SELECT min(event_seq) FROM bookings WHERE reason = ? AND event_seq >= ?"
    allocation = store.number(allocated, int(BookingReason.ALLOCATION), first_seq)
    if 0 < allocation < trade:  # it settles with an earlier day
        last = store.number("SELECT max(event_seq) FROM executions WHERE event_seq < ?", allocation)
        trade = store.number(following, _known_balances(store, last)) or NEVER_SEQ
    return min(trade, first_seq)


class _Sweep(NamedTuple):
    """The rows of a table go if their key is in a range, and they meet the condition."""

    table: Table
    keys: range
    condition: str


def _is_unsettled(table: str, accounts: str, last_seq: str = "event_seq") -> str:
    return (
        f"EXISTS (SELECT 1 FROM unsettled AS u WHERE u.symbol = {table}.symbol "
        f"AND u.account IN ('', {accounts}) "
        f"AND u.event_seq <= {table}.{last_seq} AND {table}.event_seq < u.end_seq)"
    )


def _sweeps(store: Store, plan: _Plan) -> Iterator[_Sweep]:
    """An order stays with all its events while it is open or has a trade that stays, and until the
    day of its last event goes."""
    day, first_seq, _, needed_seq, _ = plan
    is_old, of_days, of_trades = f"day < {day}", range(first_seq), range(needed_seq)

    def has_none(table: str, alias: str, link: str) -> str:
        rows = f"SELECT 1 FROM {table} AS {alias} WHERE {alias}.{is_old} AND {link}"
        return f"NOT EXISTS ({rows})"

    next_order = store.number("SELECT min(first_order_id) FROM order_days WHERE day >= ?", day)
    has_kept_trade = _is_unsettled("orders", "orders.account", "last_event_seq")
    yield _Sweep(
        tables.ORDERS,
        range(-first_seq, next_order or NEVER_SEQ),
        f"{is_old} AND leaves_qty = 0 AND last_event_seq < {first_seq} "
        f"AND (cum_qty = 0 OR (last_event_seq < {needed_seq} AND NOT {has_kept_trade}))",
    )
    no_order = has_none("orders", "o", "o.order_id = order_events.order_id")
    yield _Sweep(tables.ORDER_EVENTS, of_days, f"{is_old} AND {no_order}")
    yield _Sweep(tables.CANCEL_REJECTS, of_days, is_old)
    no_event = has_none("order_events", "e", "e.event_seq = order_attributes.event_seq")
    yield _Sweep(tables.ORDER_ATTRIBUTES, of_days, no_event)
    no_event = has_none("order_events", "e", "e.event_seq = request_parties.event_seq")
    yield _Sweep(tables.REQUEST_PARTIES, of_days, f"{is_old} AND {no_event}")
    no_event = has_none("order_events", "e", "e.event_seq = fix_fields.event_seq")
    yield _Sweep(tables.FIX_FIELDS, of_days, f"{is_old} AND {no_event}")
    following = "SELECT match_number FROM trades WHERE event_seq >= ? ORDER BY 1 LIMIT 1"
    yield _Sweep(
        tables.TRADES,
        range(store.number(following, needed_seq) or NEVER_SEQ),
        f"{is_old} AND event_seq < {needed_seq} "
        f"AND NOT {_is_unsettled('trades', 'trades.buy_account, trades.sell_account')}",
    )
    no_trade = has_none("trades", "t", "t.match_number = executions.match_number")
    is_settled = f"NOT {_is_unsettled('executions', 'executions.account')}"
    yield _Sweep(tables.EXECUTIONS, of_trades, f"{is_old} AND {no_trade} AND {is_settled}")
    no_fill = has_none("executions", "x", "x.event_seq = routes.event_seq")
    yield _Sweep(tables.ROUTES, of_trades, no_fill)
    yield _Sweep(tables.INDICATIONS, of_trades, is_old)


def _sweep(database: Database, plan: _Plan, sweep: _Sweep) -> Iterator[None]:
    (key,), name, start = sweep.table.key, sweep.table.name, sweep.keys.start
    among = f"FROM {name} WHERE {key} >= ? AND {key} < ?"
    while start < sweep.keys.stop:
        with _with_unsettled(database, plan, sweep.condition):
            following = f"SELECT {key} {among} ORDER BY {key} LIMIT 1 OFFSET {ROWS_PER_STEP}"
            (stop,) = database.one(following, (start, sweep.keys.stop)) or (sweep.keys.stop,)
            database.execute(f"DELETE {among} AND {sweep.condition}", (start, stop))
        start = stop
        yield


# --- the ledger ---


def _ledger_sweep(store: Store, plan: _Plan) -> tuple[int, str]:
    """The last event whose transfers go, and the condition of those that stay: the first trade of
    each trading day, and those by which the confirmations follow an account's open shares. The
    last two trading days stay whole, and the ledger can still return to a checkpoint."""
    if reading.saved_cursor(store.database) is None:
        return 0, ""
    newest = store.number(f"SELECT max(event_seq) FROM {ledger.CHECKPOINTS.name}")
    last_seq = min(_second_last_close(store, plan.needed_seq), newest)
    firsts = ", ".join(map(str, sorted({0, *Entries(store, "").first_transfers(last_seq)})))
    return last_seq, (
        f"event_seq IN ({firsts}) OR (asset <> '' AND code IN ({_OF_OPEN_SHARES}) AND account IN "
        f"(SELECT u.account FROM unsettled AS u WHERE u.event_seq <= {last_seq}))"
    )


def _prune_ledger(database: Database, plan: _Plan, last_seq: int, stays: str) -> Iterator[None]:
    _begin(database, plan)
    saving.prepare(database)
    store, saved_page = Store(database), reading.cursor(database).saved_page
    sql = f"SELECT page FROM {ledger.PAGES.name} WHERE day <= ? AND page < ? AND event_seq <= ?"
    pages = sorted(store.rows(sql, (store.last_removed_day(), saved_page, last_seq)))
    database.commit()
    for (page,) in pages:
        with _with_unsettled(database, plan, stays):
            if reading.cursor(database).event_seq < last_seq:
                raise Unavailable(f"the ledger in {database.location} was rebuilt: try again")
            saving.remove_transfers(database, page, last_seq, stays)
        yield
