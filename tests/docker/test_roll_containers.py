"""The containers of docker-compose.yml are rolled to the next release while clients trade."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import AsyncExitStack
from itertools import pairwise
from pathlib import Path

import pytest
from containers import NODES, ROOT, Containers, compose_command, engine_is_there, run
from support.next_release import NEXT_RULES

from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.folders.new_folder import SAMPLE_PRICES
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.reconcile import (
    check_sessions,
    check_trades,
    lost_and_duplicated,
)
from replicated_exchange.harness.trading.traders import Trader
from replicated_exchange.oms.version import RULES_VERSION

pytestmark = [
    pytest.mark.docker,
    pytest.mark.skipif(not engine_is_there(), reason="no Docker engine answers"),
]

NAME = f"exchange-roll-{os.getpid()}"
"""Of the project and of its image, so that other containers of this engine stay as they are."""
PRICES = {symbol: price * 10_000 for symbol, price in SAMPLE_PRICES.items()}


@pytest.fixture
def containers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Containers]:
    compose = compose_command()
    project = json.loads(run(*compose, "-p", NAME, "config", "--format", "json"))
    for service in project["services"].values():
        service["image"] = NAME
        for port in service.get("ports", ()):
            del port["published"]  # any free one
    file = tmp_path / "docker-compose.yml"
    file.write_text(json.dumps(project))
    if folder := os.path.dirname(compose[0]):  # the roll must find the same Compose
        monkeypatch.setenv("PATH", folder, prepend=os.pathsep)
    monkeypatch.setenv("COMPOSE_FILE", str(file))
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", NAME)
    running = Containers(NAME)
    try:
        running.up()
        yield running
    finally:
        running.down()
        images = (NAME, f"{NAME}:next", f"{NAME}:old")
        subprocess.run(["docker", "rmi", *images], capture_output=True, check=False)


def build_the_next_release(folder: Path) -> None:
    """Give the name of the image to a test build."""
    folder.mkdir()
    (folder / "next_release.py").write_bytes((ROOT / "tests/support/next_release.py").read_bytes())
    steps = ("USER root", "COPY next_release.py /", "RUN python /next_release.py --here")
    (folder / "Dockerfile").write_text("\n".join([f"FROM {NAME}:old", *steps, "USER exchange"]))
    run("docker", "tag", NAME, f"{NAME}:old")
    run("docker", "build", "--network=none", "--tag", NAME, str(folder), timeout_s=300)


def roll(*words: str) -> list[str]:
    text = run(
        *run_module("replicated_exchange"), "roll", "--compose", "--json", *words, timeout_s=600
    )
    print(text)
    return [turn["process"] for turn in json.loads(text)["restarted"]]


async def test_the_containers_are_upgraded_while_clients_trade(containers, tmp_path):
    build_the_next_release(tmp_path / "next")
    containers.exchange("node1", "roll", "--wait-for", "gateway-fix")
    port = run("docker", "port", containers.container("gateway-fix"), "9001").split(":")[-1]
    fix = Address("127.0.0.1", int(port))
    traders = [
        Trader(name, fix, 7, ("AAPL", "MSFT"), rate_per_s=25.0, middles=PRICES)
        for name in ("CLIENT1", "CLIENT2")
    ]
    ledgers = [trader.ledger for trader in traders]
    async with AsyncExitStack() as stack:
        for trader in traders:
            stack.push_async_callback(trader.stop)
            await trader.start()
        await wait_for(lambda: all(each.reports for each in ledgers), "everybody trades", 15.0)
        begun_ns = time.perf_counter_ns()
        assert len(await asyncio.to_thread(roll)) == len(NODES)
        for trader in traders:
            await trader.stop_trading()
        await settle(ledgers)
    assert check_sessions(ledgers) + check_trades(ledgers) == []
    assert lost_and_duplicated(ledgers) == (0, 0)
    times = sorted(
        r.received_ns for each in ledgers for r in each.reports if r.received_ns > begun_ns
    )
    print(f"longest gap: {max(b - a for a, b in pairwise(times)) / 1e6:.0f} ms")

    facts = containers.exchange("node1", "upgrade")
    assert (facts["active_rules"], facts["newest_rules"]) == (RULES_VERSION, NEXT_RULES)
    old = [row["process"] for row in facts["processes"] if row["newest_rules"] == RULES_VERSION]
    assert {"gateway-fix", "operations"} <= set(old)
    assert sorted(roll(*old)) == sorted(old)
    finished = containers.exchange("node1", "upgrade", "--finish", "--yes")
    assert finished["active_rules"] == NEXT_RULES
    assert containers.exchange("node2", "hash")["equal"]

    run("docker", "tag", NAME, f"{NAME}:next")
    run("docker", "tag", f"{NAME}:old", NAME)
    before = [*map(containers.container, NODES)]
    with pytest.raises(
        AssertionError, match=f"up to {RULES_VERSION}.* Nothing was restarted"
    ) as stop:
        roll()
    print(stop.value)
    assert [*map(containers.container, NODES)] == before
