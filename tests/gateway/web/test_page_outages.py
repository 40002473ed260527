"""Both pages while orders are blocked: a banner lasts as long as its cause, and a login that has
ended leads to the login form."""

from __future__ import annotations

import re
import signal
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
from support.browser_lab import expect, log_in, market_moves, press
from support.embedded import entered
from support.page_lab import Desk, a_desk

from replicated_exchange.gateway.http.authentication import Authentication
from replicated_exchange.gateway.http.errors import Code
from replicated_exchange.harness.users import add_user

pytestmark = pytest.mark.embedded(start=None)


LOG_IN_AS_ANOTHER_TAB = """async (login) => (await fetch("/v1/login", {
    method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(login),
})).status"""


@pytest.fixture(scope="module")
def desk(tmp_path_factory: pytest.TempPathFactory, embedded_loop) -> Iterator[Desk]:
    with entered(embedded_loop, a_desk(tmp_path_factory.mktemp("outages"))) as found:
        yield found


@asynccontextmanager
async def operations_page(desk: Desk, name: str) -> AsyncIterator[Any]:
    """The operations page in a second window, for a new operator."""
    operator = await add_user(desk.lab.exchange, name, "")
    page = await desk.page.context.browser.new_page()
    try:
        await page.goto(f"http://{desk.lab.exchange.config.addresses.operations[0]}")
        await log_in(page, name, operator.password)
        await expect(page.locator(".figures")).to_contain_text("8 of 8")
        yield page
    finally:
        await page.close()


@pytest.mark.parametrize(
    ("status", "whom", "banner", "label", "refusal"),
    [
        ("halted", ("--account", "ACC1"), "Account ACC1 is halted.", "Halted", "ACC1 is halted"),
        (
            *("reducing", ("--session", "web-ACC1")),
            *("web-ACC1 may only reduce", "Reduce only", "orders that reduce a position"),
        ),
        (
            *("suspended", ("--account", "ACC1", "--symbol", "AAPL")),
            *("suspended in AAPL", "Suspended", "restricted list"),
        ),
    ],
)
def test_a_status_has_a_banner_until_it_is_lifted(
    desk: Desk, status: str, whom: tuple[str, ...], banner: str, label: str, refusal: str
) -> None:
    async def run() -> None:
        state = desk.page.locator(".instrument .state")
        await desk.lab.verb("kill-switch", *whom, "--status", status)
        try:
            await expect(desk.banners).to_contain_text(banner)
            await expect(state).to_have_text(label)
            await press(desk.page, "j")
            await expect(state).to_have_text("Trading" if "--symbol" in whom else label)
            await press(desk.page, "k")
            await expect(desk.banners).to_contain_text(banner)
            await desk.review("b", "100", "94.00")
            await desk.confirm("Send: Buy 100 AAPL at 94.00")
            await expect(desk.problem).to_contain_text(refusal)
        finally:
            await desk.lab.verb("kill-switch", *whom, "--status", "active")
        await expect(desk.banners).to_be_empty()
        await expect(state).to_have_text("Trading")

    desk.run(run)


def test_an_instrument_that_does_not_trade_has_a_banner(desk: Desk) -> None:
    async def run() -> None:
        await desk.page.locator(".markets").get_by_role("button", name="NVDA").click()
        for verb, banner in (
            ("halt", "NVDA is halted (T1)."),
            ("close", "NVDA is closed."),
            ("auction", "NVDA is in an auction"),
        ):
            await desk.lab.verb("market", verb, "NVDA")
            await expect(desk.banners).to_contain_text(banner)
        await desk.lab.verb("market", "open", "NVDA")
        await expect(desk.banners).to_be_empty()

    desk.run(run)


def test_every_end_of_a_login_leads_to_the_form(desk: Desk, monkeypatch: Any) -> None:
    async def run() -> None:
        page, reason = desk.page, desk.page.locator(".login [role=alert]")
        await page.context.clear_cookies()  # as their expiry does, which leaves the stream open
        await expect(reason).to_have_text("Your login has ended. Log in again.")

        await desk.log_in(desk.ann)
        # Any other request could learn of the end before the order does.
        await page.route(re.compile("/v1/(?!orders$)"), lambda route: None)
        await desk.review("b", "100", "94.00")
        await page.context.clear_cookies()
        with monkeypatch.context() as expired:  # the gateway's side of an expiry
            expired.setattr(Authentication, "renewed", lambda *_: None)
            await desk.confirm("Send: Buy 100 AAPL at 94.00")
            await desk.notices("Not entered: The login has ended.")
        await expect(reason).to_contain_text("Your login has ended")
        await page.unroute_all()

        await desk.log_in(desk.ann)
        login = {"user": "bob", "password": desk.bob.password}
        assert await page.evaluate(LOG_IN_AS_ANOTHER_TAB, login) == 200
        await expect(reason).to_contain_text("bob has logged in to this browser")

        await desk.log_in(await desk.lab.add_user("eve", "ACC1", "viewer"))
        await expect(desk.banners).to_contain_text("You are a viewer")
        await desk.lab.verb("users", "revoke", "eve")
        await expect(reason).to_contain_text("Your login has ended")
        assert (await desk.get("/v1/orders?status=OPEN"))["orders"] == []

    desk.run(run)


def test_a_trader_goes_on_through_the_death_of_the_leader(desk: Desk) -> None:
    async def run() -> None:
        page, exchange = desk.page, desk.lab.exchange
        await desk.review("b", "150", "105.00")
        leader = await exchange.leader(30)
        await exchange.kill(f"node-{leader}")
        await desk.confirm("Send: Buy 150 AAPL at 105.00")  # without waiting for the next leader
        await desk.notices("Bought")
        await page.locator("#tab-positions").click()
        await expect(desk.rows).to_contain_text("Long150")
        assert [each["quantity"] for each in (await desk.get("/v1/portfolio"))["holdings"]] == [150]

        await page.get_by_role("navigation", name="Views").get_by_text("Status").click()
        await expect(page.locator(".figures")).to_contain_text(f"Node {await exchange.leader(30)}")
        await expect(page.get_by_label("Gateways connected")).to_contain_text("web-1")
        await exchange.restart(f"node-{leader}")
        await exchange.wait_until_level()

    desk.run(run)


def test_without_a_majority_neither_page_says_that_there_is_trading(desk: Desk) -> None:
    async def run() -> None:
        page, exchange = desk.page, desk.lab.exchange
        leader = await exchange.leader(30)
        followers = [f"node-{each}" for each in exchange.node_http if each != leader]
        async with operations_page(desk, "olga") as operations:
            await desk.review("b", "100", "94.00")
            for name in followers:
                exchange.signal(name, signal.SIGSTOP)
            try:
                await expect(desk.banners).to_contain_text("The exchange is unavailable")
                await expect(page.locator(".top")).not_to_contain_text("Live")
                await expect(page.locator(".instrument .state")).to_have_text("Unavailable")
                await expect(operations.locator(".banners")).to_contain_text("has no leader")
                await expect(operations.locator(".figures")).not_to_contain_text("8 of 8")
                await desk.confirm("Send: Buy 100 AAPL at 94.00")
                await expect(desk.rows).to_contain_text("Pending")
            finally:
                for name in followers:
                    exchange.signal(name, signal.SIGCONT)
            await expect(operations.locator(".banners")).to_be_empty()
        await expect(desk.banners).to_be_empty()
        await expect(desk.rows).to_contain_text("Open")
        assert (await desk.get("/v1/orders?status=OPEN"))["total"] == 1

    desk.run(run)


def test_a_dead_process_has_a_banner_and_nothing_is_missing_afterwards(desk: Desk) -> None:
    async def run() -> None:
        page, exchange = desk.page, desk.lab.exchange
        [gateway] = [each.name for each in exchange.config.processes() if "web" in each.name]
        async with operations_page(desk, "otto") as operations:
            for name, banner, of_operators in (
                ("marketdata", "Market data is interrupted", "market-data process does not"),
                (gateway, "The gateway does not answer", "No answer from 1 gateway"),
            ):
                await exchange.kill(name)
                await expect(desk.banners).to_contain_text(banner)
                await expect(page.locator(".top")).not_to_contain_text("Live")
                await expect(operations.locator(".banners")).to_contain_text(of_operators)
                if name == gateway:
                    await desk.review("b", "100", "94.00")
                    await desk.confirm("Send: Buy 100 AAPL at 94.00")
                    await expect(desk.rows).to_contain_text("Pending")
                await exchange.restart(name)
                await expect(desk.banners).to_be_empty()
                await market_moves(page)
        await expect(desk.rows).to_contain_text("Open")
        assert (await desk.get("/v1/orders?status=OPEN"))["total"] == 1

    desk.run(run)


def test_a_gateway_that_is_cut_off_has_a_banner_and_keeps_the_login(desk: Desk) -> None:
    async def cut_off(route: Any) -> None:
        problem = {"code": Code.CUT_OFF, "detail": "this gateway has lost its role"}
        await route.fulfill(status=503, json=problem)

    async def run() -> None:
        await desk.page.route("**/v1/**", cut_off)
        await expect(desk.banners).to_contain_text("out of service. This gateway has lost its role")
        await expect(desk.page.locator(".instrument .state")).to_have_text("Unavailable")
        await desk.page.unroute_all(behavior="wait")
        await expect(desk.banners).to_be_empty()
        await expect(desk.page.locator(".connection")).to_contain_text("Live")

    desk.run(run)
