"""The web gateway answers a request about a delayed order after that order's turn."""

from __future__ import annotations

import asyncio

import pytest
from order_lab import in_lab, over_fix

from replicated_exchange.gateway.web.trading import Closed, OrderChange, OrderRequest
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import CancelReason, OrdStatus, TradingState

OFFER = OrderRequest("AAPL", 2, 2, 0, 10, 100_0000)
LIFT = OFFER._replace(side=1)


async def delayed_market(lab):
    gateway = await lab.start()
    lab.nodes.apply((CommandKind.SET_ACCESS_RULES, (("AAPL", 3, 0),)), over_fix(OFFER, "FIX2"))
    return gateway


async def under_way(work):
    """Start a request, and let gateway and nodes do all that they can."""
    task = asyncio.ensure_future(work)
    for _ in range(50):
        await asyncio.sleep(0)
    assert not task.done()
    return task


def release(lab):
    lab.now_ns += 3_000_000
    lab.nodes.apply((CommandKind.RELEASE_ORDERS, b"", False))


def test_the_answer_has_the_fill_and_a_cancel_meanwhile_is_too_late(tmp_path):
    async def run(lab):
        trading = (await delayed_market(lab)).trading
        first = await under_way(trading.enter("ACC1", LIFT, "A1"))
        copy = await under_way(trading.enter("ACC1", LIFT, "A1"))
        cancel = await under_way(trading.cancel("ACC1", 2))
        release(lab)
        for entered in await asyncio.gather(first, copy):
            assert (entered.order.key, entered.order.status) == (2, OrdStatus.FILLED)
        with pytest.raises(Closed):
            await cancel

    in_lab(tmp_path, run)


def test_the_answer_to_a_change_has_the_fill(tmp_path):
    async def run(lab):
        trading = (await delayed_market(lab)).trading
        order = (await trading.enter("ACC1", LIFT._replace(price=99_0000), None)).order
        change = await under_way(trading.change("ACC1", order.key, OrderChange(price=100_0000)))
        release(lab)
        assert (await change).status == OrdStatus.FILLED

    in_lab(tmp_path, run)


def test_a_halt_answers_the_request(tmp_path):
    async def run(lab):
        trading = (await delayed_market(lab)).trading
        entry = await under_way(trading.enter("ACC1", LIFT, None))
        lab.nodes.apply((CommandKind.SET_TRADING_STATE, "AAPL", int(TradingState.HALTED), ""))
        assert (await entry).order.reason == CancelReason.TRADING_STOPPED

    in_lab(tmp_path, run)
