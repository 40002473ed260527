"""A mark that is far from the market on a running exchange: warning, metric, list and remedy."""

from __future__ import annotations

import asyncio

import pytest
from support.web_lab import web_lab

from replicated_exchange.exchange.http_client import get_text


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
