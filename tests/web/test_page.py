"""The trading page in a real browser, against a running exchange. The tests share one page."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

import pytest
from browser_lab import expect, log_in, opened, overflowing
from web_lab import Site

RECORD_NOTICES = """() => {
    const record = document.body.appendChild(document.createElement("div"));
    record.id = "notices-seen";
    record.hidden = true;
    new MutationObserver((changes) => {
        for (const node of changes.flatMap((each) => [...each.addedNodes])) {
            record.append(node.textContent);
        }
    }).observe(document.querySelector(".notices"), { childList: true });
}"""
"""A notice disappears after seconds, and a busy machine may look later."""


@pytest.fixture(scope="module")
def page(site: Site) -> Iterator[Any]:
    """The page after ann has logged in, at the second attempt."""

    async def enter_page(found: Any) -> None:
        await log_in(found, "ann", "wrong")
        await expect(found.get_by_role("alert")).to_contain_text("password")
        await log_in(found, "ann", site.ann.password)
        await expect(found.locator(".connection")).to_contain_text("Live")
        await found.evaluate(RECORD_NOTICES)

    context = opened(site.lab.url("/"))
    found = site.run(context.__aenter__())
    try:
        site.run(enter_page(found))
        yield found
    finally:
        site.run(context.__aexit__(None, None, None))


async def press(page: Any, key: str) -> None:
    """Press a key outside of all fields."""
    await page.evaluate("document.activeElement.blur()")
    await page.keyboard.press(key)


async def enter(page: Any, key: str, quantity: int, price: str, *, is_short: bool = False) -> None:
    """Enter an order with the keys of the page, and wait for its answer."""
    await press(page, key)
    await expect(page.locator("#ticket-quantity")).to_be_focused()
    await page.locator("#ticket-quantity").fill(str(quantity))
    if is_short:
        await page.get_by_label("Short sale").check()
    await page.locator("#ticket-price").fill(price)
    await page.keyboard.press("Enter")
    send = page.locator("#ticket-send")
    await expect(send).to_contain_text(re.compile(f"Send: .* {quantity} AAPL at {price}"))
    await expect(send).to_be_focused()
    await page.keyboard.press("Enter")
    await expect(send).to_contain_text("Review")


def test_keys_are_off_while_the_user_types(page: Any, site: Site) -> None:
    async def run() -> None:
        field = page.locator("#find-symbol")
        await field.click()
        await page.keyboard.type("bsX?")
        await expect(field).to_have_value("bsX?")
        await expect(page.locator("dialog[open]")).to_have_count(0)
        await expect(page.locator("#notices-seen")).to_be_empty()
        await page.keyboard.press("Escape")
        await page.keyboard.press("?")
        await expect(page.locator("dialog[open]")).to_contain_text("Cancel all orders")
        await page.keyboard.press("Escape")
        await expect(page.locator("dialog[open]")).to_have_count(0)

    site.run(run())


def test_a_trader_goes_on_through_the_death_of_the_leader(page: Any, site: Site) -> None:
    async def run() -> None:
        lab, notices = site.lab, page.locator("#notices-seen")
        offer = {"symbol": "AAPL", "side": "SELL", "quantity": 300, "price": "100.02"}
        await lab.ask(site.bob, "POST", "/v1/orders", offer)
        await expect(page.locator(".ladder .ask", has_text="300")).to_be_visible()

        await enter(page, "b", 100, "100.02")
        await expect(notices).to_contain_text("Bought 100 AAPL at 100.02")
        await expect(page.locator("#tab-fills b")).to_have_text("1")
        await page.locator("#tab-positions").click()
        await expect(page.locator("#list tbody tr")).to_contain_text(re.compile("AAPL.*100"))

        await lab.exchange.kill(f"node-{await lab.exchange.leader(30)}")
        await enter(page, "b", 150, "100.02")  # at once, without waiting for the next leader
        await expect(notices).to_contain_text("Bought 150 AAPL at 100.02")
        trades = (await lab.ask(site.ann, "GET", "/v1/portfolio/history")).body["trades"]
        assert [trade["quantity"] for trade in trades] == [150, 100]

        await enter(page, "b", 200, "90.01")
        await expect(notices).to_contain_text("Working: Buy 200 AAPL at 90.01")
        await enter(page, "s", 400, "109.02", is_short=True)
        await expect(notices).to_contain_text("Working: Sell short 400 AAPL at 109.02")
        found = await lab.ask(site.ann, "GET", "/v1/orders?status=OPEN")
        assert [each["side"] for each in found.body["orders"]] == ["SELL_SHORT", "BUY"]
        await expect(page.locator("#tab-open b")).to_have_text("2")
        await press(page, "Shift+X")
        await expect(notices).to_contain_text("2 orders cancelled")
        await page.locator("#tab-open").click()
        await expect(page.locator("#list")).to_contain_text("No open orders")
        assert (await lab.ask(site.ann, "GET", "/v1/orders?status=OPEN")).body["orders"] == []

    site.run(run())


def test_a_busted_trade_is_no_further_fill(page: Any, site: Site) -> None:
    async def run() -> None:
        lab, notices = site.lab, page.locator("#notices-seen")
        order = {"symbol": "MSFT", "quantity": 77, "price": "100.07"}
        await lab.ask(site.bob, "POST", "/v1/orders", order | {"side": "SELL"})
        await lab.ask(site.ann, "POST", "/v1/orders", order | {"side": "BUY"})
        await page.locator("#tab-fills").click()
        rows = page.locator("#list tbody tr", has_text="MSFT")
        await expect(rows).to_have_count(1)
        trade = (await lab.ask(site.ann, "GET", "/v1/portfolio/history")).body["trades"][0]
        await lab.verb("bust", trade["tradeId"])
        await expect(notices).to_contain_text("Trade busted: Buy MSFT, 77 at 100.07")
        await expect(rows).to_have_count(0)
        assert (await notices.text_content()).count("Bought 77 MSFT") == 1

    site.run(run())


def test_the_status_view_shows_the_exchange(page: Any, site: Site) -> None:
    async def run() -> None:
        views = page.get_by_role("navigation", name="Views")
        await views.get_by_role("button", name="Status").click()
        leader = await site.lab.exchange.leader(30)
        await expect(page.locator(".figures")).to_contain_text(f"Node {leader}")
        await expect(page.get_by_label("Gateways connected")).to_contain_text("web-1")
        await views.get_by_role("button", name="Trade").click()

    site.run(run())


def test_text_of_a_user_is_text(page: Any, site: Site) -> None:
    """The page repeats the search text, which must not become HTML."""

    async def run() -> None:
        await page.locator("#find-symbol").fill("<img src=x onerror=isSamePage=0>")
        await expect(page.locator(".markets .empty")).to_contain_text("<IMG SRC=X")
        assert await page.locator(".markets img").count() == 0
        await page.locator("#find-symbol").fill("")

    site.run(run())


def test_a_phone_shows_one_part_at_a_time_and_always_cancel_all(page: Any, site: Site) -> None:
    async def run() -> None:
        assert await overflowing(page) == []
        await page.set_viewport_size({"width": 390, "height": 844})
        tabs = page.locator(".phone-tabs")
        for tab, title in (("Book", "Ladder"), ("Trade", "Order AAPL"), ("Chart", "Depth")):
            await tabs.get_by_role("button", name=tab).click()
            await expect(page.get_by_role("heading", name=title)).to_be_visible()
            await expect(page.get_by_role("button", name="Cancel all")).to_be_visible()
            assert await page.evaluate("document.documentElement.scrollWidth") == 390
            assert await overflowing(page) == []
        await page.set_viewport_size({"width": 1440, "height": 900})

    site.run(run())


def test_prices_arrive_after_a_second_login(page: Any, site: Site) -> None:
    async def run() -> None:
        await page.get_by_role("button", name="log out").click()
        await log_in(page, "bob", site.bob.password)
        await expect(page.locator(".top .account")).to_contain_text("ACC2")
        bid = {"symbol": "AAPL", "side": "BUY", "quantity": 123, "price": "100.01"}
        await site.lab.ask(site.bob, "POST", "/v1/orders", bid)
        await expect(page.locator(".ladder .bid", has_text="123")).to_be_visible()

    site.run(run())
