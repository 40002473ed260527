"""`exchange sessions --messages --follow`, with real processes."""

import asyncio
import json
import signal
import sys

import pytest
from support.resetting_client import ResettingClient

from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import local_exchange


@pytest.mark.processes
async def test_it_prints_the_past_and_then_each_new_message_until_ctrl_c(tmp_path):
    async with local_exchange(tmp_path) as exchange:
        client = await ResettingClient("CLIENT1").log_on(exchange.config.fix_address("CLIENT1"))
        command = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "replicated_exchange", "sessions", "--messages", "CLIENT1"),
            *("--follow", "--json", "--config", str(exchange.config.source)),
            stdout=asyncio.subprocess.PIPE,
        )

        async def next_types(count):
            return [json.loads(await command.stdout.readline())["type"] for _ in range(count)]

        try:
            async with asyncio.timeout(scaled(30)):
                assert await next_types(3) == ["", "Logon", "Logon"]
                for name in "abc":  # the compiled core takes the later ones
                    await client.order(name, "1", 1)
                    assert await next_types(2) == ["NewOrderSingle", "ExecutionReport"]
                command.send_signal(signal.SIGINT)
                assert await command.wait() == 0
        finally:
            if command.returncode is None:
                command.kill()
                await command.wait()
            await client.drop()
