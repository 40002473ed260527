"""`exchange dev bench reference-data`: many accounts and instruments come while a client trades.

`exchange config apply` runs as a process of its own and reads CSV files. Meanwhile a FIX client
sends one order after the other. No pause of matching is longer than the longest wait for an answer.
The waits before and after the load show how much of it the machine causes.
"""

from __future__ import annotations

import asyncio
import json
import re
import time
from collections.abc import Awaitable
from pathlib import Path
from typing import Final

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.figures import Facts, host_facts
from replicated_exchange.harness.bench.rig import temporary_exchange, with_durability
from replicated_exchange.harness.bench.usage import python_share
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import LocalExchangeError
from replicated_exchange.protocols.fix import FixMessage

_QUIET_S: Final = 3.0
_BETWEEN_ORDERS_S: Final = 0.001
_ANSWER_TIMEOUT_S: Final = scaled(30.0)
_LISTS: Final = re.compile(r"^\[\[(?:instruments|accounts)\]\]\n(?:[^\[\n].*\n|\n)*", re.MULTILINE)


async def run_reference_data(accounts: int, instruments: int, durability: str) -> Facts:
    """Time of `exchange config apply`, and the waits of a client before, during and after it."""
    async with temporary_exchange(with_durability(durability)) as exchange:
        source = write_larger_files(exchange.config, accounts, instruments)
        probe = _Probe(exchange.config)
        await probe.client.start()
        await probe.waits_during(asyncio.sleep(1))  # warm up
        before = await probe.waits_during(asyncio.sleep(_QUIET_S))
        say(f"loading {accounts:,} accounts and {instruments:,} instruments")
        applying = asyncio.create_task(_apply(source))
        during = await probe.waits_during(applying)
        after = await probe.waits_during(asyncio.sleep(_QUIET_S))
        await probe.client.stop()
        share = await python_share(exchange)
    seconds, added = applying.result()
    return {
        "accounts": len(added["accounts"]),
        "instruments": len(added["instruments"]),
        "seconds": round(seconds, 2),
        "wait_before": before,
        "wait_during": during,
        "wait_after": after,
        "python_share": share,
        "host": host_facts(),
    }


def write_larger_files(config: Config, accounts: int, instruments: int) -> Path:
    """Write a second configuration whose CSV files have the old members and so many new ones."""
    assert config.source is not None, "a local exchange has a file"
    folder = config.source.parent
    rows = [f"{each.account},{each.firm},house,{each.cash}" for each in config.accounts]
    rows += [f"A{number},F{number % 100},margin,100000" for number in range(accounts)]
    (folder / "accounts.csv").write_text("\n".join(["account,firm,type,cash", *rows]))
    rows = [f'{each.symbol},100.00,"{each.name}"' for each in config.instruments]
    rows += [f"S{number},25.00" for number in range(instruments)]
    (folder / "symbols.csv").write_text("\n".join(["symbol,reference_price,name", *rows]))
    source = folder / "larger.toml"
    names = 'instruments = "symbols.csv"\naccounts = "accounts.csv"\n'
    source.write_text(names + _LISTS.sub("", config.source.read_text()))
    return source


async def _apply(source: Path) -> tuple[float, dict[str, list[str]]]:
    """(seconds from the start of the verb to its end, the names that it added)."""
    begun_s = time.perf_counter()
    line = [*run_module("replicated_exchange"), "apply", "--json", "--config", str(source)]
    child = await asyncio.create_subprocess_exec(*line, stdout=asyncio.subprocess.PIPE)
    printed, _ = await child.communicate()
    if child.returncode:
        raise LocalExchangeError(f"exchange config apply ended with code {child.returncode}")
    return time.perf_counter() - begun_s, json.loads(printed)


class _Probe:
    """A client that has one order under way at a time. Its orders are IOC and meet nothing."""

    def __init__(self, config: Config) -> None:
        self._answered = asyncio.Event()
        self._sent = 0
        self.client = FixClient(config.fix_address("CLIENT1"), "CLIENT1", self._on_message)

    def _on_message(self, message: FixMessage, _: int) -> None:
        if message.get(39) == "4":  # canceled: the last report of the order
            self._answered.set()

    async def waits_during(self, work: Awaitable[object]) -> dict[str, float]:
        """Send orders until `work` is done; return how long they have waited."""
        task = asyncio.ensure_future(work)
        waits_ms: list[float] = []
        while not waits_ms or not task.done():
            self._sent += 1
            self._answered.clear()
            order = new_order_single(f"P{self._sent}", "AAPL", "1", 1, "99.00", time_in_force="3")
            begun_s = time.perf_counter()
            self.client.send("D", order)
            await asyncio.wait_for(self._answered.wait(), _ANSWER_TIMEOUT_S)
            waits_ms.append(1_000 * (time.perf_counter() - begun_s))
            await asyncio.sleep(_BETWEEN_ORDERS_S)
        waits_ms.sort()
        return {
            "orders": len(waits_ms),
            "p50_ms": round(waits_ms[len(waits_ms) // 2], 2),
            "p99_ms": round(waits_ms[len(waits_ms) * 99 // 100], 2),
            "max_ms": round(waits_ms[-1], 2),
            "above_10_ms": sum(wait > 10 for wait in waits_ms),
        }
