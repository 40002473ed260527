"""The records of two partitions, beside those of one undivided exchange with the same day."""

from __future__ import annotations

import asyncio
import csv
import io
import json
import sqlite3
from contextlib import asynccontextmanager, closing

import pytest
from support.embedded import embedded_exchange, entered, own_loop
from trading_parts import BASE, DAY, comparable, play

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for
from replicated_exchange.oms.commands import CommandKind as Kind

pytestmark = pytest.mark.embedded


@pytest.fixture(scope="module")
def embedded_loop():
    with own_loop() as loop:
        yield loop


class InStep:
    """Marks depend on the quotes that ticks see, so both exchanges get each order between the same
    two ticks."""

    def __init__(self, exchange, barrier):
        self.config, self._exchange, self._barrier = exchange.config, exchange, barrier

    async def verb(self, *words):
        await self._exchange.verb(*words)
        await self.settle()

    async def settle(self):
        await self._exchange.settle()
        await self._barrier.wait()
        await asyncio.sleep(1.1 - system.time() % 1)


@asynccontextmanager
async def two_exchanges(folder):
    async with (
        embedded_exchange(folder / "one", WITH_POST_TRADE) as one,
        embedded_exchange(folder / "two", WITH_POST_TRADE, partitions=2) as two,
    ):
        barrier = asyncio.Barrier(2)
        await asyncio.gather(*(play(InStep(each, barrier)) for each in (one, two)))
        for exchange in (one, two):
            await exchange.verb("accounts", "type", "ACC4", "cash")
        await two.kill("partition-1/relay")
        config = two.config.of_partition(1)
        order = Kind.ENTER_ORDER, "CLIENT4", 0, "", "W", "ZVZZT", 1, 2, 0, 1, 100_0000
        await admin.submit(node_addresses(config), order, tls=client_tls(config))
        await wait_for(lambda: two.leader_now().state.partitions.moved("ACC4"), "it is sent", 5)
        yield one, two


@pytest.fixture(scope="module")
def both(embedded_loop, tmp_path_factory):
    """An undivided exchange, and one with two partitions. Half of ACC4's cash is under way."""
    with entered(embedded_loop, two_exchanges(tmp_path_factory.mktemp("records"))) as found:
        yield found


@pytest.mark.parametrize(
    "line",
    [
        "report orders --account ACC2",
        "report trades",
        "report executions --symbol NVDA",
        "report volume --by account",
        "report volume --by none",
        "report fill-rate --account ACC2",
        "report quality --by account --account ACC1",
        "trades",
        "trades --symbol MSFT",
        "orders --name B4",
        "accounts statement ACC1",
        "accounts statement ACC4",
        f"accounts statement ACC1 --day {DAY}",
        f"accounts statement ACC4 --day {DAY}",
        "clearing confirmations ACC1",
        "clearing obligations",
        "clearing obligations --symbol NVDA",
        "clearing balances ACC1",
        "clearing balances ACC4",
        "clearing risk",
    ],
)
async def test_an_answer_is_that_of_an_undivided_exchange(both, line):
    one, two = [await each.verb(*line.split()) for each in both]
    assert any(isinstance(rows, list) and rows for rows in one.values())
    assert comparable(two) == comparable(one)


async def test_one_part_shows_its_moves(both):
    one, two = both
    lines = (await two.verb("accounts", "statement", "ACC4", "--partition", 0))["lines"]
    assert [(line["reason"], line["cash"]) for line in lines][-1] == ("partition_move", 5 * 10**9)
    for exchange, count in ((one, 0), (two, 1)):
        with closing(sqlite3.connect(store_location(exchange.config).path)) as db:
            assert (
                len(db.execute("SELECT 1 FROM codes WHERE name = 'partition_move'").fetchall())
                == count
            )
            assert (
                len(db.execute("SELECT 1 FROM sqlite_master WHERE sql LIKE '%transit%'").fetchall())
                == 2 * count
            )


async def test_the_cash_of_all_parts_sums_to_the_deposits(both):
    facts = await both[1].verb("clearing", "check")
    cash = facts["cash"]
    assert (facts["is_ok"], cash["under_way"]) == (True, 5 * 10**9)
    deposits = (sum(each.cash for each in both[1].config.accounts) + 2500) * 10_000
    assert cash["in_accounts"] + cash["under_way"] + cash["fees"] == cash["from_banks"] == deposits


async def test_a_bank_and_a_custodian_see_whole_accounts(both, tmp_path):
    file = tmp_path / "bank.csv"
    rows = ("ACC1,cash,1002500", "ACC4,cash,1000000", "ACC4,NVDA,3")
    file.write_text("date,account,asset,quantity\n" + "".join(f"{DAY},{row}\n" for row in rows))
    two = both[1]
    done = await two.command("clearing", "reconcile", str(file), "--only-listed", as_json=True)
    assert [(each["account"], each["asset"]) for each in done.json()["breaks"]] == [
        ("ACC4", "NVDA")
    ]


async def test_pages_and_numbers_cover_both_partitions(both, monkeypatch):
    two = both[1]
    whole = [await two.verb(verb) for verb in ("trades", "orders")]
    assert [row["symbol"] for row in whole[1]["orders"]] == ["AAPL", "TSLA", "NVDA"]
    monkeypatch.setattr("replicated_exchange.exchange.commands.records.orders_and_trades._PAGE", 1)
    assert [await two.verb(verb) for verb in ("trades", "orders")] == whole
    assert (await two.verb("orders", BASE + 1))["orders"][0]["name"] == "S0"
    assert "there is no instrument" in await two.refusal("trades", "--symbol", "NONE")
    assert "there is no account" in await two.refusal("report", "trades", "--account", "NONE")


async def test_an_export_has_the_records_of_both_in_the_order_of_time(both, tmp_path):
    found = []
    for exchange in both:
        file = tmp_path / "cat.json"
        await exchange.verb("compliance", "export", "cat", "--account", "ACC2", "--output", file)
        lines = map(json.loads, file.read_text().splitlines()[1:])
        found.append([(each["type"], each["symbol"]) for each in lines])
    assert found[0] == found[1] != []


async def test_the_audit_trail_is_in_the_order_of_time(both):
    two = both[1]
    for symbol in ("GOOG", "TSLA", "INTC"):
        await two.command("risk", "set-mark", symbol, "101")
    rows = list(
        csv.DictReader(io.StringIO(await two.output("audit", "list", "--last", 3, "--csv")))
    )
    assert [row["partition"] for row in rows] == ["0", "1", "0"]
