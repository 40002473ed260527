"""The example programs against a real exchange: rejections, signals and killed gateways."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from contextlib import AsyncExitStack

import pytest
from support.guide_reader import ROOT
from support.web_lab import web_lab

from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for

pytestmark = [pytest.mark.processes, pytest.mark.xdist_group("guides")]


class Program:
    """An example that runs, and the lines that it has printed."""

    def __init__(self, process):
        self.process, self.lines = process, []

    async def prints(self, text):
        async with asyncio.timeout(scaled(30)):
            while line := (await self.process.stdout.readline()).decode():
                self.lines.append(line.rstrip())
                if text in line:
                    return
        raise AssertionError(f"the program has ended without {text!r}: {self.lines}")

    async def ends(self, code, by=None):
        if by is not None:
            self.process.send_signal(by)
        output, _ = await asyncio.wait_for(self.process.communicate(), scaled(30))
        self.lines += output.decode().splitlines()
        assert self.process.returncode == code, self.lines
        return self.lines

    async def kill(self):
        if self.process.returncode is None:
            self.process.kill()
            await self.process.wait()


class Examples:
    def __init__(self, lab, stack):
        self.lab, self._stack = lab, stack

    async def start(self, name, words, environment):
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, ROOT / "examples" / name, *words.split()),
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
            env=os.environ | environment,
        )
        self._stack.push_async_callback((program := Program(process)).kill)
        return program

    async def fix(self, words):
        port = self.lab.exchange.config.addresses.fix[0].port
        return await self.start("fix_client.py", f"{words} --port {port}", {})

    async def web(self, name, user, words):
        key = {"APCA_API_KEY_ID": user.key_id, "APCA_API_SECRET_KEY": user.secret}
        return await self.start(name, f"{words} --url {self.lab.url('')}", key)

    async def open_orders(self, user):
        orders = (await self.lab.ask(user, "GET", "/v1/orders?status=OPEN")).body["orders"]
        return sorted((order["side"], order["quantity"], order["price"]) for order in orders)


async def check_the_fix_client(examples):
    owner = await examples.lab.add_user("fay", "ACC1")
    client = await examples.fix("buy 100 MSFT 99.00 --heartbeat 1 --raw")
    await client.prints("new: 0 filled, 100 open")
    await client.prints("|35=0|49=CLIENT1|")
    seller = await examples.fix("sell 30 MSFT 99.00 --sender CLIENT2")
    assert (await seller.ends(0))[-1] == "trade 30 at 99.00: 30 filled, 0 open"
    assert "canceled: 30 filled, 0 open" in await client.ends(0, by=signal.SIGINT)

    (line,) = await (await examples.fix("buy 1 MSFT 500 --sender CLIENT3")).ends(1)
    assert line.startswith("rejected: Price(44) 500.00 is outside the price band 89.10 to 108.90: ")
    lines = await (await examples.fix("buy 1 MSFT 99 --sender NOBODY")).ends(1)
    assert lines == ["the exchange has closed the connection"]

    client = await examples.fix("buy 100 MSFT 99.00")
    await client.prints("new:")
    await client.kill()

    async def is_canceled():
        return await examples.open_orders(owner) == []

    await wait_for(is_canceled, "the order of the killed client is canceled", 10, poll_s=0.1)


async def check_the_web_programs(examples):
    lab = examples.lab
    ann, max_ = await lab.add_user("ann", "ACC4"), await lab.add_user("max", "ACC5")
    maker = await examples.web("market_maker.py", max_, "AAPL --max-position 200")
    await maker.prints("position 0: BUY 100 at 99.95, SELL 100 at 100.05")

    # The market maker is paused, so that its quotes stay while the gateway is replaced.
    maker.process.send_signal(signal.SIGSTOP)
    await lab.exchange.kill("gateway-web-1")
    bot = await examples.web("rest_bot.py", ann, "buy 100 AAPL --limit 101 --slices 1 --interval 0")
    await bot.prints("trying again")
    await lab.exchange.restart("gateway-web-1")
    assert (await bot.ends(0))[-1] == "traded 100 of 100 AAPL at an average of 100.0500"
    maker.process.send_signal(signal.SIGCONT)
    await maker.prints("position -100: BUY 100 at 100.03, SELL 100 at 100.13")

    # At its limit the market maker only buys.
    await (await examples.fix("buy 100 AAPL 100.13 --sender CLIENT6")).ends(0)
    await maker.prints("position -200: BUY 100 at 100.13")
    assert await examples.open_orders(max_) == [("BUY", 100, "100.13")]
    assert (await maker.ends(0, by=signal.SIGTERM))[-1] == "canceled 1 order"
    assert await examples.open_orders(max_) == []

    bot = await examples.web("rest_bot.py", ann, "sell 90 NVDA --limit 101 --interval 600")
    await bot.prints("waiting with 30 at 101")
    assert (await bot.ends(1, by=signal.SIGINT))[-1] == "traded 0 of 90 NVDA"
    assert await examples.open_orders(ann) == []

    bot = await examples.web("rest_bot.py", ann, "buy 3 TSLA --limit 500")
    assert "outside of the band" in (await bot.ends(1))[0]
    maker = await examples.web("market_maker.py", max_._replace(secret="wrong"), "AAPL")
    assert "no valid credentials" in (await maker.ends(1))[0]


async def test_the_examples(tmp_path):
    async with web_lab(tmp_path, {"risk.enabled": "true"}) as lab, AsyncExitStack() as stack:
        await check_the_fix_client(Examples(lab, stack))
        await check_the_web_programs(Examples(lab, stack))
