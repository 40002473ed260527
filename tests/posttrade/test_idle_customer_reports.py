"""The reports of the store about customers whom the closes leave out."""

from __future__ import annotations

import asyncio
import shutil
from contextlib import closing

import pytest
from store_lab import DAY_NS, batches_of, select, write
from support.signup_lab import signup_lab
from test_idle_customers import ANN, BOB, BUY, Broker

from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.harness.old_events import delete_events
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.posttrade.ledger.writer import LedgerWriter
from replicated_exchange.posttrade.reports.questions import answer
from replicated_exchange.posttrade.reports.selection import NEVER_NS
from replicated_exchange.posttrade.store.database import Location


@pytest.fixture(scope="module")
def location(tmp_path_factory):
    """ANN holds shares. BOB gets a deposit after a close, and a third customer does nothing."""
    broker = Broker(3, twins=False, firm="RETAIL")
    broker.do(Kind.STATE_OPENING, True)
    broker.trade(ANN, BUY)
    broker.close()
    broker.do(Kind.ADJUST_CASH, BOB, 5_0000)
    broker.open()
    broker.days(2)
    assert broker.awake == [ANN]
    batches = batches_of([[tuple(each)] for each in broker.log], 3 * DAY_NS)
    found = write(Location(tmp_path_factory.mktemp("idle") / "store.db"), batches)
    with closing(LedgerWriter(found)) as writer:
        writer.open()
        writer.write(batches)
    return found


def asked(location, question, **values):
    return list(answer(location, question, values))[1:]


def test_the_equity_of_a_firm_has_the_cash_of_its_idle_customers(location):
    rows = asked(location, "risk", levels=["firm"])
    assert [row["equity"] for row in rows if row.get("name") == "RETAIL"] == [300_005_0000]


def test_an_idle_customer_has_its_statement_and_agrees_with_the_ledger(location):
    period = {"from_ns": 0, "to_ns": NEVER_NS, "before_seq": 10**9, "limit": 10}
    (page,) = asked(location, "statement_page", account=BOB, **period)
    assert [lines[0].cash for lines in page["lines"]] == [100_005_0000, 100_000_0000]
    (held,) = asked(location, "clearing_as_traded", moments={BOB: 10**9})
    assert held == {BOB: {"": 100_005_0000}}


@pytest.mark.embedded
async def test_a_store_and_a_ledger_that_start_late_learn_the_idle_customers(tmp_path):
    async with signup_lab(tmp_path) as site:
        exchange, location = site.exchange, store_location(site.exchange.config)
        name = (await site.customer("ann@example.test"))[0]["account"]
        await exchange.terminate("posttrade")
        await delete_events(exchange)
        shutil.rmtree(location.path.parent)
        await exchange.restart("posttrade")
        await asyncio.sleep(5)
        await exchange.verb("market", "end-day")
        await asyncio.sleep(5)
        assert asked(location, "clearing_as_traded", moments={name: 10**9}) == [
            {name: {"": 10_000_0000}}
        ]
        rows = select(location, "SELECT cash FROM balances WHERE account = ?", name)
        assert rows == [(10_000_0000,)], "one opening serves both"
        assert (await exchange.verb("clearing", "check"))["differences"] == []
