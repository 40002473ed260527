"""FIX acceptors under the FIX load of `exchange dev bench`: this exchange, and QuickFIX/J."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Final, NamedTuple

from bench.peers.jvm import JIT_WARM_UP_S, java_line, library_version
from bench.peers.replicator import DRAIN_TIMEOUT_S, WARM_UP_S, Servers, eventually
from replicated_exchange.clients.fix_client import BEGIN_STRING, TARGET_COMP_ID
from replicated_exchange.cluster.settings import Address
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.exchange.machine.processes import cpu_seconds
from replicated_exchange.harness.bench.audit import Audit
from replicated_exchange.harness.bench.driver import Driver
from replicated_exchange.harness.bench.figures import NS_PER_S, NS_PER_US, Facts, percentiles
from replicated_exchange.harness.bench.fix_load import FIX_REQUESTS_MAX
from replicated_exchange.harness.bench.load import SYMBOLS_MAX, Market, set_up
from replicated_exchange.harness.bench.session import LoadError, LoadSession
from replicated_exchange.harness.bench.usage import cpu_by_process

_QUICKFIXJ_SETTINGS: Final = {
    "ConnectionType": "acceptor",
    "BeginString": BEGIN_STRING,
    "SenderCompID": TARGET_COMP_ID,
    "SocketAcceptAddress": "127.0.0.1",
    "SocketTcpNoDelay": "Y",
    "NonStopSession": "Y",
    "UseDataDictionary": "Y",
    "FileStoreSync": "N",
}
"""Like a FIX gateway of this exchange, it validates requests and stores reports without a sync."""


class FixLoad(NamedTuple):
    """Each of `clients` keeps `window` requests unanswered."""

    seconds: float
    clients: int
    window: int

    @property
    def market(self) -> Market:
        return Market(entry="fix", clients=self.clients, symbols=SYMBOLS_MAX)


async def measure_exchange(load: FixLoad) -> Facts:
    """The figures of a whole exchange; its acceptor is the FIX gateway."""
    async with set_up(load.market) as setup:

        def cpu_s() -> tuple[float, float]:
            used = cpu_by_process(setup.exchange)
            return used["gateway-fix"], sum(used.values())

        facts = await asyncio.to_thread(_measure, setup.sessions, load, WARM_UP_S, cpu_s)
    work = "checks risk, replicates with fdatasync on a majority, matches, publishes"
    return {"name": "this exchange", "version": "", "work": work, **facts}


async def measure_quickfixj(load: FixLoad, folder: Path, warm_up_s: float = JIT_WARM_UP_S) -> Facts:
    """The figures of an acceptor that only acknowledges. Raises NotInstalled."""
    line, market = java_line("AcknowledgingAcceptor"), load.market
    address = Address("127.0.0.1", free_port())
    settings = _QUICKFIXJ_SETTINGS | {"SocketAcceptPort": address.port, "FileStorePath": folder}
    lines = ["[DEFAULT]", *(f"{key}={value}" for key, value in settings.items())]
    lines += [f"[SESSION]\nTargetCompID={name}" for name in market.client_names]
    (folder / "quickfixj.cfg").write_text("\n".join(lines) + "\n")

    async def listens() -> bool:
        _, writer = await asyncio.open_connection(*address)
        writer.close()
        return True

    servers, sessions = Servers(), []
    with ExitStack() as stack:
        stack.callback(servers.stop)
        servers.spawn([*line, folder / "quickfixj.cfg"], folder / "quickfixj.log")
        await eventually("QuickFIX/J listens", listens, servers)
        for name in market.client_names:
            session = LoadSession("fix", name, market.flow_of(name, 1), folder, FIX_REQUESTS_MAX)
            sessions.append(stack.enter_context(closing(session)))
            await asyncio.to_thread(session.connect, address)

        def cpu_s() -> tuple[float, float]:
            used = sum(map(cpu_seconds, servers.pids()))
            return used, used

        facts = await asyncio.to_thread(_measure, sessions, load, warm_up_s, cpu_s)
    work = "only acknowledges: one process, no orders, no replication, no sync"
    return {"name": "QuickFIX/J", "version": library_version("quickfixj"), "work": work, **facts}


def _measure(
    sessions: Sequence[LoadSession],
    load: FixLoad,
    warm_up_s: float,
    cpu_s: Callable[[], tuple[float, float]],
) -> Facts:
    """The same phases for each acceptor: warm-up, one request in flight, full load, audit. `cpu_s`
    reads the CPU time of the acceptor and of all servers. Raises LoadError."""
    _run(sessions, load.window, 0.8 * warm_up_s)
    _run(sessions[:1], 1, 0.2 * warm_up_s)
    begun_ns = time.perf_counter_ns()
    _run(sessions[:1], 1, load.seconds / 2)
    before_s, loaded_ns = cpu_s(), time.perf_counter_ns()
    _run(sessions, load.window, load.seconds)
    ended_ns, after_s = time.perf_counter_ns(), cpu_s()
    if not Driver(sessions).settle(DRAIN_TIMEOUT_S):
        raise LoadError("the acceptor did not answer a TestRequest")
    audit = Audit(sessions, begun_ns, ended_ns)
    if audit.problems or audit.duplicated:
        raise LoadError(f"{audit.duplicated} duplicates; {'; '.join(audit.problems)}")
    one_ns: list[int] = []
    times_ns: list[int] = []
    for offset_ns, time_ns in zip(audit.sent_offsets_ns, audit.latencies_ns, strict=True):
        (one_ns if begun_ns + offset_ns < loaded_ns else times_ns).append(time_ns)
    acceptor_us, servers_us = (
        round(1e6 * (after - before) / len(times_ns), 1)
        for before, after in zip(before_s, after_s, strict=True)
    )
    return {
        "requests_per_s": round(len(times_ns) * NS_PER_S / (ended_ns - loaded_ns)),
        "answer_us": percentiles(times_ns, NS_PER_US),
        "one_in_flight_us": percentiles(one_ns, NS_PER_US),
        "acceptor_cpu_us_per_request": acceptor_us,
        "servers_cpu_us_per_request": servers_us,
    }


def _run(sessions: Sequence[LoadSession], window: int, seconds: float) -> None:
    driver, end_s = Driver(sessions), time.monotonic() + seconds
    driver.closed(window, lambda: time.monotonic() >= end_s)
    if not driver.drain(DRAIN_TIMEOUT_S):
        raise LoadError(f"requests have no answer after {DRAIN_TIMEOUT_S:g} s")
