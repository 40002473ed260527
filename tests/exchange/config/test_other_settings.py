"""One exchange, and what else may get in touch with it: a second process of a node, a node with
other settings, an operator with the wrong file, a test system in the same network."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

import pytest
from support.embedded import (
    CALM,
    EmbeddedExchange,
    new_embedded_exchange,
    started,
    verb,
)

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.harness.local import wait_for


def settings(exchange: EmbeddedExchange, name: str, changes: dict[str, str]) -> Path:
    """Another file beside exchange.toml, with other lines in it."""
    text = exchange.config.source.read_text()
    for old, new in changes.items():
        assert old in text
        text = text.replace(old, new, 1)
    path = exchange.config.source.with_name(name)
    path.write_text(text)
    return path


async def ordered(exchange: EmbeddedExchange, comp_id: str, symbol: str, price: str) -> None:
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


@pytest.mark.embedded
async def test_a_node_with_other_settings_is_refused_or_shown(tmp_path: Path) -> None:
    exchange = new_embedded_exchange(tmp_path / "production")
    config = exchange.config

    async with started(exchange):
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
        exchange.spawn("node-3", load(five))
        assert await exchange.ended("node-3") == 70
        log = config.data_dir / "log" / "node-3.log"
        assert "belongs to a cluster of nodes 1, 2, 3, and exchange.toml names" in log.read_text()

        # One node promises less than the others.
        weaker = settings(
            exchange, "weaker.toml", {'durability = "majority-disk"': 'durability = "memory"'}
        )
        exchange.spawn("node-3", load(weaker))
        await exchange.wait_until_whole()
        await exchange.settle()
        status = await exchange.output("status")
        assert "durability: memory" in status
        assert "the weaker of the two applies to acknowledgements" in status
        await exchange.terminate("node-3")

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
                '"127.0.0.1:7003"]': '"127.0.0.1:7008"]',
                '"127.0.0.1:7103"]': '"127.0.0.1:7108"]',
                '"127.0.0.1:7203"]': '"127.0.0.1:7208"]',
            },
        )
        log = copied / "log" / "node-3.log"
        clone = EmbeddedExchange(load(twin))
        clone.spawn("node-3")
        try:
            await wait_for(
                lambda: log.exists() and "another process is node 3" in log.read_text(),
                "the second node 3 is told that there is one",
                20,
            )
            assert "is a copy" in log.read_text()
            await exchange.wait_until_whole()
        finally:
            await clone.stop()


@pytest.mark.embedded
async def test_a_test_system_in_the_same_network_changes_nothing(tmp_path: Path) -> None:
    """Its feed comes by the same groups and ports, and an operator has the wrong file at hand."""
    lower, higher = sorted((free_base_port(), free_base_port()))
    groups = {
        f"addresses.line_{line}": f'"239.10.10.{at}:{5000 + at + higher - lower}"'
        for at, line in enumerate("ab", start=1)
    }
    production, test = (
        EmbeddedExchange(load(write_exchange_folder(tmp_path / name, base_port, CALM | changes)))
        for name, base_port, changes in (("production", higher, {}), ("test", lower, groups))
    )
    assert production.config.addresses.line_a == test.config.addresses.line_a
    books = production.config.addresses.marketdata_http[0]

    async with started(production), started(test):
        await ordered(production, "CLIENT1", "AAPL", "99.00")
        await ordered(test, "CLIENT1", "MSFT", "91.00")
        await ordered(production, "CLIENT2", "AAPL", "98.00")
        await production.settle()
        assert len((await get_json(books, "/book/AAPL"))["bids"]) == 2
        assert (await get_json(books, "/book/MSFT"))["bids"] == []
        wrong = settings(test, "wrong.toml", {f"= {lower}": f"= {higher}"})
        refused = verb("market", "halt", "AAPL", "--config", wrong)
        assert refused.returncode == 2
        assert "belongs to exchange" in refused.stderr
        assert (await get_json(books, "/book/AAPL"))["trading_state"] == "T"
