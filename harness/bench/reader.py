"""`exchange dev bench reader`: how fast an EventReader catches up, and what it costs the nodes."""

from __future__ import annotations

import asyncio
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

import uvloop

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.exchange.config import file as configuration
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.machine.processes import cpu_seconds
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.figures import NS_PER_US, Facts, host_facts, percentiles
from replicated_exchange.harness.bench.history import OrderFlow
from replicated_exchange.harness.bench.recovery import OneByOne
from replicated_exchange.harness.bench.rig import per_process, temporary_folder, with_durability
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import LocalExchange, LocalExchangeError, new_local_exchange

NAME: Final = "bench-reader"
_ROUNDS: Final = 3
"""The conditions take turns, so that a change of the machine's load affects all of them."""
_CONDITIONS: Final = ("no_reader", "following", "catching_up")
_TIMEOUT_S: Final = scaled(30.0)


async def run_reader(commands: int, per_entry: int, seconds: float, durability: str) -> Facts:
    """Measure on three nodes that have the events of `commands`, `per_entry` in each log entry."""
    with temporary_folder() as folder:
        exchange = new_local_exchange(folder, with_durability(durability))
        try:
            for node_id in exchange.config.node_ids:
                await exchange.spawn(f"node-{node_id}")
            await exchange.wait_until_whole()
            say(f"entering {commands:,} commands")
            sessions = [session.comp_id for session in exchange.config.fix_sessions][:-1]
            await fill(exchange.config, sessions, commands, per_entry)
            leader, term = await exchange.leader(), await exchange.term()
            caught_up = await _catch_up(exchange, leader)
            say(f"trading for {seconds:g} s in each condition")
            trading, problems = await _trade(exchange, leader, seconds)
            if await exchange.term() != term:
                problems.append("the leader has changed during the measurement")
            return {
                "commands": commands,
                "commands_per_entry": per_entry,
                **caught_up,
                **trading,
                "problems": problems,
                "nodes": 3,
                "durability": durability,
                "host": host_facts(),
            }
        finally:
            await exchange.stop()


async def fill(config: Config, sessions: list[str], commands: int, per_entry: int) -> None:
    """Enter a mixed flow of these sessions directly at the nodes."""
    flow = OrderFlow(sessions, [instrument.symbol for instrument in config.instruments])
    answered = asyncio.Event()
    client = ClusterClient(
        "bench-fill", node_addresses(config), on_batch=lambda _: answered.set(), from_event_seq=0
    )
    try:
        await asyncio.wait_for(client.start(), _TIMEOUT_S)
        for first in range(0, commands, per_entry):
            client.submit_all([flow.mixed() for _ in range(min(per_entry, commands - first))])
            while client.pending:
                answered.clear()
                await asyncio.wait_for(answered.wait(), _TIMEOUT_S)
    finally:
        await client.close()


async def _catch_up(exchange: LocalExchange, leader: int) -> Facts:
    """Read all events of the idle exchange in this process, and check that none is missing."""
    await exchange.wait_until_level()
    reader = EventReader(NAME, node_addresses(exchange.config), patience_s=_TIMEOUT_S)
    end = (await reader.extent()).end
    before, own_s, begun_s = _cpu(exchange), time.process_time(), time.perf_counter()
    events = 0
    async for batch in reader.batches(until=end):
        events += len(batch.events)
    took_s, own_s = time.perf_counter() - begun_s, time.process_time() - own_s
    used = _cpu(exchange) - before
    return {
        "events": events,
        "catch_up_events_per_s": round(events / took_s),
        "served_by": "leader" if reader.node_id == leader else "follower",
        "catch_up_cpu_ns_per_event": {
            "reader": round(1e9 * own_s / events),
            "serving_node": round(used[f"node-{reader.node_id}"] / events),
        },
        "lost": max(end.number - events, 0),
        "duplicated": max(events - end.number, 0),
    }


async def _trade(exchange: LocalExchange, leader: int, seconds: float) -> tuple[Facts, list[str]]:
    """One command is in flight, so each has its own log entry, which is the most work for a node
    that serves a reader at the end of the log."""
    client = OneByOne(exchange)
    await asyncio.wait_for(client.cluster.start(), _TIMEOUT_S)
    times_ns: dict[str, list[int]] = {condition: [] for condition in _CONDITIONS}
    used_ns: dict[str, Counter[str]] = {condition: Counter() for condition in _CONDITIONS}
    for condition in _CONDITIONS * _ROUNDS:
        async with _reader_process(exchange.config, condition):
            before, end_s = _cpu(exchange), time.monotonic() + seconds / _ROUNDS
            times_ns[condition] += await client.run(lambda: time.monotonic() > end_s)  # noqa: B023
            used_ns[condition] += _cpu(exchange) - before
    await client.cluster.close()

    def per_command(condition: str, is_leader: bool) -> float:
        used = used_ns[condition].items()
        total_ns = sum(ns for name, ns in used if (name == f"node-{leader}") == is_leader)
        return round(total_ns / len(times_ns[condition]) / NS_PER_US, 1)

    return {
        "leader_cpu_us_per_command": {each: per_command(each, True) for each in _CONDITIONS},
        "followers_cpu_us_per_command": {each: per_command(each, False) for each in _CONDITIONS},
        "ack_us": {each: percentiles(times_ns[each], NS_PER_US) for each in _CONDITIONS},
    }, client.problems()


def _cpu(exchange: LocalExchange) -> Counter[str]:
    """The CPU time of each node so far, in ns."""
    return Counter({name: round(1e9 * s) for name, s in per_process(exchange, cpu_seconds).items()})


@asynccontextmanager
async def _reader_process(config: Config, condition: str) -> AsyncIterator[None]:
    if condition == "no_reader":
        yield
        return
    child = await asyncio.create_subprocess_exec(
        *run_module(__name__), str(config.source), condition, stdout=asyncio.subprocess.PIPE
    )
    try:
        assert child.stdout is not None
        try:
            await asyncio.wait_for(child.stdout.readline(), _TIMEOUT_S)
        except TimeoutError:
            raise LocalExchangeError(f"the reader has not started in {_TIMEOUT_S:g} s") from None
        yield
        if child.returncode is not None:
            raise LocalExchangeError(f"the reader has ended with code {child.returncode}")
    finally:
        if child.returncode is None:
            child.kill()
        await child.wait()


async def _read_until_killed(config: Config, condition: str) -> None:
    """The reader's process. It prints a line when it has reached the nodes."""
    reader = EventReader(NAME, node_addresses(config), patience_s=_TIMEOUT_S)
    end = (await reader.extent()).end
    print("ready", flush=True)
    while True:
        async for _ in (
            reader.batches(end) if condition == "following" else reader.batches(None, end)
        ):
            pass


if __name__ == "__main__":
    uvloop.run(_read_until_killed(configuration.load(Path(sys.argv[1])), sys.argv[2]))
