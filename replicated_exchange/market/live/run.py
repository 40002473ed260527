"""The process of `exchange sim traders`: signals, its status for others, and the result."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import time
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from replicated_exchange.clients.tasks import cancel
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import aiohttp, tcp_connector
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.machine import log
from replicated_exchange.exchange.machine.processes import started_mark_path
from replicated_exchange.exchange.status.traders_status import (
    NAME,
    TradersFacts,
    TradersResult,
    status_path,
    write_status,
)
from replicated_exchange.market.live.bar_desk import Play
from replicated_exchange.market.live.bar_driver import BarDriver
from replicated_exchange.market.live.driver import Access, Connections, Driver, Plan
from replicated_exchange.market.live.halts import Halts

_POLL_S: Final = 0.1
_STATUS_S: Final = 1.0
_QUIET_S: Final = 2.0
"""A shorter wait is not reported."""


class Place(NamedTuple):
    """A partition, which has its own gateways and market data, and so its own driver."""

    config: Config
    access: Access
    plan: Plan


async def trade(
    config: Config,
    places: Sequence[Place],
    *,
    operator: str,
    seconds: float | None,
    keeps_orders: bool,
    say: Callable[[str], None],
    play: Play | None = None,
) -> TradersResult:
    """Trade until a signal or for `seconds`, and return the facts of --json. Raises CannotTrade."""
    loop, stop = asyncio.get_running_loop(), asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGQUIT):
        loop.add_signal_handler(number, stop.set)
    # On a terminal, SIGHUP means that it was closed; elsewhere, that logs were rotated.
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN or not os.isatty(0):
        loop.add_signal_handler(signal.SIGHUP, stop.set if os.isatty(0) else log.reopen)
    if seconds is not None:
        loop.call_later(seconds, stop.set)
    halts = [Halts(each.config, operator, say) for each in places]
    started_s, cpu_s = system.monotonic(), time.process_time()
    async with aiohttp.ClientSession(connector=tcp_connector()) as http:
        drivers = [
            Driver(each.access, each.plan, http, say, own.put)
            if play is None
            else BarDriver(each.access, each.plan, http, say, own, play)
            for each, own in zip(places, halts, strict=True)
        ]
        helping = (*(each.run() for each in halts), _show(config, drivers, say))
        helpers = [*map(asyncio.create_task, helping)]
        for task in helpers:
            task.add_done_callback(lambda _: stop.set())
        try:
            has_left_orders = await _run_all(drivers, stop, keeps_orders)
        finally:
            errors = [await cancel(task) for task in helpers]
            for own in halts:
                await own.resume_all()
            status_path(config).unlink(missing_ok=True)
    for error in filter(None, errors):
        raise error
    if has_left_orders and not keeps_orders:
        say(
            "the exchange does not answer, so orders may still be open; the next start cancels them"
        )
    cpu_s, seconds = time.process_time() - cpu_s, system.monotonic() - started_s
    facts = _facts(drivers)
    return {
        "seed": facts["seed"],
        "symbols": facts["symbols"],
        "orders": facts["orders"],
        "cancels": facts["cancels"],
        "fills": facts["fills"],
        "shares": facts["shares"],
        "rejected": facts["rejected"],
        "seconds": round(seconds, 1),
        "cpu_percent": round(100 * cpu_s / seconds, 1),
    }


async def _run_all(drivers: Sequence[Connections], stop: asyncio.Event, keeps_orders: bool) -> bool:
    """As Connections.run. If one fails, the others cancel their orders first."""

    async def run(driver: Connections) -> bool:
        try:
            return await driver.run(stop, keeps_orders=keeps_orders)
        finally:
            stop.set()

    results = await asyncio.gather(*map(run, drivers), return_exceptions=True)
    for error in (each for each in results if isinstance(each, BaseException)):
        raise error
    return any(results)


def _facts(drivers: Sequence[Connections]) -> TradersFacts:
    """As Connections.facts. The traders wait only while no partition trades."""
    parts = [each.facts() for each in drivers]
    facts = parts[0]
    for part in parts[1:]:
        facts["symbols"] = facts["symbols"] + part["symbols"]
        facts["trading"] = facts["trading"] + part["trading"]
        for name in ("orders", "cancels", "fills", "shares"):
            facts[name] += part[name]
        facts["rejected"] = dict(Counter(facts["rejected"]) + Counter(part["rejected"]))
        facts["waits_for"] = part["waits_for"] and facts["waits_for"]
    return facts


async def _show(config: Config, drivers: Sequence[Connections], say: Callable[[str], None]) -> None:
    """Write the status and the mark of the start, and report lasting waits and their ends."""
    has_started, waits_for, reported, since_s = False, "", "", 0.0
    while True:
        facts = _facts(drivers)
        write_status(config, facts)
        if not has_started and not any(each.waits_for for each in drivers):
            has_started = True
            with contextlib.suppress(OSError):
                write_file(started_mark_path(config, NAME), b"%d\n" % os.getpid(), is_synced=False)
        if facts["waits_for"] != waits_for:
            waits_for, since_s = facts["waits_for"], system.monotonic()
        if waits_for != reported and (not waits_for or system.monotonic() - since_s > _QUIET_S):
            reported = waits_for
            say(f"waiting for {waits_for}" if waits_for else "trading continues")
        await asyncio.tasks.sleep(_STATUS_S if has_started else _POLL_S)
