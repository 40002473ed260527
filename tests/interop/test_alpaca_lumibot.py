"""A strategy of unmodified lumibot trades here: only the addresses are ours."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from pathlib import Path

import pytest
from support.web_lab import web_lab

from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for

OWN_PYTHON = Path(sys.prefix, "lumibot", "bin", "python")

pytestmark = [
    pytest.mark.interop,
    pytest.mark.skipif(
        not OWN_PYTHON.exists(), reason="lumibot is missing: make interop installs it"
    ),
]

STRATEGY = Path(__file__).with_name("lumibot_strategy.py")


def test_a_strategy_buys_lists_replaces_and_cancels(tmp_path: Path) -> None:
    async def run() -> None:
        async with web_lab(tmp_path, {"web.requests_per_minute": "60000"}) as lab:
            ann, bob = await lab.add_user("ann"), await lab.add_user("bob", "ACC2")
            for side, price in (("SELL", "100.05"), ("BUY", "94")):
                order = {"symbol": "AAPL", "side": side, "quantity": 100, "price": price}
                await lab.ask(bob, "POST", "/v1/orders", order)

            async def is_quoted() -> bool:
                return bool((await lab.ask(ann, "GET", "/v1/quotes/AAPL")).body.get("bid"))

            await wait_for(is_quoted, "the book has both orders", 30)
            seen = tmp_path / "seen.json"
            command = [
                str(OWN_PYTHON),
                str(STRATEGY),
                lab.url(""),
                ann.key_id,
                ann.secret,
                str(seen),
            ]
            # Without the user's environment and .env files, lumibot knows no real broker.
            environment = {"HOME": str(tmp_path), "LUMIBOT_DISABLE_DOTENV": "1"}
            done = await asyncio.to_thread(
                subprocess.run,
                command,
                cwd=tmp_path,
                env=environment,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                timeout=scaled(240),
            )
            assert done.returncode == 0, done.stdout
            assert json.loads(seen.read_text()) == {
                "cash": 1_000_000,
                "ask": 100.05,
                "fill": [30, 100.05],
                "position": 30,
                "open": [95],
            }
            orders = (await lab.ask(ann, "GET", "/v1/orders")).body["orders"]
            assert [(each["price"], each["status"]) for each in orders] == [
                ("96.00", "CANCELLED"),
                ("100.05", "FILLED"),
            ]

    asyncio.run(run())
