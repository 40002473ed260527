"""With spares, FIX clients keep their numbers at a planned change of the site."""

import asyncio
from itertools import cycle

import pytest
from embedded_sites import EmbeddedNetwork, embedded_sites
from support.resetting_client import ResettingClient
from support.spare_lab import RISK_DESK, Member

from replicated_exchange.clients.fix_client import FixClientError
from replicated_exchange.exchange.config.process_table import DROP_COPY, FIX
from replicated_exchange.gateway.fix.restores import MUST_RESET
from replicated_exchange.harness.local import WITH_FIX_SPARES, wait_for

pytestmark = pytest.mark.embedded

CHANGES = {
    **{key: text.replace("127.0.0.1", "THIS-SITE") for key, text in WITH_FIX_SPARES.items()},
    "addresses.drop_copy": '"THIS-SITE:9002"',
    "addresses.drop_copy_http": '"THIS-SITE:9203"',
    "sites.lease_s": "4",
    "sites.reopening_call_s": "1",
}


async def serving_address(site, kind):
    name, _ = await site.whole_pair(kind.name, 60)
    return site.running[name].process.addresses[kind.ports[0]]


async def log_on(member, site, kind=FIX):
    await member.client.stop(0)
    member.client.address = await serving_address(site, kind)
    await member.client.start()


async def promote(site, *words):
    for name in site.names[:3]:
        await site.until_ready(name)
    done = await site.verb("promote", *words)
    assert done.returncode == 0, done


async def test_numbers_continue_there_and_back_and_restart_after_lost_history(
    tmp_path, embedded_loop
):
    net = EmbeddedNetwork(embedded_loop)
    async with embedded_sites(tmp_path, net, CHANGES, RISK_DESK) as places:
        east, west = places["east"], places["west"]
        buyer, seller = (Member(east.config, name, spare=None) for name in ("CLIENT1", "CLIENT2"))
        desk = Member(east.config, "RISK1", DROP_COPY, spare=None)
        await log_on(buyer, east)
        bought = buyer.order("1", 50)
        await wait_for(lambda: buyer.messages, "the order rests", 30)
        for fills, site in zip(range(1, 4), cycle((east, west))):
            await buyer.client.stop()  # it is away during each fill
            await log_on(seller, site)
            sold = seller.order("2", 1)
            await wait_for(lambda sold=sold: len(seller.answers(sold)) == 2, "the fill", 30)
            other = west if site is east else east
            await promote(other, "--planned")
            await log_on(buyer, other)
            await log_on(desk, other, DROP_COPY)
            await asyncio.sleep(1)
            assert [each.get(14) for each in buyer.answers(bought)] == [*map(str, range(fills + 1))]
            assert desk.exec_ids == sorted(buyer.exec_ids + seller.exec_ids)
        assert buyer.news == desk.news == []

        net.cut(("east", "west"))
        lost = buyer.order("1", 5, "99")
        await wait_for(lambda: buyer.answers(lost), "the order is acknowledged", 30)
        await west.destroy()
        done = await east.verb("promote", "--yes")
        assert done.returncode == 0, done
        with pytest.raises(FixClientError):
            await log_on(buyer, east)
        assert buyer.client.last_logout_text == MUST_RESET
        again = await ResettingClient("CLIENT1").log_on(await serving_address(east, FIX))
        assert lost not in [name for name, *_ in await again.everything()]
        assert "was restored" in again.news[0]
        await asyncio.gather(seller.client.stop(0), desk.client.stop(0))


async def test_numbers_continue_when_the_waiting_site_promotes_itself(tmp_path, embedded_loop):
    net = EmbeddedNetwork(embedded_loop)
    automatic = {"sites.wait_for_disk": '"always"', "sites.automatic_promotion": "true"}
    async with embedded_sites(tmp_path, net, CHANGES | automatic, RISK_DESK) as places:
        east, west = places["east"], places["west"]
        buyer, seller = (Member(east.config, name, spare=None) for name in ("CLIENT1", "CLIENT2"))
        await log_on(buyer, east)
        await log_on(seller, east)

        async def is_ready():
            return "site west is ready" in (await west.verb("status")).stdout

        await wait_for(is_ready, "west is ready to promote itself", 30, poll_s=1)
        bought = buyer.order("1", 50)
        await wait_for(lambda: buyer.answers(bought), "the order rests", 30)
        await buyer.client.stop()
        sold = seller.order("2", 1)
        await wait_for(lambda: len(seller.answers(sold)) == 2, "the fill", 30)
        await east.destroy()
        await log_on(buyer, west)
        await log_on(seller, west)
        seller.order("2", 2)
        await wait_for(lambda: len(buyer.answers(bought)) == 3, "both fills", 30)
        assert [each.get(14) for each in buyer.answers(bought)] == ["0", "1", "3"]
        assert len(seller.answers(sold)) == 2
        assert buyer.news == seller.news == []
        await asyncio.gather(buyer.client.stop(0), seller.client.stop(0))
