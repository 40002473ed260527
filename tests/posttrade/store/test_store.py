"""The reporting store without processes. Most tests run on SQLite and on a real PostgreSQL."""

from __future__ import annotations

import asyncio
import json
import re
from contextlib import closing
from itertools import pairwise
from pathlib import Path
from random import Random

import pytest
from store_lab import (
    DAY_NS,
    START_NS,
    ZONE,
    applied,
    batches_of,
    events_of,
    history_of_exits,
    history_of_rules,
    random_history,
    select,
    single_events,
    state_of,
    write,
)
from support.store_check import assert_equal_stores, assert_equals_events

from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.exchange.command_line.sql_schema import reference_page
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import parse
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.sources import Source
from replicated_exchange.posttrade import retention
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.store import schema, upkeep
from replicated_exchange.posttrade.store.connect import NoStore, connect, read_store
from replicated_exchange.posttrade.store.database import Location
from replicated_exchange.posttrade.store.source import StoreSource
from replicated_exchange.posttrade.store.writer import StoreWriter

BUY, SELL, DAY, GTC = 1, 2, 0, 1
SYMBOLS = ("AAPL", "MSFT")
OPENING = (
    (
        Kind.LOAD_REFERENCE_DATA,
        tuple(
            (name, place, 100, 1, 100_0000, 5_000, 10**6) for place, name in enumerate(SYMBOLS, 1)
        ),
        (("ACC1", "FIRM1", 10**6, 10**15), ("ACC2", "FIRM2", 10**6, 10**15)),
        (("CLIENT1", "ACC1"), ("CLIENT2", "ACC2")),
    ),
    (Kind.SET_TRADING_STATE, "", 2, ""),
)


def order(name, side=BUY, quantity=100, price=100_0000, tif=DAY, symbol="AAPL"):
    return Kind.ENTER_ORDER, f"CLIENT{side}", 1, "", name, symbol, side, 2, tif, quantity, price


def story(*commands, span_ns=0, version=5):
    return batches_of(applied(enumerate((*OPENING, *commands)), version), span_ns)


@pytest.fixture(scope="module")
def whole(tmp_path_factory):
    """The random history, in one write."""
    return write(Location(tmp_path_factory.mktemp("store") / "whole.db"), random_history())


# --- the rows ---


@pytest.mark.slow
def test_the_rows_equal_the_events(whole):
    counts = assert_equals_events(whole, events_of(random_history()))
    assert all(counts.values()), counts
    assert len(select(whole, "SELECT DISTINCT kind FROM order_events")) == 11
    assert len(select(whole, "SELECT day FROM days")) == 5
    assert select(whole, "SELECT 1 FROM busts WHERE fee > 0")
    later = "SELECT 1 FROM orders o JOIN order_events e USING (order_id) WHERE e.day > o.day"
    assert select(whole, later)


@pytest.mark.slow
def test_the_rows_do_not_depend_on_writes_and_restarts(whole, new_store):
    """The writes also end between the sides of a trade, and inside a bust."""
    batches = single_events(random_history())
    kinds = [batch.events[0][1][0] for batch in batches]
    ends = {kinds.index(kind) + 1 for kind in (2, 63, 64, 81, 87, 117)}
    ends = sorted({0, *ends, *Random(1).sample(range(len(batches)), 8), len(batches)})
    location = write(new_store(), *(batches[first:end] for first, end in pairwise(ends)))
    assert_equal_stores(location, whole)


@pytest.mark.parametrize("version", [3, 4])
def test_the_events_of_earlier_rules_are_stored(in_sqlite, version):
    batches = history_of_rules(version)
    counts = assert_equals_events(write(in_sqlite(), batches), events_of(batches))
    assert counts["trades"] > 20


@pytest.mark.parametrize("version", [4, 5])
def test_a_deposit_and_a_dividend_have_one_row_under_all_rules(in_sqlite, version):
    from support.account_script import operator_command  # noqa: PLC0415

    lines = ("accounts: ACC1 cash 0.00", "deposit 500.00 to ACC1")
    dividend = Kind.CONVERT_SHARES, "AAPL", "", 0, 1, 2_500, True
    commands = (Kind.END_DAY,), *map(operator_command, lines), dividend
    location = write(in_sqlite(), story(*commands, version=version))
    deposits = "SELECT account, amount, cash FROM bookings_view WHERE reason = 'deposit'"
    assert select(location, deposits) == [("ACC1", 500, 500)]
    actions = "SELECT symbol, action, cash_per_share FROM corporate_actions_view"
    assert select(location, actions) == [("AAPL", "dividend", 0.25)]


def test_the_movements_sum_to_the_stated_balances(whole):
    since = "FROM movements m WHERE m.account = b.account AND m.event_seq < b.event_seq"
    cash = select(whole, f"SELECT cash, (SELECT coalesce(sum(amount), 0) {since}) FROM balances b")
    held = f"SELECT quantity, (SELECT sum(quantity) {since} AND symbol = b.symbol) FROM positions b"
    pairs = cash + select(whole, held)
    assert len(set(pairs)) > 20
    assert all(stated == summed for stated, summed in pairs)


def test_an_order_follows_its_replace_its_bust_and_its_cancel_over_days(new_store):
    replace = Kind.REPLACE_ORDER, "CLIENT1", 2, "b", "a", "AAPL", BUY, 2, GTC, 300, 99_0000
    batches = story(
        order("a", tif=GTC),
        replace,
        order("s", SELL, 40, 99_0000),
        order("t", SELL, 10, 99_0000),
        (Kind.BUST_TRADE, 1, "wrong\0price"),
        (Kind.CANCEL_ORDER, "CLIENT1", 3, "c", "b", "AAPL", BUY),
        span_ns=8 * DAY_NS,
    )
    location = write(new_store(), *([batch] for batch in batches), firms={"ACC1": "FIRM1"})
    columns = "day, firm, first_cl_ord_id, cl_ord_id, ord_status, reason, cum_qty, price * 100"
    assert select(location, f"SELECT {columns} FROM orders_view WHERE account = 'ACC1'") == [
        (20261226, "FIRM1", "a", "b", "canceled", "user", 10, 9900)
    ]
    trades = "SELECT day, quantity, aggressor_side, buy_account, is_busted FROM trades_view"
    assert sorted(select(location, trades)) == [
        (20261228, 40, "sell", "ACC1", 1),
        (20261229, 10, "sell", "ACC1", 0),
    ]
    assert select(location, "SELECT bust_reason FROM busts") == [("wrong\\x00price",)] * 2
    ((time,),) = select(location, "SELECT min(time) FROM orders_view")
    assert re.match(r"2026-12-26 \d\d:00:00", str(time))


@pytest.mark.parametrize("how", ["in one write", "one by one", "cut back", "from the bust on"])
def test_the_bust_of_a_forgotten_order_does_not_bring_an_old_name_back(how, new_store):
    *earlier, bust, next_bust = batches = story(
        order("a"),
        order("s", SELL, 40),
        order("t", SELL, 10),
        (Kind.REPLACE_ORDER, "CLIENT1", 2, "b", "a", "AAPL", BUY, 2, DAY, 300, 99_0000),
        (Kind.BUST_TRADE, 1, "wrong price"),
        (Kind.BUST_TRADE, 2, "wrong price"),
    )
    for events in (bust.events, next_bust.events):  # as on the next day
        for place, (seq, event) in enumerate(events):
            if event[:2] == (EventKind.EXECUTION_BUSTED, "CLIENT1"):
                events[place] = seq, (*event[:2], "a", *event[3:])
    writes = {"one by one": [earlier, [bust], [next_bust]], "from the bust on": [[bust]]}
    location = write(new_store(), *writes.get(how, [batches]), lacks_start="from" in how)
    if how == "cut back":
        with closing(connect(location, writes=True)) as database:
            database.begin()
            upkeep.cut_back(database, database.state(), bust.position.number)
            database.commit()
    names = select(location, "SELECT cl_ord_id FROM orders WHERE account = 'ACC1'")
    assert names == [("a" if "from" in how else "b",)]


@pytest.mark.slow
def test_a_cut_back_leaves_the_rows_of_the_kept_events_also_for_reduced_exits(new_store):
    batches = history_of_exits()
    location = write(new_store(), batches)
    with_reason = "SELECT event_seq FROM order_events WHERE kind = ? AND reason <> 0 ORDER BY 1"
    reductions = select(location, with_reason, int(EventKind.ORDER_REDUCED))
    assert len(reductions) >= 3
    for (event_seq,) in reversed(reductions[:3]):
        end = next(at for at, each in enumerate(batches) if each.position.number >= event_seq)
        with closing(connect(location, writes=True)) as database:
            database.begin()
            upkeep.cut_back(database, database.state(), batches[end].position.number)
            database.commit()
        assert_equals_events(location, events_of(batches[: end + 1]))


def test_a_rejected_duplicate_leaves_the_original_order_open(in_sqlite):
    location = write(in_sqlite(), story(order("a"), order("a")))
    columns = "cl_ord_id, ord_status, reason, leaves_qty"
    assert select(location, f"SELECT {columns} FROM orders_view ORDER BY event_seq") == [
        ("a", "new", None, 100),
        ("a", "rejected", "duplicate_cl_ord_id", 0),
    ]


def test_hostile_values_are_stored_as_text(new_store):
    names = ("nul\0", "half\udc80", "'); DROP TABLE orders; --", "%s ?", "é€😀", "😀" * 3_000)
    accepted = [order(name) for name in names]
    rejected = [order("r" + name, symbol=name, quantity=2**64 - 1) for name in names]
    location = write(new_store(), story(*accepted, *rejected))
    stored = ["nul\\x00", "half\\udc80", *names[2:5], "😀" * 500]
    rows = select(location, "SELECT cl_ord_id, symbol, quantity FROM orders ORDER BY event_seq")
    assert [row[0] for row in rows[:6]] == stored
    assert [row[1:] for row in rows[6:]] == [(symbol, 2**63 - 1) for symbol in stored]
    like = "SELECT count(*) FROM orders WHERE cl_ord_id = ? AND symbol LIKE 'A%'"
    assert select(location, like, names[2]) == [(1,)]


def test_an_order_has_its_source_and_its_parties(in_sqlite):
    entries = applied(enumerate((*OPENING, *map(order, "abcd"))))
    fix, web, own, plain = (events[0][:16] for events in entries[2:])
    parts = (
        [(EventKind.SESSION_OPENED, "CLIENT1", "fix-2", 0, "192.0.2.7:4711")],
        [(*fix, b"F528=A\x01448=C-1\x01452=3\x01", (95_0000,), (), "of a later release")],
        [(*web, Source("web-1", "192.0.2.8", "ann").memo())],
        [(EventKind.LIQUIDATION_ORDERED, "CLIENT1", "ACC1", "c", own[3], "AAPL", BUY, 1, 1)],
        [own, plain],
    )
    location = write(in_sqlite(), *([batch] for batch in batches_of(parts)))
    rows = select(location, "SELECT gateway, source_address, user_name, capacity FROM orders")
    assert rows == [
        ("fix-2", "192.0.2.7:4711", "", "agency"),
        ("web-1", "192.0.2.8", "ann", ""),
        ("exchange", "", "", ""),
        ("fix-2", "192.0.2.7:4711", "", ""),
    ]
    ((parties, terms),) = select(location, "SELECT parties, terms FROM orders WHERE order_id = 1")
    assert (json.loads(parties)[0]["id"], json.loads(terms)) == ("C-1", {"stop_price": 95_0000})


def test_balances_in_parts_are_one_row(in_sqlite):
    head = EventKind.BALANCES_STATED, "", 2, 20261223, "ACC1", 5
    parts = [[(*head, 1, (("AAPL", 10, 70, 8),))], [(*head, 0, (("MSFT", -2, -6, 4),))]]
    location = write(in_sqlite(), *([batch] for batch in batches_of(parts)))
    assert select(location, "SELECT event_seq, day, equity FROM balances") == [(1, 20261223, 77)]
    assert select(location, "SELECT event_seq, quantity FROM positions") == [(1, 10), (1, -2)]


def test_a_store_that_starts_late_says_so_and_learns_of_older_orders(whole, new_store):
    batches = random_history()
    rest = batches[len(batches) // 3 :]
    location = write(new_store(), rest[:5], rest[5:300], rest[300:], lacks_start=True)
    first_seq = rest[0].events[0][0]
    assert (state_of(location).first_event_seq, state_of(whole).first_event_seq) == (first_seq, 1)
    query = "SELECT order_id, cl_ord_id, cum_qty, leaves_qty, ord_status FROM orders WHERE"
    older = select(location, f"{query} is_whole = 0 ORDER BY 1")
    changed = f"{query} event_seq < ? AND last_event_seq >= ? ORDER BY 1"
    assert older == select(whole, changed, first_seq, first_seq) != []


# --- writers, restores and resets ---


def test_two_writers_do_not_double_rows(new_store):
    location, batches = new_store(), story(order("a"), order("b", SELL), order("c"))
    with closing(StoreWriter(location)) as one, closing(StoreWriter(location)) as other:
        assert (one.open(), other.open()) == (None, None)
        one.write(batches[:-1])
        with pytest.raises(Unavailable, match="stop the second post-trade process"):
            other.write(batches)
        other.close()
        assert other.open() == batches[-2].position
        other.write(batches[-1:])
        with pytest.raises(Unavailable, match="another program has moved"):
            one.check()
    assert_equals_events(location, events_of(batches))


def lose_history(location, gaps):
    """Returns the position at which the writer continues."""
    with closing(StoreWriter(location, ZONE)) as writer:
        writer.gaps = Gaps(gaps)
        writer.on_lost_history(writer.open(), "the node's sentence")
        writer.close()
        return writer.open()


@pytest.mark.slow
def test_the_events_that_a_restore_has_lost_are_undone(whole, new_store, in_sqlite):
    batches = random_history()
    location = write(new_store(), batches)
    busts = [at for at, batch in enumerate(batches) if batch.events[0][1][0] == 63]
    for end in (busts[-1], busts[len(busts) // 2], 100):
        kept = batches[end - 1].position
        assert lose_history(location, [(kept.number, 10**13)]) == kept
        assert_equal_stores(location, write(in_sqlite(), batches[:end]))
    assert_equal_stores(write(location, batches[100:]), whole)


def test_a_rescue_undoes_the_epoch_that_the_survivor_never_had(in_sqlite):
    entries = applied(enumerate((*OPENING, order("a"), order("b", SELL), order("c"))))
    common = batches_of(entries[:3])
    lost = batches_of(entries[3:], after=common[-1].position.number, epoch=2)
    location, survivor = write(in_sqlite(), common + lost), lost[0].position
    assert lose_history(location, [(survivor.number, 10**13)]) == survivor  # which nodes refuse
    assert lose_history(location, [(survivor.number, 10**13)]) == common[-1].position
    assert_equal_stores(location, write(in_sqlite(), common))


def test_a_backup_from_before_the_store_empties_it(in_sqlite):
    location = write(in_sqlite(), random_history()[200:220], lacks_start=True)
    assert lose_history(location, [(50, 10**13)]) is None
    assert select(location, "SELECT count(*) FROM orders") == [(0,)]


class Nodes:
    """Stands for an EventReader of an exchange that has these batches."""

    cluster_id = "ours"

    def __init__(self, batches):
        self._batches = single_events(batches)

    async def gaps(self):
        return Gaps()

    async def ask(self, question):
        return self._batches[-1].position, (0, 0, ())

    async def batches(self, after=None, until=None):
        first = self._batches[0].position.number
        if after is not None and after.number + 1 < first:
            raise ClientRefused(f"the oldest event is {first}", Refusal.NOT_KEPT)
        for batch in self._batches[after.number + 1 - first if after else 0 :]:
            if until is None or batch.position.number <= until.number:
                yield batch

    async def pieces(self, after):
        yield [batch async for batch in self.batches(after)]


def follow(location, nodes):
    async def read(writer):
        source = StoreSource(nodes, nodes, writer)
        return [batch async for piece in source.pieces(writer.open()) for batch in piece]

    with closing(StoreWriter(location, ZONE)) as writer:
        writer.write(asyncio.run(read(writer)))


def test_the_store_does_not_continue_with_the_events_of_a_reset_exchange(in_sqlite):
    """The new history has the same id, epoch and numbers."""
    batches = story(order("a"), order("b"))
    location = write(in_sqlite(), batches[:-1])
    later = [batch._replace(time_ns=START_NS + 1) for batch in batches]
    with pytest.raises(ClientRefused) as refused:
        follow(location, Nodes(later))
    assert refused.value.code is Refusal.OTHER_HISTORY
    with pytest.raises(Unavailable, match="never had, for example after `exchange reset`"):
        lose_history(location, [])
    with pytest.raises(Unavailable, match="never had"):  # and so does every reader
        state_of(location)
    follow(location, Nodes(batches))
    assert_equals_events(location, events_of(batches))


def test_only_an_empty_store_passes_over_deleted_events(in_sqlite):
    batches = story(order("a"), order("b"), order("c"))
    follow(new := in_sqlite(), Nodes(batches[-1:]))
    assert state_of(new).first_event_seq == batches[-1].events[0][0]
    with pytest.raises(ClientRefused, match="the oldest event is"):
        follow(write(in_sqlite(), batches[:-2]), Nodes(batches[-1:]))


def test_a_store_of_another_exchange_or_release_is_refused(new_store):
    location = new_store()
    with pytest.raises(NoStore, match="the post-trade process creates it"):
        state_of(location)
    write(location, story())
    theirs = location._replace(exchange_id="theirs")
    nodes = Nodes(story(order("a")))
    nodes.cluster_id = "theirs"
    without_id = location._replace(exchange_id="")
    for use in (
        lambda: state_of(theirs),
        lambda: write(theirs, []),
        lambda: follow(without_id, nodes),
    ):
        with pytest.raises(Unavailable, match="belongs to exchange ours, but this is exchange the"):
            use()
    with closing(connect(location, writes=True)) as database:
        database.execute("UPDATE store SET version = version + 1")
    for use in (lambda: state_of(location), lambda: write(location, [])):
        with pytest.raises(Unavailable, match="update the program"):
            use()


def test_a_later_release_migrates_the_schema(new_store, monkeypatch):
    location = write(new_store(), story(order("a")))
    later = (*schema.MIGRATIONS, lambda dialect: iter(["CREATE TABLE ledger (amount bigint)"]))
    monkeypatch.setattr(upkeep, "MIGRATIONS", later)
    for module in ("upkeep", "database", "connect"):
        monkeypatch.setattr(f"replicated_exchange.posttrade.store.{module}.VERSION", len(later))
    with pytest.raises(Unavailable, match="restart the post-trade process"):
        state_of(location)
    with closing(StoreWriter(location)) as writer:
        assert writer.open().number
    assert select(location, "SELECT count(*) FROM orders_view LEFT JOIN ledger ON 1 = 1") == [(1,)]


def test_a_store_of_version_1_gets_the_later_tables(new_store):
    batches = story(order("a"), (Kind.END_DAY,))
    location = write(new_store(), batches[:-1])
    with closing(connect(location, writes=True)) as database:
        later = ("closes", "notes", "identifiers", "order_attributes", "phases", "indications")
        for change in (
            *("DROP VIEW routes_view", "DROP VIEW movements", "DROP VIEW executions_view"),
            *(f"DROP TABLE {name}" for name in (*later, "routes", "allocations", "gaps", "zones")),
            "DROP TABLE closing_prices",
            "DROP TABLE request_parties",
            "DROP TABLE moved_cash",
            "DROP TABLE mandates",
            "DROP TABLE fix_fields",
            "DROP TABLE executions",  # it is empty, and the lowest SQLite cannot drop a column
            *(e for e in schema.MIGRATIONS[0](database.dialect) if " executions " in e),
            "UPDATE store SET version = 1",
        ):
            database.execute(change)
    write(location, batches[-1:])
    assert select(location, "SELECT count(*) FROM closes, orders") == [(1,)]
    assert select(location, "SELECT x.venue FROM executions_view AS x, routes_view") == []


def test_a_reader_sees_one_moment_and_cannot_write(new_store):
    batches = story(order("a"), order("b"), span_ns=4 * DAY_NS)
    location = write(new_store(), batches[:-1])
    with read_store(location) as store:
        assert store.one("SELECT count(*), sum(quantity) FROM orders") == (1, 100)
        write(location, batches[-1:])  # in a new day
        assert list(store.rows("SELECT cl_ord_id FROM orders")) == [("a",)]
        with pytest.raises(Unavailable, match=r"read-?only"):
            store.execute("DELETE FROM orders")


def test_a_deleted_or_damaged_file_is_noticed(in_sqlite):
    location = in_sqlite()
    with closing(StoreWriter(location)) as writer:
        writer.open()
        writer.write(story())
        location.path.unlink()
        with pytest.raises(Unavailable, match="was deleted"):
            writer.check()
        writer.close()
        assert writer.open() is None
    location.path.write_bytes(b"damaged" * 1_000)
    with pytest.raises(Unavailable, match="the file is damaged"):
        write(location, story())


def test_removed_days_leave_open_orders_whole(new_store):
    batches = story(
        order("open", price=90_0000, tif=GTC),
        order("filled later", price=95_0000, tif=GTC),
        order("bought"),
        order("sold", SELL),
        order("late", SELL, price=95_0000),
        order("last", SELL, price=90_0000),
        span_ns=8 * DAY_NS,
    )
    location = write(new_store(), batches[:-1])
    list(retention.removal(location, 20261230))
    names = "SELECT cl_ord_id, count(*) FROM order_events GROUP BY 1 ORDER BY 1"
    assert select(location, names) == [("filled later", 2), ("late", 2), ("open", 1)]
    assert select(location, "SELECT day FROM trades") == [(20261230,)]
    assert state_of(location).first_event_seq == batches[-2].events[0][0]
    write(location, batches[-1:])
    orders = "SELECT cl_ord_id, is_whole, leaves_qty FROM orders WHERE side = 1 ORDER BY order_id"
    assert select(location, orders) == [("open", 1, 0), ("filled later", 1, 0)]


# --- the manual and the configuration ---


def test_the_queries_of_the_manual_run(new_store):
    from support.account_script import operator_command  # noqa: PLC0415

    counted = (Kind.END_DAY,), operator_command("accounts: ACC1 house 50000.00"), OPENING[1]
    orders = order("first"), order("s", SELL, 40), (Kind.END_DAY,), OPENING[1]
    location = write(new_store(), story(*counted, *orders, order("b"), order("t", SELL, 5)))
    page = (Path(__file__).parents[3] / "docs/records/store.md").read_text()
    examples = re.findall(r"```sql\n(SELECT.*?);\n```\n\n((?:    .*?\n)+)", page, re.DOTALL)
    assert len(examples) >= 5
    for sql, shown in examples:
        rows = [[cell.strip() for cell in line.split("|")] for line in shown.splitlines()]
        found = [[text_of(value) for value in row] for row in select(location, sql)]
        assert found == rows, sql


def text_of(value):
    return value if isinstance(value, str) else f"{float(value):g}"


def test_the_manual_names_every_table_and_column():
    page = (Path(__file__).parents[3] / "docs/reference/sql-schema.md").read_text()
    assert page == reference_page(), "run `make reference`"
    words = set(re.findall(r"`(\w+)`", page))
    assert {name for table in schema.TABLES for name in (table.name, *table.columns)} <= words


@pytest.mark.parametrize("url", ["postgresql://me:secret@db/x", "postgres://db/x?password=secret"])
def test_a_password_in_the_url_is_refused_and_not_shown(url):
    with pytest.raises(ConfigError, match="without a password") as refused:
        parse({"store": {"postgres": url}})
    assert "secret" not in str(refused.value)
