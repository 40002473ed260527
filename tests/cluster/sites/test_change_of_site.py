"""A change of site loses no report, no destination and no short code."""

import asyncio
import json
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from embedded_sites import EmbeddedNetwork, embedded_sites
from support.notified_user import Story, webhooks
from support.ouch_trader import OuchTrader
from support.resetting_client import ResettingClient
from support.web_lab import WebLab, next_answer

from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.exchange.connections.http_client import is_ready
from replicated_exchange.harness.local import wait_for
from replicated_exchange.protocols.ouch50 import decode_outbound
from replicated_exchange.protocols.ouch50_messages import EnterOrder

pytestmark = pytest.mark.embedded

WITH_DROP_COPY = {
    "addresses.drop_copy": '"THIS-SITE:9002"',
    "addresses.drop_copy_http": '"THIS-SITE:9203"',
    "sites.lease_s": "4",
    "sites.reopening_call_s": "1",
}
READER = '\n[[drop_copy_sessions]]\ncomp_id = "RISK1"\nsessions = ["CLIENT1"]\n'


async def run(site, *words):
    done = await site.verb(*words)
    assert done.returncode == 0, f"{done}\n{site.log_tails(12)}"
    return done.stdout


async def until_ready(site, *names):
    ports = [each.http for each in site.config.local_processes() if each.name.startswith(names)]

    async def are_ready():
        return all(await asyncio.gather(*map(is_ready, ports)))

    await wait_for(are_ready, f"{names} of site {site.name} are ready", 60, poll_s=0.2)


async def hand_over(site):
    await until_ready(site, "node")
    return await run(site, "promote", "--planned")


def buyer_at(site, version="FIX.4.2", **options):
    return ResettingClient("CLIENT1", version, **options).log_on(site.config.fix_address("CLIENT1"))


def reader_at(site):
    return ResettingClient("RISK1", "FIX.5.0SP2").log_on(site.config.addresses.drop_copy)


async def sell(site, name, quantity):
    seller = await ResettingClient("CLIENT2").log_on(site.config.fix_address("CLIENT2"))
    await seller.order(name, "2", quantity)
    await seller.drop()


def filled(*quantities):
    return [("buy", "1", str(each), "Y") for each in quantities]


@pytest.mark.parametrize("is_whole", [False, True], ids=["one change", "four changes"])
async def test_fix_clients_get_what_they_have_missed(tmp_path, embedded_loop, is_whole):
    net = EmbeddedNetwork(embedded_loop)
    async with embedded_sites(tmp_path, net, WITH_DROP_COPY, READER) as places:
        east, west = places["east"], places["west"]
        buyer, reader = await buyer_at(east), await reader_at(east)
        await buyer.order("buy", "1", 50)
        await hand_over(west)  # both confirm the Logout
        await sell(west, "first", 20)
        await asyncio.sleep(0.5)
        buyer, reader = await buyer_at(west), await reader_at(west)
        assert await buyer.everything() == await reader.everything() == filled(20)
        assert buyer.exec_ids == reader.exec_ids
        assert "moved to this site" in buyer.news[0]
        if not is_whole:
            return

        # The buyer is away during a fill, and while the exchange moves there and back.
        await buyer.drop()
        await sell(west, "second", 1)
        await hand_over(east)
        await sell(east, "third", 2)
        await hand_over(west)
        buyer, reader = await buyer_at(west, "FIX.4.4"), await reader_at(west)
        assert await buyer.everything() == filled(21, 23)
        assert await reader.everything() == filled(23)

        # A disaster: one fill is confirmed, one is not, and one is lost.
        await sell(west, "fourth", 3)
        await asyncio.sleep(7)
        await asyncio.gather(buyer.drop(), reader.drop())
        await sell(west, "fifth", 4)
        await asyncio.sleep(0.5)
        net.cut(("east", "west"))
        await sell(west, "lost", 5)
        await west.destroy()
        await run(east, "promote", "--yes")
        buyer, reader = await buyer_at(east), await reader_at(east)
        assert await buyer.everything() == await reader.everything() == filled(30)
        assert "was restored" in reader.news[0]


@pytest.mark.quick
async def test_an_ouch_client_continues_with_its_numbers_and_misses_nothing(
    tmp_path, embedded_loop
):
    async with embedded_sites(tmp_path, EmbeddedNetwork(embedded_loop), {}) as places:
        east, west = places["east"], places["west"]
        addresses = [*east.config.addresses.ouch, *west.config.addresses.ouch]
        buyer = OuchTrader(addresses, east.config.ouch_users[0].username, "B")
        await buyer.client.start()
        buyer.client.send(EnterOrder(1, "B", 50, "AAPL", 100_0000, "0", "Y", "P", "N", "N", "a"))
        await wait_for(lambda: buyer.accepted[1], "the order rests", 30)
        await buyer.client.stop()
        await sell(east, "before", 20)
        await hand_over(west)
        await sell(west, "after", 5)
        again = OuchTrader(addresses, buyer.client.username, "B")
        again.client.session, again.client.next_number = buyer.client.session, 3
        again.messages = buyer.messages
        await again.client.start()
        await wait_for(lambda: len(again.messages) == 4, "both fills have come", 30)
        await again.client.stop()
        assert [decode_outbound(each).quantity for each in again.messages[1:]] == [50, 20, 5]


@asynccontextmanager
async def story_of_ann(folder, net):
    async with webhooks() as (url, taken, failing), aiohttp.ClientSession() as http:
        changes = {
            "addresses.web": '["THIS-SITE:8080"]',
            "addresses.web_http": '["THIS-SITE:8091"]',
            "notifications.webhook_hosts": f'["{url}"]',
            "notifications.webhook_networks": '["127.0.0.1"]',
            "notifications.first_pause_ms": "500",
            "sites.lease_s": "4",
            "sites.reopening_call_s": "1",
        }
        async with embedded_sites(folder, net, changes) as places:
            east, story = places["east"], Story(http, url, taken)
            await until_ready(east, "node", "gateway-web")
            for name, account in (("ann", "ACC1"), ("bob", "ACC2")):
                story.users[name] = await WebLab(east, http).add_user(name, account)
            yield story, east, places["west"], failing


async def codes(site):
    rows = json.loads(await run(site, "short-codes", "list", "--json"))
    return {row["code"]: row["identity"] for row in rows}


def files_with(folder: Path, secret: str):
    files = (path for path in folder.rglob("*") if path.is_file())
    return {path.parent.name for path in files if secret.encode() in path.read_bytes()}


@pytest.mark.parametrize("is_whole", [False, True], ids=["there", "and back"])
async def test_destinations_and_short_codes_follow(tmp_path, embedded_loop, is_whole):
    async with story_of_ann(tmp_path, EmbeddedNetwork(embedded_loop)) as (ann, east, west, failing):
        hook = await ann.add_hook(east, "/a")
        alert = {"symbol": "AAPL", "direction": "ABOVE", "price": 101.5}
        await ann.ask(east, "POST", "/v1/notifications/alerts", alert)
        await run(east, "short-codes", "add", "FIRM1", "77", "algorithm", "VWAP")
        await ann.trade(east, 100)
        await ann.gets("/a", 100)
        failing.add("/a")
        await ann.trade(east, 101)
        assert "Nothing was lost" in await hand_over(west)
        failing.clear()
        assert await codes(west) == {"77": "VWAP"}
        await ann.add_hook(west, "/b")
        await ann.trade(west, 102)
        await ann.gets("/a", 100, 101, 102)
        assert files_with(tmp_path, hook["secret"]) == {"notifications"}
        if not is_whole:
            return

        # A stream continues at the other site with its number.
        after = ann.taken[0][1]["sequence"]
        url, headers = WebLab(west, ann.http).url("/v1/stream"), ann.users["ann"].headers
        async with ann.http.ws_connect(url, headers=headers) as socket:
            await socket.send_json({"action": "subscribe", "orders": {"after": after}})
            prices = []
            while "102.00" not in prices:
                text = (await next_answer(socket)).data
                prices += [each for each in ("100.00", "101.00", "102.00") if each in text]
            assert prices[0] == "101.00"

        # West's process is down at the hand-back, and east has not heard of its last changes.
        await east.kill("posttrade")
        await ann.add_hook(west, "/c")
        await ann.ask(west, "DELETE", f"/v1/notifications/destinations/{hook['destinationId']}")
        await west.kill("posttrade")
        await run(west, "short-codes", "add", "FIRM1", "78", "algorithm", "EARLIER")
        await run(east, "short-codes", "add", "FIRM1", "78", "algorithm", "LATER")
        east.spawn("posttrade")
        said = await hand_over(east)
        assert "Nothing was lost" not in said
        assert "mail addresses and price alerts have not been copied" in said
        assert "short codes have not been copied" in said
        await ann.add_hook(east, "/d")
        await ann.trade(east, 103)
        await ann.gets("/d", 103)
        west.spawn("posttrade")
        await ann.gets("/c", 103)
        await ann.gets("/b", 102, 103)
        assert await ann.hooks(east) == ["/b", "/c", "/d"]
        assert "not been copied" not in await hand_over(east)
        assert await codes(east) == await codes(west) == {"77": "VWAP", "78": "LATER"}
        assert len([1 for path, _ in ann.taken if path == "/d"]) == 1
        alerts = {
            b["id"] for at, b in ann.taken if (at, b["type"]) == ("/a", "price_alert.triggered")
        }
        assert len(alerts) == 1


async def test_the_waiting_site_has_the_destinations_after_a_disaster(tmp_path, embedded_loop):
    net = EmbeddedNetwork(embedded_loop)
    async with story_of_ann(tmp_path, net) as (ann, east, west, failing):
        await ann.add_hook(east, "/a")
        failing.add("/a")
        await ann.trade(east, 100)
        await asyncio.sleep(3)
        net.cut(("east", "west"))
        await ann.trade(east, 101)
        await east.destroy()
        failing.clear()
        await run(west, "promote", "--yes")
        await asyncio.sleep(2)  # the auction
        await ann.trade(west, 102)
        await ann.gets("/a", 100, 102)
        assert "exchange.restored" in [body["type"] for _, body in ann.taken]


async def test_a_fill_outlasts_a_power_failure_of_the_gateway_and_a_change(tmp_path, embedded_loop):
    net = EmbeddedNetwork(embedded_loop)
    async with embedded_sites(tmp_path, net, WITH_DROP_COPY, READER) as places:
        east, west = places["east"], places["west"]
        buyer = await buyer_at(east, answers=False)
        await buyer.order("buy", "1", 50)
        store = east.config.data_dir / "gateway-fix/CLIENT1.store"
        on_disk = store.read_bytes()
        await buyer.drop()
        await sell(east, "first", 20)
        await asyncio.sleep(2)  # the position is written
        await east.kill("gateway-fix")
        store.write_bytes(on_disk)
        east.spawn("gateway-fix").host.boots = 1
        await until_ready(east, "gateway-fix")
        buyer = await buyer_at(east)
        assert await buyer.everything() == [("buy", "0", "0", "Y"), *filled(20)]
        await hand_over(west)
        await sell(west, "second", 1)
        await asyncio.sleep(0.5)
        assert await (await buyer_at(west)).everything() == filled(21)
