"""The lists of the journal against the events of the nodes, and what they cost."""

from __future__ import annotations

import asyncio
import contextlib
import sqlite3
from functools import partial
from random import Random

import pytest
from order_lab import BID, SYMBOLS, in_lab, over_fix
from support.seeds import seeds

from replicated_exchange.cluster.storage.database import DamagedDatabase
from replicated_exchange.gateway.http.errors import ApiError
from replicated_exchange.gateway.web import journal_queries as queries
from replicated_exchange.gateway.web import journal_tables as tables
from replicated_exchange.gateway.web.journal import Journal
from replicated_exchange.gateway.web.journal_queries import ALL, CLOSED, OPEN, OrderFilter, Span
from replicated_exchange.gateway.web.orders import ORDER_EVENTS
from replicated_exchange.gateway.web.trading import OrderChange
from replicated_exchange.matching.types import BUY, SELL, TimeInForce
from replicated_exchange.oms.commands import ChangeOrder, CommandKind
from replicated_exchange.oms.events import EventKind, OrdStatus
from replicated_exchange.oms.events.table import decode

DAY_NS = 86_400 * 10**9


def true_lists(nodes):
    """Versions and fills of ACC1, from all events. A version is [first event number, key, status,
    symbol, is_buy, cum_qty]; a fill is (event number, version)."""
    versions, latest, fills = [], {}, {}
    for seq, plain in enumerate(nodes.events, 1):
        event = decode(plain)
        if event.kind not in ORDER_EVENTS or event.owner not in ("web-ACC1", "FIX1"):
            continue
        key = event.order_id or -seq
        if event.kind == EventKind.ORDER_REPLACED:
            latest.pop(key)[2] = tables.SUPERSEDED
        if key not in latest:
            versions.append(latest.setdefault(key, [seq, key]))
        latest[key][2:] = event.ord_status, event.symbol, event.side == BUY, event.cum_qty
        if event.kind == EventKind.ORDER_EXECUTED:
            fills[seq] = latest[key][0], event.symbol
        elif event.kind == EventKind.EXECUTION_BUSTED:
            del fills[event.execution_seq]
    return versions, latest, fills


def as_version(order):
    status = tables.SUPERSEDED if order.replaced_by else order.status
    return [order.version, order.key, status, order.symbol, order.side == BUY, order.cum_qty]


async def all_pages(read, span, bound):
    """The rows of a list, page by page. `bound(row, is_ascending)` continues a span."""
    rows = []
    while True:
        page = await read(span)
        rows += page.rows
        if not page.has_more:
            return rows
        assert len(page.rows) == span.limit
        span = span._replace(**bound(page.rows[-1], span.is_ascending))


def by_place(field):
    return lambda row, up: {"after_seq" if up else "before_seq": getattr(row, field)}


def by_time(field):
    """As a client does that keeps only microseconds."""
    return lambda row, up: {"after_ns" if up else "until_ns": getattr(row, field) // 1_000 * 1_000}


async def check_lists(gateway, random):
    await gateway.entry.catch_up("ACC1")
    versions, latest, fills = true_lists(gateway.nodes)
    entered = {key: seq for seq, key, *_ in reversed(versions)}
    statuses = random.choice((ALL, OPEN, CLOSED, (OrdStatus.FILLED,), (OrdStatus.REJECTED,)))
    wanted = OrderFilter(
        statuses, random.sample(SYMBOLS, random.randrange(3)), random.choice((None, True, False))
    )
    span = Span(is_ascending=random.random() < 0.5, limit=random.choice((3, 10, 500)))
    step, lookup = 1 if span.is_ascending else -1, gateway.lookup

    def fits(row):
        is_of_symbol = not wanted.symbols or row[3] in wanted.symbols
        return row[2] in statuses and is_of_symbol and wanted.is_buy in (None, row[4])

    for bound in (by_place("version_seq"), by_time("version_ns")):
        found = await all_pages(partial(lookup.versions, "ACC1", wanted), span, bound)
        assert [*map(as_version, found)] == [*filter(fits, versions)][::step]
    orders = sorted(filter(fits, latest.values()), key=lambda row: entered[row[1]])
    found = await all_pages(partial(lookup.orders, "ACC1", wanted), span, by_place("entered_seq"))
    assert [*map(as_version, found)] == orders[::step]
    assert (await lookup.orders("ACC1", wanted, span)).total == len(orders)
    symbol = random.choice(("", *SYMBOLS))
    expected = [(seq, *fill) for seq, fill in fills.items() if symbol in ("", fill[1])]
    for bound in (by_place("seq"), by_time("time_ns")):
        found = await all_pages(partial(lookup.fills, "ACC1", symbol=symbol), span, bound)
        assert [(each.seq, each.version, each.symbol) for each in found] == expected[::step]
    assert (await lookup.fills("ACC1", span, symbol)).total == len(expected)
    for version in random.sample(versions, min(3, len(versions))):
        assert as_version(await lookup.version("ACC1", version[0])) == version


def any_order(random):
    return BID._replace(
        symbol=random.choice(SYMBOLS),
        side=random.choice((BUY, SELL)),
        time_in_force=random.choice((0, 0, TimeInForce.GTC, TimeInForce.IOC)),
        quantity=random.randrange(20),
        price=100_0000 + random.randrange(-3, 4) * 100,
    )


async def any_request(gateway, random):
    state, choice = gateway.nodes.machine.state, random.random()
    key = random.choice([1, *state.sessions["web-ACC1"].open_orders])
    with contextlib.suppress(ApiError):
        if choice < 0.4:
            await gateway.trading.enter("ACC1", any_order(random), None)
        elif choice < 0.6:
            change = OrderChange(random.randrange(1, 20), random.choice((None, 100_0000)))
            name = random.choice((None, f"change {random.random()}"))
            await gateway.trading.change("ACC1", key, change, name)
        elif choice < 0.7:
            await gateway.trading.cancel("ACC1", key)
        elif choice < 0.9:
            gateway.nodes.apply(over_fix(any_order(random), random.choice(("FIX1", "FIX2"))))
        else:
            bust = random.randint(0, state.match_numbers.last)
            gateway.nodes.apply((CommandKind.BUST_TRADE, bust, ""))


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds([1, 2, 3, 4], in_ci=2))
def test_every_list_has_every_row_once_at_gateways_that_ran_were_killed_or_are_new(tmp_path, seed):
    async def test(lab):
        random = Random(seed)
        steady, restless = await lab.start("steady"), await lab.start("restless")
        for step in range(20):
            requests = (any_request(random.choice((steady, restless)), random) for _ in range(15))
            reads = (each.lookup.orders("ACC1", OrderFilter(), Span()) for each in [steady] * 3)
            await asyncio.gather(*requests, *reads)
            steady.entry.on_time()
            if step % 7 == 6:
                lab.next_day()
            if step % 3 == 2:
                restless = await lab.start("restless", is_killed=random.random() < 0.5)
            await check_lists(random.choice((steady, restless)), random)
        everything = Span(limit=10_000)
        views = [
            (
                await each.lookup.versions("ACC1", OrderFilter(), everything),
                await each.lookup.fills("ACC1", everything),
            )
            for each in (steady, restless, await lab.start("new"))
        ]
        assert views[0] == views[1] == views[2]
        assert min(len(page.rows) for page in views[0]) > 20

    in_lab(tmp_path, test)


def steps_of(work, connection):
    """Instructions that SQLite runs, in hundreds."""
    steps = []
    connection.set_progress_handler(lambda: steps.append(1), 100)
    work(connection)
    connection.set_progress_handler(None, 0)
    return len(steps)


@pytest.mark.slow
def test_the_cost_of_a_query_does_not_grow_with_the_rows_that_it_leaves_out(tmp_path):
    async def test(lab):
        gateway, first_ns = await lab.start(), lab.now_ns
        rare = BID._replace(symbol="MSFT", side=SELL)
        lab.nodes.apply(over_fix(rare), over_fix(rare._replace(side=BUY, quantity=1), "FIX2"))
        few = Span(limit=5)
        asked = [
            *(
                partial(query, account="ACC1", wanted=wanted, span=span)
                for query in (queries.orders, queries.versions)
                for wanted in (
                    OrderFilter(),
                    OrderFilter(OPEN),
                    OrderFilter(is_buy=False),
                    OrderFilter(symbols=["MSFT", "NVDA"]),
                    OrderFilter(CLOSED, ["MSFT", "AAPL"]),
                )
                for span in (few, few._replace(is_ascending=True), few._replace(until_ns=first_ns))
            ),
            partial(queries.fills, account="ACC1", span=few, symbol="MSFT"),
            partial(queries.fills, account="ACC1", span=few._replace(until_ns=1), symbol=""),
            partial(queries.use_of_name, account="ACC1", name="unused"),
        ]
        costs = []
        for count in (100, 3_000):
            bids = [over_fix(session="web-ACC1") for _ in range(count)]
            lab.nodes.apply(*bids, over_fix(BID._replace(side=SELL, quantity=10 * count), "FIX2"))
            await gateway.entry.catch_up("ACC1")
            read = partial(gateway.journal.read, "ACC1")
            costs.append([await read(partial(steps_of, query)) for query in asked])
        assert all(large <= 2 * small + 2 for small, large in zip(*costs, strict=True)), costs

    in_lab(tmp_path, test)


def test_the_cost_of_a_replace_does_not_grow_with_the_history_of_its_order(tmp_path, monkeypatch):
    store, costs = tables.store, []

    def counting(connection, rows):
        costs.append(steps_of(partial(store, rows=rows), connection))

    monkeypatch.setattr(tables, "store", counting)

    async def test(lab):
        gateway, sizes = await lab.start(), []
        lab.nodes.apply(over_fix())
        for count in (1, 50, 3_000, 50):
            head = CommandKind.CHANGE_ORDER, "FIX1", 0
            changes = (
                ChangeOrder(*head, f"{len(sizes)} {n:04}", 1, 1, 11 + n, None, None, (), b"", 0)
                for n in range(count)
            )
            lab.nodes.apply(*changes)
            await gateway.entry.catch_up("ACC1")
            size = "SELECT max(length(state)) FROM orders"
            found = await gateway.journal.read("ACC1", lambda f, s=size: f.execute(s).fetchone())
            sizes.append((found[0], costs[-1]))
        (early_bytes, early_steps), (late_bytes, late_steps) = sizes[1], sizes[3]
        assert late_bytes <= early_bytes + 10
        assert late_steps <= 1.25 * early_steps

    in_lab(tmp_path, test)


def test_old_rows_leave_and_open_orders_stay_with_their_names_and_ids(tmp_path, monkeypatch):
    monkeypatch.setattr(tables, "DROPPED_TOGETHER", 3)

    async def test(lab):
        lab.nodes.machine.state.last_time_ns = 0
        now_ns, lab.now_ns = lab.now_ns, lab.now_ns - 3 * DAY_NS
        gateway = await lab.start()
        lasting = (await gateway.trading.enter("ACC1", BID._replace(quantity=99), "lasting")).order
        for number in range(5):
            key = (await gateway.trading.enter("ACC1", BID, f"old {number}")).order.key
            await gateway.trading.change("ACC1", key, OrderChange(5))
            await gateway.trading.cancel("ACC1", key)
            lab.nodes.apply(over_fix(BID._replace(side=SELL, quantity=1), "FIX2"))
        lab.now_ns = now_ns
        gateway = await lab.start(kept_days=1)
        lookup = gateway.lookup
        for _ in range(10):
            await gateway.trading.enter("ACC1", BID._replace(symbol="MSFT"), None)
            page = await lookup.orders("ACC1", OrderFilter(), Span())
        assert (page.total, len(page.rows), page.rows[-1].key) == (11, 11, lasting.key)
        assert len((await lookup.versions("ACC1", OrderFilter(), Span())).rows) == 11
        fills = await lookup.fills("ACC1", Span())
        assert (fills.rows, fills.total) == ([], 0)
        assert (await lookup.named_today("ACC1", "lasting")).cum_qty == 5
        assert (await lookup.version("ACC1", lasting.version)).key == lasting.key
        assert await lookup.named("ACC1", "old 4") is None
        resumed = partial(queries.updates, account="ACC1", after_seq=lasting.seq, limit=1)
        assert await gateway.journal.read("ACC1", resumed) > lasting.seq + 20

    in_lab(tmp_path, test)


@pytest.mark.parametrize(
    ("content", "text"), [(None, "has version 99"), (b"x" * 999, "exchange recovery set-aside")]
)
def test_a_newer_or_damaged_file_is_refused_with_a_remedy(tmp_path, content, text):
    path = tmp_path / "events.db"
    with contextlib.closing(sqlite3.connect(path)) as connection:
        connection.execute("PRAGMA user_version = 99")
    if content:
        path.write_bytes(content)
    with pytest.raises(OSError, match=text):
        Journal(path, 1)


@pytest.mark.parametrize("is_on_loop", [False, True], ids=["in a query", "for a new account"])
def test_a_row_that_cannot_be_decoded_stops_the_gateway_for_good(tmp_path, is_on_loop):
    async def enter(lab):
        await (await lab.start()).trading.enter("ACC1", BID, None)

    async def read():
        reported = []
        asyncio.get_running_loop().set_exception_handler(lambda _, found: reported.append(found))
        with contextlib.closing(Journal(path, 1)) as journal, pytest.raises(DamagedDatabase):  # noqa: PT012
            if is_on_loop:
                journal.load_open_orders()
            await journal.read("ACC1", partial(queries.order, key=1))
        assert "a row cannot be decoded" in str(reported[0]["exception"])

    in_lab(tmp_path, enter)
    with contextlib.closing(sqlite3.connect(path := tmp_path / "one")) as connection:
        assert tables.check_journal(connection) > 0
        connection.execute("UPDATE orders SET state = substr(state, 1, 20)")
        connection.commit()
        with pytest.raises(sqlite3.DatabaseError, match="row 1 of orders"):
            tables.check_journal(connection)
    asyncio.run(read())
    with pytest.raises(DamagedDatabase, match="exchange restore BACKUP --process"):
        Journal(path, 1)
