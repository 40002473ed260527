"""One exchange, and what else may get in touch with it: a second process of a node, a node with
other settings, an operator with the wrong file, a test system in the same network."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from cluster.settings import Address
from exchange.config.file import load
from exchange.http_client import get_json
from exchange.new_folder import write_exchange_folder
from harness.deadlines import scaled
from harness.local import LocalExchange, new_local_exchange, wait_for
from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.embedded.ports import free_base_port


def verb(*words: str) -> subprocess.CompletedProcess[str]:
    line = [sys.executable, "-m", "exchange", *words]
    return subprocess.run(line, capture_output=True, text=True, timeout=scaled(60), check=False)


def settings(exchange: LocalExchange, name: str, changes: dict[str, str]) -> Path:
    """Another file beside exchange.toml, with other lines in it."""
    assert exchange.config.source is not None
    text = exchange.config.source.read_text()
    for old, new in changes.items():
        assert old in text
        text = text.replace(old, new, 1)
    path = exchange.config.source.with_name(name)
    path.write_text(text)
    return path


@contextlib.contextmanager
def node(number: int, config: Path) -> Iterator[subprocess.Popen[str]]:
    """A node that somebody starts by hand."""
    line = [sys.executable, "-m", "exchange", "node", "--id", str(number), "--config", str(config)]
    process = subprocess.Popen(line, stderr=subprocess.PIPE, text=True)
    try:
        yield process
    finally:
        process.terminate()
        process.wait(scaled(20))


@asynccontextmanager
async def running(exchange: LocalExchange) -> AsyncIterator[LocalExchange]:
    await exchange.start()
    try:
        yield exchange
    finally:
        await exchange.stop()


async def ordered(exchange: LocalExchange, comp_id: str, symbol: str, price: str) -> None:
    """Somebody buys 100 shares of nobody, for now."""
    reports: list[Any] = []
    client = FixClient(
        exchange.config.fix_address(comp_id), comp_id, lambda message, _: reports.append(message)
    )
    await client.start(10)
    terms = [(55, symbol), (54, 1), (38, 100), (40, 2), (44, price), (59, 0)]
    client.send("D", [(11, "first"), *terms, (60, "20260101-00:00:00")])
    await wait_for(lambda: reports, "the order is answered", 10)
    assert reports[0].get(39) == "0"
    await client.stop()


@pytest.mark.processes
def test_a_node_with_other_settings_is_refused_or_shown(tmp_path: Path) -> None:
    exchange = new_local_exchange(tmp_path / "production")
    config = exchange.config
    assert config.source is not None

    async def scenario() -> None:
        async with running(exchange):
            await exchange.wait_until_whole()
            await exchange.terminate("node-3")

            # Three nodes become five by a new file.
            five = settings(
                exchange,
                "five.toml",
                {
                    '"127.0.0.1:7003"]': '"127.0.0.1:7003", "127.0.0.1:7004", "127.0.0.1:7005"]',
                    '"127.0.0.1:7103"]': '"127.0.0.1:7103", "127.0.0.1:7104", "127.0.0.1:7105"]',
                    '"127.0.0.1:7203"]': '"127.0.0.1:7203", "127.0.0.1:7204", "127.0.0.1:7205"]',
                },
            )
            refused = await asyncio.to_thread(verb, "node", "--id", "3", "--config", str(five))
            assert refused.returncode == 70
            assert "belongs to a cluster of nodes 1, 2, 3, and exchange.toml names" in (
                refused.stderr
            )

            # One node promises less than the others.
            weaker = settings(
                exchange, "weaker.toml", {'durability = "majority-disk"': 'durability = "memory"'}
            )
            with node(3, weaker):
                await exchange.wait_until_whole()
                status = await asyncio.to_thread(verb, "status", "--config", str(config.source))
                assert "durability: memory" in status.stdout
                assert "the weaker of the two applies to acknowledgements" in status.stdout

            # A copy of its folder runs beside it, as on a host that was cloned.
            await exchange.restart("node-3")
            await exchange.wait_until_whole()
            copied = tmp_path / "copied"
            shutil.copytree(config.data_dir / "node-3", copied / "node-3")
            twin = settings(
                exchange,
                "twin.toml",
                {
                    'data_dir = "data"': f'data_dir = "{copied}"',
                    '"127.0.0.1:7003"]': '"127.0.0.1:7503"]',
                    '"127.0.0.1:7103"]': '"127.0.0.1:7603"]',
                    '"127.0.0.1:7203"]': '"127.0.0.1:7703"]',
                },
            )
            log = copied / "log" / "node-3.log"
            with node(3, twin):
                await wait_for(
                    lambda: log.exists() and "another process is node 3" in log.read_text(),
                    "the second node 3 is told that there is one",
                    20,
                )
                assert "is a copy" in log.read_text()
                await exchange.wait_until_whole()

    asyncio.run(scenario())


@pytest.mark.processes
@pytest.mark.long
def test_a_test_system_in_the_same_network_changes_nothing(tmp_path: Path) -> None:
    """Its feed comes by the same groups and ports, and an operator has the wrong file at hand."""
    lower, higher = sorted((free_base_port(), free_base_port()))
    groups = {
        f"addresses.line_{line}": f'"239.10.10.{at}:{5000 + at + higher - lower}"'
        for at, line in enumerate("ab", start=1)
    }
    production, test = (
        LocalExchange(load(write_exchange_folder(tmp_path / name, base_port, changes)))
        for name, base_port, changes in (("production", higher, {}), ("test", lower, groups))
    )
    assert production.config.addresses.line_a == test.config.addresses.line_a
    books = production.config.addresses.marketdata_http

    async def scenario() -> None:
        async with running(production), running(test):
            await ordered(production, "CLIENT1", "AAPL", "99.00")
            await ordered(test, "CLIENT1", "MSFT", "91.00")
            await ordered(production, "CLIENT2", "AAPL", "98.00")
            await wait_for(lambda: two_bids(books), "the book has both orders", 10)
            assert (await get_json(books, "/book/MSFT"))["bids"] == []
            wrong = settings(test, "wrong.toml", {f"= {lower}": f"= {higher}"})
            refused = await asyncio.to_thread(
                verb, "market", "halt", "AAPL", "--config", str(wrong)
            )
            assert refused.returncode == 2
            assert "belongs to exchange" in refused.stderr
            assert (await get_json(books, "/book/AAPL"))["trading_state"] == "T"

    async def two_bids(address: Address) -> bool:
        return len((await get_json(address, "/book/AAPL"))["bids"]) == 2

    asyncio.run(scenario())
