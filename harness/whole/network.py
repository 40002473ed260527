"""The network between the services and their clients."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Callable, Iterator
from random import Random
from typing import Final

from replicated_exchange.embedded.host import Host
from replicated_exchange.embedded.loop import EmbeddedLoop

_DELAYED: Final = 0.1
"""The share of deliveries that wait."""


class Network:
    """It is perfect, except while it is `rough`."""

    def __init__(self, loop: EmbeddedLoop, chance: Random, counts: Counter[str]) -> None:
        self._loop, self._chance, self._counts = loop, chance, counts
        self.mean_delay_s = 0.003
        self.datagram_loss = 0.02
        self._cut_until_s = 0.0
        self._is_cut: Callable[[Host | None, Host | None], bool] = lambda *_: False
        counts.update({"delayed deliveries": 0, "lost datagrams": 0})

    @contextlib.contextmanager
    def rough(self) -> Iterator[None]:
        """Delay deliveries and lose datagrams of the feed meanwhile."""
        self._loop.delay_delivery(self._delay_s)
        self._loop.lose_datagrams(self._is_lost)
        try:
            yield
        finally:
            self._loop.delay_delivery(None)
            self._loop.lose_datagrams(None)

    async def cut(self, is_cut: Callable[[Host | None, Host | None], bool], for_s: float) -> None:
        """Hold back the bytes for which is_cut(sender, receiver) holds, as TCP does in a partition.
        Returns when they flow again."""
        self._is_cut, self._cut_until_s = is_cut, self._loop.time() + for_s
        await asyncio.sleep(for_s)

    def _delay_s(self, sender: Host | None, receiver: Host | None) -> float:
        rest_s = self._cut_until_s - self._loop.time()
        if rest_s > 0 and self._is_cut(sender, receiver):
            return rest_s
        if self._chance.random() > _DELAYED:
            return 0.0
        self._counts["delayed deliveries"] += 1
        return self._chance.expovariate(1 / self.mean_delay_s)

    def _is_lost(self) -> bool:
        is_lost = self._chance.random() < self.datagram_loss
        self._counts["lost datagrams"] += is_lost
        return is_lost
