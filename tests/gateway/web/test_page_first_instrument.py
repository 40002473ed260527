"""The instrument on which the trading page opens."""

import pytest
from support.browser_lab import expect, log_in, opened
from support.web_lab import web_lab

from replicated_exchange.harness.local import wait_for

pytestmark = pytest.mark.embedded(start=None)


@pytest.mark.parametrize(("priced", "shown"), [(None, "AAPL"), ("TSLA", "TSLA")])
async def test_the_page_opens_on_the_first_instrument_with_a_price(tmp_path, priced, shown):
    async with web_lab(tmp_path, {}) as lab, opened(lab.url("/")) as page:
        ann = await lab.add_user("ann", "ACC1")
        if priced:
            order = {"symbol": priced, "side": "BUY", "quantity": 100, "price": "100.00"}
            assert (await lab.ask(ann, "POST", "/v1/orders", order)).status == 201

            async def is_quoted():
                quotes = (await lab.ask(ann, "GET", "/v1/quotes")).body["quotes"]
                return any(each.get("bid") for each in quotes)

            await wait_for(is_quoted, "the bid is public", 60, 0.1)
        await log_in(page, ann.name, ann.password)
        await expect(page.locator(".instrument")).to_contain_text(shown)
