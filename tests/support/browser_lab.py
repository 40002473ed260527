"""Chromium for the tests of the pages. Importing this skips a test file without the browser."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest

from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import WatchedExchange
from support.quoted_market import QuotedMarket

playwright = pytest.importorskip("playwright.async_api", reason="needs the package playwright")

NAMES = ("chromium-headless-shell", "chromium", "chromium-browser", "google-chrome", "chrome")
BROWSER = os.environ.get("BROWSER_FOR_TESTS") or next(filter(None, map(shutil.which, NAMES)), None)
if BROWSER is None:
    pytest.skip("needs Chromium on the PATH or in BROWSER_FOR_TESTS", allow_module_level=True)

OPTIONS = [
    "--disable-gpu",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    # The pages must work offline.
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
]
PATIENCE_MS = scaled(60_000)
"""Browser and exchange share the machine with other tests."""

expect = playwright.expect
expect.set_options(timeout=PATIENCE_MS)


@asynccontextmanager
async def opened(url: str) -> AsyncIterator[Any]:
    """A page in a new browser. It must not be loaded again, and its scripts must not fail."""
    async with playwright.async_playwright() as started:
        browser = await started.chromium.launch(executable_path=BROWSER, args=OPTIONS)
        try:
            size = {"width": 1440, "height": 900}
            # The certificates of the tests are those of a development authority.
            page = await browser.new_page(viewport=size, ignore_https_errors=True)
            page.set_default_timeout(PATIENCE_MS)
            errors: list[str] = []
            page.on("pageerror", lambda error: errors.append(str(error)))
            if getattr(asyncio.get_running_loop(), "clock", None) is not None:  # virtual time
                await page.clock.set_system_time(system.time_ns() // 10**9)
            await page.goto(url)
            await page.evaluate("window.isSamePage = true")
            yield page
            assert await page.evaluate("window.isSamePage"), "the page was loaded again"
            assert errors == []
        finally:
            await browser.close()


@asynccontextmanager
async def moving_market(exchange: WatchedExchange) -> AsyncIterator[None]:
    """Two FIX sessions quote and trade AAPL and MSFT near 100.00. Prices move twice a second."""
    address = exchange.config.fix_address("CLIENT8")
    market = QuotedMarket(address, ("CLIENT8", "CLIENT9"), ("AAPL", "MSFT"), seed=1)
    await market.start()
    try:
        yield
    finally:
        await market.stop()


async def market_moves(page: Any) -> None:
    """Return when the trading page has shown another best bid."""
    bid = page.locator(".sides .sell small")
    await expect(bid).to_have_text(re.compile(r"\d"))
    await expect(bid).not_to_have_text(await bid.text_content())


async def press(page: Any, key: str) -> None:
    """Press a key outside of all fields."""
    await page.evaluate("document.activeElement.blur()")
    await page.keyboard.press(key)


async def change_password(page: Any, old: str, new: str, again: str | None = None) -> None:
    """Fill the open form for a new password in, and send it."""
    await page.get_by_label("Current password").fill(old)
    await page.get_by_label("New password", exact=True).fill(new)
    await page.get_by_label("New password again").fill(again or new)
    await page.keyboard.press("Enter")


async def log_in(page: Any, name: str, password: str) -> None:
    """Fill the login form in and send it."""
    await page.get_by_label("User", exact=True).fill(name)
    await page.get_by_label("Password", exact=True).fill(password)
    await page.keyboard.press("Enter")


async def overflowing(page: Any) -> list[str]:
    """The visible controls that reach beyond the right edge of their panel or of the window."""
    found: list[str] = await page.evaluate(
        """() => [...document.querySelectorAll("button, select, input")].filter((each) => {
            const edge = (each.closest(".panel") ?? document.body).getBoundingClientRect().right;
            return each.checkVisibility() && each.getBoundingClientRect().right > edge + 1;
        }).map((each) => each.outerHTML)"""
    )
    return found
