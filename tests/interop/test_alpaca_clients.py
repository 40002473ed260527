"""Alpaca's other clients run one script each, unmodified and in a process of their own.

Each script takes the gateway's address and a key as arguments, and sets every address of its client
to that gateway. It buys 10 AAPL, closes the position in parts where its client can, and prints what
the client has read.
"""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from support.alpaca_lab import Desk
from support.web_lab import web_lab

from replicated_exchange.harness.deadlines import scaled

pytestmark = pytest.mark.interop

HERE = Path(__file__).parent
PACKAGES = Path(sys.prefix, "npm", "node_modules")
OWN_PYTHON = Path(sys.prefix, "alpaca-trade-api", "bin", "python")
"""alpaca-trade-api needs versions of websockets and msgpack that the other clients exclude."""

READ_BY_ALL = {
    "cash": "1000000.00",
    "updates": ["new", "replaced", "new", "fill"],
    "position_after_fill": 10,
    "position": ["10", "100.00", "0.00"],
    "activity": ["10", "filled"],
    "closed": ["filled", "replaced"],
    "latest": {"trade": 100.02, "bid": 99.99, "bar": 100.02, "snapshot": 100.02},
    "volume_of_bars": 10,
    "watchlist": ["AAPL", "MSFT"],
    "is_open": True,
    "refusal": 422,
    "positions_at_the_end": 0,
}
CLIENTS = {
    "alpaca-trade-api": (
        OWN_PYTHON,
        [str(OWN_PYTHON), str(HERE / "alpaca_trade_api_client.py")],
        {"closed_part": "2", "streamed_bid": 99.99},
    ),
    "npm 3": (PACKAGES / "alpaca-3", ["node", str(HERE / "alpaca_npm3_client.js")], {}),
    "npm 5": (
        PACKAGES / "alpaca-5",
        ["node", str(HERE / "alpaca_npm5_client.js")],
        {"closed_part": "2", "streamed_bid": 99.99},
    ),
}


@pytest.mark.parametrize("client", CLIENTS)
def test_a_client_trades_streams_and_reads_market_data(tmp_path: Path, client: str) -> None:
    installed, command, read_by_this = CLIENTS[client]
    if not (installed.exists() and shutil.which(command[0])):
        pytest.skip(f"{client} is missing: make interop installs it")

    async def run() -> None:
        async with web_lab(tmp_path, {"web.burst": "10000"}) as lab:
            ann, bob = await lab.add_user("ann"), Desk(lab, await lab.add_user("bob", "ACC2"))
            await bob.order("AAPL", "sell", 10, "100.02")
            await bob.order("AAPL", "buy", 10, "99.99")
            await bob.until("/v2/stocks/AAPL/quotes/latest", lambda found: found["quote"]["bp"])
            done = await asyncio.to_thread(
                subprocess.run,
                [*command, lab.url(""), ann.key_id, ann.secret],
                # No variable of the caller may give a client another address, key or proxy.
                env={"PATH": os.environ["PATH"], "NODE_PATH": str(PACKAGES)},
                cwd=tmp_path,
                capture_output=True,
                text=True,
                timeout=scaled(60),
            )
            assert done.returncode == 0, done.stdout + done.stderr
            assert json.loads(done.stdout.splitlines()[-1]) == READ_BY_ALL | read_by_this

    asyncio.run(run())
