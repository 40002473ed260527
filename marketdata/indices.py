"""LiveIndices: the levels of all indices, read from the leader once a second.

The leader computes them from its own prices and divisors, in one state. So no level mixes a new
divisor with an old price, and a process that has just started has the levels of all others.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.marketdata.activity import LogActivity
from replicated_exchange.marketdata.answers import IndexJson
from replicated_exchange.marketdata.candles.history import TradeHistory
from replicated_exchange.marketdata.candles.index_candles import Sample
from replicated_exchange.marketdata.nodes import Nodes
from replicated_exchange.oms.events.indices import Weighting
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.queries.indices import IndexFacts, Levels

INTERVAL_S: Final = 1.0
SAMPLES_WAITING_MAX: Final = 10_000
"""Levels that wait for the file. Beyond it the oldest are missing in the candles."""


async def next_levels(nodes: Nodes) -> Levels:
    """Wait for the next whole second at which the leader answers."""
    while True:
        # A timer may fire a moment early, and must not read one second twice.
        await asyncio.tasks.sleep(INTERVAL_S * 1.01 - system.time() % INTERVAL_S)
        if (levels := await nodes.indices()) is not None:
            return levels


def series_of(facts: IndexFacts) -> str:
    """The key of an index's candles. An index does not continue an earlier one of its name."""
    return f"{facts.name} {facts.added_ns}"


def index_as_json(facts: IndexFacts) -> IndexJson:
    """An index as an object, without its members."""
    index: IndexJson = {
        "name": facts.name,
        "title": facts.title,
        "weighting": Weighting(facts.weighting).name,
        "totalReturn": facts.is_total_return,
        "level": format_price(facts.level),
        "previousClose": format_price(facts.previous_close),
        "divisor": facts.divisor,
        "memberCount": facts.members,
    }
    if facts.silent:
        index["stale"] = True
        index["silentPartitions"] = list(facts.silent)
    return index


class LiveIndices:
    """The latest levels, and their way into the candles."""

    def __init__(self, nodes: Nodes, history: TradeHistory, sequence: Callable[[], int]) -> None:
        """`sequence` returns the number of the last feed message that has arrived."""
        self.by_name: dict[str, IndexFacts] = {}
        self.time_ns = 0
        """When the leader last answered; 0 before that."""
        self.listeners: list[Callable[[], None]] = []
        """Called each second while there are indices, and once more after the last has gone."""
        self._nodes = nodes
        self._history = history
        self._sequence = sequence
        self._was_open = False
        self._waiting: deque[Sample] = deque(maxlen=SAMPLES_WAITING_MAX)
        self._has_waiting = asyncio.Event()

    async def follow(self, activity: LogActivity) -> None:
        """Read the levels until canceled."""
        while True:
            self.take(await next_levels(self._nodes), system.time_ns())
            if not self.by_name:
                await activity.rest()

    def take(self, levels: Levels, now_ns: int) -> None:
        """Publish levels. Candles get those of market hours, and the close that ends them,
        unless they are stale."""
        is_news = bool(levels.indices or self.by_name) or not self.time_ns
        self.by_name, self.time_ns = {each.name: each for each in levels.indices}, now_ns
        if levels.is_open or self._was_open:
            moment = now_ns // 10**9, self._sequence()
            for each in (each for each in levels.indices if not each.silent):
                level = each.level if levels.is_open else each.previous_close
                self._waiting.append(Sample(series_of(each), *moment, level))
        self._was_open = levels.is_open
        if self._waiting:
            self._has_waiting.set()
        for listener in self.listeners if is_news else ():
            listener()

    async def write_candles(self) -> None:
        """Store the levels until canceled. A slow disk does not delay `follow`."""
        while True:
            await self._has_waiting.wait()
            self._has_waiting.clear()
            await self.write_waiting()

    async def write_waiting(self) -> None:
        """Store the levels up to the file's position in the feed. A restore cuts the file back by
        that position, and would miss later ones."""
        end = await self._history.read(lambda store: store.next_number) or 0
        due: list[Sample] = []
        while self._waiting and self._waiting[0].number < end:
            due.append(self._waiting.popleft())
        if due:
            await self._history.read(lambda store: store.add_levels(due))
