"""Two sites whose post-trade processes have spares: four copies of the records."""

import asyncio

import pytest
from embedded_sites import EmbeddedNetwork, embedded_sites
from support.notified_user import Story, webhooks
from support.web_lab import WebLab

from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.harness.local import wait_for

pytestmark = pytest.mark.embedded


async def test_destinations_follow_takeovers_and_a_change_of_site(tmp_path, embedded_loop):
    async with webhooks() as (url, taken, _), aiohttp.ClientSession() as http:
        changes = {
            "addresses.posttrade_spare": '"THIS-SITE:8097"',
            "addresses.posttrade_spare_web": '"THIS-SITE:8098"',
            "archive.folder": '"archive"',  # each site has its own
            "audit.checkpoint_s": "0",
            "addresses.web": '["THIS-SITE:8080"]',
            "addresses.web_http": '["THIS-SITE:8091"]',
            "notifications.webhook_hosts": f'["{url}"]',
            "notifications.webhook_networks": '["127.0.0.1"]',
            "sites.lease_s": "4",
            "sites.reopening_call_s": "1",
        }
        async with embedded_sites(tmp_path, EmbeddedNetwork(embedded_loop), changes) as places:
            east, west, ann = places["east"], places["west"], Story(http, url, taken)
            await wait_for(WebLab(east, http).listens, "east serves", 60, poll_s=0.2)
            for name, account in (("ann", "ACC1"), ("bob", "ACC2")):
                ann.users[name] = await WebLab(east, http).add_user(name, account)
            for site, price in ((east, 100), (west, 101)):
                if site is west:
                    done = await west.verb("promote", "--planned")
                    assert "Nothing was lost" in done.stdout, done
                serving, waiting = await site.whole_pair("posttrade")
                assert (await site.verb("records", "archive", "flush")).returncode == 0
                await ann.add_hook(site, f"/{site.name}")
                await site.kill(serving)
                await ann.trade(site, price)
                await ann.gets(f"/{site.name}", price)
                site.spawn(serving)
                assert await site.whole_pair("posttrade") == (waiting, serving)
            await ann.gets("/east", 100, 101)
            # The waiting site reads the copy that is kept up to date.
            await east.kill("posttrade-spare")
            await ann.trade(west, 102)
            await asyncio.sleep(3)
            for site in (east, west):
                report = await site.verb("report", "trades", "--csv")
                assert len(report.stdout.splitlines()) == 4, report
