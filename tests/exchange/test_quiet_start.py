"""A healthy start logs no warning, in any order of the processes. A state that lasts does."""

from __future__ import annotations

import asyncio
import re
import shutil
from pathlib import Path

import pytest
from support.embedded import new_embedded_exchange, started

from replicated_exchange.cluster.server.lasting import LASTS_S
from replicated_exchange.exchange.config.exposure import findings
from replicated_exchange.exchange.config.file import Config, load
from replicated_exchange.exchange.config.warnings import exchange_warnings
from replicated_exchange.exchange.connections import pairs
from replicated_exchange.harness.local import new_local_exchange, wait_for

ROOT = Path(__file__).resolve().parents[2]
VOTERS = ("node-1", "node-2", "node-3")
_TROUBLE = re.compile(r"^\S+ (?:WARNING|ERROR|CRITICAL) .*", re.MULTILINE)


def log_of(config: Config, name: str) -> str:
    path = config.data_dir / "log" / f"{name}.log"
    return path.read_text() if path.exists() else ""


def warnings_of(config: Config, *names: str) -> list[str]:
    names = names or tuple(each.name for each in config.processes())
    return [line for name in names for line in _TROUBLE.findall(log_of(config, name))]


@pytest.mark.processes
@pytest.mark.parametrize("tls", [False, True])
async def test_real_processes_that_start_before_their_nodes(tmp_path: Path, tls: bool) -> None:
    """The last node comes once the others have missed it. The second start has data."""
    exchange = new_local_exchange(tmp_path, tls=tls, for_members=tls, with_pages=True)
    config = exchange.config
    others = [each for each in config.processes() if each.name not in VOTERS]

    async def start(*names: str) -> None:
        for name in names:
            child = await exchange.spawn(name)
            starts = f"starts, pid {child.pid}"
            await wait_for(lambda n=name, s=starts: s in log_of(config, n), f"{name} runs", 60)

    async def misses_node_3() -> bool:
        return any(
            "start node 3" in one["waits_for"] for one in (await exchange.statuses()).values()
        )

    async def are_ready() -> bool:
        return not pairs.not_ready(
            await pairs.reasons_of(config, config.processes(), lambda _: True)
        )

    for is_first in (True, False):
        before = warnings_of(config)  # a stop is not the subject here
        try:
            await asyncio.gather(*(start(each.name) for each in others))
            await start("node-1", "node-2")
            if is_first:
                await wait_for(misses_node_3, "the nodes wait", 60)
            await start("node-3")
            await wait_for(are_ready, "every process is ready", 60)
            assert warnings_of(config) == before
        finally:
            await exchange.stop()


def test_the_file_of_the_containers_has_only_notes() -> None:
    config = load(ROOT / "deploy" / "exchange.toml")
    assert [each.text for each in findings(config) if not each.is_note] == []
    assert exchange_warnings(config) == []


def test_a_private_network_does_not_excuse_nodes_without_tls(tmp_path: Path) -> None:
    path = tmp_path / "exchange.toml"
    path.write_text('allow_plaintext_on_network = true\n[addresses]\nbind_host = "0.0.0.0"\n')
    warnings = [each.text for each in findings(load(path)) if not each.is_note]
    assert any(each.startswith("the nodes use no TLS on") for each in warnings)


@pytest.mark.embedded
@pytest.mark.parametrize(
    ("name", "said"),
    [
        ("node-1", "no election: a node with an empty folder votes only after all voters"),
        ("gateway-fix", "no connection to node 1: the exchange has no roles yet"),
    ],
)
async def test_a_node_that_stays_away_is_a_warning(tmp_path: Path, name: str, said: str) -> None:
    exchange = new_embedded_exchange(tmp_path, tls=True)
    try:
        for each in ("gateway-fix", "node-1", "node-2"):
            exchange.spawn(each)
        await asyncio.sleep(LASTS_S - 1)
        assert warnings_of(exchange.config) == []
        await asyncio.sleep(LASTS_S)
        assert sum(said in line for line in warnings_of(exchange.config, name)) == 1
        await exchange.start_only("node-3")
        await exchange.until_ready("gateway-fix")
        assert "recovery rescue" not in "".join(log_of(exchange.config, each) for each in VOTERS)
    finally:
        await exchange.stop()


@pytest.mark.embedded
async def test_a_rescue_is_advised_once_the_state_has_lasted(tmp_path: Path) -> None:
    async with started(new_embedded_exchange(tmp_path), *VOTERS) as exchange:
        await exchange.verb("market", "halt", "AAPL")
        await asyncio.sleep(2)
        for name in VOTERS:
            await exchange.kill(name)
        for name in VOTERS[:2]:
            shutil.rmtree(exchange.config.data_dir / name)
        for name in VOTERS:
            exchange.spawn(name)
        await asyncio.sleep(LASTS_S - 1)
        assert "recovery rescue" not in log_of(exchange.config, "node-1")
        await asyncio.sleep(LASTS_S)
        (advice,) = [line for line in warnings_of(exchange.config, "node-1") if "recovery" in line]
        assert "the exchange has a log on node 3" in advice
