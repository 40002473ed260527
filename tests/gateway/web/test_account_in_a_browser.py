"""The view Account on a phone. tests/interop/test_alpaca_from_the_page.py runs its program."""

from __future__ import annotations

import pytest
from support.account_page import ANN, DESK, PHONE, look, press, sign_up_and_trade
from support.browser_lab import expect, opened
from support.signup_lab import PASSWORD, sign_up_on_page, signup_lab
from support.web_lab import Key

from replicated_exchange.gateway.login import factor_routes

pytestmark = pytest.mark.embedded(start=None)


async def test_a_customer_needs_no_operator(tmp_path, monkeypatch):
    lab = signup_lab(tmp_path / "site", {"signup.order_value_limit": "5_000"})
    async with lab as site, opened(site.url) as page:

        async def buy(program, key_id, secret):
            order = {"symbol": "AAPL", "qty": 1, "side": "buy", "type": "market"}
            key = Key("", key_id, secret, "")
            sent = await site.web.ask(key, "POST", "/v2/orders", order | {"time_in_force": "day"})
            assert sent.status == 200

        await site.exchange.verb("users", "signup", "resets", 1)
        await sign_up_and_trade(page, site, buy)
        total = page.locator(".worth .total dd")
        for period in ("Week", "Month", "All", "Day"):
            await press(page, period)
            await expect(page.locator(".value-history")).to_contain_text("P&L +4.00")
        await total.scroll_into_view_if_needed()
        await look(page, "account")
        await page.set_viewport_size(DESK)
        await look(page, "wide")
        await page.set_viewport_size(PHONE)

        await press(page, "Trade")
        await page.get_by_role("combobox", name="Type").select_option("MARKET")
        await expect(page.locator("#ticket-quantity")).to_have_value("20")
        await expect(page.locator(".band-note")).to_have_count(0)
        await page.locator("#ticket-quantity").fill("45")
        await expect(page.locator(".band-note")).to_contain_text(
            "last price. That allows 43 shares"
        )
        await look(page, "ticket")

        await press(page, "Chart")
        await page.locator(".money-strip").click()
        await press(page, "Reset account", "Reset")
        await expect(total).to_have_text("10,000.00")
        await expect(page.locator(".value-history .reset")).to_have_count(1)
        await expect(page.locator(".value-history")).to_contain_text("P&L across resets +4.00")
        await page.get_by_role("button", name="Revoke").click()
        await press(page, "Revoke key")
        await expect(page.get_by_role("button", name="Revoke")).to_have_count(0)
        await look(page, "reset")

        monkeypatch.setattr(factor_routes, "PENDING_S", 0)
        await press(page, "Change address")
        await page.get_by_label("New address").fill("ann@new.test")
        await page.get_by_label("Your password").fill(PASSWORD)
        await press(page, "Send link", "Log out")
        await page.goto(await site.inbox.link("ann@new.test", "Confirm your new address"))
        await expect(page.locator("form")).to_contain_text("To confirm your new address")
        await page.get_by_label("Email or user").fill("ann@new.test")
        await page.get_by_label("Password", exact=True).fill(PASSWORD)
        await press(page, "Log in")
        await expect(page.locator("form")).to_contain_text("is wrong")
        await expect(page.locator("form")).to_contain_text("To confirm your new address")
        await page.get_by_label("Email or user").fill(ANN)
        await press(page, "Log in", "Confirm address")
        await site.inbox.next_mail(ANN, "Your address at")

        found = await site.exchange.verb("users", "signup", "find", "ann@new.test")
        await page.locator(".money-strip").click()
        await expect(page.get_by_text("You log in with ann@new.test")).to_be_visible()
        await press(page, "Close account")
        await page.get_by_label("to confirm").fill(found["account"])
        await page.get_by_label("Your password").fill(PASSWORD)
        await press(page, "Close for good")
        await expect(total).to_have_text("0.00")
        await expect(page.locator(".banners")).to_contain_text("closed")


async def test_the_open_view_follows_a_closing_by_an_operator(tmp_path):
    async with signup_lab(tmp_path / "site") as site, opened(site.url) as page:
        await site.exchange.verb("users", "signup", "resets", 3)
        await page.set_viewport_size(PHONE)
        await sign_up_on_page(page, site, ANN)
        await page.locator(".money-strip").click()
        await press(page, "Make a key", "Make key", "I have saved it")
        view, texts = page.locator(".account-view"), ("Revoke", "Resets left: 3", "Daily P&L")
        for text in texts:
            await expect(view).to_contain_text(text)
        found = await site.exchange.verb("users", "signup", "find", ANN)
        await site.exchange.verb("accounts", "close", found["account"], "--yes")
        for text in texts:
            await expect(view).not_to_contain_text(text)


async def test_a_paper_account_reads_nothing_about_withdrawals(tmp_path):
    async def withhold(route):
        found = await (await route.fetch()).json()
        await route.fulfill(json=found | {"withheld": [{"message": "4.00 must wait"}]})

    async with signup_lab(tmp_path / "site") as site, opened(site.url) as page:
        await page.set_viewport_size(DESK)
        await page.route("**/v1/portfolio", withhold)
        await sign_up_on_page(page, site, ANN)
        async with page.expect_response("**/v1/customer"):
            await page.locator("#tab-positions").click()
        found = await site.exchange.verb("users", "signup", "find", ANN)
        await expect(page.locator(".withheld")).to_have_count(0)
        await page.locator("#tab-open").click()
        await site.exchange.verb("accounts", "deposit", found["account"], "1")
        await page.locator("#tab-positions").click()
        await expect(page.locator(".withheld")).to_have_text("Withdrawals: 4.00 must wait.")
        await page.unroute_all(behavior="ignoreErrors")
