"""Shared by throughput, latency and fanout: an exchange with clients, and its audit."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path
from typing import Any, Final, NamedTuple

from harness.bench.audit import Audit, all_problems
from harness.bench.driver import Driver
from harness.bench.figures import NS_PER_US, host_facts, percentiles
from harness.bench.flow import Flow
from harness.bench.market import Market
from harness.bench.session import LoadError, LoadSession, make_session
from harness.bench.state import hashes_equal
from harness.local import LocalExchange, local_exchange

ANSWER_TIMEOUT_S: Final = 30.0


class Setup(NamedTuple):
    """A running exchange and the clients of its market."""

    exchange: LocalExchange
    market: Market
    sessions: list[LoadSession]

    async def connect(self) -> Driver:
        """Log every client on. Raises LoadError, OSError."""
        tls = self.market.tls(self.exchange)
        for number, session in enumerate(self.sessions):
            address = self.market.address(self.exchange, number)
            await asyncio.to_thread(session.connect, address, tls)
        return Driver(self.sessions)

    async def audit(self, begun_ns: int, ended_ns: int) -> Audit:
        """Read all answers; the figures cover [begun_ns, ended_ns)."""
        audit = Audit(begun_ns, ended_ns)
        await asyncio.to_thread(audit.read, self.sessions, self.market.entry)
        return audit

    async def facts(self, audit: Audit, problems: list[str]) -> dict[str, Any]:
        """The JSON keys that all loads share."""
        return {
            "acked": audit.all_answered,
            "lost": audit.lost,
            "duplicated": audit.duplicated,
            "ack_us": percentiles(audit.latencies_ns, NS_PER_US),
            "entry": self.market.entry,
            "nodes": len(self.exchange.config.node_ids),
            "durability": str(self.exchange.config.cluster.durability),
            "hash_equal": await hashes_equal(self.exchange),
            "problems": [*problems, *all_problems(audit)],
            "host": host_facts(),
        }


@asynccontextmanager
async def set_up(
    market: Market, requests: int, *, seed: int = 1, tls: bool = False
) -> AsyncIterator[Setup]:
    """Start an exchange and prepare `requests` for each client. Raises LocalExchangeError."""
    with tempfile.TemporaryDirectory(prefix="exchange-bench-") as name:
        folder = Path(name)
        started = local_exchange(folder / "exchange", market.changes, tls=tls, more=market.more)
        async with started as exchange:
            with ExitStack() as stack:
                sessions = []
                for client in market.clients:
                    flow = Flow(f"{seed}/{client}", market.symbols)
                    sessions.append(make_session(market.entry, client, flow, folder, requests))
                    stack.callback(sessions[-1].close)
                yield Setup(exchange, market, sessions)


async def drive(
    driver: Driver, send: Callable[[], None], timeout_s: float = ANSWER_TIMEOUT_S
) -> list[str]:
    """Run `send` in a thread and wait for the last answer; returns the problems."""

    def run() -> list[str]:
        try:
            send()
            return [] if driver.settle(timeout_s) else ["not everything was answered in time"]
        except LoadError as error:
            return [str(error)]

    return await asyncio.to_thread(run)
