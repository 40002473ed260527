"""Fees on a running exchange: its file, the verbs, FIX, REST and the stream, across a failover."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.web_lab import web_lab

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.harness.local import wait_for

FEES = """
[[fees]]
tier = "standard"
rates = { add = "-0.0020", remove = "0.0030" }
"""


@pytest.mark.quick
@pytest.mark.embedded
async def test_every_interface_shows_the_same_fees(tmp_path: Path) -> None:
    async with web_lab(tmp_path, more=FEES) as lab:
        exchange, reports = lab.exchange, []
        ann = await lab.add_user("ann", "ACC1")
        address = exchange.config.fix_address("CLIENT2")
        maker = FixClient(address, "CLIENT2", lambda message, _: reports.append(message))
        await maker.start()
        stream = await lab.follow_orders(ann)

        async def get(path):
            async def answer():
                reply = await lab.ask(ann, "GET", path)
                return reply.body if reply.status == 200 else None

            return await wait_for(answer, f"{path} is answered", 30)

        async def fees_of(event, exec_type, count):
            """The fee in the stream's next event of a kind, and in the maker's report."""
            update = await stream.next_with(event=event)
            await wait_for(lambda: len(commissions(exec_type)) == count, "the report arrives", 30)
            return update["fee"], commissions(exec_type)[-1]

        def commissions(exec_type):
            return [each.get(12) for each in reports if each.get(150) == exec_type]

        async def buy(quantity):
            order = {"symbol": "AAPL", "side": "BUY", "quantity": quantity, "price": "100.00"}
            assert (await lab.ask(ann, "POST", "/v1/orders", order)).status == 201

        maker.send("D", new_order_single("S", "AAPL", "2", 1_000, "100.00", time_in_force="1"))
        await wait_for(lambda: reports, "the sale rests", 30)
        await buy(100)
        assert await fees_of("EXECUTED", "F", 1) == ("0.30", "-0.20")

        gold = ("--tier", "gold", "--add", "-0.00295", "--account", "ACC2")
        assert (await lab.verb("fees", "set", *gold, "--now"))["is_changed"]
        await buy(33)
        assert await fees_of("EXECUTED", "F", 2) == ("0.099", "-0.0973")
        await lab.verb("fees", "set", "--remove", "0.0030+0.01%")
        fees = await get("/v1/fees")
        assert fees["current"]["rates"]["REMOVED"] == {
            "perShare": "0.0030",
            "percentOfValue": "0.00",
        }
        assert fees["next"]["rates"]["REMOVED"] == {"perShare": "0.0030", "percentOfValue": "0.01"}
        assert (fees["current"]["tier"], fees["paidToday"]) == ("standard", "0.399")
        trades = (await get("/v1/portfolio/history"))["trades"]
        assert [each["fee"] for each in trades] == ["0.099", "0.30"]
        activities = await get("/v2/account/activities/FEE")
        assert [each["net_amount"] for each in activities] == ["-0.099", "-0.30"]
        assert (await get("/v1/portfolio"))["dayPnL"] == "-0.399"

        await exchange.kill(f"node-{await exchange.leader()}")
        assert await get("/v1/fees") == fees
        await lab.verb("bust", trades[1]["tradeId"])
        assert await fees_of("BUSTED", "H", 1) == ("0.30", "-0.20")
        await lab.verb("fees", "set", "--from-file")
        shown = await lab.verb("fees", "show")
        assert shown["fee_account"] == {"today": 17, "total": 17}
        assert [list(each.values()) for each in shown["accounts"][:2]] == [
            ["ACC1", "standard", "standard", 990, 990, 0],
            ["ACC2", "gold", "standard", -973, -973, 0],
        ]
        assert {each["tier"] for each in shown["next_rates"]} == {"standard"}
        assert (await get("/v1/fees"))["next"] is None
        await stream.close()
        await maker.stop()
