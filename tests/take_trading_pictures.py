"""`make trading-pictures`: take the manual's pictures of the trading page in the demo's market."""

from __future__ import annotations

import asyncio
import base64
import re
import signal
import sys
from pathlib import Path
from typing import Any

from support.browser_lab import expect, log_in, opened

from replicated_exchange.harness.deadlines import scaled

IMAGES = Path(__file__).resolve().parents[1] / "docs" / "images"
LOGIN = re.compile(r"page +(http://\S+), user (\S+), password (\S+)")
ASK = """async ([path, order]) => {
    const post = { method: "POST", headers: { "Content-Type": "application/json" } };
    const answer = await fetch(path, order ? { ...post, body: JSON.stringify(order) } : {});
    if (!answer.ok) throw new Error(await answer.text());
    return answer.json();
}"""
PHONE = {"width": 390, "height": 844}
GAP_PX = 24
CONFIG = re.compile(r"status --config (\S+)")
INDEX_CANDLES = 8
SETTLE_S = 8
"""Notices have gone by then."""


async def trade(page: Any) -> None:
    """Give the account a position, and open orders of which some lie within the chart."""

    async def enter(symbol: str, side: str, quantity: int, **terms: Any) -> None:
        order = {"symbol": symbol, "side": side, "quantity": quantity} | terms
        await page.evaluate(ASK, ["/v1/orders", order])

    await enter("AAPL", "BUY", 300, type="MARKET")
    await enter("NVDA", "BUY", 200, type="MARKET")
    await enter("NVDA", "SELL", 200, type="TRAILING_STOP", trailAmount="2.50", timeInForce="GTC")
    await enter("MSFT", "BUY", 100, type="PEGGED", peg="PRIMARY", pegOffset="-0.50")
    candles = (await page.evaluate(ASK, ["/v1/history/AAPL?limit=30", None]))["candles"]
    quote = await page.evaluate(ASK, ["/v1/quotes/AAPL", None])
    low = min(float(quote["bid"]) - 0.08, *(float(each["low"]) for each in candles))
    high = max(float(quote["ask"]) + 0.08, *(float(each["high"]) for each in candles))
    await enter("AAPL", "BUY", 1_000, price=f"{low:.2f}", displayQuantity=100)
    await enter("AAPL", "SELL", 300, price=f"{high:.2f}", timeInForce="GTC")
    for symbol in ("AAPL", "NVDA"):
        await page.get_by_role("checkbox", name=f"Favourite {symbol}").click()


async def take_pictures(page: Any) -> None:
    """The whole page in dark colours, and three parts of a phone in light ones."""
    await page.get_by_role("button", name="Dark colours").click()
    await page.evaluate("document.activeElement.blur()")
    await page.mouse.move(700, 20)
    await expect(page.locator(".trades tbody tr").nth(8)).to_be_visible()
    await asyncio.sleep(SETTLE_S)
    await page.screenshot(path=IMAGES / "trading-page.png")

    await page.get_by_role("button", name="Light colours").click()
    await page.set_viewport_size(PHONE)
    parts = []
    for tab in ("Chart", "Trade", "Book"):
        await page.locator(".phone-tabs").get_by_text(tab).click()
        await page.mouse.move(0, 0)
        await asyncio.sleep(2)
        data = base64.b64encode(await page.screenshot()).decode()
        parts.append(f'<img style="outline: 1px solid #bbb" src="data:image/png;base64,{data}">')
    sheet = await page.context.browser.new_page()
    row = f"display: inline-flex; gap: {GAP_PX}px; padding: 1px"
    await sheet.set_content(f'<div style="{row}">{"".join(parts)}</div>')
    await sheet.locator("div").screenshot(path=IMAGES / "trading-page-phone.png")


async def take_index_picture(page: Any, config: str) -> None:
    """Add three indices, and show one when it has some candles. That takes as many minutes."""
    symbols = [
        each["symbol"] for each in (await page.evaluate(ASK, ["/v1/quotes", None]))["quotes"]
    ]
    members = [
        f"{each}={(9 - n % 7) * 10**8}@{100 - 5 * (n % 4)}%" for n, each in enumerate(symbols)
    ]
    for words in (
        ("ALL", *members, "--by", "value", "--title", "All shares"),
        ("ALL-TR", *members, "--by", "value", "--total-return", "--title", "With dividends"),
        ("TOP3", *symbols[:3], "--by", "price", "--level", "100"),
    ):
        verb = "-m", "replicated_exchange", "indices", "add", *words, "--config", config
        assert await (await asyncio.create_subprocess_exec(sys.executable, *verb)).wait() == 0
    await asyncio.sleep(60 * INDEX_CANDLES)
    await page.set_viewport_size({"width": 1280, "height": 560})
    await page.get_by_title("All shares").click()
    await expect(page.locator(".index-view tbody tr").first).to_be_visible()
    await asyncio.sleep(2)
    await page.screenshot(path=IMAGES / "index.png")


async def main() -> None:
    demo = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "replicated_exchange", "demo", "--keep"),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    assert demo.stdout is not None
    try:
        said = ""
        async with asyncio.timeout(scaled(180)):
            while (login := LOGIN.search(said)) is None:
                line = await demo.stdout.readline()
                assert line, f"the demo has ended:\n{said}"
                said += line.decode()
        async with opened(login[1]) as page:
            await log_in(page, login[2], login[3])
            await expect(page.locator(".sides .sell small")).to_have_text(re.compile(r"\d"))
            await trade(page)
            await take_pictures(page)
            await take_index_picture(page, CONFIG.findall(said)[0])
    finally:
        if demo.returncode is None:
            demo.send_signal(signal.SIGINT)
        await demo.communicate()


if __name__ == "__main__":
    asyncio.run(main())
