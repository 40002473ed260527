"""The two sites and the witness of harness/two_sites.py on an embedded loop.

Each place has a loopback address of its own. A cut link holds its bytes until it is mended.
"""

import asyncio
import re
from contextlib import asynccontextmanager

from support.embedded import EmbeddedExchange

from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.harness.two_sites import write_site_folders
from replicated_exchange.harness.whole.slips.places import HOSTS, Links

EmbeddedNetwork = Links
AT_BOTH_SITES = {
    "cluster.heartbeat_ms": "100",
    "cluster.suspect_after_ms": "400",
    "addresses.ouch": '["THIS-SITE:9101"]',
    "addresses.glimpse": '"THIS-SITE:5201"',
    "addresses.posttrade_web": '"THIS-SITE:8096"',
    "addresses.rerequest": '"THIS-SITE:5101"',
    "addresses.ouch_http": '["THIS-SITE:9202"]',
    "addresses.marketdata_http": '"THIS-SITE:8081"',
    "addresses.posttrade": '"THIS-SITE:8095"',
}
"""Calm heartbeats, and the ports that both sites open."""
UNNAMED_PORTS = (7009, 7109, 7209, 7310, 7311, 5302)
"""Of the last node of a third site, of a witness that moves, and of line B without multicast."""


def reserved_base_port(changes, more=""):
    """Reserve the usual ports, and all that these settings name."""
    named = re.findall(r':(\d{4})"', " ".join([*changes.values(), more]))
    return free_base_port([*UNNAMED_PORTS, *map(int, named)])


class EmbeddedPlace(EmbeddedExchange):
    def __init__(self, name, config, net):
        super().__init__(config, on_host=self._place)
        self.name, self._net = name, net
        self.names = [name] if name == "witness" else [p.name for p in config.local_processes()]

    def _place(self, host):
        self._net.place_of[host] = self.name

    async def spawn_all(self):
        for name in self.names:
            self.spawn(name)

    async def destroy(self):
        await asyncio.gather(*(self.kill(name) for name in self.names if self.runs(name)))

    async def verb(self, *words):
        command = await self.start_command(*words)
        self._place(command.host)
        return await command.outcome()


@asynccontextmanager
async def embedded_sites(folder, net, changes, more="", *, only_nodes=False, hosts=HOSTS):
    keys = AT_BOTH_SITES | changes
    configs = write_site_folders(folder, hosts, keys, reserved_base_port(keys, more), more)
    places = {name: EmbeddedPlace(name, config, net) for name, config in configs.items()}
    try:
        for place in places.values():
            if only_nodes:
                place.names = [n for n in place.names if n.startswith(("node-", "witness"))]
            await place.spawn_all()
        yield places
    finally:
        net.cut()
        await asyncio.gather(*(place.stop() for place in places.values()))
    for place in places.values():
        place.check()
