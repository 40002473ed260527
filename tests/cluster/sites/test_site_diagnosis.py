"""`exchange doctor` and `exchange cluster monitoring` at both sites, before and after a
hand-over."""

import asyncio

import pytest
from embedded_sites import EmbeddedNetwork, embedded_sites

from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.connections.http_client import get_text
from replicated_exchange.exchange.doctor.machine import Machine
from replicated_exchange.harness.local import wait_for

pytestmark = pytest.mark.embedded


async def failures(site):
    checks = (await site.verb("doctor", "--only", "peers", "--json")).json()["checks"]
    return {check["name"]: check["found"] for check in checks if not check["ok"]}


async def until_doctor_passes(*sites):
    for site in sites:

        async def passes(site=site):
            return not await failures(site)

        await wait_for(passes, f"doctor passes at {site.name}", 20, poll_s=2)


async def states(groups):
    """What the FIX gateway of each site exports. Every target must answer."""
    found = {}
    for group in groups:
        host, port = group["targets"][0].split(":")
        page = await get_text(Address(host, int(port)), "/metrics")
        if group["labels"]["process"] == "gateway-fix":
            names = ("exchange_process_waits", "exchange_gateway_ready")
            found[group["labels"]["site"]] = [name for name in names if f"\n{name} 1" in page]
    return found


async def test_both_sites_are_checked_and_watched(tmp_path):
    net = EmbeddedNetwork(asyncio.get_running_loop())
    changes = {"sites.lease_s": "2", "history.enabled": "true"}
    async with embedded_sites(tmp_path, net, changes) as places:
        east, west = places["east"], places["west"]
        await until_doctor_passes(west, east, places["witness"])

        for name, place in places.items():  # all of them are on loopback
            assert [each.name for each in Machine(place.config).processes] == place.names, name
        assert "Run this command at the active site" in (await west.verb("history", "list")).stderr

        assert "--other-site" in (await east.verb("monitoring")).stderr
        own = await east.verb("monitoring", "--other-site", str(east.config.source))
        assert (own.returncode, "and 'west'" in own.stderr) == (2, True)
        done = await east.verb("monitoring", "--other-site", str(west.config.source), "--json")
        groups = done.json()["scrape_configs"][0]["static_configs"]
        names = [group["labels"]["process"] for group in groups]
        assert [*map(names.count, ("witness", "node-6", "marketdata", "posttrade"))] == [1, 1, 2, 2]
        serves, waits = ["exchange_gateway_ready"], ["exchange_process_waits"]
        assert await states(groups) == {"east": serves, "west": waits}

        assert (await west.verb("promote", "--planned")).returncode == 0
        await until_doctor_passes(west, east)
        assert await states(groups) == {"east": waits, "west": serves}

        await east.kill("gateway-fix")
        assert await failures(east) == {"peers.processes": "neither ready nor waiting: gateway-fix"}
        net.cut(("east", "witness"))
        await asyncio.sleep(3)
        assert (await failures(west))["peers.sites"] == "the witness does not answer node 1, 2, 3"
