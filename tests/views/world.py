"""The exchange of the test, with the means to ask its nodes, its gateways and its operators.

The first web gateway and a second market-data process, the witness, are never killed.
"""

from __future__ import annotations

import asyncio
import json
import shlex
import shutil
from collections import Counter
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from random import Random

from support.web_lab import TWO_GATEWAYS, WebLab
from truth import Truth

from cluster import admin
from cluster.client import ClusterClient
from cluster.codec import TOOL_PREFIX
from cluster.server.http_library import aiohttp
from exchange.cli import cli
from exchange.config.file import load
from exchange.config.process_table import MARKET_DATA
from exchange.config.settings import has_https, node_addresses
from exchange.http_client import is_ready
from exchange.new_folder import write_exchange_folder
from exchange.processes import find_process
from harness.deadlines import scaled
from harness.local import WITH_POST_TRADE, LocalExchange, local_exchange, wait_for
from replicated_exchange.embedded.ports import free_port

SYMBOLS = ("AAPL", "MSFT", "NVDA")
USERS = {"ACC1": "ann", "ACC2": "bob"}
"""The web user of each account. ACC1 also trades over FIX, and ACC2 over OUCH."""
DROP_COPY = '\n[[drop_copy_sessions]]\ncomp_id = "RISK1"\nsessions = ["*", "web-*"]\n'
FEES = '\n[[fees]]\ntier = "standard"\nrates = { add = "-0.00205", remove = "0.0030+0.001%" }\n'
CHANGES = (
    TWO_GATEWAYS
    | WITH_POST_TRADE
    | {
        "web.requests_per_minute": "60000",
        "web.burst": "10000",
        "trading_day.time_zone": '"UTC"',
    }
)
PATIENCE_S = 60
NO_ANSWER = (aiohttp.ClientError, OSError)
"""The errors of a request to a process that is down."""
NO_LEADER = (admin.Unreachable, admin.NoQuorum)


class World:
    """`first_kept` is the oldest event that the nodes still have, and `first_whole_day` the oldest
    day whose start they have. `counts` records what has happened, so that an idle run fails."""

    def __init__(self, seed, exchange, witness, http):
        self.seed = seed
        self.exchange, self.witness, self.config = exchange, witness, exchange.config
        self.web = WebLab(exchange, http)
        self.http = http
        self.truth = Truth()
        self.events = []
        """Number, time and values of all that the truth has taken."""
        self.keys = {}
        self.symbols = list(SYMBOLS)
        self.resting = []
        """Symbols that nobody trades until the round is over."""
        self.first_kept = self.first_whole_day = 1
        self.began_at = 0
        """The last event before the first order."""
        self.mornings = 0
        """Rises before and after each start of a day, so it is odd in between."""
        self.before_night = []
        """Conditions for which the operator waits before the end of a day."""
        self.counts = Counter()
        self.acknowledged = {account: {} for account in USERS}
        """Client order id -> the Exchange-Sequence of the answer that acknowledged it."""
        self.nodes = ClusterClient(
            f"{TOOL_PREFIX}views", node_addresses(self.config), on_batch=self._take, owners=None
        )

    def _take(self, batch):
        for seq, event in batch.events:
            self.truth.take(seq, batch.time_ns, event)
            self.events.append((seq, batch.time_ns, event))

    def chance(self, name):
        """The random numbers of one part, which do not depend on the timing of the others."""
        return Random(f"{self.seed} {name}")

    async def ask_nodes(self, *question):
        """The leader's answer to a query."""
        async with asyncio.timeout(scaled(PATIENCE_S)):
            while True:
                with suppress(*NO_LEADER):
                    return await admin.ask_leader(node_addresses(self.config), *question)
                await asyncio.sleep(0.05)

    async def catch_up(self):
        """Wait until the truth has all events that the leader has now."""
        last = (await self.ask_nodes("status"))["event_seq"]
        await wait_for(lambda: self.nodes.last_event_seq >= last, f"event {last}", PATIENCE_S)

    async def operate(self, line):
        """Type a verb, again while there is no leader. A process for each would take too long."""
        words = [*shlex.split(line), "--config", str(self.config.source)]
        async with asyncio.timeout(scaled(PATIENCE_S)):
            while True:
                with suppress(*NO_LEADER):
                    exit_code = await asyncio.to_thread(cli.main, words, standalone_mode=False)
                    assert not exit_code, line
                    return
                await asyncio.sleep(0.1)

    async def restart(self, name, *, is_new=False):
        """Start a process and wait until it is ready. `is_new`: without what it has stored."""
        if is_new:
            shutil.rmtree(self.config.data_dir / name)
        await self.exchange.restart(name)
        if name.startswith("node-"):
            await self.exchange.wait_until_whole()
        else:
            await _ready(self.exchange, name)


async def _ready(exchange, name):
    process = find_process(exchange.config, name)
    https = has_https(exchange.config, process)
    await wait_for(lambda: is_ready(process.http, has_https=https), f"{name} is ready", PATIENCE_S)


def _witness_of(config, folder):
    """A second market-data process of the same exchange, with its own ports and folder."""
    at = config.addresses
    addresses = {
        key: f"127.0.0.1:{free_port()}" for key in ("marketdata_http", "rerequest", "glimpse")
    }
    addresses |= {"line_a": str(at.line_a), "line_b": str(at.line_b)}
    values = {f"addresses.{key}": value for key, value in addresses.items()} | {
        "addresses.node_client": [str(each) for each in at.node_client],
        "cluster.id": config.cluster.id,
        "marketdata.feed_session": config.marketdata.feed_session,
        "marketdata.client_id": "witness",
        "trading_day.time_zone": "UTC",
    }
    changes = {key: json.dumps(value) for key, value in values.items()}
    return LocalExchange(load(write_exchange_folder(folder, 0, changes)))


@asynccontextmanager
async def a_world(folder, seed, changes=None):
    changes = CHANGES | (changes or {})
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context
        exchange = await enter(local_exchange(folder / "x", changes, more=DROP_COPY + FEES))
        witness = _witness_of(exchange.config, folder / "witness")
        stack.push_async_callback(witness.stop)
        await witness.restart(MARKET_DATA.name)
        world = World(seed, exchange, witness, await enter(aiohttp.ClientSession()))
        stack.push_async_callback(world.nodes.close)
        await world.nodes.start()
        for account, name in USERS.items():
            world.keys[account] = await world.web.add_user(name, account)
        await _ready(witness, MARKET_DATA.name)
        await world.catch_up()
        world.began_at = world.truth.last_seq
        yield world
