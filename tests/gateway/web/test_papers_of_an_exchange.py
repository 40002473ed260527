"""Allocations, confirmations and periodic statements on a running exchange."""

from __future__ import annotations

import asyncio
import csv
import io
from contextlib import AsyncExitStack
from types import SimpleNamespace

import pytest
from support.web_lab import web_lab

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for
from replicated_exchange.oms.commands import CommandKind as Kind

pytestmark = pytest.mark.embedded


@pytest.fixture(scope="module")
def firm(tmp_path_factory, embedded_loop):
    """ann has ACC1 and fay ACC3 of the same firm. bob of ACC2 has sold 30 AAPL to ann over REST,
    and 100 to her FIX session."""

    async def start():
        folder = tmp_path_factory.mktemp("papers")
        lab = await stack.enter_async_context(web_lab(folder, WITH_POST_TRADE))
        users = {"ann": "ACC1", "bob": "ACC2", "fay": "ACC3"}
        keys = {name: await lab.add_user(name, account) for name, account in users.items()}
        await lab.act((Kind.SET_CLEARING_MEMBER, "ACC1", None, None, True))
        sale = {"symbol": "AAPL", "side": "SELL", "quantity": 130, "price": "100.00"}
        await lab.ask(keys["bob"], "POST", "/v1/orders", sale)
        order = await lab.ask(
            keys["ann"], "POST", "/v1/orders", sale | {"side": "BUY", "quantity": 30}
        )
        messages = []
        address = lab.exchange.config.fix_address("CLIENT1")
        client = FixClient(address, "CLIENT1", lambda message, _: messages.append(message))
        await client.start()
        stack.push_async_callback(client.stop)
        client.send("D", new_order_single("<b>", "AAPL", "1", 100, "100.00"))
        await wait_for(lambda: any(each.get(39) == "2" for each in messages), "a fill", 30)
        facts = {"client": client, "messages": messages, "order_id": order.body["orderId"]}
        return SimpleNamespace(lab=lab, **keys, **facts)

    stack = AsyncExitStack()
    try:
        yield embedded_loop.run(start())
    finally:
        embedded_loop.run(stack.aclose())


async def confirmations(firm, user, count, query=""):
    async def listed():
        reply = await firm.lab.ask(user, "GET", f"/v1/confirmations{query}")
        found = reply.body["confirmations"] if reply.status == 200 else []
        return len(found) == count and found

    return await wait_for(listed, f"{user.name} has {count} confirmations{query}", 60, 0.1)


async def verb(firm, *words):
    return await firm.lab.exchange.command(*words)


async def test_an_allocation_is_booked_once_and_settles(firm):
    lab = firm.lab

    async def over_fix(trade_date):
        def acks():
            return [each for each in firm.messages if each.msg_type == "P"]

        known = len(acks())
        block = [(54, 1), (55, "AAPL"), (53, 100), (6, 100), (75, trade_date)]
        shares = [(78, 2), (79, "ACC3"), (80, 60), (79, "ACC1"), (80, 40)]
        head = [(70, "F1"), (71, 0), (626, 2), (857, 1), (73, 1), (11, "<b>")]
        firm.client.send("J", [*head, *block, *shares])
        await wait_for(lambda: len(acks()) > known or rejected(), "an answer", 60)
        return len(acks()) > known and acks()[-1]

    def rejected():
        """The gateway rejects requests while the exchange has no leader."""
        found = [each for each in firm.messages if each.msg_type == "j"]
        for each in found:
            firm.messages.remove(each)
        return found

    shares = [{"account": "ACC3", "quantity": 30}]
    body = {"allocationId": "W1", "orderIds": [firm.order_id], "shares": shares}
    wrong = await lab.ask(firm.ann, "POST", "/v1/allocations", body | {"averagePrice": 100.01})
    assert (wrong.status, wrong.body["reason"]) == (422, "WRONG_PRICE")
    assert (await lab.ask(firm.bob, "POST", "/v1/allocations", body)).status == 403
    twice = (lab.ask(firm.ann, "POST", "/v1/allocations", body) for _ in range(2))
    first, second = await asyncio.gather(*twice)
    assert ({first.status, second.status}, first.body) == ({200, 201}, second.body)
    assert first.body["shares"] == [shares[0] | {"value": "3000.00"}]
    cancel = {"allocationId": "W2", "replaces": "W1", "shares": []}
    assert (await lab.ask(firm.ann, "POST", "/v1/allocations", cancel)).status == 201

    trade_date = first.body["tradeDate"].replace("-", "")
    assert (await over_fix(trade_date)).get(87) == "0"
    await lab.exchange.kill(f"node-{await lab.exchange.leader()}")
    again = await wait_for(lambda: over_fix(trade_date), "the new leader answers", 60, 0.2)
    assert again.get(87) == "0"

    records = await confirmations(firm, firm.fay, 3)
    assert [(each["name"], each["side"], each["quantity"]) for each in records] == [
        *(("F1", "BUY", 60), ("W1 reversed by W2", "SELL", 30), ("W1", "BUY", 30))
    ]
    assert {(each["kind"], each["status"]) for each in records} == {("ALLOCATION", "PENDING")}
    await lab.act((Kind.ADJUST_POSITIONS, (("ACC2", "AAPL", 130, 0),)))
    await lab.act((Kind.END_DAY,))
    await lab.act((Kind.SETTLE, 0))
    newest = (await confirmations(firm, firm.fay, 3, "?status=SETTLED"))[0]
    assert newest["settledOn"] == newest["settlementDate"] > newest["tradeDate"]
    listed = await verb(firm, "clearing", "confirmations", "ACC3", "--csv", "--limit", "1")
    (row,) = csv.DictReader(io.StringIO(listed.stdout))
    assert (row["event_seq"], row["amount"]) == (newest["confirmationId"], "-6000.00")


def month_of(firm):
    return f"{system.now(firm.lab.exchange.config.trading_day.time_zone):%Y-%m}"


async def test_a_member_and_an_operator_get_the_same_statement(firm):
    lab, month = firm.lab, month_of(firm)
    await confirmations(firm, firm.bob, 2)
    printed = await verb(firm, "accounts", "statement", "ACC2", "--month", month, "--csv")
    url = lab.url(f"/v1/statement/{month}?format=csv")
    async with lab.http.get(url, headers=firm.bob.headers) as response:
        assert f"statement-ACC2-{month}.csv" in response.headers["Content-Disposition"]
        texts = printed.stdout, await response.text()
    ours, theirs = (
        [row for row in csv.DictReader(io.StringIO(text)) if row["item"] != "event_seq"]
        for text in texts
    )
    assert ours == theirs
    assert {row["account"] for row in ours} == {"ACC2"}
    assert (
        "Unsettled"
        in (await verb(firm, "accounts", "statement", "ACC2", "--month", month, "--html")).stdout
    )
    for path, status in (
        (f"statement/{month}?account=ACC1", 422),
        ("confirmations?account=ACC1", 422),
        ("statement/2030-02-30", 422),
        ("statement/2001-01", 404),
    ):
        assert (await lab.ask(firm.bob, "GET", f"/v1/{path}")).status == status
    assert (await lab.ask(None, "GET", f"/v1/statement/{month}")).status == 401


@pytest.mark.slow
async def test_the_page_lists_confirmations_and_saves_statements(firm):
    from support.browser_lab import expect, log_in, opened, overflowing  # noqa: PLC0415 (it may skip)

    async with opened(firm.lab.url("/")) as page:
        await log_in(page, firm.ann.name, firm.ann.password)
        await page.locator("#tab-confirmations").click()
        await expect(page.locator("#list tbody tr").filter(has_text="<b>")).to_have_count(1)
        await page.get_by_label("Status").first.select_option("FAILED")
        await expect(page.locator("#list")).to_have_text("No confirmations.")
        await page.locator("#tab-statement").click()
        await page.get_by_role("button", name="Month", exact=True).click()
        await expect(page.locator(".period .dates")).to_contain_text("America/New_York")
        async with page.expect_download() as saved:
            await page.get_by_role("button", name="Save HTML").click()
        text = await asyncio.to_thread((await (await saved.value).path()).read_text)
        assert "<h1>Monthly statement of ACC1" in text
        await page.get_by_label("Month of").fill("2001-01-01")
        await page.get_by_role("button", name="Save CSV").click()
        await expect(page.locator(".notices")).to_contain_text("the statements of ACC1 start on")
        await page.set_viewport_size({"width": 390, "height": 844})
        await page.locator(".phone-tabs").get_by_role("button", name="Orders").click()
        assert await overflowing(page) == []
