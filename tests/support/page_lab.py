"""A trader at the trading page, in front of a market that moves."""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.web.v1.stream_orders import ACTIONS
from replicated_exchange.harness.local import wait_for
from support.browser_lab import expect, log_in, moving_market, opened, press
from support.web_lab import Key, WebLab, web_lab

RECORD_NOTICES = """() => {
    window.notices = [];
    new MutationObserver((changes) => {
        for (const node of changes.flatMap((each) => [...each.addedNodes])) {
            if (node.matches?.(".notice")) window.notices.push(node.textContent);
        }
    }).observe(document.body, { childList: true, subtree: true });
}"""
"""A notice disappears after seconds, and a busy machine may look later."""
SETTINGS = {
    "addresses.operations": '["127.0.0.1:8090"]',
    "web.requests_per_minute": "60000",
    "web.burst": "10000",
}


class Desk:
    """ann has the page open for ACC1. bob trades for ACC2 over REST."""

    def __init__(self, lab: WebLab, page: Any, ann: Key, bob: Key) -> None:
        self.lab, self.page, self.ann, self.bob = lab, page, ann, bob
        self.sent: list[tuple[str, Any]] = []
        """Method and body of each request of the page that enters, changes or cancels orders."""
        self.sent_over_stream = 0
        self.send = page.locator("#ticket-send")
        self.quantity = page.locator("#ticket-quantity")
        self.price = page.locator("#ticket-price")
        self.problem = page.locator(".ticket [role=alert]")
        self.banners = page.locator(".banners")
        self.rows = page.locator("#list tbody tr:not(.spacer)")
        page.on("request", self._record)
        page.on("websocket", lambda socket: socket.on("framesent", self._record_frame))

    def _record(self, request: Any) -> None:
        if "/v1/orders" in request.url and request.method != "GET":
            self._add(request.method, request.post_data_json or {})

    def _record_frame(self, text: str) -> None:
        if (message := json.loads(text))["action"] in ACTIONS:
            self.sent_over_stream += 1
            self._add(ACTIONS[message["action"]][0], message.get("order", {}))

    def _add(self, method: str, body: Any) -> None:
        body.pop("clientOrderId", None)
        self.sent.append((method, body))

    def run(self, story: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run a test on a page that has just logged in, with no open order."""

        async def fresh() -> None:
            await self.lab.ask(self.ann, "DELETE", "/v1/orders")
            await self.page.set_viewport_size({"width": 1440, "height": 900})
            await self.page.unroute_all()  # a test that has failed may have left routes
            await self.page.context.clear_cookies()
            await self.page.evaluate("localStorage.clear()")
            await self.page.goto("about:blank")
            await self.page.goto(self.lab.url("/"))
            await self.page.evaluate("window.isSamePage = true")
            await self.page.evaluate(RECORD_NOTICES)
            await self.log_in(self.ann)
            self.sent.clear()
            await story()
            assert await self.page.evaluate("window.isSamePage"), "the page was loaded again"

        system.run(fresh())

    async def log_in(self, user: Key) -> None:
        """Log in, and wait until the page has its first data."""
        await log_in(self.page, user.name, user.password)
        await expect(self.page.locator(".connection")).to_contain_text("Live")
        await expect(self.page.locator(".instrument .state")).to_have_count(1)
        await expect(self.page.get_by_role("tablist")).not_to_contain_text("…")

    async def notices(self, text: str) -> list[str]:
        """Wait for a notice with this text, and return all that have it."""
        fitting = "(text) => window.notices.filter((each) => each.includes(text))"
        what = f"a notice has the text {text!r}"
        return list(await wait_for(lambda: self.page.evaluate(fitting, text), what, 60, 0.1))

    async def review(self, key: str, quantity: str, price: str) -> None:
        """Open the ticket with B or S, type, and press Enter."""
        await press(self.page, key)
        await expect(self.quantity).to_be_focused()
        await self.page.keyboard.type(quantity)
        await self.price.fill(price)
        await self.page.keyboard.press("Enter")

    async def fill_in(self, fields: dict[str, str | bool]) -> None:
        """Set fields of the ticket, each by the start of its label or by "post only"."""
        for name, value in fields.items():
            label = re.compile(rf"(^\s*|\(){re.escape(name)}")
            field = self.page.locator(".ticket").get_by_label(label)
            if isinstance(value, bool):
                await field.set_checked(value)
            elif name in ("Type", "Valid", "Follows", "Self-trades"):
                await field.select_option(value)
            else:
                await field.fill(value)

    async def confirm(self, text: str) -> None:
        """Send a ticket whose review reads `text`."""
        await expect(self.send).to_have_text(re.compile(f"^\\s*{re.escape(text)}\\s*$"))
        await expect(self.send).to_be_focused()
        await self.page.keyboard.press("Enter")

    async def enter(self, user: Key, side: str, quantity: int, price: str, **more: Any) -> Any:
        """Enter an order over REST, by default in AAPL."""
        order = {"symbol": "AAPL", "side": side, "quantity": quantity, "price": price} | more
        reply = await self.lab.ask(user, "POST", "/v1/orders", order)
        assert reply.status == 201, reply.body
        return reply.body

    async def get(self, path: str) -> Any:
        """What the gateway answers ann."""
        return (await self.lab.ask(self.ann, "GET", path)).body


@asynccontextmanager
async def a_desk(folder: Path, changes: dict[str, str] | None = None) -> AsyncIterator[Desk]:
    """Start an exchange, its market and a browser."""
    async with web_lab(folder, SETTINGS | (changes or {})) as lab:
        ann, bob = await lab.add_user("ann", "ACC1"), await lab.add_user("bob", "ACC2")
        async with moving_market(lab.exchange), opened(lab.url("/")) as page:
            yield Desk(lab, page, ann, bob)
