"""Three nodes and a post-trade process, with a seeded flow of orders and no gateway in between."""

from __future__ import annotations

import asyncio
import json
from contextlib import asynccontextmanager, suppress
from random import Random

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.cluster.reader import EventReader, Position
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.harness.local import WITH_POST_TRADE, new_local_exchange, wait_for
from replicated_exchange.matching.types import OrderType, Side, TimeInForce
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events.table import RECORDED

PATIENCE_S = 60
PARTITIONS = 3
FEES = '\n[[fees]]\ntier = "standard"\nrates = { add = "-0.00205", remove = "0.0030+0.001%" }\n'
_PENDING_MAX = 2_000


class Day:
    def __init__(self, exchange):
        self.exchange, self.config = exchange, exchange.config
        self.nodes = node_addresses(self.config)
        self.sessions = [each.comp_id for each in self.config.fix_sessions[:4]]
        self._chance, self._client, self._number, self._recent = Random(1), None, 0, []

    async def start(self):
        """Start the processes, also after `stop`."""
        names = [*(f"node-{number}" for number in self.nodes), "posttrade"]
        await asyncio.gather(*map(self.exchange.restart, names))
        await self.exchange.wait_until_whole()
        self._client = ClusterClient("orders", self.nodes, on_batch=id, from_event_seq=0)
        await self._client.start()
        opening = int(CommandKind.OPEN_SESSION)
        self._client.submit_all([(opening, name, "orders", False, True) for name in self.sessions])

    async def stop(self):
        if self._client is not None:
            await self._client.close()
        await self.exchange.stop()

    async def trade(self, orders, pieces=1):
        """Send so many new orders, with cancels and replaces between them, and wait for answers."""
        size = min(-(-orders // pieces), _PENDING_MAX // 4)
        for sent in range(0, orders, size):
            for _ in range(min(size, orders - sent)):
                self._client.submit_all(list(self._commands()))
            await asyncio.sleep(0.02)
            await wait_for(lambda: self._client.pending < _PENDING_MAX, "answers", PATIENCE_S)
        await wait_for(lambda: not self._client.pending, "all answers", PATIENCE_S)

    def _commands(self):
        chance, limit = self._chance, int(OrderType.LIMIT)
        session, symbol = (
            chance.choice(self.sessions),
            chance.choice(self.config.instruments).symbol,
        )
        side = int(chance.choice((Side.BUY, Side.SELL)))
        lifetime = int(TimeInForce.IOC if chance.random() < 0.1 else TimeInForce.DAY)
        price = 1_000_000 + 100 * chance.randrange(-6, 12) * (-1 if side == Side.BUY else 1)
        quantity = 100 * chance.randrange(0 if chance.random() < 0.1 else 1, 6)  # 0 is rejected
        number, name = self._next()
        terms = (symbol, side, limit, lifetime, quantity, price)
        head = (int(CommandKind.ENTER_ORDER), session, number, self.config.sessions[session])
        yield (*head, name, *terms)
        self._recent.append((session, name, terms))
        if len(self._recent) > 50:
            session, old, terms = self._recent.pop(chance.randrange(50))
            if (choice := chance.random()) < 0.4:
                yield (int(CommandKind.CANCEL_ORDER), session, *self._next(), old, *terms[:2])
            elif choice < 0.5:
                changed = (*terms[:4], terms[4] + 100, terms[5] + 100)
                yield (int(CommandKind.REPLACE_ORDER), session, *self._next(), old, *changed)

    def _next(self):
        self._number += 1
        return self._number, f"o{self._number}"

    async def operate(self, *words):
        line = [
            *run_module("replicated_exchange"),
            *map(str, words),
            "--config",
            str(self.config.source),
        ]
        pipe = asyncio.subprocess.PIPE
        child = await asyncio.create_subprocess_exec(*line, stdout=pipe, stderr=pipe)
        output = await child.communicate()
        assert child.returncode == 0, output

    async def end(self):
        return (await EventReader("test", self.nodes).extent()).end

    async def batches(self):
        """All that has happened, as the nodes have it."""
        reader = EventReader("test", self.nodes, categories=RECORDED)
        return [batch async for batch in reader.batches(Position(), await self.end())]

    async def parts(self):
        """The post-trade process's status of each part; {} while it starts."""
        with suppress(aiohttp.ClientError, OSError):
            return (await get_json(self.config.addresses.posttrade, "/status"))["parts"]
        return {}

    async def until(self, part, holds, what, timeout_s=PATIENCE_S):
        async def look():
            status = (await self.parts()).get(part)
            return status and holds(status) and status

        try:
            return await wait_for(look, f"{part} {what}", timeout_s, poll_s=0.05)
        except Exception as error:
            error.add_note(f"{await self.parts()}\n{self.exchange.log_tails(10)}")
            raise

    async def caught_up(self, *parts, timeout_s=PATIENCE_S):
        last = (await self.end()).number
        for part in parts:
            await self.until(
                part,
                lambda status: status["event_seq"] >= last and not status["problem"],
                f"has event {last}",
                timeout_s,
            )


@asynccontextmanager
async def a_day(folder, kafka_server, prefix, changes=None):
    """`changes` are values by dotted key."""
    values = {"kafka.brokers": [kafka_server.address], "kafka.topic_prefix": prefix}
    values |= {"kafka.partitions": PARTITIONS} | (changes or {})
    texts = WITH_POST_TRADE | {key: json.dumps(value) for key, value in values.items()}
    day = Day(new_local_exchange(folder, texts, more=FEES))
    try:
        await day.start()
        yield day
    finally:
        await day.stop()
