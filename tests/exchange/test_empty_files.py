"""A power failure may leave a small file empty. Each process then starts without a person."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.operations_lab import OperationsLab, operations_lab
from support.ouch_trader import OuchTrader

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.exchange.connections.http_client import is_ready
from replicated_exchange.harness.local import wait_for

pytestmark = pytest.mark.embedded

ORDER = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": 99, "timeInForce": "GTC"}
FILES = {
    "gateway-fix": ["gateway-fix/exchange-id", "gateway-fix/progress", "gateway-fix/*CLIENT1*"],
    "gateway-ouch-1": [
        f"gateway-ouch-1/{name}" for name in ("exchange-id", "sessions/positions", "*/*.session")
    ],
    "gateway-web-1": ["web-logins.key", "gateway-web-1/exchange-id", "gateway-web-1/*.db*"],
    "operations": ["operations-logins.key", "operations/exchange-id"],
    "marketdata": ["marketdata/*.sqlite3*"],
    "node-1": [],
}
"""Patterns in the data folder, besides the files in run/."""


def files_of(data: Path, pattern: str) -> list[Path]:
    """A gateway writes its positions only after many events, so that file may be missing."""
    return [data / pattern] if pattern.endswith("positions") else list(data.glob(pattern))


async def use(lab: OperationsLab, name: str) -> None:
    """Log in at a process, as one of its clients."""
    addresses = lab.web.exchange.config.addresses
    if name == "gateway-fix":
        fix = FixClient(addresses.fix[0], "CLIENT1", lambda *_: None, reset_numbers=True)
        await fix.start()
        await fix.stop()
    elif name == "gateway-ouch-1":
        ouch = OuchTrader(list(addresses.ouch), "OUCH1", "B")
        await ouch.client.start()
        await wait_for(lambda: ouch.messages, "the day's first message is there", 10)
        await ouch.client.stop()
    elif name == "operations":
        assert (await lab.log_in("olga")).status == 200


async def test_each_process_starts_with_each_of_its_small_files_empty(tmp_path: Path) -> None:
    async with operations_lab(tmp_path) as lab:
        exchange, data = lab.web.exchange, lab.web.exchange.config.data_dir
        ann = await lab.web.add_user("ann")
        order = (await lab.web.ask(ann, "POST", "/v1/orders", ORDER)).body
        for _ in range(2):
            await lab.web.verb("market", "end-day")
        processes = {process.name: process for process in exchange.config.processes()}
        for name, patterns in FILES.items():
            await use(lab, name)
            for pattern in (*patterns, None):
                await exchange.terminate(name)
                of_run = [data / "run" / f"{name}.{end}" for end in ("pid", "started")]
                paths = of_run if pattern is None else files_of(data, pattern)
                assert paths, pattern
                for path in paths:
                    path.write_bytes(b"")
                await exchange.restart(name)
                http = processes[name].http
                await wait_for(lambda http=http: is_ready(http), f"ready without {paths}", 30)
                await use(lab, name)
        login = {"user": "ann", "password": ann.password}
        assert (await lab.web.ask(None, "POST", "/v1/login", login)).status == 200
        found = await lab.web.ask(ann, "GET", f"/v1/orders/{order['orderId']}")
        assert found.body["status"] == "OPEN"
