"""The speed guard's counts of what a whole exchange writes. The kernel provides them, so they
include a writer that does not use cluster/machine/disk_steps.py."""

from __future__ import annotations

import asyncio
import signal
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.storage.segment import SUFFIX
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.harness.bench.chores import back_up
from replicated_exchange.harness.bench.dirty_pages import watching
from replicated_exchange.harness.bench.figures import Facts
from replicated_exchange.harness.bench.followed import places
from replicated_exchange.harness.bench.load import Setup
from replicated_exchange.harness.bench.rig import per_process
from replicated_exchange.harness.bench.usage import node_status
from replicated_exchange.harness.local import LocalExchange, wait_for

DISK_BOUNDS: Final = {"largest_burst_bytes": 3 << 20, "bytes_per_request": 1_750}
_ROUNDS, _REQUESTS_PER_ROUND, _WINDOW = 20, 4_000, 100
_PAUSE_S: Final = 0.1
"""After each round, so that a fast machine leaves no more for write_behind.py than a slow one."""
_FILES_SHOWN: Final = 5
_TIMEOUT_S: Final = 120.0


async def count_writes(setup: Setup) -> Facts:
    """Run a load and a backup. Raises LocalExchangeError.

    The post-trade process is paused during the load. Its transactions then have their largest
    size, whatever the speed of the machine."""
    exchange, problems = setup.exchange, []

    def sent() -> int:
        return sum(session.sent for session in setup.sessions)

    def send_round() -> None:
        end = sent() + _REQUESTS_PER_ROUND
        setup.driver.closed(_WINDOW, lambda: sent() >= end)

    before = await _written(exchange)
    with watching(exchange.config.data_dir.parent) as bursts:
        exchange.signal(POST_TRADE.name, signal.SIGSTOP)
        try:
            for left in reversed(range(_ROUNDS)):
                problems += await setup.drive(send_round, _TIMEOUT_S, is_last=not left)
                if problems:
                    break
                await asyncio.sleep(_PAUSE_S)
        finally:
            exchange.signal(POST_TRADE.name, signal.SIGCONT)
        await _wait_for_readers(exchange)
        written, requests = await _written(exchange) - before, max(1, sent())
        await back_up(exchange)
    return {
        "requests": requests,
        "largest_burst_bytes": max(bursts.values(), default=None),
        "bytes_per_request": written.total() // requests,
        "largest_bursts": dict(bursts.most_common(_FILES_SHOWN)),
        "bytes_per_request_by_process": {name: size // requests for name, size in written.items()},
        "problems": problems,
    }


async def _wait_for_readers(exchange: LocalExchange) -> None:
    leader = await exchange.leader()
    first = await places(exchange, leader)
    readers = [name for name in first if not name.startswith("signer")]  # they sign once a minute

    async def have_all() -> bool:
        await asyncio.sleep(_PAUSE_S)
        now = await places(exchange, leader)
        return all(now[name].read >= first[name].last for name in readers)

    await wait_for(have_all, "each reader has all events of the load", _TIMEOUT_S)


async def _written(exchange: LocalExchange) -> Counter[str]:
    """By process. A node only appends, and counts with the content of its files: how often its
    journal syncs the same page depends on the size of the batches."""
    written = Counter({name: int(size) for name, size in per_process(exchange, _dirtied).items()})
    for node_id in exchange.config.node_ids:
        name = f"node-{node_id}"
        written[name] = (await node_status(exchange, node_id))["journal_bytes"]
        for path in (exchange.config.data_dir / name).rglob("*"):
            with suppress(FileNotFoundError):
                written[name] += 0 if path.suffix == SUFFIX else path.stat().st_size
    return written


def _dirtied(pid: int) -> int:
    """The bytes of the pages that a process has changed. A page counts again once it was sent."""
    counts = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    return int(counts["write_bytes"])
