"""The exchange of a measurement: its start, its processes, and its state after a load."""

from __future__ import annotations

import tempfile
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

from replicated_exchange.cluster.tools.admin import query
from replicated_exchange.exchange.config.keys import toml_text
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.harness.bench.figures import Facts
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import (
    LocalExchange,
    LocalExchangeError,
    local_exchange,
    wait_for,
)

FEED_TIMEOUT_S = 10.0


@contextmanager
def temporary_folder(parent: Path | None = None) -> Iterator[Path]:
    """A folder that is removed at the end of the block."""
    with tempfile.TemporaryDirectory(prefix="exchange-bench-", dir=parent) as name:
        yield Path(name)


def with_durability(durability: str) -> dict[str, str]:
    """Changes for an exchange with this durability."""
    return {"cluster.durability": toml_text(durability)}


@asynccontextmanager
async def temporary_exchange(
    changes: dict[str, str], *, parent: Path | None = None, **options: Any
) -> AsyncIterator[LocalExchange]:
    """A local_exchange() with these options in a temporary folder. Raises LocalExchangeError."""
    with temporary_folder(parent) as folder:
        async with local_exchange(folder, changes, **options) as exchange:
            yield exchange


def per_process(exchange: LocalExchange, measure: Callable[[int], float]) -> dict[str, float]:
    """`measure(pid)` of each running process, by its name."""
    pids = {process.name: exchange.pid(process.name) for process in exchange.config.processes()}
    return {name: measure(pid) for name, pid in pids.items() if pid is not None}


async def ask_node(exchange: LocalExchange, node_id: int, subject: str, question: str) -> Any:
    """The answer of a node to a query that does not go through the log."""
    address, tls = node_addresses(exchange.config)[node_id], client_tls(exchange.config)
    return await query(address, subject, (question,), node_id=node_id, tls=tls)


async def hashes_equal(exchange: LocalExchange, timeout_s: float = 5.0) -> bool:
    """Whether all nodes have the same state after the same log entry. Raises LocalExchangeError
    when they do not become level."""
    hashes = await exchange.state_hashes(timeout_s)
    return len(set(hashes.values())) == 1 and None not in hashes.values()


async def feed_facts(exchange: LocalExchange) -> Facts:
    """The market-data process's counters of both lines, once it has the leader's last message.
    `problems` lists missing messages. Raises LocalExchangeError."""
    await exchange.wait_until_level()
    next_number = int(await ask_node(exchange, await exchange.leader(), "itch", "position"))
    http = exchange.config.addresses.marketdata_http[0]

    async def complete() -> bool:
        status = await get_json(http, "/status", scaled(2))
        return int(status["sequence"]) == next_number - 1 and not status["missing"]

    problems = []
    try:
        await wait_for(complete, "market data has every message", FEED_TIMEOUT_S)
    except LocalExchangeError as error:
        problems.append(str(error))
    status = await get_json(http, "/status", scaled(2))
    if status["lost"]:
        problems.append(f"market data lost {status['lost']} messages")
    return {
        "messages": next_number - 1,
        "received": status["sequence"],
        "complete": not problems,
        "lines": {
            name: {what: line[what] for what in ("received", "missed")}
            for name, line in status["lines"].items()
        },
        "gaps": status["gaps"],
        "problems": problems,
    }
