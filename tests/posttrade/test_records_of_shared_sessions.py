"""The records of a session with several accounts follow each order's account."""

from __future__ import annotations

from functools import partial

from bus_lab import ROOMY, seen
from store_lab import batches_of, select, write
from support.stored_log import StoredLog

from replicated_exchange.gateway.records.log_search import LogSearch
from replicated_exchange.gateway.records.rows import Members, TradeQuery
from replicated_exchange.gateway.records.store_search import StoreSearch
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.queries.standing import has_mandate
from replicated_exchange.posttrade.bus.records import Recorder
from replicated_exchange.posttrade.store.database import Location

LIST = "add account ACC3 of FIRM1", "add account ACC4 of FIRM1", "accounts of CLIENT1: ACC3"
ORDERS = (
    "CLIENT1 buy 1 NOPE at 1.00 as listed for ACC3",
    "CLIENT1 buy 1 NOPE at 1.00 as own",
    "CLIENT1 buy 1 AAPL at 100.00 as unlisted for ACC4",
    "away: CLIENT1 buy 1 AAPL at 100.00 as late for ACC4",
    "CLIENT1 buy 1 AAPL at 100.00 as A3 for ACC3",
    "CLIENT1 buy 2 AAPL at 100.00 as A1",
    "CLIENT2 sell 3 AAPL at 100.00 as B",
)
REJECTED = {"listed": "ACC3", "own": "ACC1", "unlisted": "ACC1", "late": "ACC1"}


def started(tmp_path):
    log = StoredLog(Location(tmp_path / "store.db"), "accounts: ACC1 cash 100000.00")
    log.apply((CommandKind.STATE_OPENING, True))
    return log.more("at 2030-01-02 10:00", *LIST)


def test_a_rejection_is_recorded_under_an_account_that_the_session_may_use(tmp_path):
    log = started(tmp_path)
    first = len(log._told)
    batches = batches_of([log.more(*ORDERS)._told[:first], log._told[first:]])
    location = write(Location(tmp_path / "other.db"), batches[:1], batches[1:])
    assert (
        dict(select(location, "SELECT cl_ord_id, account FROM orders WHERE order_id < 0"))
        == REJECTED
    )
    assert select(location, "SELECT session, account, is_active FROM mandates") == [
        ("CLIENT1", "ACC3", 1)
    ]

    may_use = partial(has_mandate, log.machine.state, "*")
    records = seen(batches, Recorder(ROOMY, dict, None, {"CLIENT1": "ACC1"}.get, may_use))
    rejections = (each.value for each in records if each.value["type"] == "OrderRejected")
    assert {each["cl_ord_id"]: each["account"] for each in rejections} == REJECTED


async def test_a_search_finds_the_orders_and_trades_of_one_account(tmp_path):
    log = started(tmp_path).more(*ORDERS).store()
    for search in (partial(LogSearch, log.reader), partial(StoreSearch, log.reader, log.ask)):
        for members, quantities in (
            (Members(account="ACC3"), [1]),
            (Members(account="ACC1"), [2]),
            (Members(session="CLIENT1"), [2, 1]),
            (Members(firm="FIRM1"), [2, 1]),
        ):
            trades = await search().trades(TradeQuery(members), 10)
            assert [row["quantity"] for row in trades.rows] == quantities
        for account, count in (("ACC3", 1), ("ACC1", 0)):
            for which in ({"name": "A3"}, {"order_id": 1}):
                found = await search().orders(Members(account=account), **which)
                assert len(found.rows) == count
