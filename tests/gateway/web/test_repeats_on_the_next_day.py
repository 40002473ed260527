"""Copies of requests that arrive just after the change of day, and new orders with old names."""

from __future__ import annotations

import asyncio

import pytest
from order_lab import BID, in_lab, over_fix

from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web.linked_orders import Exits
from replicated_exchange.gateway.web.trading import OrderChange
from replicated_exchange.matching.types import SELL, TimeInForce
from replicated_exchange.oms.commands import WHOLE_POSITION
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.linked_orders import OrderClass
from replicated_exchange.oms.state import repeats

LIFT = BID._replace(price=100_0000)
LASTING = BID._replace(time_in_force=TimeInForce.GTC)
ORDERS = {
    "plain": lambda trading: trading.enter("ACC1", LIFT, "a1"),
    "notional": lambda trading: trading.enter(
        "ACC1", LIFT._replace(quantity=0, notional=500_0000), "a2"
    ),
    "close": lambda trading: trading.close_position("ACC1", "AAPL", 0, WHOLE_POSITION // 2, "a3"),
    "list": lambda trading: trading.enter(
        "ACC1", LIFT._replace(exits=Exits(OrderClass.BRACKET, 105_0000, 91_0000, 0)), "a4"
    ),
}


async def with_quotes(lab):
    bid = LASTING._replace(quantity=1_000, price=99_0000)
    lab.nodes.apply(
        over_fix(bid, "FIX2"), over_fix(bid._replace(side=SELL, price=100_0000), "FIX2")
    )
    return await lab.start("one"), await lab.start("two")


def count(lab, kind=EventKind.ORDER_ACCEPTED):
    return sum(event[0] == kind for event in lab.nodes.events)


@pytest.mark.parametrize("where", ["same", "other", "restarted", "killed", "new"])
def test_every_copy_gets_the_first_result(tmp_path, where, monkeypatch):
    monkeypatch.setattr(repeats, "NAMES_KEPT", 1)  # the journal has the others

    async def requests(trading):
        keys = [(await enter(trading)).order.key for enter in ORDERS.values()]
        key = (await trading.enter("ACC1", LASTING._replace(symbol="MSFT"), "b1")).order.key
        await trading.change("ACC1", key, OrderChange(9), "b2")
        await trading.change("ACC1", key, OrderChange(8), "b3")
        with pytest.raises(ApiError) as refused:
            await trading.enter("ACC1", BID._replace(price=1), "off")
        return keys, refused.value.problem, (await trading.cancel_all("ACC1", "MSFT", "c")).total

    async def test(lab):
        one, other = await with_quotes(lab)
        first, orders = await requests(one.trading), count(lab)
        lab.next_day(night_s=280)
        gateway = {"same": one, "other": other}.get(where) or await lab.start(
            "new" if where == "new" else "one", is_killed=where == "killed"
        )
        assert await requests(gateway.trading) == first
        assert count(lab) == orders

    in_lab(tmp_path, test)


@pytest.mark.parametrize(("day_s", "is_new"), [(0, False), (301, True)])
@pytest.mark.parametrize("kind", ORDERS)
def test_a_gateway_has_missed_the_order_and_two_changes_of_day(tmp_path, kind, day_s, is_new):
    async def test(lab):
        one, two = await with_quotes(lab)
        await one.trading.enter("ACC1", LIFT, None)
        two.client.is_behind = True
        first = await ORDERS[kind](one.trading)
        orders = count(lab)
        lab.now_ns += day_s * 10**9
        lab.next_day(night_s=1)
        lab.next_day(night_s=1)
        lab.nodes.machine = lab.nodes.machine.restore(list(lab.nodes.machine.snapshot_parts()))
        task = asyncio.ensure_future(ORDERS[kind](two.trading))
        await asyncio.sleep(0)
        assert two.lookup.pending("ACC1")
        two.client.resume()
        second = await task
        assert second.is_new == (second.order.key != first.order.key) == is_new
        assert (count(lab) > orders, count(lab, EventKind.ORDER_REJECTED)) == (is_new, 0)

    in_lab(tmp_path, test)


def test_old_names_enter_new_orders_at_once_and_in_their_sequence(tmp_path):
    async def test(lab):
        trading = (await lab.start()).trading
        await trading.enter("ACC1", BID, "morning")
        lab.now_ns += 301 * 10**9
        await trading.enter("ACC1", BID, "evening")
        await trading.cancel_all("ACC1", "", "cancel")
        lab.next_day(night_s=0)
        assert not (await trading.enter("ACC1", BID, "evening")).is_new
        lab.next_day(night_s=0)
        *entered, canceled = await asyncio.gather(
            trading.enter("ACC1", BID, "morning"),
            trading.enter("ACC1", BID._replace(quantity=11), "evening"),
            trading.enter("ACC1", BID, "cancel"),
            trading.cancel_all("ACC1"),
        )
        assert ([each.is_new for each in entered], canceled.total) == ([True] * 3, 3)
        with pytest.raises(ApiError) as refused:
            await trading.enter("ACC1", BID, "evening")
        assert refused.value.code == Code.NAME_USED

    in_lab(tmp_path, test)


def test_a_gateway_without_the_first_result_enters_nothing(tmp_path):
    async def test(lab):
        await (await lab.start()).trading.enter("ACC1", BID, "a1")
        lab.next_day(night_s=0)
        lab.nodes.delete_events()
        with pytest.raises(ApiError) as refused:
            await (await lab.start("new")).trading.enter("ACC1", BID, "a1")
        assert (refused.value.code, count(lab)) == (Code.OUTCOME_UNKNOWN, 1)

    in_lab(tmp_path, test)
