"""A customer's way from the sign-up to a changed value, in Chromium at 390 pixels.
ACCOUNT_PICTURES names a folder for screenshots."""

from __future__ import annotations

import os

from support.browser_lab import expect, overflowing
from support.signup_lab import sign_up_on_page

ANN = "ann@example.test"
PHONE, DESK = {"width": 390, "height": 740}, {"width": 1440, "height": 900}


async def look(page, name):
    assert await overflowing(page) == []
    if folder := os.environ.get("ACCOUNT_PICTURES"):
        await page.screenshot(path=f"{folder}/{name}.png")


async def press(page, *names):
    for name in names:
        await page.get_by_role("button", name=name, exact=True).click()


async def sign_up_and_trade(page, site, buy_one_share):
    """The function gets the program, the key ID and the secret that the page shows."""
    await page.set_viewport_size(PHONE)
    await sign_up_on_page(page, site, ANN)
    await expect(page.locator(".money-strip strong")).to_have_text("10,000.00")
    await expect(page.locator(".money-strip")).to_be_in_viewport()
    await look(page, "first")
    await page.locator(".money-strip").click()
    await press(page, "Make a key", "Make key")
    key = [await page.get_by_label(each, exact=True).input_value() for each in ("Key ID", "Secret")]
    program = await page.locator(".program").inner_text()
    await look(page, "secret")
    await press(page, "I have saved it")
    await expect(page.get_by_role("region", name="API keys")).to_contain_text(key[0])
    assert key[1] not in await page.content()

    async def order(user, side, quantity, price):
        body = {"symbol": "AAPL", "side": side, "quantity": quantity, "price": price}
        assert (await site.web.ask(user, "POST", "/v1/orders", body)).status == 201

    seller, buyer = await site.web.add_user("sam", "ACC1"), await site.web.add_user("bea", "ACC2")
    await order(seller, "SELL", 1, "100")
    await buy_one_share(program, *key)
    await order(seller, "SELL", 100, "104")
    await order(buyer, "BUY", 100, "104")
    await expect(page.locator(".worth .total dd")).to_have_text("10,004.00")
    await expect(page.get_by_role("img", name="from 10,000.00 to 10,004.00")).to_be_visible()
    await expect(page.get_by_role("cell", name="104.00")).to_be_visible()
