"""QuickFIX/J, with its stock dictionaries, requests its trades from real processes."""

from __future__ import annotations

import contextlib

import pytest
from fix_quickfix import FixVersion, QuickFixJ

from replicated_exchange.clients.fix_client import new_order_single
from replicated_exchange.harness.local import new_local_exchange

pytestmark = pytest.mark.interop

VERSIONS = {
    "CLIENT1": FixVersion("FIX.4.4", ()),
    "CLIENT2": FixVersion("FIXT.1.1", ("DefaultApplVerID=FIX.5.0SP2",)),
}


async def test_a_snapshot_and_its_updates_pass_the_stock_dictionaries(tmp_path):
    exchange = new_local_exchange(tmp_path / "exchange")
    engines = [
        QuickFixJ(version, name, exchange.config.fix_address(name), tmp_path / name)
        for name, version in VERSIONS.items()
    ]

    async def trade(name):
        for engine, side in zip(engines, "21", strict=True):
            engine.send("D", new_order_single(name, "AAPL", side, 10, "100"))
        for engine in engines:
            await engine.answer("8", _11=name, _150="F")

    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(exchange.stop)
        await exchange.start()
        for engine in engines:
            stack.push_async_callback(engine.stop)
            await engine.start()
        await trade("before")
        for engine in engines:
            engine.send("AD", [(568, "s"), (569, 0), (263, 1)])
            await engine.answer("AQ", _568="s", _750="1", _748="1")
        await exchange.kill(f"node-{await exchange.leader()}")
        await trade("after")

        for engine in engines:
            update = await engine.answer("AE", _11="after", _325="Y")
            engine.send("AR", [(571, update.get(571)), (150, "F"), (939, 0), (55, "AAPL")])
            engine.send("AD", [(568, "s"), (569, 0), (263, 2)])
            await engine.answer("AQ", _263="2", _750="1")
            fills = [e.get(17) for e in engine.heard if e.msg_type == "8" and e.get(150) == "F"]
            assert [each.get(571) for each in engine.heard if each.msg_type == "AE"] == fills
            assert not [e for e in engine.heard + engine.admin if e.msg_type in ("3", "j")]
