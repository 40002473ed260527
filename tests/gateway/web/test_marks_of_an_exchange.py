"""A mark that is far from the market on a running exchange: warning, metric, list and remedy."""

from __future__ import annotations

import asyncio
import re

import pytest
from support.web_lab import web_lab

from replicated_exchange import Exchange
from replicated_exchange.exchange.connections.http_client import get_text


@pytest.mark.embedded
async def test_a_far_mark_is_reported_until_an_operator_sets_it(tmp_path):
    async with web_lab(tmp_path) as lab:
        exchange, ann = lab.exchange, await lab.add_user("ann", "ACC1")
        of_her_firm = await lab.add_user("carl", "ACC3")

        async def seen() -> tuple:
            await asyncio.sleep(3)
            address = exchange.config.node_addresses("node_http")[await exchange.leader()]
            (holding,) = (await lab.ask(ann, "GET", "/v1/portfolio")).body["holdings"]
            return (
                "marks of AAPL are far" in await exchange.output("status"),
                "\nexchange_node_far_marks 1\n" in await get_text(address, "/metrics", 20),
                holding["markPrice"],
            )

        for price in ("104.00", "108.00", "112.00"):
            for user, side in ((of_her_firm, "SELL"), (ann, "BUY")):
                order = {"symbol": "AAPL", "side": side, "quantity": 100, "price": price}
                assert (await lab.ask(user, "POST", "/v1/orders", order)).status == 201
        assert await seen() == (True, True, "100.00")
        listed = await exchange.output("risk", "marks")
        assert listed.split()[-6:] == ["AAPL", "112.00", *["100.00"] * 4]
        await exchange.verb("risk", "set-mark", "AAPL", "112")
        assert await seen() == (False, False, "112.00")
        assert "risk set-mark AAPL 112.00" in await exchange.output("audit", "list")


@pytest.mark.slow
@pytest.mark.parametrize("firm", ["OWN", "DEALERS"])
def test_an_offer_stands_through_a_jump_and_the_liquidation_says_what_it_lacks(firm):
    with Exchange(
        start="2027-03-01T10:00",
        instruments={"ACME": "100.00"},
        accounts={
            "ANN": {"type": "margin", "cash": 10_000, "firm": firm},
            "DEALER": {"type": "house", "cash": 1_000_000, "firm": "DEALERS"},
        },
        positions={"DEALER": {"ACME": 10_000}},
    ) as exchange:
        ann, dealer = exchange.trader("ANN"), exchange.trader("DEALER")
        exchange.run("instruments change ACME --margin-bps 5000")
        dealer.sell("ACME", 200, "100.00")
        assert ann.buy("ACME", None, "market", notional=20_000).status == "filled"
        dealer.sell("ACME", 500, "91.50")
        exchange.jump_to("10:20")
        assert ann.portfolio().equity == 8_300
        assert re.search(r"From 2027-03-01 11:01:\d\d EST", ann.portfolio().call)
        exchange.jump_to("12:00")
        lacking = "bids of at least 82.35 for ACME"
        assert lacking in str(exchange.run("status")["warnings"])
        assert ann.get("/v1/portfolio")["call"]["waitsFor"] == lacking
        dealer.buy("ACME", 500, "83.00")
        exchange.jump_to("12:10")
        assert ann.portfolio().call is None
