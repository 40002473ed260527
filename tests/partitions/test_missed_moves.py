"""A store and a ledger that have missed a move of cash, which arrives after their start."""

from __future__ import annotations

import asyncio
import shutil
import sqlite3
from contextlib import closing

import pytest
from support.embedded import embedded_exchange
from support.partitioned import BUY, UNIT, Partitioned
from trading_parts import DAY, enter

from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for
from replicated_exchange.harness.old_events import delete_events
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import BalancesStated

CASH = 1_000_000 * UNIT


def test_a_partition_states_what_has_moved_beside_the_cash():
    exchange = Partitioned({"ANN": ("cash", 10_000)})
    exchange.order("ANN", "NVDA", BUY, 10, 100)
    events = [e for n in (0, 1) for e in exchange.apply(n, (CommandKind.STATE_OPENING, False))]
    home, far = (e for e in events if type(e) is BalancesStated and e.account == "ANN")
    assert (home.moved, far.moved) == ((-far.cash,), (far.cash,))
    assert far.cash > 0


async def check_balances(exchange, file):
    statement = await exchange.verb("accounts", "statement", "ACC4", "--day", DAY)
    rows = [row for row in statement["rows"] if row["section"] == "cash"]
    assert (rows[-1]["amount"], rows[-1]["settled_amount"]) == (CASH, CASH)
    lines = (await exchange.verb("accounts", "statement", "ACC4"))["lines"]
    assert {line["cash"] for line in lines} == {CASH}
    books = (await exchange.verb("clearing", "balances", "ACC4"))["balances"]
    assert [row["amount"] for row in books] == [CASH]
    cash = (await exchange.verb("clearing", "check"))["cash"]
    assert cash["under_way"] == 0
    assert cash["from_banks"] == (1 + sum(each.cash for each in exchange.config.accounts)) * UNIT
    file.write_text(f"date,account,asset,quantity\n{DAY},ACC4,cash,1000000\n")
    assert not (await exchange.verb("clearing", "reconcile", file, "--only-listed"))["breaks"]


@pytest.mark.embedded
@pytest.mark.parametrize("is_new", [True, False], ids=["a late start", "a gap"])
async def test_the_next_close_gives_right_balances(tmp_path, is_new):
    async with embedded_exchange(tmp_path / "x", WITH_POST_TRADE, partitions=2) as exchange:
        store = store_location(exchange.config).path
        await exchange.verb("accounts", "type", "ACC4", "cash")
        await exchange.settle()
        await exchange.terminate("posttrade")
        await exchange.kill("partition-1/relay")
        await enter(exchange, 4, 1, 1, "NVDA", 100 * UNIT, "W", settles=False)
        await wait_for(lambda: exchange.leader_now().state.partitions.moved("ACC4"), "a move", 5)
        await delete_events(exchange)
        if is_new:
            shutil.rmtree(store.parent)
        exchange.spawn("posttrade")
        await asyncio.sleep(3)
        if not is_new:
            await exchange.verb("recovery", "skip-gap", "--yes", "--partition", 0)
        await exchange.verb("accounts", "deposit", "ACC1", "1")  # the store continues here
        await asyncio.sleep(3)
        await exchange.restart("partition-1/relay")
        await exchange.catch_up()
        for step in "end-day", "open", "end-day":
            await exchange.verb("market", step)
            await exchange.settle()
        if not is_new:
            await exchange.verb("clearing", "accept-gap", "--yes", "--partition", 0)
        await check_balances(exchange, tmp_path / "bank.csv")
        with closing(sqlite3.connect(store)) as db, db:  # as if the first close was under rules 6
            first = "SELECT min(event_seq) FROM closes"
            assert db.execute(f"DELETE FROM moved_cash WHERE event_seq < ({first})").rowcount
        await check_balances(exchange, tmp_path / "bank.csv")
