"""status, logs, top, doctor, config check, traces and monitoring of an exchange with partitions."""

from __future__ import annotations

import asyncio
import json

import pytest
from support.embedded import embedded_exchange, verb
from support.web_lab import web_lab

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.exchange.connections.http_client import get_text
from replicated_exchange.gateway.relay.problems import relay_problems
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import local_exchange, new_local_exchange, wait_for


@pytest.mark.embedded
async def test_the_commands_show_all_partitions_and_name_the_one_that_is_away(tmp_path):
    async with embedded_exchange(tmp_path, partitions=2) as exchange:
        await exchange.settle()
        status = await exchange.verb("status")
        assert [(e["partition"], e["quorum"]) for e in status["partitions"]] == [(0, 1), (1, 1)]
        assert "partition-1/relay: up to date" in await exchange.output("status")
        top = await exchange.verb("top", "nvda", "--once")
        assert (top["book"]["symbol"], top["partition"], len(top["instruments"])) == ("NVDA", 1, 8)
        assert [each["partition"] for each in top["nodes"]] == [0, 0, 0, 1, 1, 1]
        assert not top["warnings"]
        logs = await exchange.output("logs", "relay")
        assert {line.split()[0] for line in logs.splitlines()} == {"relay", "partition-1/relay"}
        assert "partition-1" not in await exchange.output("logs", "partition-0/node")
        assert "differs" not in (await exchange.command("config", "check")).stderr

        await exchange.kill("partition-1/relay")
        assert "`exchange run process partition-1/relay`" in await exchange.output("status")
        for node in (1, 2):
            await exchange.kill(f"partition-1/node-{node}")
        await asyncio.sleep(8)
        status = await exchange.command("status")
        assert status.returncode == 4
        assert "partition 1: NO QUORUM" in status.stdout
        assert "this partition is away" in status.stdout
        assert " s behind partition 1" in status.stdout
        assert (await exchange.command("status", "--partition", "0")).returncode == 0
        top = await exchange.command("top", "--once")
        assert top.returncode == 4
        assert "NO QUORUM IN PARTITION 1" in top.stdout
        assert "no answer from partition-1/relay" in top.stdout
        doctor = await exchange.command("doctor", "--only", "peers", as_json=True)
        failed = {each["name"]: each["found"] for each in doctor.json()["checks"] if not each["ok"]}
        assert failed["peers.quorum"].startswith("partition 1: ")
        assert "partition 0: The relay is" in failed["peers.processes"]
        metrics = await get_text(exchange.config.addresses.relay[0], "/metrics", scaled(2))
        assert "exchange_relay_behind_seconds 0.0" not in metrics
        assert "exchange_relay_behind_seconds " in metrics
        of_node = await get_text(exchange.config.addresses.node_http[0], "/metrics", scaled(2))
        assert "exchange_node_uncompared_partitions 0" in of_node


@pytest.mark.embedded
async def test_the_common_gateways_have_traces_of_each_partition(tmp_path):
    async with web_lab(tmp_path, partitions=2) as lab:
        exchange, user = lab.exchange, await lab.add_user("ann")
        order = {"symbol": "NVDA", "side": "BUY", "quantity": 1, "price": "99.00"}
        await lab.ask(user, "POST", "/v1/orders", order)
        fix = FixClient(exchange.config.fix_address("CLIENT2"), "CLIENT2", lambda *_: None)
        await fix.start()
        for symbol in ("AAPL", "NVDA"):
            fix.send("D", new_order_single(symbol, symbol, 1, 1, "99.00"))
        await exchange.settle()
        await fix.stop()
        traces = (await exchange.verb("cluster", "trace"))["traces"]
        members = (await exchange.verb("cluster", "fairness"))["members"]
    found = sorted((each["gateway"], each["partition"]) for each in traces)
    assert found == [("gateway-fix", 0), ("gateway-fix", 1), ("gateway-web-1", 1)]
    assert sorted((each["gateway"], each["partition"]) for each in members) == found
    assert {each["member"] for each in members} == {"FIRM1", "FIRM2"}
    for trace in traces:
        assert trace["duration_ns"] < 10**9
        feed = next(each for each in trace["spans"] if each["name"] == "feed")
        assert feed["process"] == "partition-1/" * trace["partition"] + "marketdata"


def test_one_relay_that_is_up_to_date_is_enough():
    def status(behind_s):
        return {"sources": [{"partition": 1, "behind_s": behind_s, "problem": ""}]}

    assert not [*relay_problems({"relay": status(60), "relay-2": status(0)})]
    titles = [each.title for each in relay_problems({"relay": status(60), "relay-2": None})]
    assert titles[0] == "relay-2 does not answer"
    assert titles[1].startswith("The relay is 60 s behind partition 1")


@pytest.mark.embedded
def test_the_targets_and_the_dashboards_have_the_partition(tmp_path):
    source = new_local_exchange(tmp_path / "x", partitions=2).config.source
    assert verb("cluster", "monitoring", tmp_path / "m", "--config", source).returncode == 0
    labels = [each["labels"] for each in json.loads((tmp_path / "m/targets/x.json").read_text())]
    assert [each["partition"] for each in labels if each["process"] == "relay"] == ["0", "1"]
    dashboards = tmp_path / "m/grafana/dashboards"
    assert "exchange_relay_behind_seconds" in (dashboards / "partitions.json").read_text()
    for panel in json.loads((dashboards / "nodes.json").read_text())["panels"]:
        assert all('partition="$partition"' in each["expr"] for each in panel["targets"])


@pytest.mark.processes
async def test_up_runs_the_processes_of_all_partitions(tmp_path):
    async with local_exchange(tmp_path, tls=True, partitions=2) as exchange:
        assert [each["partition"] for each in exchange.ready["partitions"]] == [0, 1]
        leader = await exchange.partition(1).leader()

        async def has_compared():
            facts = (await exchange.partition(1).statuses())[leader].get("partition")
            return facts and (facts["number"], facts["comparing"]) == (1, [])

        await wait_for(has_compared, "the status, which can be a second old, shows it", 10)
        assert exchange.pid("partition-1/relay") == exchange.ready["pids"]["partition-1/relay"]
        await exchange.kill("partition-1/relay")
        await exchange.restart("partition-1/relay")
    assert [each["process"] for each in exchange.exited] == ["partition-1/relay"]
    assert not any(map(exchange.pid, exchange.ready["pids"]))


@pytest.mark.processes
async def test_one_partition_of_a_common_up_stops_and_starts_while_the_other_runs(tmp_path):
    async def run(*words):
        line = (
            *run_module("replicated_exchange"),
            *words,
            "--partition",
            "1",
            "--config",
            str(config.source),
        )
        return await (await asyncio.create_subprocess_exec(*line)).wait()

    async with local_exchange(tmp_path, partitions=2) as exchange:
        config, pids = exchange.config, exchange.ready["pids"]
        of_home = {name: pid for name, pid in pids.items() if "/" not in name}
        try:
            assert await run("down") == 0
            assert {name: pid for name in pids if (pid := exchange.pid(name))} == of_home
            assert await run("up", "--detach") == 0
            assert all(map(exchange.pid, pids))
        finally:
            assert await run("down") == 0
        assert await exchange.stop() == 0
    assert exchange.exited == []
