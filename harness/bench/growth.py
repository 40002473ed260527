"""`exchange dev bench growth`: memory, disk and start time of each process at one size and at ten
times that size.

Everything grows together: instruments, accounts, sessions, closed days and open orders. Each order
of a closed day trades, one side over OUCH and the other over FIX. A drop copy and a web gateway
follow both accounts.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections import Counter
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.process_table import NODE, Process
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.connections.http_client import get_json, get_text, is_ready
from replicated_exchange.exchange.machine.processes import cpu_seconds, has_started, resident_bytes
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.figures import Facts, host_facts
from replicated_exchange.harness.bench.rig import feed_facts, hashes_equal, temporary_exchange
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import WITH_WEB, LocalExchange, wait_for
from replicated_exchange.harness.users import add_user
from replicated_exchange.oms.commands import CommandKind, EndDay, SetTradingState
from replicated_exchange.oms.events import TradingState
from replicated_exchange.protocols.fix import FixMessage, format_utc_timestamp
from replicated_exchange.protocols.ouch50_messages import EnterOrder

_FACTORS: Final = (1, 10)
_CHANGES: Final = WITH_WEB | {"addresses.operations": '["127.0.0.1:8090"]'}
_BUYER, _SELLER = "F0", "O1"
_TOGETHER: Final = 2_000
"""Orders that are sent before their answers are awaited."""
_TIMEOUT_S: Final = 120.0
_MIB: Final = 1 << 20


@dataclass(frozen=True)
class Size:
    """What an exchange holds. Half of the sessions are FIX sessions, the others OUCH users."""

    instruments: int
    accounts: int
    sessions: int
    closed_days: int
    orders_per_day: int
    open_orders: int

    @classmethod
    def of(cls, orders: int, factor: int) -> Size:
        """The size with `factor` days of `orders` each, and as many open orders."""
        unit = max(1, orders // 1_000) * factor
        return cls(10 * unit, 20 * unit, 4 * unit, factor, orders, orders * factor)

    def members(self) -> str:
        """The same as TOML."""
        tables = [f'[[instruments]]\nsymbol = "S{n}"' for n in range(self.instruments)]
        tables += [f'[[accounts]]\naccount = "A{n}"\nfirm = "G{n}"' for n in range(self.accounts)]
        for n in range(self.sessions):
            table = (
                f'[[ouch_users]]\nusername = "O{n}"'
                if n % 2
                else f'[[fix_sessions]]\ncomp_id = "F{n}"'
            )
            tables.append(f'{table}\naccount = "A{n}"')
        copied = f'sessions = ["{_BUYER}", "{_SELLER}"]'
        return "\n".join([*tables, '[[drop_copy_sessions]]\ncomp_id = "COPIES"', copied, ""])


async def run_growth(orders: int) -> Facts:
    """Build an exchange of each size, and restart its processes. Raises LocalExchangeError."""
    facts: Facts = {}
    problems: list[str] = []
    for factor in _FACTORS:
        size = Size.of(orders, factor)
        async with temporary_exchange(_CHANGES, more=size.members()) as exchange:
            say(f"size {factor}: {size.closed_days} days, then {size.open_orders} open orders")
            problems += await _Members(exchange, size).fill()
            facts[f"size x{factor}"] = asdict(size)
            for process in await _one_of_each_kind(exchange):
                say(f"restarting {process.name}")
                facts[f"{process.kind.name} x{factor}"] = await _measure(exchange, process)
            if not await hashes_equal(exchange, _TIMEOUT_S):
                problems.append(f"size {factor}: the restarted node has another state")
    return {**facts, "problems": problems, "host": host_facts()}


class _Members:
    """One FIX session that buys and one OUCH user that sells."""

    def __init__(self, exchange: LocalExchange, size: Size) -> None:
        self._exchange, self._size = exchange, size
        self._answers: Counter[str] = Counter()
        """By ExecType of FIX, and by "OUCH " and the type of a message."""
        self._last_event_seq = 0
        self._number = 0
        address = exchange.config.fix_address(_BUYER)
        self._buyer = FixClient(address, _BUYER, self._on_report, messages_kept=_TOGETHER)

    async def fill(self) -> list[str]:
        """Trade, and return when every process has all of it. The result lists what went wrong."""
        exchange, size = self._exchange, self._size
        for number in (0, 1):
            await add_user(exchange, f"user{number}", f"A{number}")
        await self._buyer.start(_TIMEOUT_S)
        try:
            for _ in range(size.closed_days):
                await self._trade_a_day()
            for first in range(0, size.open_orders, _TOGETHER):
                await self._buy(range(first, min(first + _TOGETHER, size.open_orders)), rests=True)
        finally:
            await self._buyer.stop()
        trades = size.closed_days * (size.orders_per_day // 2)
        expected = {"0": trades + size.open_orders, "F": trades, "OUCH A": trades}
        found = {kind: self._answers[kind] for kind in expected}
        if found != expected:
            return [f"the answers are {dict(self._answers)}, and should include {expected}"]
        await wait_for(self._gateways_have_all, "the gateways have all events", _TIMEOUT_S, 0.1)
        problems: list[str] = (await feed_facts(exchange))["problems"]
        return problems

    def _on_report(self, message: FixMessage, received_ns: int) -> None:
        self._answers[message.get(150) or message.msg_type] += 1
        if (exec_id := message.get(17) or "").isdecimal():
            self._last_event_seq = int(exec_id)

    def _on_ouch(self, number: int, message: bytes) -> None:
        self._answers[f"OUCH {message[:1].decode()}"] += 1

    async def _until_answered(self, count: int, before: int, *kinds: str) -> None:
        def are_answered() -> bool:
            return self._count(*kinds) >= before + count

        await wait_for(are_answered, f"{count} orders are answered", _TIMEOUT_S, poll_s=0.005)

    def _count(self, *kinds: str) -> int:
        return sum(self._answers[kind] for kind in kinds)

    async def _trade_a_day(self) -> None:
        config, trades = self._exchange.config, self._size.orders_per_day // 2
        seller = OuchClient(config.addresses.ouch, _SELLER, self._on_ouch)
        await seller.start(_TIMEOUT_S)
        try:
            for first in range(0, trades, _TOGETHER):
                numbers = range(first, min(first + _TOGETHER, trades))
                before = self._count("OUCH A", "OUCH J")
                for n in numbers:
                    terms = 100_0000, "0", "Y", "P", "N", "N", "s"
                    seller.send(EnterOrder(n + 1, "S", 10, self._symbol(n), *terms))
                await self._until_answered(len(numbers), before, "OUCH A", "OUCH J")
                await self._buy(numbers, rests=False)
        finally:
            await seller.stop()
        opening = SetTradingState(CommandKind.SET_TRADING_STATE, "", int(TradingState.TRADING), "")
        for command in (EndDay(CommandKind.END_DAY), opening):
            await admin.submit_operator_command(node_addresses(config), command, operator="bench")

    def _symbol(self, number: int) -> str:
        return f"S{number % self._size.instruments}"

    async def _buy(self, numbers: range, *, rests: bool) -> None:
        now, before = format_utc_timestamp(time.time_ns()), self._count("0", "8", "j", "3")
        orders = []
        for n in numbers:
            self._number += 1
            terms = f"44=95.{n % 97:02d}|59=1" if rests else "44=100.00|59=0"
            body = f"11=N{self._number}|55={self._symbol(n)}|54=1|60={now}|38=10|40=2|{terms}|"
            orders.append(("D", body.replace("|", "\x01")))
        self._buyer.send_all(orders, now)
        await self._until_answered(len(numbers), before, "0", "8", "j", "3")

    async def _gateways_have_all(self) -> bool:
        addresses = self._exchange.config.addresses
        (copies,) = await get_json(addresses.drop_copy_http, "/sessions", scaled(2))
        reports = self._count("0", "F") + 2 * self._answers["OUCH A"]
        if copies["next_out"] <= reports:
            return False
        metrics = await get_text(addresses.web_http[0], "/metrics", scaled(2))
        (event_seq,) = re.findall(r"^exchange_web_event_seq (\S+)", metrics, re.MULTILINE)
        return float(event_seq) >= self._last_event_seq


async def _one_of_each_kind(exchange: LocalExchange) -> list[Process]:
    """Of the nodes a follower, with a new snapshot. It comes last, so the others have all nodes."""
    leader = await exchange.leader()
    processes = exchange.config.processes()
    node = next(each for each in processes if each.kind is NODE and each.number != leader)
    await admin.take_snapshot(node_addresses(exchange.config)[node.number], node.number)
    return [*(each for each in processes if each.kind is not NODE), node]


async def _measure(exchange: LocalExchange, process: Process) -> Facts:
    """The memory of a process that has run all along, its files, and its CPU time from a new start
    until it is ready."""
    config, name = exchange.config, process.name
    memory_bytes = resident_bytes(exchange.pid(name) or 0)
    await exchange.terminate(name)
    disk_bytes = await asyncio.to_thread(_allocated_bytes, config.data_dir / name)
    pid = (await exchange.spawn(name)).pid

    async def is_back() -> bool:
        return has_started(config, name, pid) and await is_ready(process.http)

    await wait_for(is_back, f"{name} is ready again", _TIMEOUT_S, poll_s=0.02)
    return {
        "start_cpu_s": round(cpu_seconds(pid), 2),
        "memory_mib": round(memory_bytes / _MIB),
        "memory_after_start_mib": round(resident_bytes(pid) / _MIB),
        "disk_mib": round(disk_bytes / _MIB, 1),
    }


def _allocated_bytes(folder: Path) -> int:
    return sum(path.stat().st_blocks * 512 for path in folder.rglob("*"))
