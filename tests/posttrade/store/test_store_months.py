"""A store in PostgreSQL with default settings, whose old days are joined into months."""

import asyncio
import os
import re
import time
from contextlib import closing, contextmanager
from copy import copy
from datetime import UTC, date, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest
from store_lab import DAY_NS
from support.markdown import ROOT
from support.stored_log import StoredLog

from replicated_exchange.harness.local import wait_for
from replicated_exchange.posttrade import retention, store_copy, store_upkeep
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.ledger.writer import LedgerWriter
from replicated_exchange.posttrade.reports.selection import Selection
from replicated_exchange.posttrade.store import lost_rows, months, schema, upkeep
from replicated_exchange.posttrade.store.connect import connect, read_store
from replicated_exchange.posttrade.store.database import TOO_MANY_DAYS, Location, TooManyDays
from replicated_exchange.posttrade.store.writer import StoreWriter
from replicated_exchange.posttrade.store_aside import set_store_aside

DAILY = [table for table in schema.TABLES if table.is_daily]
DAYS = [date(2030, 1, 2), date(2030, 1, 3), date(2030, 12, 31), date(2031, 1, 2)]


@pytest.fixture
def new_database(postgres_server):
    return lambda: Location(Path(), postgres_server.url(postgres_server.new_database()))


def played(location, days):
    """One order stays open from the first day on, and each day has a trade."""
    log = StoredLog(location, "accounts: ACC1 cash 10000000.00")
    for day in days:
        log.more(f"at {day} 10:00", "trading all TRADING")
        if day == days[0]:
            log.more("CLIENT1 buy 7 AAPL at 95.00 as G1 gtc")
        log.more("CLIENT1 buy 1 AAPL at 100.00 as first", "CLIENT2 sell 1 AAPL at 100.00 as B")
        log.more("end of day")
    return log


def store_day_by_day(log, days=0):
    """Each day gets its own partitions, as in a running exchange, and in release 0.3 for ever. With
    `days`, only that many do, and the earlier ones are one write."""
    by_day = {batch.time_ns // DAY_NS: index + 1 for index, batch in enumerate(log.batches)}
    ends = [*by_day.values()][-days:]
    with closing(StoreWriter(log.location, UTC)) as writer:
        writer.open()
        for start, end in zip([0, *ends], ends, strict=False):
            writer.write(log.batches[start:end])
    log._stored = log.end
    return log


@contextmanager
def writing(location):
    with closing(connect(location, writes=True)) as database:
        database.begin()
        yield database
        database.commit()


def join(location):
    with closing(connect(location, writes=True)) as database:
        for _ in months.joining(database):
            time.sleep(0.001)


def rows_in(location):
    with read_store(location) as store:
        return [
            sorted(row for name in store.in_parts(t) for row in store.rows(f"SELECT * FROM {name}"))
            for t in DAILY
        ]


def periods(location, table=schema.TRADES):
    with read_store(location) as store:
        return [int(name.rpartition("_")[2]) for name in store.partitions(table)]


def test_old_months_are_joined_and_their_rows_still_change(new_database, in_sqlite):
    logs = [store_day_by_day(played(each, DAYS)) for each in (new_database(), in_sqlite())]
    join(logs[0].location)
    assert periods(logs[0].location) == [203001, 20301231, 20310102]
    for log in logs:
        log.more("trading all TRADING", "CLIENT2 sell 2 AAPL at 95.00 as S").store()
        list(retention.removal(log.location, 20300103))
    assert rows_in(logs[0].location) == rows_in(logs[1].location)
    for log in logs:
        list(retention.removal(log.location, 20310102))
    assert rows_in(logs[0].location) == rows_in(logs[1].location)
    assert 203001 not in periods(logs[0].location)


def test_a_write_of_many_days_makes_months_at_once(new_database):
    assert periods(played(new_database(), DAYS).store().location) == [203001, 20301231, 20310102]


def test_a_joining_waits_for_earlier_readers_and_takes_later_changes(new_database, in_sqlite):
    log, plain = (store_day_by_day(played(each, DAYS)) for each in (new_database(), in_sqlite()))
    for is_interrupted in (True, False):
        with closing(connect(log.location, writes=True)) as database:
            with read_store(log.location) as reader:
                steps = months.joining(database)
                next(steps), next(steps)
                assert reader.one("SELECT count(*) FROM orders WHERE day < 20301200") == (5,)
            if not is_interrupted:
                for each in (log, plain):
                    each.more("CLIENT1 cancel G1 by C1: buy AAPL").store()
                list(steps)
        assert rows_in(log.location) == rows_in(plain.location)
    assert periods(log.location, schema.ORDERS)[0] == 203001


def test_a_rebuild_during_a_joining_brings_no_rows_back(new_database):
    location = store_day_by_day(played(new_database(), DAYS)).location
    with closing(connect(location, writes=True)) as database:
        with read_store(location):
            next(steps := months.joining(database))
        set_store_aside(location, "UTC")
        with pytest.raises(Unavailable, match="another program has changed"):
            list(steps)
    join(location)
    with read_store(location) as store:
        assert not store.has_table("joining_month")
    assert not any(rows_in(location))


def test_the_view_of_a_user_keeps_its_day_and_the_server_explains_a_refusal(new_database):
    location = store_day_by_day(played(new_database(), DAYS)).location
    with writing(location) as database:
        database.execute("CREATE VIEW mine AS SELECT * FROM trades_20300102")
    join(location)
    assert (periods(location)[0], periods(location, schema.ORDERS)[0]) == (20300102, 203001)
    said = "detail: view mine depends on table trades_20300102; hint: Use DROP"
    with pytest.raises(Unavailable, match=said):
        set_store_aside(location, "UTC")
    with (
        pytest.raises(Unavailable, match="duplicate key") as refused,
        writing(location) as database,
    ):
        database.execute("INSERT INTO codes SELECT * FROM codes")
    assert "detail" not in str(refused.value)


async def test_the_caretaker_joins_for_a_writer_that_lacks_locks(new_database, monkeypatch):
    location = store_day_by_day(played(new_database(), DAYS)).location
    monkeypatch.setattr(store_upkeep, "_POLL_S", 0.01)
    writer = SimpleNamespace(is_following=False, outage=TooManyDays(TOO_MANY_DAYS))
    part = store_upkeep.Caretaker(location, writer, None, 0, int, int)
    task = asyncio.create_task(part.run())

    async def is_joined():
        return periods(location)[0] == 203001

    try:
        await wait_for(is_joined, "January is joined", 30)
    finally:
        task.cancel()
        await asyncio.wait([task])
        await part.close()


@contextmanager
def timed(what):
    """`-s` shows the times."""
    started_s = time.monotonic()
    yield
    print(f"{what}: {time.monotonic() - started_s:.2f} s")


@pytest.mark.long
def test_seven_years(new_database, in_sqlite, tmp_path):
    """The last two have daily partitions. For all, which takes minutes: STORE_DAILY_DAYS=1825."""
    daily = int(os.environ.get("STORE_DAILY_DAYS", "504"))
    every_day = (date(2030, 1, 2) + timedelta(number) for number in range(7 * 365))
    days = [day for day in every_day if day.weekday() < 5]
    log = played(new_database(), days)
    plain, again = copy(log), copy(log)
    plain.location, again.batches = in_sqlite(), [*log.batches]
    with timed(f"write {len(days)} days"):
        store_day_by_day(log, daily)
    location, kept = log.location, plain.store().end

    def find(log):
        values = {"sessions": None, "most": 9, "most_steps": 9}
        return log.answer("found_orders", order_ids=[1, 2000], name="first", **values)[1:]

    if daily >= 504:
        said = f"hint: .*max_locks_per_transaction.*{TOO_MANY_DAYS}"
        with pytest.raises(Unavailable, match=said), writing(location) as database:
            upkeep.empty(database, "UTC")
    with timed("back up the days"):
        store_copy.save(location, tmp_path / "days.db")
    with timed("count the trades of the days"), read_store(location) as store:
        assert lost_rows.trades_and_busts(store, 0) == f"{len(days):,} trades, 0 busts"
    with timed("join"):
        join(location)
    assert len(periods(location)) <= 82 + 46
    before = rows_in(location)
    assert before == rows_in(plain.location) == rows_in(Location(tmp_path / "days.db"))

    with timed("find three orders"):
        found = find(log)
    assert len(found) == 3
    assert found == find(plain)
    for question in ("orders", "trades", "executions"):
        with timed(f"report all {question}"):
            rows = log.answer(question, selection=Selection())[1:]
        assert rows == plain.answer(question, selection=Selection())[1:]
    examples = re.findall(r"```sql\n(.*?);", (ROOT / "docs/records/store.md").read_text(), re.S)
    with timed("the examples of the manual"), read_store(location) as store:
        assert any([list(store.rows(example)) for example in examples])  # noqa: C419

    trades = "CLIENT2 sell 2 AAPL at 95.00 as S", f"bust {len(days) + 1}"
    with timed("trade with the oldest order, and bust"):
        log.more("trading all TRADING", *trades).store()
    assert sum(row[-1] for row in rows_in(location)[-1]) == 1
    with timed("cut back"), writing(location) as database:
        upkeep.cut_back(database, database.state(), kept)
    assert rows_in(location) == before
    with timed("back up"):
        store_copy.save(location, tmp_path / "months.db")
    with timed("set aside for a rebuild"):
        set_store_aside(location, "UTC")
    with timed("write all days at once"):
        again.store()
    with timed("write the ledger"), closing(LedgerWriter(location, UTC)) as writer:
        writer.open()
        writer.write(again.batches)
    assert rows_in(location) == before
    with timed("restore"):
        store_copy.load(tmp_path / "months.db", location)
    assert rows_in(location) == before
    with timed("remove six years"):
        list(retention.removal(location, int(f"{days[-260]:%Y%m%d}")))
    list(retention.removal(plain.location, int(f"{days[-260]:%Y%m%d}")))
    assert rows_in(location) == rows_in(plain.location) != before
