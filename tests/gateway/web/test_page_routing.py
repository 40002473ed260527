"""Routing on the trading page. Stop orders wait for the log entry that has the venue's price."""

from __future__ import annotations

import pytest
from support.browser_lab import expect, press
from support.page_lab import a_desk
from support.router_stand_in import children_after

from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.routing import OF_THE_ROUTER

pytestmark = pytest.mark.embedded(start=None)

AT_B = OF_THE_ROUTER, "B"


async def test_a_routable_order_is_sent_filled_at_a_venue_and_canceled(tmp_path):
    async def run() -> None:
        page, config = desk.page, desk.lab.exchange.config
        await desk.lab.act((Kind.SET_ROUTING, True, 600_000, (("B", 3_000, 0),)))
        await press(page, "/")
        await page.keyboard.type("TSLA")
        await page.keyboard.press("Enter")
        await expect(page.locator(".instrument")).to_contain_text("TSLA")
        await desk.enter(desk.ann, "BUY", 5, None, symbol="TSLA", type="STOP", stopPrice="101.00")
        await page.get_by_text("Conditions").click()
        await desk.fill_in({"Type": "STOP", "Stop price": "101", "routable": True})
        await desk.quantity.press("Enter")
        await desk.confirm("Send: Buy 100 TSLA at market, stop 101.00, routable")
        await expect(desk.rows.first).to_contain_text("routable")
        assert desk.sent[0][1]["routable"] is True

        (child,) = await children_after(
            config,
            (Kind.REPORT_VENUE, *AT_B, True, 0, (("TSLA", 0, 0, 101_0100, 100),)),
            (Kind.ENTER_ORDER, "CLIENT2", 0, "", "S", "TSLA", 2, 2, 0, 1, 101_0000),
            (Kind.ENTER_ORDER, "CLIENT2", 0, "", "B", "TSLA", 1, 2, 0, 1, 101_0000),
        )
        await desk.notices("Cancelled, because another venue has a better price")
        await children_after(config, (Kind.FILL_CHILD, *AT_B, child.child_id, "E", 40, child.price))
        await desk.notices("Bought 40 TSLA at 101.01 on B, fee 0.12, 60 left")
        await press(page, "Shift+X")
        await page.keyboard.press("Enter")
        await desk.notices("Cancel pending: 1 order can still fill at other venues")
        await children_after(config, (Kind.END_CHILD, *AT_B, child.child_id, 40, 0))
        await expect(page.locator("#list")).to_contain_text("No open orders")
        await page.locator("#tab-fills").click()
        await expect(desk.rows.first.get_by_role("cell", name="B", exact=True)).to_be_visible()

        # The exchange refuses the instruction with exits, and in an order that only reduces.
        box = page.get_by_label("Take better prices")
        await desk.fill_in({"routable": True})
        await page.locator(".exits summary").click()
        await desk.fill_in({"Take profit": "120"})
        await expect(box).to_have_count(0)
        await desk.fill_in({"Take profit": "", "Type": "MARKET"})
        await expect(box).to_be_checked()
        await desk.fill_in({"Only reduce": True})
        await expect(box).to_have_count(0)

    async with a_desk(tmp_path) as desk:
        desk.run(run)
