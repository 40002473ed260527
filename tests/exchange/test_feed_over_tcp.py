"""The feed over TCP on a running exchange, and the examples of the pages on market data."""

from __future__ import annotations

import asyncio
import re
import sys
from contextlib import aclosing
from pathlib import Path

import pytest
from click.testing import CliRunner
from support.embedded import embedded_exchange

from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.exposure import findings
from replicated_exchange.exchange.config.file import Config, parse
from replicated_exchange.exchange.config.settings import marketdata_settings
from replicated_exchange.exchange.connections.http_client import get_json, is_ready
from replicated_exchange.harness.capture import capture_of
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import WITH_ITCH, wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.traders import Trader
from replicated_exchange.marketdata.stream_client import read_stream

DOCS = Path(__file__).resolve().parents[2] / "docs"


async def first_line_of_example(code: str, config: Config) -> str:
    """Run an example as it stands, but for the exchange's base_port."""
    code = re.sub(r'(Address\("[\d.]+", \d+)\)', rf"\1 + {config.base_port})", code)
    child = await asyncio.create_subprocess_exec(
        sys.executable, "-c", code, stdout=asyncio.subprocess.PIPE
    )
    try:
        return (await asyncio.wait_for(child.stdout.readline(), scaled(30.0))).decode()
    finally:
        if child.returncode is None:
            child.kill()
        await child.wait()


@pytest.mark.quick
@pytest.mark.embedded
async def test_nothing_is_lost_or_doubled_when_the_leader_and_market_data_are_killed(
    tmp_path: Path,
) -> None:
    async with embedded_exchange(tmp_path, WITH_ITCH) as exchange:
        config, found = exchange.config, []
        http = config.addresses.marketdata_http[0]

        async def follow() -> None:
            stream = read_stream(config.addresses.itch[0], "GLIMPS", "password", start_at=1)
            async with aclosing(stream):
                async for numbered in stream:
                    found.append(numbered)

        async def has_read(count: int) -> None:
            await wait_for(lambda: following.done() or len(found) >= count, "more messages", 30.0)
            assert not following.done(), following.result()

        following = asyncio.create_task(follow())
        trader = Trader("CLIENT1", config.addresses.fix[0], 7, ("AAPL",), rate_per_s=300.0)
        await trader.start()
        await has_read(100)
        await exchange.kill(f"node-{await exchange.leader()}")
        await has_read(len(found) + 100)
        await exchange.kill("marketdata")
        await exchange.restart("marketdata")
        await has_read(len(found) + 100)
        await trader.stop_trading()
        await settle([trader.ledger])
        await wait_for(lambda: is_ready(http), "market data is ready", 30.0)

        feed = capture_of(config)
        await feed.start()
        position = (await get_json(http, "/status"))["sequence"]
        await wait_for(lambda: len(feed.messages) >= position, "multicast has it all", 30.0)
        await feed.close()
        await has_read(position)
        following.cancel()
        assert found[:position] == list(enumerate(feed.messages[:position], 1))

        summary = await exchange.verb("tape", "--tcp", "--validate", "--count", position)
        assert (summary["summary"]["messages"], summary["summary"]["findings"]) == (position, 0)

        bids = repr(feed.depth.book("AAPL").bids(5))
        page = (DOCS / "connect/itch.md").read_text()
        examples = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
        lines = await asyncio.gather(*(first_line_of_example(each, config) for each in examples))
        assert lines == [f"{bids}\n"] * 2
        assert bids != "[]"
        await trader.stop()


def test_a_file_without_the_address_opens_no_port(tmp_path: Path) -> None:
    assert marketdata_settings(Config()).itch_bind is None
    (tmp_path / "exchange.toml").write_text("base_port = 10000")
    result = CliRunner().invoke(cli, ["tape", "--tcp", "--config", str(tmp_path / "exchange.toml")])
    assert "addresses.itch: is not set" in f"{result.output}{result.exception}"


def test_the_port_is_checked_like_that_of_glimpse() -> None:
    found = findings(parse({"addresses": {"itch": "10.0.0.1:5301"}}), ["marketdata"])
    unsafe = [each.text for each in found if each.is_unsafe]
    assert len(unsafe) == 2
    assert all("addresses.itch (10.0.0.1:5301)" in text for text in unsafe)
    with pytest.raises(ConfigError, match=r"is also the address of addresses\.glimpse"):
        parse({"addresses": {"itch": "127.0.0.1:5201"}})
