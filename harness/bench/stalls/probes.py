"""Two clients that enter one order after the other, and how long each order waits.

Wall time includes whatever else the machine runs, so the limit applies to CPU time: that of the
leader's event-loop thread, from the sending of an order until the leader has published its answer.
The probe reads the first value from /proc/PID/task/PID/schedstat as it sends. The leader records
the second from its own thread's clock, which is the same counter. A late probe therefore adds
nothing. The kernel updates schedstat once per scheduler tick, so a figure can be up to one tick too
high (1 to 4 ms); it is never too low.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable
from itertools import count
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.clients.tasks import cancel
from replicated_exchange.cluster.client import ClusterClient, EventBatch
from replicated_exchange.harness.bench.stalls.market import BUY, IOC, MIDDLE, PROBED, TICK, Market
from replicated_exchange.oms.events import EventKind
from replicated_exchange.protocols.fix import FixMessage

_BETWEEN_ORDERS_S: Final = 0.001
_ANSWER_TIMEOUT_S: Final = 120.0
_READ_CPU_EVERY_S: Final = 0.5
"""The leader keeps the CPU times of its last 4,096 entries."""
_SESSION: Final = "PROBE"
_FIX_SESSION: Final = "CLIENT1"
_ENDS: Final = (EventKind.ORDER_CANCELED, EventKind.ORDER_REJECTED)


class _Sent(NamedTuple):
    entry_ns: int  # the time stamp of the entry that has answered the order
    before_ns: int  # the leader's CPU time at the sending
    later_ns: int  # the same once the probe has seen the answer


class Waits(NamedTuple):
    """The longest waits during some work."""

    orders: int
    rejected: int
    wall_ms: float
    cpu_ms: float


def _cpu_ns(pid: int | None) -> int:
    """The CPU time of a process's first thread."""
    return int(Path(f"/proc/{pid}/task/{pid}/schedstat").read_bytes().split()[0])


class Probes:
    """One client at the FIX gateway, for the wall time, and one at the leader, for its CPU time.
    Their orders are IOC and meet nothing."""

    def __init__(self, market: Market) -> None:
        self._market = market
        self._names = count(1)
        self._fix = FixClient(market.config.fix_address(_FIX_SESSION), _FIX_SESSION, self._on_fix)
        self._fix_answered = asyncio.Event()
        self._direct: ClusterClient = market.new_client(self._on_batch, (_SESSION,))
        self._answered = asyncio.Event()
        self._number = self._answered_at_ns = self._rejected = 0
        self._is_closed = False

    async def start(self) -> None:
        await self._market.add_members(_SESSION)
        await self._direct.start()
        await self._fix.start()

    async def stop(self) -> None:
        await self._fix.stop()
        await self._direct.close()

    async def during(self, work: Awaitable[object], *, is_closed: bool = False) -> Waits:
        """Enter orders until `work` is done. With `is_closed`, the work closes the market; an order
        then counts as answered when the leader has published its log entry."""
        self._is_closed, self._rejected = is_closed, 0
        sent: list[_Sent] = []
        published: dict[int, int] = {}
        direct_ms: list[float] = []
        fix_ms: list[float] = []
        task = asyncio.ensure_future(work)
        reading = asyncio.create_task(self._keep_reading(published))
        probes = [asyncio.create_task(self._probe_leader(task, sent, direct_ms))]
        if not is_closed:
            probes.append(asyncio.create_task(self._probe_gateway(task, fix_ms)))
        try:
            await asyncio.gather(task, *probes)
        finally:
            for each in (task, reading, *probes):
                each.cancel()
            await asyncio.gather(task, *probes, return_exceptions=True)
            await cancel(reading)
        published.update(await self._market.ask("cpu"))
        # After a long stall the client connects again, and its answer names no entry.
        cpu_ms = max(
            min((published.get(time_ns, later_ns) - before_ns) / 1e6, wall_ms)
            for (time_ns, before_ns, later_ns), wall_ms in zip(sent, direct_ms, strict=True)
        )
        wall_ms = max(fix_ms or direct_ms)
        return Waits(len(sent) + len(fix_ms), self._rejected, round(wall_ms, 1), round(cpu_ms, 1))

    async def _keep_reading(self, published: dict[int, int]) -> None:
        while True:
            await asyncio.sleep(_READ_CPU_EVERY_S)
            published.update(await self._market.ask("cpu"))

    async def _probe_leader(
        self, work: asyncio.Future[object], sent: list[_Sent], waits_ms: list[float]
    ) -> None:
        while not sent or not work.done():
            self._answered.clear()
            order = self._market.order(_SESSION, PROBED, BUY, 1, MIDDLE - 100 * TICK, tif=IOC)
            begun_s, cpu_ns = time.perf_counter(), _cpu_ns(self._market.leader_pid)
            self._number = self._direct.submit(order)
            await asyncio.wait_for(self._answered.wait(), _ANSWER_TIMEOUT_S)
            waits_ms.append(1e3 * (time.perf_counter() - begun_s))
            sent.append(_Sent(self._answered_at_ns, cpu_ns, _cpu_ns(self._market.leader_pid)))
            await asyncio.sleep(_BETWEEN_ORDERS_S)

    def _on_batch(self, batch: EventBatch) -> None:
        kinds = [event[0] for _, event in batch.events]
        self._rejected += kinds.count(EventKind.ORDER_REJECTED)
        is_last = self._is_closed or any(kind in _ENDS for kind in kinds)
        if is_last and batch.answered >= self._number and not self._answered.is_set():
            self._answered_at_ns = batch.time_ns
            self._answered.set()

    async def _probe_gateway(self, work: asyncio.Future[object], waits_ms: list[float]) -> None:
        while not waits_ms or not work.done():
            self._fix_answered.clear()
            name = f"P{next(self._names)}"
            order = new_order_single(name, PROBED, "1", 1, "99.00", time_in_force="3")
            begun_s = time.perf_counter()
            self._fix.send("D", order)
            await asyncio.wait_for(self._fix_answered.wait(), _ANSWER_TIMEOUT_S)
            waits_ms.append(1e3 * (time.perf_counter() - begun_s))
            await asyncio.sleep(_BETWEEN_ORDERS_S)

    def _on_fix(self, message: FixMessage, _: int) -> None:
        if message.get(39) in ("4", "8"):  # canceled or rejected: the last report of the order
            self._rejected += message.get(39) == "8"
            self._fix_answered.set()
