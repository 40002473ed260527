"""A third site only reads, until one command makes it the waiting site."""

import asyncio

import pytest
from embedded_sites import EmbeddedNetwork, embedded_sites
from site_nodes import AUTOMATIC, LEASE_S, THREE_SITES, Site, site_nodes

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.keys import toml_text
from replicated_exchange.exchange.connections.http_client import get_json, is_ready
from replicated_exchange.harness.local import wait_for

pytestmark = pytest.mark.embedded
SWAP = ("site", "set", "--waiting-site", "north")


def three_sites(folder, wait_for_disk="never", changes=None):
    return site_nodes(folder, wait_for_disk, changes, THREE_SITES)


async def test_it_replaces_a_waiting_site_that_is_cut_off_and_never_learns_of_it(tmp_path):
    async with three_sites(tmp_path, "always", AUTOMATIC) as (net, east, west, north, _):
        await east.until_it_says("automatic promotion: site west is ready")
        assert "site north (nodes 7, 8, 9): only reads" in await north.run("status")
        assert "--waiting-site north" in await north.run("site", "promote", "--planned", code=1)
        net.cut(("west", "east"), ("west", "north"))
        await asyncio.sleep(2 * LEASE_S)
        assert "--force" in await east.run(*SWAP, code=1)
        assert "site north waits, and site west only reads" in await east.run(*SWAP, "--force")
        await east.until_it_says("automatic promotion: site north is ready")

        # The leases now come from north, which a promotion of west would not stop.
        net.cut(("west", "east"), ("west", "north"), ("east", "witness"))
        await asyncio.sleep(3 * LEASE_S)
        assert "site west only reads" in await west.run("site", "promote", "--yes", code=1)
        assert await east.takes_orders()
        assert not await west.takes_orders()
        await east.destroy()
        await north.until_it_takes_orders()


async def test_it_follows_a_promotion_and_then_waits_in_place_of_the_lost_site(tmp_path):
    async with three_sites(tmp_path, "always", AUTOMATIC) as (_, east, west, north, _):
        await east.until_it_says("automatic promotion: site west is ready")
        await east.destroy()
        await west.until_it_takes_orders()
        await north.until_all("north follows west", lambda one: one["active_site"] == "west")
        await north.run(*SWAP)
        await north.until_it_says("automatic promotion: site north is ready")
        assert "site east only reads" in await north.run("audit", "list", "--json")
        await north.run("site", "promote", "--planned")
        await west.until_it_says("automatic promotion: site west is ready")


async def test_no_order_waits_for_it_and_it_grants_no_lease(tmp_path):
    async with three_sites(tmp_path, "always") as (net, east, _, north, _):
        net.cut(("north", "east"), ("north", "west"))
        await asyncio.sleep(2 * LEASE_S)
        await east.run("market", "halt", "AAPL")
        assert "node 7 " in await east.run(*SWAP, code=1)
        assert "site east is the active one" in await east.run(*SWAP[:3], "east", code=1)
        net.cut()
        await east.run("site", "set", "--wait-for-disk", "never")
        net.cut(("east", "west"), ("east", "witness"))
        await asyncio.sleep(2 * LEASE_S)
        assert not await east.takes_orders()
        assert not await north.takes_orders()


async def test_it_is_promoted_by_force_when_both_other_sites_are_lost(tmp_path):
    async with three_sites(tmp_path) as (_, east, west, north, _):
        await asyncio.gather(east.destroy(), west.destroy())
        promote = "site", "promote", "--yes", "--force"
        assert "site north only reads" in await north.run(*promote, code=1)
        await north.run(*promote, "--other-site-is-off")
        assert await north.takes_orders()


async def test_it_rejoins_if_it_has_read_more_than_the_promoted_site(tmp_path):
    async with three_sites(tmp_path) as (net, east, west, north, _):
        net.cut(("west", "east"), ("west", "north"))
        await east.run("market", "halt", "AAPL")
        await asyncio.sleep(1)
        await east.destroy()
        await west.run("site", "promote", "--yes")
        net.cut()
        assert [await north.ended(name) for name in north.names] == [1, 1, 1]
        await north.run("site", "rejoin", "--yes")
        await north.spawn_all()
        await north.until_all("north follows west", lambda one: one["active_site"] == "west")


async def test_it_is_added_while_the_exchange_trades(tmp_path):
    async with site_nodes(tmp_path, "always", tls=False) as (net, east, west, _):
        host, folder = THREE_SITES["north"], tmp_path / "north"
        folder.mkdir()
        (folder / "exchange.toml").write_text(west.config.source.read_text())
        (folder / "exchange.toml").chmod(0o600)
        north = Site("north", load(folder / "exchange.toml"), net)
        base, lists = west.config.base_port, {}
        for key, port in (("node_raft", 7000), ("node_client", 7100), ("node_http", 7200)):
            known = [f"{one.host}:{one.port - base}" for one in west.config.addresses_of(key)]
            lists[key] = toml_text([*known, *(f"{host}:{port + node}" for node in (7, 8, 9))])
        names = toml_text([*west.config.sites.of_nodes, *["north"] * 3])
        north.edit(**lists, of_nodes=names, here='"north"')
        north = Site("north", load(folder / "exchange.toml"), net)
        north.names = ["node-7", "node-8", "node-9"]
        try:
            await north.run("cluster", "nodes", "add", host, host, host, "--site", "north")
            await north.spawn_all()
            await east.until_it_says("site north (nodes 7, 8, 9): only reads")
            await east.until_it_says("observer 9: follows")
            await asyncio.sleep(2)
            await east.run(*SWAP)
            await north.run("site", "promote", "--planned")
        finally:
            await north.stop()


async def test_it_serves_readers_market_data_and_reports(tmp_path):
    net = EmbeddedNetwork(asyncio.get_running_loop())
    changes = {
        "sites.lease_s": str(LEASE_S),
        "addresses.multicast": "false",
        "addresses.marketdata_feed": '"THIS-SITE:5301"',
    }
    async with embedded_sites(tmp_path, net, changes, hosts=THREE_SITES) as places:
        east, west, north, _ = places.values()

        async def trade(site, name):
            await site.until_ready("gateway-fix")
            client = FixClient(
                site.config.fix_address("CLIENT1"), "CLIENT1", lambda *_: None, reset_numbers=True
            )
            await client.start()
            for side, shares in (("1", 30), ("2", 10)):
                client.send("D", new_order_single(name + side, "AAPL", side, shares, "100"))
            await client.stop()
            await asyncio.sleep(1)

        def pages(site):
            return site.running["marketdata"].process.http

        await north.until_ready("marketdata")
        await trade(east, "first")
        book = await get_json(pages(east), "/book/AAPL")
        assert book["bids"]
        assert (await get_json(pages(north), "/book/AAPL"))["bids"] == book["bids"]
        await north.kill("node-7")
        await asyncio.sleep(5)
        assert await is_ready(pages(north))
        assert not await is_ready(north.running["gateway-fix"].process.http)
        trades = await north.verb("report", "trades", "--json")
        assert trades.stdout == (await east.verb("report", "trades", "--json")).stdout
        assert "AAPL" in trades.stdout
        north.spawn("node-7")
        await north.until_ready("node-7")
        done = await north.verb("doctor", "--only", "peers")
        assert done.returncode == 0, done.stdout

        net.cut(("north", "east"), ("north", "west"))
        await asyncio.sleep(6)
        assert not await is_ready(pages(north)), "its books may be old"
        net.cut()
        await north.until_ready("marketdata")
        await asyncio.sleep(2)
        assert (await east.verb(*SWAP)).returncode == 0
        await wait_for(lambda: is_ready(pages(west)), "west serves market data", 20)
        assert not await is_ready(pages(north))
        await trade(east, "second")
        book = await get_json(pages(east), "/book/AAPL")
        assert (await get_json(pages(west), "/book/AAPL"))["bids"] == book["bids"]
