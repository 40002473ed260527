"""A day with kill -9 of the leader, the post-trade process, PostgreSQL and the Kafka broker. The
rows and the committed records equal the events, and a rebuilt store equals the first."""

from __future__ import annotations

import asyncio
import os
import time

from bus_lab import check_records, committed, validate
from day_lab import PARTITIONS, PATIENCE_S, a_day
from support.store_check import assert_equals_events, digests

from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.oms.events import EventKind
from replicated_exchange.posttrade.store.connect import NoStore

ORDERS = int(os.environ.get("DAY_ORDERS", "1200"))
"""`make test-records` sets 300,000."""
SHARES = 12
VALIDATED_MAX = 20_000
"""A long day's records are validated at equal distances. All are compared with their events."""
LONG_S = PATIENCE_S + ORDERS // 1_000
PARTS = ("store", "kafka")


def say(text):
    print(time.strftime("%X"), text, flush=True)


async def kill_under_load(day, kill, parts=PARTS):
    """Trade two shares of the day, and kill once these parts write the events of the first."""
    before = (await day.end()).number
    trading = asyncio.create_task(day.trade(2 * (ORDERS // SHARES), pieces=50))
    for part in parts:
        await day.until(part, lambda status: status["event_seq"] > before, "writes", LONG_S)
    await kill()
    await trading


async def waits(day, part):
    status = await day.until(part, lambda status: status["problem"], "reports its outage")
    say(f"{part} waits: {status['problem']}")


async def play(day, postgres, kafka):
    await day.caught_up(*PARTS)
    leader = f"node-{await day.exchange.leader()}"
    for name in (leader, "posttrade"):
        await kill_under_load(day, lambda name=name: day.exchange.kill(name))
        await day.exchange.restart(name)
        say(f"{name} was killed")
        await day.caught_up(*PARTS, timeout_s=LONG_S)

    # The outages overlap, and neither holds up the other part.
    await kill_under_load(day, lambda: asyncio.to_thread(kafka.kill))
    await day.caught_up("store", timeout_s=LONG_S)
    await kill_under_load(day, lambda: asyncio.to_thread(postgres.kill), ["store"])
    await day.trade(ORDERS // SHARES)
    for part in PARTS:
        await waits(day, part)
    await asyncio.to_thread(kafka.start)
    await day.caught_up("kafka", timeout_s=LONG_S)
    await asyncio.to_thread(postgres.start)
    await day.caught_up("store", timeout_s=LONG_S)

    await kill_under_load(day, lambda: day.exchange.kill("posttrade"))
    await day.exchange.restart("posttrade")
    await day.trade(ORDERS - 11 * (ORDERS // SHARES))
    await day.operate("bust", 1, 2)
    await day.operate("market", "end-day")
    await day.caught_up(*PARTS, timeout_s=LONG_S)


async def test_rows_and_records_equal_the_events_after_all_kills(
    tmp_path, postgres_server, kafka_server
):
    prefix, database = kafka_server.new_prefix(), postgres_server.new_database()
    store = {"store.postgres": postgres_server.url(database, with_password=False)}
    store["store.password_file"] = str(postgres_server.password_file)
    async with a_day(tmp_path, kafka_server, prefix, store) as day:
        await play(day, postgres_server, kafka_server)
        batches, location = await day.batches(), store_location(day.config)
        events = [(seq, batch.time_ns, event) for batch in batches for seq, event in batch.events]
        entered = (EventKind.ORDER_ACCEPTED, EventKind.ORDER_REJECTED)
        assert sum(event[0] in entered for _, _, event in events) == ORDERS
        say(
            f"{ORDERS} orders, {len(events)} events; rows: {assert_equals_events(location, events)}"
        )

        first = digests(location)
        await day.exchange.terminate("posttrade")
        await day.operate("store", "rebuild", "--yes")
        assert digests_or_nothing(location) != first
        await day.exchange.restart("posttrade")
        await day.caught_up(*PARTS, timeout_s=LONG_S)
        assert digests(location) == first
        say("the rebuilt store equals the first")

    records = committed(kafka_server.address, prefix)
    check_records(records, batches, PARTITIONS)
    validate(records[:: 1 + len(records) // VALIDATED_MAX])
    types = {record.value["type"] for record in records}
    assert types >= {"Trade", "TradeBusted", "OrderReplaced", "OrderRejected", "SystemEvent"}
    say(f"{len(records)} committed records equal the events")


def digests_or_nothing(location):
    try:
        return digests(location)
    except NoStore:
        return {}
