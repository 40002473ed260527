"""A clock is wrong while clients trade: the leader's, or that of the only machine."""

from __future__ import annotations

import asyncio
import re
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner
from support.embedded import (
    EmbeddedExchange,
    embedded_exchange,
)

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools import admin
from replicated_exchange.cluster.tools.admin import state_hash
from replicated_exchange.exchange.checks.machine_clock import guard_command
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands import run
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.connections.http_client import get_text
from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.protocols.fix import FixMessage, format_utc_timestamp

HOUR, DAY = 3_600, 86_400


def set_clock(exchange: EmbeddedExchange, node: int, seconds_ahead: int) -> None:
    true_ns = exchange.loop.clock.time_ns
    exchange.service(f"node-{node}").host.time_ns = lambda: true_ns() + seconds_ahead * 10**9


class Trader:
    """A client that notes how far each TransactTime(60) is from the true time."""

    def __init__(self, exchange: EmbeddedExchange) -> None:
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
            self.errors_s.append((at - system.now(UTC)).total_seconds())

    def enter_until(self, cl_ord_id: str, expires: timedelta) -> None:
        """An order that is good till a time."""
        expires_ns = system.time_ns() + int(expires.total_seconds()) * 10**9
        fields = new_order_single(cl_ord_id, "AAPL", "1", 10, "90.00", time_in_force="6")
        self.client.send("D", [*fields, (126, format_utc_timestamp(expires_ns))])

    async def trade(self, seconds: float, name: str) -> None:
        for number in range(round(seconds / 0.02)):
            self.ledger.enter(f"{name} {number}", "MSFT", "1", 1, "90.00")
            await asyncio.sleep(0.02)
        await wait_for(lambda: not self.ledger.unanswered, "answers", 10.0)

    def reports(self, exec_type: str) -> list[str]:
        return [one.cl_ord_id for one in self.ledger.reports if one.exec_type == exec_type]


async def wrong_for_some_seconds(exchange: EmbeddedExchange, trader: Trader, ahead_s: int) -> None:
    """The leader's clock is wrong, and right again: another node leads, and all know why."""
    wrong = await exchange.leader()
    set_clock(exchange, wrong, ahead_s)
    await trader.trade(2.0, f"wrong by {ahead_s}")
    assert await exchange.leader() != wrong
    amount = "2.0 hours" if abs(ahead_s) == 2 * HOUR else "30.0 days"
    sentence = f"the clock of node {wrong} is {amount} {'ahead' if ahead_s > 0 else 'behind'}"
    assert f"WARNING: {sentence}" in await exchange.output("status")
    for node in exchange.node_http:
        log = exchange.config.data_dir / "log" / f"node-{node}.log"
        assert log.read_text().count(sentence) == 1, f"node {node}"
    metrics = await get_text(exchange.node_http[wrong], "/metrics")
    errors = [line for line in metrics.splitlines() if "clock_error_seconds " in line]
    assert float(errors[-1].split()[1]) == pytest.approx(ahead_s, abs=1)
    set_clock(exchange, wrong, 0)
    await trader.trade(1.0, f"right after {ahead_s}")
    await exchange.settle()
    assert "WARNING" not in await exchange.output("status")


@pytest.mark.embedded
async def test_no_order_expires_and_no_time_is_wrong_while_the_clock_of_the_leader_is(
    tmp_path: Path,
):
    async with embedded_exchange(tmp_path, {"trading_day.enabled": "true"}) as exchange:
        trader = Trader(exchange)
        await trader.client.start()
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
        assert len(set((await state_hash(node_addresses(exchange.config))).values())) == 1
        await trader.client.stop()


# --- the clock of the only machine ---

YEAR = 365 * DAY


def step(exchange: EmbeddedExchange, seconds: int) -> None:
    """Set the clock of all services. The test and its clients keep theirs."""
    exchange.loop.clock.step(seconds * 10**9)
    own = system.current().time_ns
    system.current().time_ns = lambda: own() - seconds * 10**9


async def seconds_ahead(exchange: EmbeddedExchange) -> set[int]:
    """How far the log and each service are ahead of the test's clock."""
    await exchange.leader()
    await exchange.verb("accounts", "deposit", "ACC1", "1", "--yes")
    state = exchange.service(f"node-{await exchange.leader()}").service.state
    times = [each.host.time_ns() for each in exchange.running.values() if each.runs]
    return {round((each - system.time_ns()) / 1e9) for each in (state.last_time_ns, *times)}


async def start_again(exchange: EmbeddedExchange, name: str) -> None:
    await exchange.restart(name)
    await exchange.until_ready(name)


@pytest.mark.embedded
@pytest.mark.parametrize("jump_s", [YEAR, -9 * HOUR])
async def test_a_jump_of_all_clocks_does_no_harm_although_processes_restart(tmp_path, jump_s):
    changes = {"trading_day.enabled": "true"}
    async with embedded_exchange(tmp_path, changes, with_pages=True) as exchange:
        trader = Trader(exchange)
        await trader.client.start()
        trader.enter_until("an hour", timedelta(hours=1))
        step(exchange, jump_s)
        await trader.trade(2.5, "during")
        assert "the machine's clock has jumped" in await exchange.output("status")
        metrics = await get_text(exchange.config.addresses.posttrade, "/metrics")
        assert f"exchange_clock_jump_seconds {jump_s}.000" in metrics
        await exchange.kill(leader := f"node-{await exchange.leader()}")
        await start_again(exchange, leader)
        await trader.trade(0.1, "with a new leader")
        assert await seconds_ahead(exchange) == {0}
        await exchange.stop()
        await exchange.start()
        assert await seconds_ahead(exchange) == {0}

        step(exchange, -jump_s)
        await asyncio.sleep(2.5)
        await trader.client.wait_logged_on()
        await trader.trade(0.1, "after")
        assert (trader.reports("C"), trader.reports("8")) == ([], [])
        assert await seconds_ahead(exchange) == {0}
        assert "clock" not in await exchange.output("status")
        await trader.client.stop()


@pytest.mark.embedded
async def test_a_night_in_a_paused_machine_and_a_stop_of_a_month_need_no_operator(
    tmp_path, monkeypatch
):
    monkeypatch.setattr("replicated_exchange.cluster.clocks.guarded_clock.WAIT_NS", 7 * 10**9)
    async with embedded_exchange(tmp_path) as exchange:
        step(exchange, 9 * HOUR)
        await asyncio.sleep(15)
        assert await seconds_ahead(exchange) == {9 * HOUR}
        await exchange.kill("node-2")
        await exchange.stop()
        step(exchange, 30 * DAY)
        await exchange.start()
        assert await seconds_ahead(exchange) == {9 * HOUR + 30 * DAY}

        for name in [*exchange.running]:
            await exchange.kill(name)
        (exchange.config.data_dir / "run" / "node-1.clock").write_bytes(b"")
        exchange.loop.clock.boot_id = "after a power failure"
        step(exchange, 30 * DAY)
        await exchange.start()
        assert await seconds_ahead(exchange) == {9 * HOUR + 60 * DAY}


@pytest.mark.embedded
async def test_a_start_reports_a_long_stop_and_asks_only_a_person(tmp_path, monkeypatch):
    def up(*options, is_terminal=True, answer=False):
        """Return whether it has warned, asked and started."""
        ask, start = Mock(return_value=answer), Mock(side_effect=run.Failed("started"))
        stream = Mock(isatty=lambda: is_terminal)
        with monkeypatch.context() as patch:
            patch.setattr(run, "sys", Mock(stdin=stream, platform="linux"))
            patch.setattr(run, "_check_ports", Mock())
            patch.setattr(run, "_start_detached", start)
            patch.setattr(system.current(), "time_ns", exchange.loop.clock.time_ns)
            patch.setattr("click.confirm", ask)
            done = CliRunner().invoke(cli, ["up", "--detach", str(tmp_path), *options])
        return "days have passed" in done.stderr, ask.called, start.called

    async with embedded_exchange(tmp_path) as exchange:
        await exchange.verb("cluster", "snapshot")
        await exchange.stop()
        step(exchange, 3 * DAY)
        assert up() == (False, False, True)
        step(exchange, 27 * DAY)
        assert up() == (True, False, True)
        step(exchange, YEAR - 30 * DAY)
        assert up() == (True, True, False)
        assert up(answer=True) == (True, True, True)
        assert up(is_terminal=False) == up("--json") == (True, False, True)
        await exchange.start()
        assert await seconds_ahead(exchange) == {YEAR}
        await exchange.stop()
        assert up() == (False, False, True)
        logs = "".join(each.read_text() for each in exchange.config.data_dir.glob("log/node-?.log"))
        assert re.findall(r"[\d.]+ days have passed", logs) == ["365.0 days have passed"]


@pytest.mark.embedded
async def test_gateways_and_commands_keep_the_time_until_an_operator_accepts_the_clock(tmp_path):
    async with embedded_exchange(tmp_path, tls=True) as exchange:
        assert "nothing to do" in await exchange.refusal("cluster", "accept-clock", "--yes")
        await exchange.kill("gateway-fix")
        step(exchange, 30 * DAY)
        await asyncio.sleep(2)
        command = exchange.loop.new_host("command")
        command.context().run(guard_command, exchange.config)
        assert command.time_ns() == system.time_ns()
        for note in exchange.config.data_dir.glob("run/*.clock"):
            note.unlink()  # as in a container, which has a folder of its own
        await start_again(exchange, "gateway-fix")
        assert await seconds_ahead(exchange) == {0}

        assert "`exchange cluster accept-clock`" in await exchange.output("status")
        accepted = await exchange.verb("cluster", "accept-clock", "--yes")
        assert accepted["jumps_ns"] == {f"node-{n}": 30 * DAY * 10**9 for n in (1, 2, 3)}
        await asyncio.sleep(7)
        assert await seconds_ahead(exchange) == {30 * DAY}


@pytest.mark.embedded
async def test_a_node_follows_the_correction_of_its_own_machine(tmp_path):
    async with embedded_exchange(tmp_path, tls=True) as exchange:
        await exchange.kill("node-2")
        host, true_ns = exchange.spawn("node-2").host, exchange.loop.clock.time_ns
        host.machine_time_ns, host.boot_id = lambda: true_ns() - YEAR * 10**9, lambda: "another"
        await exchange.until_ready("node-2")
        assert await seconds_ahead(exchange) == {0, -YEAR}
        host.machine_time_ns = true_ns
        await asyncio.sleep(2)
        assert await seconds_ahead(exchange) == {0}


@pytest.mark.embedded
async def test_the_runbook_undoes_a_wrong_clock_that_was_accepted(tmp_path):
    changes = WITH_POST_TRADE | {"archive.folder": '"archive"'}
    async with embedded_exchange(tmp_path, changes) as exchange:
        await exchange.verb("backup", tmp_path / "backup")
        await exchange.verb("accounts", "deposit", "ACC2", "4321")
        before = system.now(UTC) + timedelta(seconds=1)
        for jump_s in (YEAR, -YEAR):
            step(exchange, jump_s)
            await asyncio.sleep(2)
            await exchange.verb("cluster", "accept-clock", "--yes")
            await asyncio.sleep(6)
        status = await exchange.output("status")
        assert re.search('365.0 days ahead of the clocks.* see "A clock is wrong"', status)
        await exchange.verb("records", "archive", "flush")
        await exchange.stop()
        await exchange.verb("reset", "--for-restore", "--yes")
        moment = "--archive", tmp_path / "archive", "--time", before.isoformat(timespec="seconds")
        await exchange.verb("restore", tmp_path / "backup", *moment, "--yes")
        await exchange.start_only("node-1", "node-2", "node-3")
        await exchange.restart("posttrade")
        await asyncio.sleep(2)
        await exchange.verb("recovery", "confirm-restore", "--yes")
        await exchange.until_ready("posttrade")
        assert await seconds_ahead(exchange) == {0}
        assert "4,321" in await exchange.output("accounts", "show", "ACC2")
        await exchange.verb("records", "archive", "flush")


@pytest.mark.embedded
@pytest.mark.parametrize(("days", "is_kept"), [(10, False), (3_650, True)])
async def test_a_start_far_in_the_future_deletes_no_history(tmp_path, days, is_kept):
    changes = WITH_POST_TRADE | {"store.kept_days": "5"}
    async with embedded_exchange(tmp_path, changes) as exchange:
        await exchange.verb("accounts", "deposit", "ACC1", "1")
        await exchange.settle()
        (first,) = (await exchange.verb("store", "status"))["days"]
        await exchange.stop()
        step(exchange, days * DAY)
        for _ in ("the first start", "a restart"):
            await exchange.start()
            await exchange.verb("accounts", "deposit", "ACC1", "1", "--yes")
            await asyncio.sleep(45)
            assert (first in (await exchange.verb("store", "status"))["days"]) == is_kept
            await exchange.stop()
