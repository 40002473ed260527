"""Both pages with 8,000 instruments and 2,000 orders, on an exchange that counts no cash."""

from __future__ import annotations

import asyncio
import csv
import json
import re
from collections.abc import Iterator
from datetime import datetime, timedelta
from itertools import islice, product
from pathlib import Path
from string import ascii_uppercase
from typing import Any

import pytest
from support.browser_lab import expect, log_in, market_moves, press
from support.embedded import entered
from support.page_lab import Desk, a_desk

from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.users import add_user

pytestmark = pytest.mark.embedded(start=None)


SYMBOLS = ["".join(each) for each in islice(product(ascii_uppercase, repeat=3), 7_990)] + [
    "MS",
    "F",
]
NODES_MAX = 3_000
COUNT_NODES = "document.querySelectorAll('*').length"
SCROLL_TO_END = "(list) => { list.scrollTop = list.scrollHeight; }"


@pytest.fixture(scope="module")
def desk(tmp_path_factory: pytest.TempPathFactory, embedded_loop) -> Iterator[Desk]:
    with entered(
        embedded_loop, a_desk(tmp_path_factory.mktemp("scale"), {"risk.enabled": "false"})
    ) as found:
        source = found.lab.exchange.config.source
        assert source is not None
        listed = '[[instruments]]\nsymbol = "{}"\nreference_price = "25.00"\n'
        source.write_text("\n".join([source.read_text(), *map(listed.format, SYMBOLS)]))

        async def add_instruments() -> None:
            """An open page learns about them."""
            await found.lab.verb("apply")
            await found.lab.verb("market", "open")
            await expect(found.page.locator(".markets .count")).to_have_text("8,000 listed")

        embedded_loop.call(lambda: found.run(add_instruments))
        yield found


def test_only_the_rows_in_view_are_drawn_and_followed(desk: Desk) -> None:
    followed: list[list[str]] = []

    def on_frame(text: str) -> None:
        if (message := json.loads(text))["type"] == "SUBSCRIBED":
            followed.append(message["symbols"])

    async def run() -> None:
        page, last = desk.page, SYMBOLS[-3]
        await desk.enter(desk.bob, "BUY", 1, "25.50", symbol=last)
        await desk.enter(desk.bob, "SELL", 1, "25.50", symbol=last)
        await expect(page.locator(".markets li", has_text="MSFT")).to_contain_text("%")
        await page.locator(".markets .scrolls").evaluate(SCROLL_TO_END)
        await expect(page.locator(".markets li", has_text=last)).to_contain_text("25.50+2.00 %")
        await wait_for(lambda: "MSFT" not in followed[-1], "rows out of view are dropped", 10)
        await market_moves(page)
        assert await page.evaluate(COUNT_NODES) < NODES_MAX
        assert max(map(len, followed)) < 50

        await page.get_by_role("navigation", name="Views").get_by_text("Status").click()
        await expect(page.locator(".figures")).to_contain_text("0 of 8,000")
        await wait_for(lambda: followed[-1] == ["AAPL"], "a hidden list follows nothing", 10)
        assert await page.evaluate(COUNT_NODES) < NODES_MAX

    desk.page.on("websocket", lambda socket: socket.on("framereceived", on_frame))
    desk.run(run)


def test_find_selects_the_symbol_that_was_typed(desk: Desk) -> None:
    async def run() -> None:
        page = desk.page
        for text, symbol in (
            ("f", "F"),
            ("MS", "MS"),
            ("msf", "MSFT"),
            ("VDA", "NVDA"),
            ("B", "BAA"),
            ("alphabet", "GOOG"),
            ("corp mic", "MSFT"),
        ):
            await press(page, "/")
            await page.keyboard.type(text)
            await page.keyboard.press("Enter")
            await expect(page.locator("#ticket-title")).to_have_text(f"Order {symbol}")
            await expect(page.locator(".markets [aria-pressed=true]")).to_be_in_viewport()

    desk.run(run)


def test_lists_have_their_true_counts_and_reach_every_row(desk: Desk) -> None:
    async def enter(count: int, side: str, price: str, **more: Any) -> None:
        for _ in range(count // 50):
            await asyncio.gather(*(desk.enter(desk.ann, side, 1, price, **more) for _ in range(50)))

    async def counts_are(open_orders: str, fills: str, orders: str) -> None:
        for tab, count in (("open", open_orders), ("fills", fills), ("all", orders)):
            await expect(desk.page.locator(f"#tab-{tab} b")).to_have_text(count)

    async def exported() -> list[dict[str, str]]:
        async with desk.page.expect_download() as download:
            await desk.page.get_by_role("button", name="Export CSV").click()
        text = await asyncio.to_thread(Path(await (await download.value).path()).read_text)
        return list(csv.DictReader(text.splitlines()))

    async def run() -> None:
        page, listing = desk.page, desk.page.locator("#list")
        await desk.enter(desk.ann, "BUY", 777, "93.00", clientOrderId='=HYPERLINK("a","b")')
        await desk.enter(desk.bob, "SELL", 450, "100.00", symbol="NVDA")
        await enter(450, "BUY", "100.00", symbol="NVDA")
        await enter(1_000, "BUY", "100.00", symbol="TSLA")
        await counts_are("1,001", "450", "1,451")

        await page.get_by_role("button", name="Log out").click()
        await asyncio.gather(enter(1_000, "BUY", "100.00", symbol="TSLA"), desk.log_in(desk.ann))
        await counts_are("2,001", "450", "2,451")
        await listing.evaluate(SCROLL_TO_END)
        await expect(desk.rows.last).to_contain_text("777")
        await desk.rows.filter(has_text="TSLA").last.get_by_text("TSLA").click()
        await expect(page.locator(".ladder .own")).to_have_text("2,000")
        assert await page.evaluate(COUNT_NODES) < NODES_MAX

        await page.locator("#tab-fills").click()
        for shown in (200, 400):
            await expect(listing).to_contain_text(f"The newest {shown} of 450.")
            await listing.get_by_role("button", name="Show older").click()
        await expect(listing.locator("table")).to_have_attribute("aria-rowcount", "451")
        await expect(listing).not_to_contain_text("The newest")

        fills = await exported()
        assert len({each["tradeId"] for each in fills}) == len(fills) == 450
        await page.locator("#tab-all").click()
        orders = await exported()
        assert len({each["orderId"] for each in orders}) == len(orders) == 2_451
        assert (orders[0]["quantity"], orders[0]["clientOrderId"][:3]) == ("777", "'=H")
        times = [datetime.fromisoformat(each["timestamp"]) for each in orders]
        assert times == sorted(times)
        assert times[0].utcoffset() in (timedelta(hours=-4), timedelta(hours=-5))
        between = {"from": orders[1]["timestamp"], "to": orders[4]["timestamp"]}
        found = (await desk.lab.ask(desk.ann, "GET", "/v1/orders", params=between)).body
        assert [each["orderId"] for each in found["orders"]] == [
            each["orderId"] for each in orders[3:0:-1]
        ]

        await page.get_by_label("To", exact=True).fill(str(times[0].date() - timedelta(days=1)))
        await expect(listing).to_contain_text("No orders on these dates.")
        await desk.enter(desk.ann, "BUY", 1, "93.00")
        await expect(page.locator("#tab-open b")).to_have_text("2,002")
        await expect(desk.rows).to_have_count(0)
        assert await exported() == []
        await page.get_by_label("From", exact=True).fill(str(times[0].date()))
        await expect(page.locator(".period")).to_contain_text("The first date is after the last")
        await page.get_by_role("button", name="7 days").click()
        await counts_are("2,002", "200+", "200+")

        await page.route("**/v1/orders?*cursor=*", lambda route: route.fulfill(status=500), times=1)
        await page.get_by_role("button", name="Export CSV").click()
        await desk.notices("No file was written")

    desk.run(run)


def test_an_exchange_that_counts_no_cash_shows_no_zeros(desk: Desk) -> None:
    async def run() -> None:
        await expect(desk.page.locator(".top .account")).to_contain_text("not tracked")
        await desk.page.locator("#tab-positions").click()
        await expect(desk.page.locator("#list")).to_contain_text(
            "does not track balances or positions"
        )
        await expect(desk.page.locator(".effect")).not_to_contain_text("Position")

    desk.run(run)


def test_an_operator_finds_every_instrument_and_session(desk: Desk) -> None:
    async def run() -> None:
        page, exchange = desk.page, desk.lab.exchange
        operator = await add_user(exchange, "olga", "")
        await desk.lab.verb("market", "halt", "FZZ")
        await page.goto(f"http://{exchange.config.addresses.operations[0]}")
        await page.evaluate("window.isSamePage = true")
        await log_in(page, "olga", operator.password)
        instruments = page.get_by_role("region", name="Instruments")
        rows = instruments.locator("tbody tr:not(.spacer)")
        await expect(page.locator(".figures")).to_contain_text("7,999 of 8,000")
        await page.get_by_role("link", name="Instruments", exact=True).click()
        await expect(instruments).to_contain_text("8,000 instruments. The first 200 are shown")
        await expect(rows.first).to_contain_text("FZZ")
        await page.get_by_label("Find an instrument").fill("f")
        await expect(instruments).to_contain_text("677 of 8,000 instruments match.")
        await expect(rows.first.locator("td").first).to_have_text("F")
        await page.get_by_role("link", name="Sessions", exact=True).click()
        await page.get_by_label("Find a session").fill("client9")
        sessions = page.get_by_role("region", name="Sessions")
        await expect(sessions).to_contain_text(re.compile(r"1 of \d+ sessions match"))
        await page.get_by_role("button", name="Kill switch").click()
        await page.get_by_role("dialog").get_by_label("Instrument").fill("BA")
        await expect(page.locator("#names-symbol option").first).to_have_attribute("value", "BAA")
        assert await page.evaluate(COUNT_NODES) < NODES_MAX

    desk.run(run)
