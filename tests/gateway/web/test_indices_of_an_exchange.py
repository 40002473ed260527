"""An index on a running exchange: the verbs, REST, the WebSocket, FIX and the page."""

from __future__ import annotations

import json
import shlex

import pytest
from support.browser_lab import expect, log_in, opened, overflowing
from support.web_lab import OrderStream, web_lab

from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.fix_subscriber import FixSubscriber, subscription
from replicated_exchange.harness.local import WITH_FIX_MARKET_DATA, wait_for

pytestmark = pytest.mark.embedded


SESSION = '\n[[market_data_sessions]]\ncomp_id = "MD1"\n'
MEMBERS = 'Ticker,Shares Outstanding,IWF\nAAPL,"4,000",0.5\nMSFT,"2,000",1\n'


@pytest.mark.slow
async def test_all_views_have_one_level_through_a_split_a_bust_and_a_restart(tmp_path):
    async def verb(line: str) -> str:
        done = await lab.exchange.command(*shlex.split(line))
        assert done.returncode == 0, done.stderr
        return done.stdout

    async def get(path: str):
        reply = await lab.ask(ann, "GET", path)
        return reply.body if reply.status == 200 else {}

    async def all_show(level: str) -> None:
        since_ms = system.time() * 1_000

        def has_it(answer) -> bool:
            return [each["level"] for each in answer.get("indices", ())] == [level]

        async def rest_has_it() -> bool:
            return has_it(await get("/v1/indices"))

        async def stream_has_it() -> bool:
            message = await stream.next_with(type="INDICES")
            return message["ts"] > since_ms and has_it(message)

        fix.heard.clear()
        assert f" {level} " in (await verb("indices show")).replace(",", "")
        await wait_for(rest_has_it, f"REST has {level}", 60, 0.2)
        await wait_for(stream_has_it, f"the WebSocket has {level}", 60)
        await fix.hears(f"55=TECH|269=3|270={level}")

    changes = WITH_FIX_MARKET_DATA | {"web.requests_per_minute": "60000", "web.burst": "10000"}
    async with web_lab(tmp_path, changes, more=SESSION) as lab:
        ann, bob = await lab.add_user("ann", "ACC1"), await lab.add_user("bob", "ACC2")
        socket = await lab.http.ws_connect(lab.url("/v1/stream"), headers=ann.headers)
        stream, fix = OrderStream(socket), FixSubscriber("MD1")
        await socket.send_json({"action": "subscribe", "indices": True})
        await stream.next_with(type="INDICES", indices=[])
        await fix.log_on(lab.exchange.config.addresses.fix_market_data[0])
        fix.send(subscription("i", ["*"], "3"))

        (path := tmp_path / "members.csv").write_text(MEMBERS)
        added = await verb(f"indices add TECH --by value --title '<b>Tech</b>' --file {path}")
        assert added == "TECH stands at 1000.00 with 2 members; its divisor is 400\n"
        await all_show("1000.00")
        for key, side in ((bob, "SELL"), (ann, "BUY")):
            order = {"symbol": "AAPL", "side": side, "quantity": 10, "price": "104.00"}
            assert (await lab.ask(key, "POST", "/v1/orders", order)).status == 201
        await all_show("1020.00")

        async def has_the_high() -> bool:
            candles = (await get("/v1/indices/TECH/history?interval=1d")).get("candles", ())
            return any(each["high"] == "1020.00" for each in candles)

        await wait_for(has_the_high, "the candle has the level", 60, 0.2)
        await verb("market close")
        await verb("instruments split AAPL 4 1")
        await verb("indices change TECH MSFT=@50%")
        await verb("bust 1")
        await all_show("1000.00")

        before = (await get("/v1/indices"))["indices"]
        assert (before[0]["divisor"], before[0]["previousClose"]) == ("300", "1000.00")
        await lab.exchange.kill("marketdata")
        await lab.exchange.restart("marketdata")
        await verb("market open")
        await all_show("1000.00")
        assert (await get("/v1/indices"))["indices"] == before
        assert await has_the_high()
        shown = json.loads(await verb("indices show TECH --json"))["members"]
        served = (await get("/v1/indices/TECH"))["members"]
        assert [each["shares"] for each in shown] == [each["shares"] for each in served]
        assert (served[0]["shares"], served[0]["weightPpm"]) == (16_000, 666_667)
        assert (await lab.ask(ann, "GET", "/v1/indices/NONE")).status == 404
        assert "indices change TECH MSFT=@50%" in await verb("audit list --json")
        assert fix.problems == []
        fix.close()
        await stream.close()

        async with opened(lab.url("/")) as page:
            await log_in(page, ann.name, ann.password)
            await page.get_by_role("button", name="TECH 1,000.00 0.00 %").click()
            await expect(page.locator("#index-title")).to_have_text("TECH <b>Tech</b>")
            await expect(page.locator(".index-view tbody tr").first).to_contain_text("66.67 %")
            await page.get_by_role("button", name="Table").click()
            await expect(page.locator(".candles table")).to_contain_text("1020.00")
            await page.set_viewport_size({"width": 390, "height": 844})
            assert await overflowing(page) == []
            await verb("indices remove TECH")
            await expect(page.locator(".index-view")).to_have_text("This index has ended.")
