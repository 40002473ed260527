"""One operations page shows and commands all partitions, with the roles of its certificate."""

from __future__ import annotations

import asyncio

import pytest
from support.operations_lab import operations_lab

from replicated_exchange.gateway.operations.partitions import searches
from replicated_exchange.gateway.operations.partitions.overview import joined_history
from replicated_exchange.harness.local import WITH_POST_TRADE

pytestmark = pytest.mark.embedded
CHANGES = WITH_POST_TRADE | {"surveillance.enabled": "true"}


async def get(lab, path, user="olga"):
    reply = await lab.ask(user, "GET", path)
    assert reply.status == 200, reply.body
    return reply.body


async def post(lab, path, user="olga", **body):
    reply = await lab.ask(user, "POST", path, {"reason": "a test", **body})
    assert reply.status == 200, reply.body
    return reply.body


async def pages(lab, path, key, cursor, user="olga"):
    found = [await get(lab, path, user)]
    while following := found[-1]["next"]:
        found.append(await get(lab, f"{path}?{cursor}={following}", user))
    assert max(len(page[key]) for page in found) == searches.ROWS
    return [row for page in found for row in page[key]]


async def trade(lab, symbols):
    """ACC1 buys 1, 2, 3 ... shares from ACC2, and each of its orders keeps one more open."""
    buyer, seller = [await lab.web.add_user(each.lower(), each) for each in ("ACC1", "ACC2")]
    for quantity, symbol in enumerate(symbols, 1):
        order = {"symbol": symbol, "price": f"99.{quantity:02}", "quantity": quantity}
        for user, more in ((buyer, {"side": "BUY", "quantity": quantity + 1}), (seller, {})):
            body = order | {"side": "SELL", "clientOrderId": f"o{quantity}"} | more
            assert (await lab.web.ask(user, "POST", "/v1/orders", body)).status < 300
    await lab.web.exchange.settle()


async def test_the_page_lists_and_commands_all_partitions(tmp_path, monkeypatch):
    monkeypatch.setattr(searches, "ROWS", 3)
    symbols = ["AAPL", "NVDA", "NVDA", "NVDA", "NVDA", "AAPL", "NVDA"]
    async with operations_lab(tmp_path, CHANGES, tls=True, partitions=2) as lab:
        await trade(lab, symbols)
        overview = await lab.overview()
        assert overview["state"] == {"level": "ok", "reasons": []}
        assert (overview["market"]["total"], len(overview["nodes"])) == (8, 6)
        assert "partition-1/relay" in [each["name"] for each in overview["processes"]]
        positions = (await get(lab, "/v1/accounts/ACC1/positions"))["positions"]
        assert [(e["symbol"], e["quantity"]) for e in positions] == [("AAPL", 7), ("NVDA", 21)]
        trades = await pages(lab, "/v1/trades", "trades", "before")
        assert [each["quantity"] for each in trades] == [7, 6, 5, 4, 3, 2, 1]
        orders = await pages(lab, "/v1/orders", "orders", "after")
        assert [each["filled"] for each in orders] == [1, 6, 2, 3, 4, 5, 7]
        stored = await pages(lab, "/v1/compliance/orders", "orders", "before", "cleo")
        assert len({each["order_id"] for each in stored}) == len(stored) == 14
        assert len((await get(lab, "/v1/orders/history?name=o7"))["orders"]) == 2
        assert (await get(lab, "/v1/nodes/2?partition=1"))["partition"]["number"] == 1
        assert (await lab.ask("olga", "GET", "/v1/nodes/2")).status == 422
        await lab.web.exchange.verb("cluster", "transfer-leader", "--partition", 1)
        of_each = [await get(lab, f"/v1/consensus?partition={number}") for number in (0, 1)]
        assert [len(each["elections"]) for each in of_each] == [1, 2]
        assert (await get(lab, "/v1/clearing?partition=1"))["due"][0]["trades"] == 5
        assert "obligations" in await get(lab, "/v1/clearing/obligations?symbol=NVDA")
        assert (await get(lab, "/v1/compliance/alerts?symbol=NVDA", "cleo"))["total"] == 0
        await post(lab, "/v1/compliance/related", "cleo", group="G", accounts=["ACC1", "ACC2"])
        await lab.web.exchange.settle()
        settings = await get(lab, "/v1/compliance/settings", "cleo")
        assert (settings["related"], settings["differing"]) == ({"G": ["ACC1", "ACC2"]}, [])

        await post(lab, "/v1/busts", match=trades[0]["match_number"])
        assert (await get(lab, "/v1/trades?symbol=NVDA"))["trades"][0]["is_busted"]
        await lab.web.verb("compliance", "approvals", "require", "2")
        proposed = await post(lab, "/v1/busts", match=trades[2]["match_number"])
        assert (proposed["change"], proposed["partition"]) == (1, 1)
        assert [e["partition"] for e in (await lab.overview())["changes"]["waiting"]] == [1]
        await post(lab, "/v1/changes/1?partition=1", "otto", isApproved=False)
        assert not (await get(lab, "/v1/changes"))["waiting"]


async def test_without_home_the_page_says_what_it_lacks_and_stops_a_firm(tmp_path):
    async with operations_lab(tmp_path, tls=True, partitions=2) as lab:
        exchange = lab.web.exchange
        firm = (await get(lab, "/v1/accounts/ACC1"))["firm"]
        for node in (1, 2, 3):
            await exchange.kill(f"node-{node}")
        await asyncio.sleep(12)
        overview = await lab.overview()
        assert (overview["state"]["level"], overview["missing_partitions"]) == ("degraded", [0])
        banner = next(each for each in overview["state"]["reasons"] if each["isUrgent"])
        assert banner["title"] == "Partition 0: no node leads"
        assert "Lists and sums on this page lack it" in banner["text"]
        for path in ("/v1/accounts/ACC1", "/v1/instruments", "/v1/orders", "/v1/trades"):
            assert (await get(lab, path))["missing_partitions"] == [0], path
        assert (await lab.ask("olga", "GET", "/v1/statuses")).status == 503

        done = await post(lab, "/v1/status", scope="firm", name=firm, status="halted")
        assert done["missing_partitions"] == [0]
        assert (await get(lab, "/v1/accounts/ACC1"))["status"] == "HALTED"
        lifting = {"scope": "firm", "name": firm, "status": "active", "reason": "too early"}
        assert (await lab.ask("olga", "POST", "/v1/status", lifting)).status == 503


def test_a_rate_is_a_sum_only_of_all_partitions():
    def history(start_s, rates):
        figure = {"measured": [int(each is not None) for each in rates], "rate": rates}
        head = {"startS": start_s, "stepS": 2, "steps": 3, "isEstimate": [False] * 3, "marks": []}
        return head | {"figures": {"orders": figure}}

    joined = joined_history([history(12, [1, 2, 4]), history(10, [8, 16, None])])
    assert joined["figures"]["orders"] == {"measured": [1, 0, 0], "rate": [17, None, None]}
