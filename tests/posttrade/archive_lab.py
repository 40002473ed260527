"""Three nodes and a post-trade process with an archive. Verbs run in the process of the test."""

from __future__ import annotations

import asyncio
import json
import re
from contextlib import asynccontextmanager
from itertools import count, cycle, islice
from urllib.request import urlopen

from click.testing import CliRunner
from support.embedded import new_embedded_exchange

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.exchange.machine.processes import running_pid
from replicated_exchange.exchange.records.archive_location import open_archive
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for
from replicated_exchange.oms.commands import CloseSession, CommandKind, EnterOrder, OpenSession

NODES = ("node-1", "node-2", "node-3")


def invoke(*words):
    """Exit code, and the JSON or else the error."""
    result = CliRunner().invoke(cli, [*map(str, words), "--json"], standalone_mode=False)
    if isinstance(result.exception, ExitWith):
        return result.exception.code, str(result.exception)
    if hasattr(result.exception, "format_message"):
        return 2, result.exception.format_message()
    if result.exception is not None:
        raise result.exception
    return result.return_value or 0, json.loads(result.stdout)


async def _as_gateway(config):
    tls = client_tls(config, "gateway-fix")
    client = ClusterClient("fix-1", node_addresses(config), on_batch=len, tls=tls)
    await client.start()
    return client


async def enter_orders(config, orders):
    """Each is (name, symbol, side, price), for one share. CLIENT1 buys, and CLIENT2 sells."""
    client = await _as_gateway(config)
    for session in "CLIENT1", "CLIENT2":
        client.submit(OpenSession(CommandKind.OPEN_SESSION, session, "fix-1", False, True))
    for place, (name, symbol, side, price) in enumerate(orders):
        fields = f"CLIENT{side}", place + 2, "", name, symbol, side, 2, 0, 1, price
        client.submit(EnterOrder(CommandKind.ENTER_ORDER, *fields))
        if place % 10 == 9 or place == len(orders) - 1:
            await wait_for(lambda: not client.pending, "the orders are answered", 30, 0.001)
    for session in "CLIENT1", "CLIENT2":  # else the leader closes them at some later moment
        client.submit(CloseSession(CommandKind.CLOSE_SESSION, session, "fix-1"))
    await wait_for(lambda: not client.pending, "the sessions are closed", 30, 0.001)
    await client.close()


class Lab:
    def __init__(self, local):
        self.local = local
        self._numbers = count(1)

    @property
    def config(self):
        return self.local.config

    @property
    def archive(self):
        return open_archive(self.config)

    def configure(self, table):
        """Replace [archive]."""
        path = self.config.source
        text = re.sub(r"(?ms)^\[archive\].*?(?=^\[|\Z)", "", path.read_text())
        path.write_text(f"{text}\n[archive]\n{table}\n")
        self.local.config = load(path)

    async def start(self, *names):
        await asyncio.gather(*map(self.local.restart, names or (*NODES, "posttrade")))
        await self.local.wait_until_whole()

    async def stop(self):
        running = [name for name in ("posttrade", *NODES) if running_pid(self.config, name)]
        await asyncio.gather(*map(self.local.terminate, running))

    async def attempt(self, *words):
        """The lab plays the FIX gateway, without which a confirmation leaves the market halted."""
        gateway = await _as_gateway(self.config) if words[0] == "confirm-restore" else None
        try:
            return invoke(*words, "--config", self.config.source)
        finally:
            if gateway is not None:
                await gateway.close()

    async def verb(self, *words):
        code, facts = await self.attempt(*words)
        assert code == 0, (facts, self.local.log_tails())
        return facts

    async def flush(self):
        return (await self.verb("archive", "flush", "--timeout", int(scaled(30))))["event_seq"]

    async def state_at(self, event_seq):
        """The number and the hash of a node's state at an event. Its present hash may differ even
        at the last event, because a tick of the clock changes the state without one."""
        await self.local.wait_until_level()
        await self.verb("hash")  # a node stores the commit of an entry with the next one
        code, facts = invoke("replay", self.config.data_dir / "node-1", "--at", event_seq)
        assert code == 0, facts
        return event_seq, facts["state_hash"]

    async def trade(self, orders):
        """Every third order rests, and the others trade with each other."""
        terms = islice(cycle(((1, 99_0000), (1, 100_0000), (2, 100_0000))), orders)
        named = [(f"o{next(self._numbers)}", "AAPL", *each) for each in terms]
        await enter_orders(self.config, named)

    async def snapshots(self):
        await self.local.wait_until_level()
        for node_id, address in node_addresses(self.config).items():
            await admin.take_snapshot(address, node_id, tls=client_tls(self.config))

    async def events(self, **options):
        """(number, time, event) of all that the nodes give to an operator."""
        tls = client_tls(self.config)
        reader = EventReader(admin.tool_name(), node_addresses(self.config), tls=tls, **options)
        batches = reader.batches(until=(await reader.extent()).end)
        return [(n, one.time_ns, event) async for one in batches for n, event in one.events]

    async def part_status(self, name):
        status = await get_json(self.config.addresses.posttrade, "/status")
        return status["parts"][name] if status else {}

    async def problem(self, words):
        async def found():
            return words in (await self.part_status("archive")).get("problem", "")

        await wait_for(found, f"the archive reports {words!r}", 30)

    async def node_metrics(self):
        with await asyncio.to_thread(urlopen, f"http://{self.local.node_http[1]}/metrics") as page:
            return page.read().decode()

    async def warning(self):
        return (await self.local.statuses())[1]["archive"]["warning"]


@asynccontextmanager
async def archive_lab(folder, changes=None, tls=False, new=new_embedded_exchange):
    changes = WITH_POST_TRADE | {"history.enabled": "false"} | (changes or {})
    lab = Lab(new(folder, changes, tls=tls))
    try:
        yield lab
    finally:
        await lab.local.stop()
    if new is new_embedded_exchange:
        lab.local.check()
