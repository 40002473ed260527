"""`make page-pictures`: take the manual's pictures of single views and dialogs.

Browser tests take some of them. The others need data that no test has, so they have a scene here.
Arguments: the names of some scenes, as in `round_over from_tests`.
"""

from __future__ import annotations

import asyncio
import csv
import io
import json
import os
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any

from notification_lab import MailServer, Receiver, code_in
from PIL import Image
from support.browser_lab import expect, log_in, market_moves, moving_market, opened
from support.operations_lab import operations_lab
from support.signup_lab import choose_password, signup_lab
from support.web_lab import Key, WebLab, web_lab

from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for

TESTS = Path(__file__).resolve().parent
IMAGES = TESTS.parent / "docs" / "images"
TAKEN_BY = {
    "account": "test_account_in_a_browser.py::test_a_customer_needs_no_operator",
    "firm-risk": "test_firm_page.py",
    "operations-clearing": "test_clearing_view.py",
    "signups": "test_a_class_in_a_browser.py",
}
ANN = "ann@example.test"
GAP_PX = 8


async def trade(lab: WebLab, buyer: Key, seller: Key, quantity: int, price: str) -> None:
    for user, side in ((seller, "SELL"), (buyer, "BUY")):
        order = {"symbol": "AAPL", "side": side, "quantity": quantity, "price": price}
        reply = await lab.ask(user, "POST", "/v1/orders", order)
        assert reply.status == 201, reply.body


async def answer(lab: WebLab, user: Key, method: str, path: str, body: Any = None) -> Any:
    """Repeat a request until the gateway knows the user and the service has started."""

    async def answered() -> Any:
        reply = await lab.ask(user, method, path, body)
        return reply.status not in (401, 503) and reply

    reply = await wait_for(answered, f"{path} is answered", 60)
    assert reply.status < 300, reply.body
    return reply.body


async def from_tests(folder: Path) -> None:
    tests = [TESTS / "gateway" / "web" / each for each in TAKEN_BY.values()]
    words = "-m", "pytest", "-q", "--part", "quick+slow+embedded+processes+browser", *tests
    variables = os.environ | dict.fromkeys(("ACCOUNT_PICTURES", "SIGNUP_PICTURES"), str(folder))
    pytest = await asyncio.create_subprocess_exec(sys.executable, *words, env=variables)
    assert await pytest.wait() == 0
    for name in TAKEN_BY:
        shutil.copy(folder / f"{name}.png", IMAGES)
    # The phone's first panel, with the total value, is enough.
    Image.open(folder / "account.png").crop((0, 0, 390, 474)).save(IMAGES / "account.png")


async def signup(folder: Path) -> None:
    """Three steps on a phone, side by side."""
    async with signup_lab(folder) as site, moving_market(site.exchange), opened(site.url) as page:
        await page.set_viewport_size({"width": 390, "height": 640})
        await page.get_by_role("button", name="Sign up").click()
        await page.get_by_label("Email", exact=True).fill(ANN)
        steps = [await page.screenshot()]
        await page.keyboard.press("Enter")
        await page.goto(await site.inbox.link(ANN))
        await expect(page.locator("form")).to_contain_text("It starts with 10,000.00")
        steps.append(await page.screenshot())
        await choose_password(page)
        await expect(page.locator(".money-strip strong")).to_have_text("10,000.00")
        await asyncio.sleep(10)  # the notice goes
        steps.append(await page.screenshot())
    sheet = Image.new("RGB", (3 * 390 + 2 * GAP_PX, 640), "gray")
    for number, step in enumerate(steps):
        sheet.paste(Image.open(io.BytesIO(step)), (number * (390 + GAP_PX), 0))
    sheet.save(IMAGES / "signup.png")


async def second_factor(folder: Path) -> None:
    async with web_lab(folder) as lab, moving_market(lab.exchange), opened(lab.url("/")) as page:
        await page.set_viewport_size({"width": 1100, "height": 640})
        await log_in(page, "ann", (await lab.add_user("ann")).password)
        await market_moves(page)
        await page.get_by_role("button", name="ann: change password").click()
        await page.get_by_role("button", name="Set up or change 2FA").click()
        await page.get_by_role("button", name="Set up", exact=True).click()
        await expect(page.locator(".factor-secret")).to_be_visible()
        await page.mouse.move(0, 0)
        await page.screenshot(path=IMAGES / "second-factor.png")


async def notifications(folder: Path) -> None:
    """A mail address and two webhooks, of which one is gone. One price alert has fired."""
    async with Receiver().running() as receiver, MailServer().running() as mail:
        receiver.answers["/old"] = 410
        changes = WITH_POST_TRADE | {
            "notifications.webhook_hosts": f'["{receiver.url}"]',
            "notifications.webhook_networks": '["127.0.0.1"]',
            "notifications.mail_server": f'"127.0.0.1:{mail.port}"',
            "notifications.mail_security": '"none"',
            "notifications.mail_from": '"exchange@example.test"',
        }
        async with web_lab(folder, changes) as lab, opened(lab.url("/")) as page:
            ann, bob = await lab.add_user("ann", "ACC1"), await lab.add_user("bob", "ACC2")

            async def post(path: str, **body: Any) -> Any:
                return await answer(lab, ann, "POST", f"/v1/notifications/{path}", body)

            await post("destinations", channel="WEBHOOK", address=f"{receiver.url}/fills")
            old = f"{receiver.url}/old"
            await post("destinations", channel="WEBHOOK", address=old, topics=["FILLS"])
            mailbox = (await post("destinations", channel="MAIL", address=ANN))["destinationId"]
            code = code_in((await mail.gets("Confirm")).get_content())
            await post(f"destinations/{mailbox}/confirm", code=code)
            await post("alerts", symbol="AAPL", direction="ABOVE", price="100.00")
            note = "Buy the second half"
            await post("alerts", symbol="MSFT", direction="BELOW", price="95.00", note=note)
            await trade(lab, ann, bob, 200, "100.00")
            await receiver.gets("/old")
            await receiver.gets("/fills", "price_alert.triggered")
            await log_in(page, "ann", ann.password)
            await page.get_by_role("button", name="Notifications").click()
            await expect(page.get_by_role("button", name="Resend")).to_be_visible()
            alerts = await page.get_by_role("region", name="Price alerts").bounding_box()
            first = await page.locator(".panel", has_text="Add destination").bounding_box()
            clip = {"x": alerts["x"] - 10, "y": first["y"] - 8, "width": alerts["width"] + 20}
            await page.screenshot(path=IMAGES / "notifications.png", clip=clip | {"height": 510})


async def round_over(folder: Path) -> None:
    teams, keys = folder / "teams.csv", folder / "keys.csv"
    teams.write_text("team\nBulls\nBären & Co\nQuant Club\n", "utf-8")
    async with web_lab(folder) as lab, opened(lab.url("/")) as page:
        funds = "--cash", "100000", "--shares", "AAPL=100"
        await lab.verb("competition", "teams", str(teams), "--keys", str(keys), *funds)
        bulls, bears, quants = (
            Key(row["user"], row["key_id"], row["secret"], row["password"])
            for row in csv.DictReader(io.StringIO(keys.read_text("utf-8-sig")))
        )
        for team in (bulls, bears, quants):
            await answer(lab, team, "GET", "/v1/ranking")
        await trade(lab, bulls, quants, 70, "100.00")
        await trade(lab, bears, quants, 10, "102.00")
        await page.set_viewport_size({"width": 1200, "height": 300})
        await log_in(page, bulls.name, bulls.password)
        await page.get_by_role("button", name="Ranking").click()
        await expect(page.locator(".ranking tbody tr").first).to_contain_text("Bulls (you)")
        await lab.verb("competition", "end")
        await expect(page.get_by_text("Round 1 is over")).to_be_visible()
        await expect(page.locator(".summary")).to_contain_text("Final as of")
        await page.screenshot(path=IMAGES / "round-over.png")


async def nodes(folder: Path) -> None:
    changes = {"cluster.observers": "[4]"}
    for name, base in (("raft", 7000), ("client", 7100), ("http", 7200)):
        addresses = [f"127.0.0.1:{base + node}" for node in (1, 2, 3, 4)]
        changes[f"addresses.node_{name}"] = json.dumps(addresses)
    async with (
        operations_lab(folder, changes) as lab,
        moving_market(lab.web.exchange),
        opened(f"{lab.url}/#/nodes") as page,
    ):
        await page.set_viewport_size({"width": 1440, "height": 760})
        await log_in(page, "olga", lab.passwords["olga"])
        await page.get_by_role("button", name="Dark colours").click()
        await page.mouse.move(700, 20)
        await asyncio.sleep(10)  # the nodes measure their clocks
        await expect(page).to_have_title("✓ Trading · Nodes · Operations")
        await expect(page.get_by_text("1 of 1")).to_be_visible()
        await page.screenshot(path=IMAGES / "operations-nodes.png")


SCENES = from_tests, signup, second_factor, notifications, round_over, nodes

if __name__ == "__main__":
    by_name = {scene.__name__: scene for scene in SCENES}
    for wanted in sys.argv[1:] or by_name:
        with tempfile.TemporaryDirectory() as temporary:
            asyncio.run(by_name[wanted](Path(temporary)))
