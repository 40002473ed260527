"""Stock QuickFIX/J is certified at the exchange of `exchange init`, with real processes."""

from __future__ import annotations

import asyncio
import contextlib
import json
import signal
import subprocess

import pytest
from fix_quickfix import FixVersion, QuickFixJ

from examples.certify_follower import Follower
from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.connections.http_client import node_statuses

pytestmark = pytest.mark.interop
EXCHANGE = run_module("replicated_exchange")


def exchange(config, *words):
    line = [*EXCHANGE, *words, "--config", config.source, "--json"]
    return json.loads(subprocess.run(line, stdout=subprocess.PIPE, check=True).stdout)


@pytest.fixture
def config(tmp_path):
    folder = tmp_path / "exchange"
    subprocess.run([*EXCHANGE, "init", folder, "--base-port", str(free_base_port())], check=True)
    try:
        subprocess.run([*EXCHANGE, "up", folder, "--detach"], check=True)
        yield load(folder / "exchange.toml")
    finally:
        subprocess.run([*EXCHANGE, "down", "--config", folder], check=True)


async def follow(engine):
    follower, taken = Follower(), 0
    while True:
        for message in engine.heard[taken:]:
            taken += 1
            if request := follower.take(dict(message.fields)):
                engine.send(*request)
        await asyncio.sleep(0.01)


async def start_certification(config):
    words = "sim", "certify", "CLIENT1", "--config", config.source, "--json"
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    return await asyncio.create_subprocess_exec(*EXCHANGE, *words, **pipes)


async def test_quickfixj_is_certified_after_a_run_that_ctrl_c_has_ended(config, tmp_path):
    address = config.fix_address("CLIENT1")
    engine = QuickFixJ(FixVersion("FIX.4.4", ()), "CLIENT1", address, tmp_path, "HeartBtInt=3")
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(engine.stop)
        await engine.start()

        unfollowed = await start_certification(config)
        await engine.answer("B")
        unfollowed.send_signal(signal.SIGINT)
        report, progress = await unfollowed.communicate()
        assert (unfollowed.returncode, json.loads(report)["interrupted"]) == (130, True), progress
        states = [each["state"] for each in exchange(config, "sim", "provoke", "list")]
        assert states == ["cleared", "done"]

        engine.heard.clear()
        stack.callback(asyncio.create_task(follow(engine)).cancel)
        followed = await start_certification(config)
        report, progress = await followed.communicate()
        facts = json.loads(report)
        assert (followed.returncode, facts["certified"]) == (0, True), progress.decode()
        assert "was killed: leader" in facts["checks"][-1]["seen"]
        assert facts["leftovers"] == []
        assert len(await node_statuses(config.node_addresses("node_http"), 10.0)) == 3
