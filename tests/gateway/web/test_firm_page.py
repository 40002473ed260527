"""The view of a risk user, in a browser."""

from __future__ import annotations

import pytest
from support.account_page import look
from support.browser_lab import expect, log_in, opened, overflowing
from support.web_lab import Site

from replicated_exchange.oms.accounts.limits import Limits, Scope, Setter, Status
from replicated_exchange.oms.commands import CommandKind

pytestmark = pytest.mark.embedded(start=None)


async def test_a_risk_user_sets_limits_and_uses_the_kill_switch(site: Site) -> None:
    lab = site.lab
    order = {"symbol": "AAPL", "side": "BUY", "quantity": 100, "price": "99.00"}

    firm = lab.exchange.config.by_name("accounts")["ACC1"].firm
    rita = await lab.add_user("rita", "", "risk", firm)
    limits = tuple(Limits(max_gross_value=50_000_0000))
    await lab.act((CommandKind.SET_LIMITS, Setter.EXCHANGE, Scope.ACCOUNT, "ACC1", limits))
    await lab.act((CommandKind.SET_STATUS, Scope.ACCOUNT, "ACC1", "MSFT", Status.SUSPENDED))
    assert (await lab.ask(site.ann, "POST", "/v1/orders", order)).status == 201
    async with opened(lab.url("/")) as page:
        await page.set_viewport_size({"width": 1280, "height": 760})
        await log_in(page, rita.name, rita.password)
        row = page.locator(".accounts tbody tr", has_text="ACC1")
        await expect(row).to_contain_text("19 %")

        await page.get_by_role("button", name="Limits ACC1").click()
        dialog = page.get_by_role("dialog")
        for typed, problem in (("60,000", "the exchange has set"), ("1.100", "may mean")):
            await dialog.get_by_label("Bought, sold and open").fill(typed)
            await page.keyboard.press("Enter")
            await expect(dialog.get_by_role("alert")).to_contain_text(problem)
        await dialog.get_by_label("Bought, sold and open").fill("11.000,00")
        await page.keyboard.press("Enter")
        await expect(row).to_contain_text("90 %")

        await page.get_by_role("button", name="Stop the firm").click()
        await dialog.get_by_label("Reason").fill("runaway algorithm")
        await dialog.get_by_role("button", name="Stop").click()
        await expect(page.locator(".banners")).to_contain_text(f"{firm} is halted")
        await expect(page.get_by_label("Changes by risk users")).to_contain_text("runaway")
        assert (await lab.ask(site.ann, "GET", "/v1/orders?status=OPEN")).body["total"] == 0
        lift = page.get_by_label("Stopped").get_by_role("button")
        await expect(lift).to_have_count(1)  # none for the status of the exchange
        await look(page, "firm-risk")
        await page.set_viewport_size({"width": 390, "height": 800})
        assert await overflowing(page) == []
        await lift.click()
        await dialog.get_by_role("button", name="Lift").click()
        await expect(row).to_contain_text("active")

        await lab.act((CommandKind.REVOKE_USER, "rita"))
        await expect(page.get_by_role("alert")).to_contain_text("Your login has ended")
