"""A new customer's whole way in Chromium at 390 pixels, with processes that lose their leader."""

import pytest
from support.browser_lab import expect, opened, overflowing
from support.passkeys import add_passkey, log_in_with_passkey, virtual_authenticator
from support.push_service import PushService, turn_on_push
from support.signup_lab import sign_up_on_page, signup_lab

pytestmark = pytest.mark.processes

ANN = "ann@example.test"
GET = "(path) => fetch(path).then((answer) => answer.json())"
SETTINGS = {"login.passkeys": "true", "web.app_name": '"Paper Trading"'}


async def test_sign_up_passkey_trade_and_notification_while_the_leader_is_killed(tmp_path):
    async with (
        PushService().running() as service,
        signup_lab(tmp_path, SETTINGS | service.settings, host="localhost") as site,
        opened(site.url) as page,
    ):
        await page.set_viewport_size({"width": 390, "height": 844})
        await virtual_authenticator(page)
        await service.serve_browser(page)
        bob = await site.web.add_user("bob", "ACC2")
        sale = {"symbol": "AAPL", "side": "SELL", "quantity": 30, "price": "100.00"}
        assert (await site.web.ask(bob, "POST", "/v1/orders", sale)).status == 201

        await sign_up_on_page(page, site, ANN)
        await add_passkey(page)
        await page.keyboard.press("Escape")
        await page.get_by_role("button", name="Log out").click()
        await log_in_with_passkey(page)
        await turn_on_push(page)

        await page.locator(".phone-tabs").get_by_role("button", name="Trade").click()
        await page.locator("#ticket-quantity").fill("10")
        await page.locator("#ticket-price").fill("100.00")
        await page.keyboard.press("Enter")
        await expect(page.locator("#ticket-send")).to_contain_text("10 AAPL")
        assert await overflowing(page) == []
        await site.exchange.kill(f"node-{await site.exchange.leader()}")
        await page.locator("#ticket-send").press("Enter")

        message = await service.gets("Fill")
        await expect(page.locator(".connection")).to_contain_text("Live")
        account = (await page.evaluate(GET, "/v1/me"))["account"]
        assert message["message"].startswith(f"{account} bought 10 AAPL at 100.00")
        assert await service.show(page, message) == [("Fill: AAPL", message["message"])]
        portfolio = await page.evaluate(GET, "/v1/portfolio")
        assert [each["quantity"] for each in portfolio["holdings"]] == [10]
        assert portfolio["cashBalance"] == "9000.00"
        assert service.messages == [message]
