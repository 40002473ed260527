"""Commands and logs treat the services of an embedded exchange as they treat processes."""

import asyncio
import os
import socket
import subprocess

import pytest
from support.embedded import embedded_exchange

from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.exchange.machine.processes import pid_path, running_pid
from replicated_exchange.harness.local import wait_for

pytestmark = pytest.mark.embedded


async def test_commands_see_which_services_run(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        config = exchange.config
        await exchange.verb("backup", tmp_path / "backup")
        assert "still running" in await exchange.refusal("reset", "--yes")
        restore = "restore", tmp_path / "backup", "--process", "gateway-fix", "--yes"
        assert "running" in await exchange.refusal(*restore)
        assert running_pid(config, "gateway-fix") == os.getpid()
        left = pid_path(config, "gateway-fix").read_bytes()
        await exchange.kill("gateway-fix")
        pid_path(config, "gateway-fix").write_bytes(left)  # as after a kill of the whole program
        assert running_pid(config, "gateway-fix") is None


@pytest.mark.embedded(start=None)
async def test_kill_leader_in_a_terminal_spares_the_program_around_the_exchange(tmp_path):
    async with embedded_exchange(tmp_path) as exchange:
        line = [
            *run_module("replicated_exchange"),
            "kill",
            "leader",
            "--config",
            exchange.config.source,
        ]
        done = await asyncio.to_thread(subprocess.run, line, capture_output=True, text=True)
        assert done.returncode == 1
        assert "Call kill_leader() in that program" in done.stderr


async def test_a_service_that_cannot_start_logs_that_and_has_the_code_of_its_process(tmp_path):
    async with embedded_exchange(tmp_path) as exchange:
        await exchange.terminate("gateway-fix")
        with socket.create_server(exchange.config.addresses.fix_http[0]):
            exchange.spawn("gateway-fix")
            assert await exchange.ended("gateway-fix") == 2
        assert "gateway-fix cannot run: " in exchange.log_tails()


async def test_the_status_shows_the_simulated_traders(tmp_path):
    async with embedded_exchange(tmp_path) as exchange:

        async def shown():
            return (await exchange.verb("status")).get("traders")

        traders = await exchange.start_command("traders", "--symbols", "AAPL")
        assert (await wait_for(shown, "the traders are shown", 10, 0.5))["symbols"] == ["AAPL"]
        traders.interrupt()
        await traders.outcome()
        assert await shown() is None
