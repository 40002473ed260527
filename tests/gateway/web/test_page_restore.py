"""The trading page stays open while the exchange is restored from a backup."""

from __future__ import annotations

import pytest
from support.browser_lab import expect, log_in, opened
from support.lost_history import resumed
from support.web_lab import web_lab

from replicated_exchange.exchange.config.settings import web_gateway_settings

pytestmark = pytest.mark.embedded(start=None)


async def test_the_page_drops_a_lost_fill_and_shows_its_order_as_open_again(tmp_path):
    async with web_lab(tmp_path) as lab, opened(lab.url("/")) as page:

        async def enter(user, side):
            order = {"symbol": "AAPL", "side": side, "quantity": 10, "price": "99.00"}
            assert (await lab.ask(user, "POST", "/v1/orders", order)).status == 201

        async def shows(open_orders, fills):
            await expect(page.locator("#tab-open")).to_have_text(f"Open orders {open_orders or ''}")
            await expect(page.locator("#tab-fills")).to_have_text(f"Fills {fills or ''}")

        ann, bob = await lab.add_user("ann", "ACC1"), await lab.add_user("bob", "ACC2")
        await enter(ann, "BUY")
        await log_in(page, ann.name, ann.password)
        await shows(1, 0)
        await lab.verb("backup", str(tmp_path / "backup"))
        await enter(bob, "SELL")
        await shows(0, 1)

        await lab.exchange.stop()
        data = lab.exchange.config.data_dir
        for folder in (*data.glob("node-*"), *data.glob("gateway-*")):
            folder.rename(tmp_path / folder.name)
        token_key = web_gateway_settings(lab.exchange.config, 1).token_key
        key = token_key.read_bytes()
        await lab.verb("restore", str(tmp_path / "backup"), "--yes")
        token_key.write_bytes(key)  # with a new key the page would start again at the login
        await lab.exchange.start()
        await shows(1, 0)
        await resumed(lab)
        await enter(bob, "SELL")
        await shows(0, 1)
