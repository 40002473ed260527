"""A call and a liquidation on a running exchange: the verbs, FIX, REST, the stream, the operations
interface and the metrics, across a failover."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.web_lab import web_lab

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.exchange.connections.http_client import get_text
from replicated_exchange.harness.local import wait_for


@pytest.mark.quick
@pytest.mark.embedded
async def test_every_interface_reports_a_call_and_the_liquidation(tmp_path: Path) -> None:
    async with web_lab(tmp_path) as lab:
        exchange, reports = lab.exchange, []
        rules = await lab.verb("risk", "margin")
        assert (rules["initial_bps"], rules["min_equity"], rules["liquidate"]) == (
            5_000,
            2_000_0000,
            True,
        )
        ann = await lab.add_user("ann", "ACC1")
        address = exchange.config.fix_address("CLIENT1")
        owner = FixClient(address, "CLIENT1", lambda message, _: reports.append(message))
        maker = FixClient(exchange.config.fix_address("CLIENT2"), "CLIENT2", lambda *_: None)
        await owner.start()
        await maker.start()
        stream = await lab.follow_orders(ann)

        async def get(path):
            async def answer():
                reply = await lab.ask(ann, "GET", path)
                return reply.body if reply.status == 200 else None

            return await wait_for(answer, f"{path} is answered", 30)

        async def news(part):
            def found():
                return next((each for each in reports if part in each.get(148, "")), None)

            return await wait_for(found, f"News has {part!r}", 30)

        cash = (await lab.verb("accounts", "show", "ACC1"))["cash"] // 10_000
        await lab.verb("accounts", "withdraw", "ACC1", str(cash - 10_000))
        await lab.verb("accounts", "type", "ACC1", "margin")
        assert (await get("/v1/portfolio"))["buyingPower"] == "20000.00"
        maker.send("D", new_order_single("S", "AAPL", "2", 200, "100.00", time_in_force="1"))
        maker.send("D", new_order_single("B", "AAPL", "1", 200, "99.99", time_in_force="1"))
        owner.send("D", new_order_single("A", "AAPL", "1", 200, "100.00", time_in_force="1"))
        await stream.next_with(event="EXECUTED", status="FILLED")
        account = await get("/v2/account")
        names = ("multiplier", "buying_power", "initial_margin", "maintenance_margin")
        assert [float(account[name]) for name in names] == [2, 0, 10_000, 5_000]

        await lab.verb(
            "instruments", "change", "AAPL", "--margin-bps", "6000", "--short-bps", "7000"
        )
        call = (await stream.next_with(type="CALL_UPDATE"))["call"]
        assert (call["reason"], call["amount"]) == ("MARGIN", "3200.00")
        assert "Deposit 3,200.00" in (await news("must meet a call")).get(58)
        asset = await get("/v2/assets/AAPL")
        assert (asset["margin_requirement_long"], asset["margin_requirement_short"]) == ("60", "70")

        await exchange.kill(f"node-{await exchange.leader()}")
        assert (await get("/v1/portfolio"))["call"] == call
        assert (await get("/v2/account"))["status"] == "LIMITED"
        (listed,) = (await lab.verb("risk", "calls"))["calls"]
        assert (listed["account"], listed["amount"]) == ("ACC1", 3_200_0000)
        leader = exchange.config.addresses.node_http[await exchange.leader() - 1]

        async def counts_the_call():  # the page may be a second old
            return "\nexchange_node_open_calls 1\n" in await get_text(leader, "/metrics", 20)

        await wait_for(counts_the_call, "the leader's metrics have the call", 10)

        # Below half of the margin the exchange sells at once. The end of the call may overtake
        # the execution, so a second stream waits for it.
        second = await lab.follow_orders(ann)
        await lab.verb("instruments", "change", "AAPL", "--margin-bps", "12500")
        sold = await stream.next_with(event="EXECUTED", side="SELL")
        assert (sold["lastQty"], sold["lastPrice"], sold["session"]) == (128, "99.99", "CLIENT1")
        assert sold["clientOrderId"] in (await news("closes a position")).get(58)
        await wait_for(
            lambda: (
                [each.get(150) for each in reports if each.get(11) == sold["clientOrderId"]]
                == ["0", "F"]
            ),
            "the owner has both reports",
            30,
        )
        assert (await second.next_with(type="CALL_UPDATE"))["call"] is None
        await second.close()
        await news("has ended")
        assert (await lab.verb("risk", "calls"))["calls"] == []
        await stream.close()
        await owner.stop()
        await maker.stop()


@pytest.mark.embedded
async def test_operators_and_the_member_see_the_rates_of_an_account(tmp_path: Path) -> None:
    async with web_lab(tmp_path) as lab:
        ann, words = await lab.add_user("ann", "ACC1"), ("accounts", "margin", "ACC1")
        cash = (await lab.verb("accounts", "show", "ACC1"))["cash"] // 10_000
        await lab.verb("accounts", "withdraw", "ACC1", str(cash - 150_000))
        await lab.verb("accounts", "type", "ACC1", "margin")
        rates = await lab.verb(*words, "--portfolio", "--short-bps", "exchange")
        assert rates["own_rates"] == ["initial_bps", "maintenance_bps", "min_equity"]
        shown = await lab.exchange.output("accounts", "show", "ACC1")
        assert ["maintenance", "bps", "1,500"] in map(str.split, shown.splitlines())
        portfolio = (await lab.ask(ann, "GET", "/v1/portfolio")).body
        assert (portfolio["buyingPower"], portfolio["marginRates"]) == (
            "1000000.00",
            {
                "initialBps": 1_500,
                "maintenanceBps": 1_500,
                "shortBps": 3_000,
                "minEquity": "100000.00",
            },
        )
        assert (await lab.verb(*words, "--reset"))["own_rates"] == []
        assert (await lab.ask(ann, "GET", "/v1/portfolio")).body["marginRates"] is None
