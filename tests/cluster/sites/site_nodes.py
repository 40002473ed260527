"""Only the nodes of both embedded sites and their witness, for tests that need no gateway."""

import asyncio
import re
from contextlib import asynccontextmanager

from embedded_sites import AT_BOTH_SITES, HOSTS, EmbeddedNetwork, EmbeddedPlace, reserved_base_port

from replicated_exchange.exchange.config.file import with_learned
from replicated_exchange.exchange.connections.http_client import node_statuses
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.two_sites import write_site_folders

LEASE_S = 2
AUTOMATIC = {"sites.automatic_promotion": "true", "sites.reopening_call_s": "1"}
THREE_SITES = {"east": "127.0.0.2", "west": "127.0.0.3", "north": "127.0.0.5"} | {
    "witness": HOSTS["witness"]
}
ISOLATED = (("east", "west"), ("east", "witness"))


class Site(EmbeddedPlace):
    async def run(self, *words, code=0):
        """All that a command prints. It must end with this code."""
        done = await self.verb(*map(str, words))
        assert done.returncode == code, done
        return done.stderr + done.stdout

    async def json(self, *words):
        done = await self.verb(*map(str, words), "--json")
        assert done.returncode == 0, done
        return done.json()

    async def statuses(self):
        nodes = (one for one in with_learned(self.config).processes() if self.runs(one.name))
        return await node_statuses({one.number: one.http for one in nodes})

    async def takes_orders(self):
        return any(one["ready"] for one in (await self.statuses()).values())

    async def until_it_takes_orders(self):
        await wait_for(self.takes_orders, f"site {self.name} takes orders", 20, poll_s=0.2)

    async def until_all(self, what, holds):
        async def all_hold():
            found = (await self.statuses()).values()
            return len(found) == sum(map(self.runs, self.running)) and all(map(holds, found))

        await wait_for(all_hold, what, 20, poll_s=0.2)

    async def until_it_says(self, text):
        """Wait for a text in `exchange status`."""

        async def says():
            return text in (await self.verb("status")).stdout

        await wait_for(says, f"the status at {self.name} has: {text}", 20, poll_s=0.5)

    def edit(self, **values):
        """Give keys of the file other values."""
        text = self.config.source.read_text()
        for key, value in values.items():
            text, count = re.subn(rf"(?m)^(# )?{key} = .*$", f"{key} = {value}", text)
            assert count == 1, key
        self.config.source.write_text(text)

    async def restart_all(self):
        await self.destroy()
        await self.spawn_all()


@asynccontextmanager
async def site_nodes(folder, wait_for_disk="never", changes=None, hosts=HOSTS, *, tls=True):
    """Yields the network, the sites and the witness, once all nodes have the settings."""
    net = EmbeddedNetwork(asyncio.get_running_loop())
    keys = {"sites.lease_s": str(LEASE_S), "sites.wait_for_disk": f'"{wait_for_disk}"'}
    keys = AT_BOTH_SITES | keys | (changes or {})
    configs = write_site_folders(folder, hosts, keys, reserved_base_port(keys), tls=tls)
    places = [Site(name, config, net) for name, config in configs.items()]
    try:
        for place in places:
            place.names = [name for name in place.names if name.startswith(("node", "witness"))]
            await place.spawn_all()
        for site in places[:-1]:
            await site.until_all(
                "the log has the settings",
                lambda one: (
                    one["site_settings"]["in_log"] and one.get("waits_for_second_site", True)
                ),
            )
        await asyncio.sleep(1)
        yield net, *places
    finally:
        net.cut()
        await asyncio.gather(*(place.stop() for place in places))
    for place in places:
        place.check()
