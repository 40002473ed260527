"""A clock is wrong for some seconds: the leader's, in a real exchange that clients trade on."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from clock_lab import LAB

from cluster import admin
from cluster.admin import state_hash
from exchange.config import file as configuration
from exchange.config.settings import node_addresses
from exchange.http_client import get_text
from exchange.new_folder import write_exchange_folder
from harness.local import SeparateExchange, wait_for
from harness.trading.ledger import Ledger
from protocols.fix import FixMessage, format_utc_timestamp
from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.embedded.ports import free_base_port

HOUR, DAY = 3_600, 86_400


class WrongClocks(SeparateExchange):
    """Nodes whose clocks a test can set."""

    def clock(self, node: int) -> Path:
        return self.config.data_dir / f"node-{node}.clock"

    def set_clock(self, node: int, seconds_ahead: int) -> None:
        path = self.clock(node)
        path.with_suffix(".new").write_text(str(seconds_ahead))
        path.with_suffix(".new").rename(path)

    def command_line(self, name: str) -> list[str]:
        line = super().command_line(name)
        if not name.startswith("node-"):
            return line
        verb = line.index("exchange") + 1
        clock = self.clock(int(name.removeprefix("node-")))
        return [sys.executable, str(LAB), str(clock), *line[verb:]]


def around_the_clock() -> dict[str, str]:
    """A trading day that began hours ago and ends hours from now, in a zone where it is noon."""
    hours = 12 - datetime.now(UTC).hour
    name = f"Etc/GMT{-hours:+d}" if hours else "Etc/GMT"
    return {
        "trading_day.enabled": "true",
        "trading_day.time_zone": f'"{name}"',
        "trading_day.weekdays": '["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"]',
        "trading_day.pre_open": '"00:00:01"',
        "trading_day.opening_auction": '"00:00:02"',
        "trading_day.continuous": '"00:00:03"',
        "trading_day.closing_auction": '"23:00:00"',
        "trading_day.close": '"23:05:00"',
    }


class Trader:
    """A client that notes how far each TransactTime(60) is from the true time."""

    def __init__(self, exchange: WrongClocks) -> None:
        self.ledger = Ledger("CLIENT1")
        self.errors_s: list[float] = []
        address = exchange.config.fix_address("CLIENT1")
        self.client = FixClient(address, "CLIENT1", self._receive)
        self.ledger.attach(self.client)

    def _receive(self, message: FixMessage, received_ns: int) -> None:
        self.ledger.receive(message, received_ns)
        stamp = message.get(60)
        if message.msg_type == "8" and stamp is not None:
            at = datetime.strptime(stamp[:21], "%Y%m%d-%H:%M:%S.%f").replace(tzinfo=UTC)
            self.errors_s.append((at - datetime.now(UTC)).total_seconds())

    def enter_until(self, cl_ord_id: str, expires: timedelta) -> None:
        """An order that is good till a time."""
        expires_ns = time.time_ns() + int(expires.total_seconds()) * 10**9
        fields = new_order_single(cl_ord_id, "AAPL", "1", 10, "90.00", time_in_force="6")
        self.client.send("D", [*fields, (126, format_utc_timestamp(expires_ns))])

    async def trade(self, seconds: float, name: str) -> None:
        for number in range(round(seconds / 0.02)):
            self.ledger.enter(f"{name} {number}", "MSFT", "1", 1, "90.00")
            await asyncio.sleep(0.02)
        await wait_for(lambda: not self.ledger.unanswered, "answers", 10.0)

    def reports(self, exec_type: str) -> list[str]:
        return [one.cl_ord_id for one in self.ledger.reports if one.exec_type == exec_type]


async def with_clients(folder: Path, story: Callable[[WrongClocks, Trader], Any]) -> None:
    path = write_exchange_folder(folder, base_port=free_base_port(), changes=around_the_clock())
    exchange = WrongClocks(configuration.load(path))
    trader = Trader(exchange)
    try:
        await exchange.start()
        await trader.client.start()
        await story(exchange, trader)
        assert len(set((await state_hash(node_addresses(exchange.config))).values())) == 1
    finally:
        await trader.client.stop()
        await exchange.stop()


def shown(exchange: WrongClocks) -> str:
    """What `exchange status` prints."""
    line = [sys.executable, "-m", "exchange", "status", "--config", str(exchange.config.source)]
    return subprocess.run(line, capture_output=True, text=True, check=True).stdout


async def wrong_for_some_seconds(exchange: WrongClocks, trader: Trader, ahead_s: int) -> None:
    """The leader's clock is wrong, and right again: another node leads, and all know why."""
    wrong = await exchange.leader()
    exchange.set_clock(wrong, ahead_s)
    await trader.trade(2.0, f"wrong by {ahead_s}")
    assert await exchange.leader() != wrong
    amount = "2.0 hours" if abs(ahead_s) == 2 * HOUR else "30.0 days"
    sentence = f"the clock of node {wrong} is {amount} {'ahead' if ahead_s > 0 else 'behind'}"
    assert f"WARNING: {sentence}" in shown(exchange)
    for node in exchange.node_http:
        log = exchange.config.data_dir / "log" / f"node-{node}.log"
        assert log.read_text().count(sentence) == 1, f"node {node}"
    metrics = await get_text(exchange.node_http[wrong], "/metrics")
    errors = [line for line in metrics.splitlines() if "clock_error_seconds " in line]
    assert float(errors[-1].split()[1]) == pytest.approx(ahead_s, abs=1)
    exchange.set_clock(wrong, 0)
    await trader.trade(1.0, f"right after {ahead_s}")
    assert "WARNING" not in shown(exchange)


@pytest.mark.long
@pytest.mark.processes
def test_no_order_expires_and_no_time_is_wrong_while_the_clock_of_the_leader_is(tmp_path: Path):
    async def story(exchange: WrongClocks, trader: Trader) -> None:
        trader.enter_until("an hour", timedelta(hours=1))
        trader.enter_until("a week", timedelta(days=7))
        trader.ledger.enter("day", "AAPL", "1", 10, "90.00")
        await trader.trade(0.5, "before")
        day = await admin.ask_leader(node_addresses(exchange.config), "market")
        for ahead_s in (2 * HOUR, 30 * DAY, -2 * HOUR, -30 * DAY):
            await wrong_for_some_seconds(exchange, trader, ahead_s)
        assert trader.reports("C") == []
        assert max(map(abs, trader.errors_s)) < 1.0
        after = await admin.ask_leader(node_addresses(exchange.config), "market")
        assert after | {"time_ns": 0} == day | {"time_ns": 0}

    asyncio.run(with_clients(tmp_path / "exchange", story))
