"""Customers who have signed up go on at the other site, to which nobody has copied a key."""

import asyncio

import pytest
from embedded_sites import EmbeddedNetwork, embedded_sites
from support.customer import WITH_PASSKEYS, Customer
from support.push_service import PushService
from support.signup_lab import Inbox
from support.web_lab import WebLab

from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.harness.local import wait_for
from replicated_exchange.posttrade.notifications import other_site

pytestmark = [
    pytest.mark.embedded,
    pytest.mark.filterwarnings("ignore::DeprecationWarning:aiosmtpd"),
]

SITES = WITH_PASSKEYS | {
    "addresses.web": '["THIS-SITE:8080"]',
    "addresses.web_http": '["THIS-SITE:8091"]',
    "sites.lease_s": "4",
    "sites.reopening_call_s": "1",
}


@pytest.mark.parametrize("copy_bytes", [other_site.COPY_BYTES, 1], ids=["at once", "in turns"])
async def test_a_hand_over_and_a_disaster(tmp_path, embedded_loop, monkeypatch, copy_bytes):
    monkeypatch.setattr(other_site, "COPY_BYTES", copy_bytes)
    net, inbox, pushes = EmbeddedNetwork(embedded_loop), Inbox(), PushService()
    await inbox.start()
    async with (
        pushes.running(),
        aiohttp.ClientSession() as http,
        embedded_sites(tmp_path, net, SITES | inbox.settings | pushes.settings) as places,
    ):
        east, west = (WebLab(places[name], http) for name in ("east", "west"))
        await wait_for(east.listens, "east serves", 60, poll_s=0.2)
        seller = await east.add_user("sam")
        ann, bob = (Customer(east, inbox, pushes, f"{name}@example.test") for name in "ab")
        await ann.moves_to(east)
        await ann.sign_up()
        await ann.equip()
        await asyncio.sleep(5)

        assert "Nothing was lost" in (await west.exchange.verb("promote", "--planned")).stdout
        for customer in (ann, bob):
            await customer.moves_to(west)
        await ann.goes_on(seller)
        await bob.sign_up()
        await bob.equip()
        await asyncio.sleep(15)

        net.cut(("east", "west"))
        await west.exchange.destroy()
        assert (await east.exchange.verb("promote", "--yes")).returncode == 0
        for customer in (ann, bob):
            await customer.moves_to(east)
            await customer.goes_on(seller)
            await customer.cannot_sign_up_again()
    inbox.stop()
