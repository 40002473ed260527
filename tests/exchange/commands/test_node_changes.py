"""`exchange cluster nodes`. The tests of `exchange up` and of the pauses use processes."""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
import time
from collections.abc import Iterator
from datetime import datetime
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
from roll_lab import longest_gap_ms, measured, under_load, verb
from support.embedded import EmbeddedExchange, embedded_exchange, started

from replicated_exchange.cluster.network.directory import FILE_NAME
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import load, with_learned
from replicated_exchange.exchange.config.process_table import NODE
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.connections.http_client import is_ready
from replicated_exchange.exchange.folders.exchange_ids import learn_nodes
from replicated_exchange.exchange.machine.processes import running_pid
from replicated_exchange.harness.drill.story import Drill
from replicated_exchange.harness.local import (
    LocalExchange,
    local_exchange,
    new_local_exchange,
    wait_for,
)

HERE = "127.0.0.1"


async def change(exchange: Any, *words: object) -> dict[str, Any]:
    is_embedded = isinstance(exchange, EmbeddedExchange)
    found = await (exchange.verb if is_embedded else partial(verb, exchange))("nodes", *words)
    exchange.config = with_learned(exchange.config)
    return found


async def all_are_ready(exchange: LocalExchange) -> None:
    async def ready() -> bool:
        asked = (is_ready(each.http, has_https=False) for each in exchange.config.processes())
        return all(await asyncio.gather(*asked))

    await wait_for(ready, "every process is ready", 30, poll_s=0.1)


def pauses_in_logs(exchange: LocalExchange) -> Iterator[str]:
    """From each stop entry to the next leader's first order, without the load on the clients."""
    logs = (exchange.config.data_dir / "log").glob("node-*.log")
    lines = sorted(line for path in logs for line in path.read_text().splitlines())
    marks = [line for line in lines if "ending epoch" in line or "taking orders" in line]
    for ending, taking in pairwise(marks):
        if "ending epoch" in ending:
            begun, ended = (datetime.fromisoformat(line.split()[0]) for line in (ending, taking))
            pause_ms = 1000 * (ended - begun).total_seconds()
            yield f"{ending.split(': ', 1)[1]}: no leader for {pause_ms:.0f} ms"


@pytest.mark.long
@pytest.mark.processes
async def test_the_leader_is_replaced_under_exchange_up(tmp_path: Path):
    async with local_exchange(tmp_path / "exchange") as exchange:
        await exchange.wait_until_whole()
        old = await exchange.leader()
        with pytest.raises(ExitWith, match="2 nodes would vote; 3 to 7 are allowed"):
            await change(exchange, "remove", old)
        found = await change(exchange, "replace", old, HERE, "--reason", "new machine")
        stay = sorted({1, 2, 3} - {old})
        assert (found["epoch"], found["voters"], found["observers"]) == (1, [*stay, 4], [])
        await exchange.gone(f"node-{old}")
        assert exchange.exited == []
        assert (await verb(exchange, "hash"))["equal"]
        assert "addresses.node_http" in await verb(exchange, "check-config")
        assert f"nodes replace {old} by 1 new voter" in str(await verb(exchange, "audit", "list"))
        with pytest.raises(ConfigError, match=f"node {old} has been removed"):
            exchange.config.process(NODE, old)


@pytest.mark.long
@pytest.mark.processes
async def test_a_node_that_is_killed_while_it_is_removed_is_forgotten(tmp_path: Path):
    async with local_exchange(tmp_path / "exchange") as exchange:
        await exchange.wait_until_whole()
        old = min({1, 2, 3} - {await exchange.leader()})
        pid = running_pid(exchange.config, f"node-{old}")
        os.kill(pid, signal.SIGSTOP)
        await change(exchange, "replace", old, HERE)
        os.kill(pid, signal.SIGKILL)
        await exchange.gone(f"node-{old}")
        assert exchange.exited == []
        assert f"node {old} is not connected" not in str(await verb(exchange, "status"))


@pytest.mark.drill
@pytest.mark.processes
def test_three_nodes_become_five_and_three_again_under_load(tmp_path: Path, capsys):
    async def story(drill: Drill) -> None:
        exchange = drill.exchange

        async def step(*words: object) -> None:
            begun_ns = time.perf_counter_ns()
            await measured(drill, "nodes", *words)
            print(f"longest gap: {longest_gap_ms(drill, begun_ns, time.perf_counter_ns()):.0f} ms")
            exchange.config = with_learned(exchange.config)
            await exchange.wait_until_whole()

        await step("list")
        await step("add", HERE, HERE)
        assert exchange.config.voter_ids == (1, 2, 3, 4, 5)
        leader = await exchange.leader()
        await step("remove", leader, min({1, 2, 3} - {leader}))
        await step("replace", exchange.config.voter_ids[0], HERE)
        assert exchange.config.voter_ids[-1] == 6
        assert (await verb(exchange, "hash"))["equal"]
        assert len((await verb(exchange, "audit", "keys"))["keys"]) == 3
        await verb(exchange, "audit", "checkpoint", "--output", tmp_path / "checkpoint")

    with capsys.disabled():
        exchange = new_local_exchange(tmp_path / "exchange", {"audit.checkpoint_s": "60"}, tls=True)
        drill = under_load(exchange, story)
        for line in pauses_in_logs(exchange):
            print(line)
        print(f"{drill.requests:,} requests, none lost or doubled")


async def voters_are(exchange: EmbeddedExchange, voters: list[int]) -> None:
    async def has_ended() -> bool:
        found = await change(exchange, "list")
        return bool(found["voters"] == voters and not found["observers"])

    await wait_for(has_ended, f"nodes {voters} vote", 30, poll_s=0.2)


@pytest.mark.quick
@pytest.mark.embedded
async def test_nodes_and_gateways_that_have_missed_a_change_catch_up(tmp_path: Path):
    """Each service starts by itself. Without nodes.json it is as on a machine that has only the
    exchange.toml of the first day."""
    async with embedded_exchange(tmp_path / "exchange") as exchange:
        written, kept = exchange.config, exchange.config.data_dir / FILE_NAME
        await exchange.wait_until_whole()
        await exchange.kill("node-1")
        await change(exchange, "replace", 1, HERE, "--wait", 0)
        await exchange.kill(f"node-{await exchange.leader()}")  # the change is interrupted
        for name in ("node-2", "node-3"):
            if not exchange.runs(name):
                await exchange.restart(name)
        await exchange.leader()
        kept.unlink()
        exchange.spawn("node-4", learn_nodes(written, 4))
        await voters_are(exchange, [2, 3, 4])

        # The removed node returns to the others, and a former voter to nodes that it does not know.
        kept.unlink()
        exchange.spawn("node-1")
        assert await exchange.ended("node-1") == 0
        assert "node 1 has been removed" in (written.data_dir / "log/node-1.log").read_text()
        await exchange.kill("node-3")
        await change(exchange, "add", HERE, HERE, "--wait", 0)
        await asyncio.gather(exchange.restart("node-5"), exchange.restart("node-6"))
        await voters_are(exchange, [2, 3, 4, 5, 6])
        await change(exchange, "remove", 2, 4)
        assert await exchange.ended("node-2") == await exchange.ended("node-4") == 0
        kept.unlink()
        await exchange.restart("node-3")
        await exchange.wait_until_whole()
        assert await EventReader("reader", node_addresses(written), patience_s=20).extent()

        # No node of exchange.toml remains. A gateway knows the others after a restart, too.
        await change(exchange, "replace", 3, HERE, "--wait", 0)
        await exchange.restart("node-7")
        await voters_are(exchange, [5, 6, 7])
        await all_are_ready(exchange)
        for name in ("gateway-fix", "marketdata", "node-6"):
            await exchange.terminate(name)
            await exchange.restart(name)
        await all_are_ready(exchange)
        await exchange.wait_until_whole()
        await exchange.verb("backup", tmp_path / "backup")
        checks = (await exchange.command("doctor", as_json=True)).json()["checks"]
        assert [each["ok"] for each in checks if each["name"] == "peers.nodes"] == [True]

    await exchange.verb("reset", "--for-restore", "--yes")
    made = await exchange.verb("restore", tmp_path / "backup", "--yes")
    assert made["made"][:3] == ["node-1", "node-2", "node-3"]
    async with started(EmbeddedExchange(written)) as exchange:
        await change(exchange, "add", HERE, "--wait", 0)
        exchange.spawn("node-4")
        await voters_are(exchange, [1, 2, 3, 4])


@pytest.mark.embedded
async def test_a_change_waits_for_the_second_operator_and_a_survivor_is_rescued(tmp_path: Path):
    changes = {"operators.approvals": "2"}
    async with embedded_exchange(tmp_path / "exchange", changes, tls=True) as exchange:
        config = exchange.config
        folder = Path((await exchange.verb("access", "add", "ann"))["folder"])
        ann = EmbeddedExchange(load(folder / "exchange.toml"))
        for words in (("replace", 1, HERE), ("add", "--observer", HERE)):
            said = await exchange.refusal("nodes", *words, code=0)
            assert "waits for a second operator" in said
        assert (await exchange.verb("nodes", "list"))["observers"] == []
        assert "node 4 joins at 127.0.0.1" in str(await ann.verb("approvals", "list"))
        await ann.verb("approvals", "approve", 1)
        await change(exchange, "list")
        exchange.spawn("node-4")
        assert await exchange.ended("node-1") == 0
        assert "the nodes have changed since" in await ann.refusal("approvals", "approve", 2)
        assert (await change(exchange, "list"))["voters"] == [2, 3, 4]
        await exchange.wait_until_level()
    for node in (2, 3):
        shutil.rmtree(config.data_dir / f"node-{node}")
    for node in (2, 3):
        await exchange.verb("rescue", config.data_dir / "node-4", "--as", node, "--yes")
    async with started(EmbeddedExchange(with_learned(config))) as exchange:
        await exchange.wait_until_whole()
        assert (await exchange.verb("hash"))["equal"]


@pytest.mark.embedded
async def test_an_interrupted_change_goes_on_and_is_not_repeated_silently(tmp_path: Path):
    async with embedded_exchange(tmp_path) as exchange:
        adding = await exchange.start_command("nodes", "add", HERE, HERE)
        await exchange.until(lambda: "node 5 has joined" in adding.output("stderr"), "it waits")
        adding.interrupt()
        outcome = await adding.outcome()
        assert outcome.returncode == 130
        assert (
            "goes on: `exchange cluster nodes list` shows it, and `exchange cluster nodes can"
            in outcome.stderr
        )
        await change(exchange, "list")
        await asyncio.gather(exchange.restart("node-4"), exchange.restart("node-5"))
        await voters_are(exchange, [1, 2, 3, 4, 5])
        again = await exchange.command("nodes", "add", HERE, HERE, stdin="n\n")
        assert again.returncode == 1
        assert f"node 4 has been added at {HERE} already" in again.stderr
        assert "sites.of_nodes" in await exchange.refusal("nodes", "add", HERE, "--site=a", code=2)

        # An observer stays until its successor works.
        assert (await change(exchange, "add", HERE, "--observer", "--yes"))["observers"] == [6]
        await exchange.restart("node-6")
        assert "continues" in await exchange.refusal("nodes", "replace", 6, HERE, "--wait", 1)
        assert (await change(exchange, "list"))["observers"] == [6, 7]
        await exchange.restart("node-7")
        assert await exchange.ended("node-6") == 0


@pytest.mark.embedded
@pytest.mark.parametrize("is_leader", [False, True])
async def test_a_new_node_does_not_copy_a_state_that_differs(tmp_path: Path, is_leader: bool):
    async with embedded_exchange(tmp_path) as exchange:
        leader = await exchange.leader()
        sound, follower = {1, 2, 3} - {leader}
        odd = leader if is_leader else follower
        exchange.service(f"node-{odd}").service.state.last_order_reference_number += 1
        refused = [("add", HERE), ("replace", sound, HERE), *[("replace", odd, HERE)] * is_leader]
        for words in refused:
            assert "different states" in await exchange.refusal("nodes", *words, "--wait", 0)
        assert (await change(exchange, "list"))["observers"] == []

        if is_leader:
            await exchange.kill(f"node-{odd}")
        await change(exchange, "replace", odd, HERE, "--wait", 0)
        await exchange.restart("node-4")
        await voters_are(exchange, sorted({1, 2, 3, 4} - {odd}))
        assert (await exchange.verb("hash"))["equal"]
