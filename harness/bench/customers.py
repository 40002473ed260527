"""`exchange dev bench customers`: an exchange with many customers, beside one with a thousand.

The first part uses one state machine, and the second all processes of `exchange init`.
"""

from __future__ import annotations

import asyncio
import gc
import os
import re
import time
from collections.abc import Awaitable, Iterator
from contextlib import AsyncExitStack, suppress
from itertools import count
from pathlib import Path
from statistics import median
from typing import Any, Final

from replicated_exchange.cluster.codec import pack_commands
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.snapshots.store import SnapshotStore
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.tools.admin import take_snapshot
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.config.settings import has_https
from replicated_exchange.exchange.connections.http_client import get_json, is_ready
from replicated_exchange.exchange.machine.processes import cpu_seconds, has_started, resident_bytes
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.child import in_new_process
from replicated_exchange.harness.bench.figures import Facts, host_facts
from replicated_exchange.harness.bench.many_customers import account_of, sign_up, write_customers
from replicated_exchange.harness.bench.rig import per_process, temporary_folder
from replicated_exchange.harness.bench.stalls.market import (
    BUY,
    IOC,
    MIDDLE,
    PROBED,
    SELL,
    TICK,
    Market,
    check,
)
from replicated_exchange.harness.bench.stalls.probes import Probes
from replicated_exchange.harness.bench.usage import children_of, cpu_of_children
from replicated_exchange.harness.local import LocalExchange, new_local_exchange, wait_for
from replicated_exchange.matching.types import OrderType, TimeInForce
from replicated_exchange.native.events import PackedEvents
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.state import big_dict
from replicated_exchange.oms.state.users import web_session

FEW: Final = 1_000
NODE_BYTES_MAX: Final = 3 * 10**9
COST_RATIO_MAX: Final = 1.5
_ACTIVE: Final = 100
"""The customers that trade. They are spread over all."""
_ORDERS: Final = 2_000
_TURNS: Final = 50
_TIMEOUT_S: Final = 600.0
_MIB: Final = 1 << 20
_CHANGES: Final = {"cluster.suspect_after_ms": "10000", "risk.enabled": "true"}
"""A stall must show as a wait at this leader, and not end in an election."""


async def run_customers(users: int, limit_ms: float) -> Facts:
    """Raises LocalExchangeError."""
    begun_s, snapshots = time.monotonic(), {}
    async with AsyncExitStack() as stack:
        for size in (FEW, users):
            say(f"{size:,} customers: writing the snapshot")
            exchange = new_local_exchange(
                stack.enter_context(temporary_folder()), _CHANGES, with_pages=True
            )
            config = exchange.config
            await asyncio.to_thread(in_new_process, write_customers, config.source, size)
            snapshots[size] = config.data_dir / "node-1" / "snapshots"
        alone = await asyncio.to_thread(in_new_process, measure_alone, snapshots)
        for size, facts in alone.items():
            say(f"{size:,} in one process: {', '.join(f'{k} {v}' for k, v in facts.items())}")
        stack.push_async_callback(exchange.stop)
        running = await _measure_running(exchange, users, stack)
    ratio = round(alone[users]["order_us"] / alone[FEW]["order_us"], 2)
    waits = {name: each["wait_cpu_ms"] for name, each in running["work"].items()}
    waits["sign-up"] = alone[users]["longest_sign_up_ms"]
    node_mib = max(mib for name, mib in running["memory_mib"].items() if name.startswith("node"))
    problems = [f"{name}: an order waited {ms} ms" for name, ms in waits.items() if ms > limit_ms]
    if ratio > COST_RATIO_MAX:
        problems.append(f"an order costs {ratio} times what it costs with {FEW:,} customers")
    if node_mib * _MIB > NODE_BYTES_MAX:
        problems.append(f"a node takes {node_mib:,} MiB")
    return {
        "users": users,
        "one_process": {f"{size} users": facts for size, facts in alone.items()},
        "order_cost_ratio": ratio,
        **running,
        "seconds": round(time.monotonic() - begun_s, 1),
        "problems": problems,
        "host": host_facts(),
    }


def _orders(users: int, names: Iterator[int]) -> Iterator[Command]:
    """Each active customer in turn places a bid, and cancels it."""
    for number in count():
        session = web_session(account_of(number % _ACTIVE * (users // _ACTIVE)))
        name, terms = f"N{next(names)}", (int(OrderType.LIMIT), int(TimeInForce.DAY), 1)
        yield CommandKind.ENTER_ORDER, session, 0, "", name, PROBED, BUY, *terms, MIDDLE - TICK
        yield CommandKind.CANCEL_ORDER, session, 0, f"N{next(names)}", name, PROBED, BUY


# --- one process ----------------------------------------------------------------------------------


class _Machine:
    """A state machine that is loaded from its snapshot, as a node does it."""

    def __init__(self, snapshots: Path, users: int) -> None:
        before_bytes, begun_s = resident_bytes(os.getpid()), time.process_time()
        snapshot = SnapshotStore(RealDisk(), snapshots).newest()
        assert snapshot is not None, f"no snapshot in {snapshots}"
        service, size = Replica.restore(ExchangeService, snapshot.parts).service, snapshot.size
        assert isinstance(service, ExchangeService)
        del snapshot
        self.facts: Facts = {
            "snapshot_mib": round(size / _MIB, 1),
            "load_cpu_s": round(time.process_time() - begun_s, 2),
            "state_mib": round((resident_bytes(os.getpid()) - before_bytes) / _MIB),
        }
        self._service, self._users, self._flow = service, users, _orders(users, count())
        self._times = count(service.state.last_time_ns + 1, 1_000_000)
        self._cpu_us((CommandKind.SET_TRADING_STATE, "", int(TradingState.TRADING), ""))
        while (more := service.continuation()) is not None:
            self._cpu_us(more)
        self.facts["first_order_us"] = round(2 * self.order_us(2 * _ACTIVE), 1)

    def _cpu_us(self, *commands: Command) -> float:
        service, packed = self._service, pack_commands([*commands])
        begun_ns = time.thread_time_ns()
        if service.apply_packed is None:
            service.apply(commands, next(self._times), 1)
        else:
            service.apply_packed(packed, next(self._times), 1, PackedEvents())
        return (time.thread_time_ns() - begun_ns) / 1e3

    def order_us(self, orders: int) -> float:
        entries = ([next(self._flow) for _ in range(20)] for _ in range(orders // 20))
        return sum(self._cpu_us(*entry) for entry in entries) / orders

    def finish(self, order_us: float) -> Facts:
        """Measure sign-ups, and return all figures."""
        users, state = self._users, self._service.state
        accepted = _ACTIVE + _TURNS * _ORDERS // 2
        check("accepted orders", state.last_order_reference_number, accepted)
        # A table's largest growth comes when its last dict is half full.
        half = big_dict.KEYS_PER_DICT // 2
        further = max((half - users) % big_dict.KEYS_PER_DICT + FEW, FEW) if users > half else FEW
        signed_up = [self._cpu_us(sign_up(users + number, "hash")) for number in range(further)]
        check("customers", len(state.customers.accounts), users + further)
        return self.facts | {
            "order_us": round(order_us, 2),
            "sign_up_us": round(sum(signed_up) / further, 1),
            "longest_sign_up_ms": round(max(signed_up) / 1e3, 1),
        }


def measure_alone(snapshots: dict[int, Path]) -> dict[int, Facts]:
    """By the number of users. The machines take short turns, so a change in the speed of the host
    affects all alike."""
    gc.disable()
    machines = {users: _Machine(folder, users) for users, folder in snapshots.items()}
    turns = [{n: each.order_us(_ORDERS) for n, each in machines.items()} for _ in range(_TURNS)]
    return {n: each.finish(median(turn[n] for turn in turns)) for n, each in machines.items()}


# --- the running exchange -------------------------------------------------------------------------


async def _measure_running(exchange: LocalExchange, users: int, stack: AsyncExitStack) -> Facts:
    say("starting all processes; the post-trade process reads the opening balances")
    processes = {each.name: each for each in exchange.config.processes()}
    await asyncio.gather(*(_start(exchange, each) for each in processes.values()))
    market = Market(exchange, await exchange.leader(_TIMEOUT_S))
    probes, work = Probes(market), dict[str, Facts]()
    await market.start()
    stack.push_async_callback(market.stop)
    await wait_for(lambda: _has_all(market, users), "the ledger has all customers", _TIMEOUT_S, 1)
    opening_cpu_s = per_process(exchange, cpu_seconds)
    await market.set_state([""], TradingState.TRADING)
    await probes.start()
    stack.push_async_callback(probes.stop)

    async def measure(name: str, task: Awaitable[object], *, is_closed: bool = False) -> None:
        say(name)
        before, begun_s = (await market.ask("status"))["event_seq"], time.monotonic()
        waits = await probes.during(task, is_closed=is_closed)
        work[name] = {"seconds": round(time.monotonic() - begun_s, 2), "wait_cpu_ms": waits.cpu_ms}
        if is_closed:
            work[name]["events"] = (await market.ask("status"))["event_seq"] - before

    child_bytes: list[int] = [0]
    await measure("orders", _trade(market, users))
    await measure("queries", _ask(market, users))
    await measure("halt of everybody", _halt(market), is_closed=True)
    await measure("change of day", _change_day(market), is_closed=True)
    child_s = cpu_of_children([market.leader_pid or 0])
    await measure("snapshot", _snapshot(market, child_bytes))
    child_s = cpu_of_children([market.leader_pid or 0]) - child_s
    await wait_for(lambda: _has_all(market, users), "the ledger has the close", _TIMEOUT_S, 0.2)
    memory_mib = per_process(exchange, lambda pid: round(resident_bytes(pid) / _MIB))
    follower = next(each for each in exchange.config.node_ids if each != market.leader_id)
    restarts = {}
    for name in (f"node-{follower}", "posttrade"):
        say(f"restarting {name}")
        await exchange.terminate(name)
        pid = await _start(exchange, processes[name])
        # The post-trade process is ready before it has loaded its ledger.
        await wait_for(lambda: _has_all(market, users), "the ledger is loaded", _TIMEOUT_S, 0.2)
        used = {
            "cpu_s": round(cpu_seconds(pid), 1),
            "memory_mib": round(resident_bytes(pid) / _MIB),
        }
        restarts[name.rstrip("-0123456789")] = used
    return {
        "first_start_cpu_s": {name: round(used, 1) for name, used in opening_cpu_s.items()},
        "memory_mib": memory_mib,
        "snapshot_child": {
            "cpu_s": round(child_s, 1),
            "memory_mib": round(max(child_bytes) / _MIB),
        },
        "work": work,
        "restart": restarts,
    }


async def _start(exchange: LocalExchange, process: Process) -> int:
    """Return its pid once it is ready."""
    config, child = exchange.config, await exchange.spawn(process.name)
    pid = child.pid

    async def is_up() -> bool:
        check(f"the exit code of {process.name}", child.returncode, None)
        is_started = has_started(config, process.name, pid)
        return is_started and await is_ready(process.http, has_https=has_https(config, process))

    await wait_for(is_up, f"{process.name} is ready", _TIMEOUT_S, poll_s=0.2)
    return pid


async def _has_all(market: Market, users: int) -> bool:
    """Whether the opening is stated, and each part of the post-trade process has read it."""
    status = await market.ask("status")
    is_busy = any(row[-1] for row in status["service_metrics"] if row[0].startswith("waiting_"))
    address = market.config.addresses.posttrade
    assert address is not None, "`exchange init` has a post-trade process"
    parts = (await get_json(address, "/status", _TIMEOUT_S))["parts"]
    readers = (parts[name] for name in ("store", "clearing", "surveillance") if name in parts)
    has_read = all(each["event_seq"] >= status["event_seq"] for each in readers)
    return status["event_seq"] > users and not is_busy and has_read


async def _trade(market: Market, users: int) -> None:
    """Each active customer buys a share from the account of the probes."""
    for number in range(0, users, users // _ACTIVE):
        session = web_session(account_of(number))
        sale = market.order("PROBE", PROBED, SELL, 1, MIDDLE)
        await market.send([sale, market.order(session, PROBED, BUY, 1, MIDDLE, tif=IOC)])
    check("the first customer's shares", await market.shares(account_of(0)), 1)


async def _ask(market: Market, users: int) -> None:
    """The reads that visit many accounts."""
    last = account_of(users - 1)
    check("found", (await market.ask("found_accounts", last, 0))["found"], 1)
    for question in (("accounts", users - 500), ("fee_accounts", users - 500), ("near_limits", 0)):
        await market.ask(*question)
    await market.ask("kyc", "SUBMITTED", 0)


async def _halt(market: Market) -> None:
    everybody = int(CommandKind.SET_STATUS), int(Scope.EVERYBODY), "", ""
    await market.operate((*everybody, int(Status.HALTED)), (*everybody, int(Status.ACTIVE)))
    await market.rest()


async def _change_day(market: Market) -> None:
    day, _ = await market.ask("trading_day")
    await market.operate((int(CommandKind.END_DAY),))
    await market.rest()
    await market.operate((int(CommandKind.SETTLE), 0))
    await market.set_state([""], TradingState.TRADING)
    check("the day", (await market.ask("trading_day"))[0], day + 1)


async def _snapshot(market: Market, child_bytes: list[int]) -> Any:
    """Note the memory that the leader's children do not share with it."""
    address, leader = market.addresses[market.leader_id], market.leader_pid or 0
    taking = asyncio.ensure_future(take_snapshot(address, market.leader_id))
    while not (await asyncio.wait([taking], timeout=0.5))[0]:
        child_bytes += await asyncio.to_thread(lambda: [*map(_own_bytes, children_of([leader]))])
    return taking.result()


def _own_bytes(pid: int) -> int:
    with suppress(OSError):  # the process has ended
        text = Path(f"/proc/{pid}/smaps_rollup").read_text()
        return sum(int(kib) << 10 for kib in re.findall(r"Private_Dirty:\s*(\d+)", text))
    return 0
