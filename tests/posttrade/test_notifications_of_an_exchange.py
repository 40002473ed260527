"""Notifications of a running exchange: REST, the page, a kill, the verbs and a backup."""

import contextlib
import sqlite3

import pytest
from notification_lab import MailServer, Receiver, code_in, never_answers
from standardwebhooks import Webhook
from support.web_lab import web_lab

from replicated_exchange.exchange.connections.http_client import get_text
from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for
from replicated_exchange.oms.accounts.limits import Scope
from replicated_exchange.oms.accounts.statuses import Status
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import TradingState

ROOT = "/v1/notifications"


@contextlib.asynccontextmanager
async def site(folder):
    """An exchange, a receiver of webhooks and a mail server."""
    async with Receiver().running() as receiver, MailServer().running() as mail:
        changes = WITH_POST_TRADE | {
            "web.burst": "10000",
            "notifications.webhook_hosts": f'["{receiver.url}"]',
            "notifications.webhook_networks": '["127.0.0.1"]',
            "notifications.webhook_timeout_s": "60",
            "notifications.mail_server": f'"127.0.0.1:{mail.port}"',
            "notifications.mail_security": '"none"',
            "notifications.mail_from": '"exchange@example.test"',
        }
        async with web_lab(folder, changes) as lab:
            yield lab, receiver, mail


async def ask(lab, user, method, path="", body=None, status=None):
    """The answer, once the post-trade process and market data are there."""

    async def answered():
        reply = await lab.ask(user, method, ROOT + path, body)
        return reply.status != 503 and reply

    reply = await wait_for(answered, f"{path} is answered", 60)
    assert reply.status == status if status else reply.status < 300, reply.body
    return reply.body


async def trade(lab, buyer, seller, symbol, price):
    for user, side in ((seller, "SELL"), (buyer, "BUY")):
        order = {"symbol": symbol, "side": side, "quantity": 10, "price": price}
        assert (await lab.ask(user, "POST", "/v1/orders", order)).status == 201


@pytest.mark.embedded(start="now")  # the library that checks signatures reads the real clock
async def test_a_webhook_from_its_creation_through_a_kill_to_its_erasure(tmp_path):
    async with site(tmp_path) as (lab, receiver, _):
        await webhook_story(lab, receiver, tmp_path)


async def webhook_story(lab, receiver, folder):
    ann, bob = await lab.add_user("ann", "ACC1"), await lab.add_user("bob", "ACC2")
    await trade(lab, ann, bob, "AAPL", "100.00")  # the past
    wanted = {"channel": "WEBHOOK", "address": f"{receiver.url}/ann"}
    await ask(lab, ann, "POST", "/destinations", wanted | {"address": "https://a.test/"}, 422)
    hook = await ask(lab, ann, "POST", "/destinations", wanted)
    path = f"/destinations/{hook['destinationId']}"
    await ask(lab, bob, "GET", path, status=404)
    await ask(lab, None, "GET", path, status=401)
    assert "secret" not in await ask(lab, ann, "GET", path)
    above = {"symbol": "AAPL", "direction": "ABOVE", "price": 100.5}
    await ask(lab, ann, "POST", "/alerts", above)
    await ask(lab, ann, "POST", "/alerts", above | {"symbol": "MSFT"})
    await ask(lab, ann, "POST", "/alerts", above | {"symbol": "NONE"}, 422)

    # The process dies while the receiver has a fill, but has not answered.
    receiver.answers["/ann"] = never_answers
    await trade(lab, ann, bob, "AAPL", "100.10")
    await receiver.gets("/ann")
    await lab.exchange.kill("posttrade")
    receiver.answers.clear()
    await trade(lab, ann, bob, "AAPL", "100.50")
    await lab.act((CommandKind.BUST_TRADE, 2, "a test"))
    await lab.act((CommandKind.SET_STATUS, Scope.EVERYBODY, "", "MSFT", Status.HALTED))
    await lab.act((CommandKind.SET_TRADING_STATE, "MSFT", TradingState.HALTED, "D"))
    await lab.exchange.restart("posttrade")
    (bust,) = await receiver.gets("/ann", "fill.busted")
    first, again, later = receiver.got("/ann", "fill.executed")
    assert first == again
    assert [each["data"]["price"] for each in (first, later)] == ["100.10", "100.50"]
    assert bust["data"]["fillSequence"] == first["sequence"]
    (fired,) = receiver.got("/ann", "price_alert.triggered")
    (ended,) = await receiver.gets("/ann", "price_alert.ended")
    assert (fired["data"]["tradePrice"], ended["data"]["symbol"]) == ("100.50", "MSFT")
    for _, headers, body in receiver.requests:
        Webhook(hook["secret"]).verify(body, headers)
    await ask(lab, ann, "POST", "/alerts", above | {"symbol": "MSFT"}, 422)
    await ask(lab, ann, "POST", "/alerts", above | {"price": "99"}, 422)  # it is above already

    receiver.answers["/ann"] = 500
    test = await ask(lab, ann, "POST", f"{path}/test")

    async def failures():
        return (await ask(lab, ann, "GET", "/failures"))["failures"]

    (failure,) = await wait_for(failures, "the test has failed", 30)
    assert failure["notificationId"] == test["notificationId"]
    (listed,) = (await lab.verb("notifications", "failures"))["failures"]
    assert listed == failure | {"user": "ann", "type": "test"}
    metrics = await get_text(lab.exchange.config.addresses.posttrade, "/metrics", 30)
    assert 'exchange_posttrade_given_up_total{part="notifications-sender"} 1.0' in metrics

    await lab.verb("backup", str(folder / "backup"))
    copy = folder / "backup/notifications/notifications.db"
    with contextlib.closing(sqlite3.connect(f"{copy.as_uri()}?immutable=1", uri=True)) as db:
        assert db.execute("SELECT secret FROM destinations").fetchall() == [(hook["secret"],)]

    # A new password keeps everything. A new person with the same name finds nothing.
    await lab.act((CommandKind.SET_PASSWORD, "ann", ("",)))
    assert len((await ask(lab, ann, "GET"))["destinations"]) == 1
    await lab.act((CommandKind.REVOKE_USER, "ann"))
    found = await ask(lab, await lab.add_user("ann", "ACC1"), "GET")
    assert found["destinations"] == found["alerts"] == []


@pytest.mark.embedded(start=None)
async def test_a_viewer_confirms_an_address_and_sets_an_alert_on_the_page(tmp_path):
    browser = pytest.importorskip("support.browser_lab")
    async with site(tmp_path) as (lab, _, mail):
        await page_story(lab, mail, browser)


async def page_story(lab, mail, browser):
    eve = await lab.add_user("eve", "ACC3", "viewer")
    await ask(lab, eve, "GET")
    async with browser.opened(lab.url("/")) as page:

        async def click(name):
            await page.get_by_role("button", name=name).click()

        async def enter(label, text):
            await page.get_by_role("dialog").get_by_label(label).fill(text)
            await page.keyboard.press("Enter")

        await page.set_viewport_size({"width": 390, "height": 800})
        await browser.log_in(page, eve.name, eve.password)
        await click("Notifications")
        await click("Add destination")
        await enter("Mail address", "eve@example.test")
        code = code_in((await mail.gets("Confirm")).get_content())
        await enter("Code", "1")
        await browser.expect(page.locator("dialog .problem")).to_contain_text("code is wrong")
        await enter("Code", code)
        await click("Test: eve@example.test")
        assert (await mail.gets("Test"))["To"] == "eve@example.test"
        await click("Add alert")
        await page.get_by_label("Note").fill("<b>sell</b>")
        await enter("Price", "1.234,50")
        row = page.get_by_role("region", name="Price alerts").get_by_role("listitem")
        await browser.expect(row).to_contain_text("at or above 1234.50 Active<b>sell</b>")
        assert await browser.overflowing(page) == []
