"""An exchange in containers gets its spares, and then loses each of its three machines in turn.

A machine is the group of containers with one value of the label exchange.machine. All clients run
on the host, and have the two published ports of their kind. `make docker-drill` runs this.
"""

from __future__ import annotations

import asyncio
import os
import re
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, aclosing
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from containers import ROOT, Containers, engine_is_there, run

from deploy.configuration import WITH_SPARES, service_of
from replicated_exchange import AsyncTrader, Rejected
from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.settings import Address
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.process_table import (
    OPERATIONS,
    POST_TRADE,
    Process,
    ProcessKind,
)
from replicated_exchange.exchange.connections.http_client import is_ready, one_ready
from replicated_exchange.exchange.connections.pairs import not_ready, reasons_of
from replicated_exchange.harness.fix_subscriber import FixSubscriber, subscription
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.ledger import Ledger, Report, first_answer_after
from replicated_exchange.harness.trading.ouch_ledger import OuchLedger
from replicated_exchange.harness.trading.reconcile import (
    check_executions_on_feed,
    check_sessions,
    check_trades,
    fills,
)
from replicated_exchange.harness.trading.traders import OuchTrader, Trader
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.glimpse import snapshot_messages
from replicated_exchange.marketdata.glimpse_client import fetch_snapshot
from replicated_exchange.marketdata.stream_client import read_stream

pytestmark = [
    pytest.mark.docker,
    pytest.mark.drill,
    pytest.mark.skipif(not engine_is_there(), reason="no Docker engine answers"),
]

CONFIG = load(WITH_SPARES)
LOSSES = {"1": "pause", "2": "kill", "3": "pause"}
"""A paused machine is silent, as after a power failure. A killed one resets its connections."""
SYMBOL, PRICE, UNIT = "ZVZZT", 100_000, 10_000
ACCOUNTS = {"CLIENT1": "ACC1", "CLIENT2": "ACC2", "OUCH3": "ACC3", "OUCH4": "ACC4", "ann": "ACC7"}
SHARES, CASH = 500_000, 1_000_000 * UNIT
HEARTBEAT_S, PATIENCE_S = 3, 90.0
CALM = "heartbeat_ms = 100\nsuspect_after_ms = 1000\n"
"""Twenty containers share a few cores. With the defaults, their starts would depose leaders."""


@cache
def on_host(port: int) -> Address:
    """Where a port of the containers is published."""
    return Address("127.0.0.1", free_port())


def published(*keys: str) -> list[Address]:
    return [on_host(each.port) for key in keys for each in CONFIG.addresses_of(key)]


def fix_client(key: str, comp_id: str, ledger: Ledger) -> FixClient:
    first, spare = published(key, f"{key}_spare")
    client = FixClient(first, comp_id, ledger.receive, heartbeat_s=HEARTBEAT_S, spare=spare)
    ledger.attach(client)
    return client


class FixMember(Trader):
    def _connect(self, _: Address) -> tuple[Ledger, FixClient]:
        ledger = Ledger(self.comp_id, self._on_report)
        return ledger, fix_client("fix", self.comp_id, ledger)


class OuchMember(OuchTrader):
    def _connect(self, first: Address) -> tuple[OuchLedger, OuchClient]:
        ledger = OuchLedger(self.comp_id, self._on_report)
        addresses = sorted(published("ouch"), key=lambda each: each != first)
        client = OuchClient(addresses, self.comp_id, ledger.receive_ouch)
        ledger.use(client)
        return ledger, client


class Clients:
    """Every kind of client. Each connects once, and must find the other machine by itself."""

    def __init__(self, user: dict[str, str]) -> None:
        pace = {"rate_per_s": 4.0, "turn_s": 0.1, "middles": {SYMBOL: PRICE}}
        kinds = (FixMember, FixMember, OuchMember, OuchMember)
        self.members = [
            kind(name, address, 1, [SYMBOL], **pace)
            for kind, name, address in zip(kinds, ACCOUNTS, published("ouch") * 2, strict=False)
        ]
        self.ledgers = [each.ledger for each in self.members]
        self.copies = Ledger("RISK1")
        urls = [f"http://{each}" for each in published("web")]
        self.web = AsyncTrader(urls, user["key_id"], user["secret"], timeout=3 * PATIENCE_S)
        self.web_orders: list[Any] = []
        self.volumes: list[int] = []
        """Of each quote on the WebSocket."""
        self.depth = MarketDepth(trades_kept=1_000_000)
        self._is_trading = True
        self._tasks: list[asyncio.Task[None]] = []

    async def start(self, stack: AsyncExitStack) -> None:
        for client in (fix_client("drop_copy", "RISK1", self.copies), *self.members):
            stack.push_async_callback(client.stop)
            await client.start()
        await stack.enter_async_context(self.web)
        for work in (self._trade_on_the_web(), self._watch_quotes(), self._follow_feed()):
            self._tasks.append(task := asyncio.create_task(work))
            stack.callback(task.cancel)

    async def _trade_on_the_web(self) -> None:
        while self._is_trading:
            for enter, price in ((self.web.buy, "10.20"), (self.web.sell, "9.80")):
                try:
                    self.web_orders.append(await enter(SYMBOL, 10, price, time_in_force="ioc"))
                except Rejected as error:
                    if error.reason != "EXCHANGE_WAS_AWAY":  # a long election on a busy host
                        raise
                await asyncio.sleep(0.3)

    async def _watch_quotes(self) -> None:
        async for quote in self.web.watch_quotes(SYMBOL):
            self.volumes.append(quote.volume)

    async def _follow_feed(self) -> None:
        stream = read_stream(published("itch"), "GLIMPS", "password", start_at=1)
        async with aclosing(stream):
            async for number, message in stream:
                assert number == self.depth.next_sequence_number
                self.depth.apply([message])

    async def until(self, fact: Callable[[], object], what: str) -> None:
        def checked() -> object:
            for task in filter(asyncio.Task.done, self._tasks):
                task.result()
            return fact()

        await wait_for(checked, what, PATIENCE_S, poll_s=0.1)

    async def all_continue(self) -> dict[str, float]:
        """The seconds until each kind has got something new."""
        begun_ns, took_s = time.perf_counter_ns(), {}

        async def timed(name: str, work: Any) -> None:
            await work
            took_s[name] = round((time.perf_counter_ns() - begun_ns) / 1e9, 1)

        def answered(ledger: Ledger) -> Any:
            return self.until(lambda: first_answer_after([ledger], begun_ns), ledger.comp_id)

        async def grows(name: str, count: Callable[[], int]) -> None:
            await asyncio.sleep(0.5)  # for what was on its way
            before = count()
            await self.until(lambda: count() > before + 1, f"{name} continues")

        counts = {
            "drop copy": lambda: len(self.copies.reports),
            "web orders": lambda: len(self.web_orders),
            "web quotes": lambda: len(self.volumes),
            "ITCH": lambda: self.depth.next_sequence_number,
        }
        await asyncio.gather(
            *(timed(each.comp_id, answered(each)) for each in self.ledgers),
            *(timed(name, grows(name, count)) for name, count in counts.items()),
            timed("FIX market data", subscribe_over_fix()),
            timed("GLIMPSE", fetch_snapshot(published("glimpse"), "GLIMPS", "password", "", 10)),
            timed("post-trade", serving(POST_TRADE)),
            timed("operations page", serving(OPERATIONS)),
        )
        await self.web.book(SYMBOL)
        return took_s

    async def stop_trading(self) -> None:
        self._is_trading = False
        await self._tasks[0]
        for member in self.members:
            await member.stop_trading()
        await settle(self.ledgers, PATIENCE_S)


async def subscribe_over_fix() -> None:
    pages = published("fix_market_data_http")
    await wait_for(lambda: _any_is_ready(pages), "a FIX market-data gateway is ready", PATIENCE_S)
    client = FixSubscriber("MD1")
    await client.log_on(published("fix_market_data")[pages.index(await one_ready(pages, 5))])
    client.send(subscription("a", [SYMBOL]))
    await client.hears("35=X")
    client.close()
    assert client.problems == []


async def _any_is_ready(addresses: list[Address]) -> bool:
    return await is_ready(await one_ready(addresses))


def from_the_host(process: Process) -> Process:
    ports = {key: on_host(each.port) for key, each in process.addresses.items()}
    return process._replace(addresses=ports)


async def serving(kind: ProcessKind) -> None:
    addresses = [from_the_host(each).http for each in CONFIG.processes(kind)]
    await wait_for(lambda: _any_is_ready(addresses), f"{kind.name} serves", PATIENCE_S, poll_s=0.2)


async def until_whole(services: list[str] | None = None) -> None:
    """Each process serves, or is ready to take over."""
    wanted = [one for one in CONFIG.processes() if not services or service_of(one) in services]
    problems: dict[str, str] = {}

    async def is_whole() -> bool:
        nonlocal problems
        problems = not_ready(await reasons_of(CONFIG, map(from_the_host, wanted)))
        return not problems

    try:
        await wait_for(is_whole, "all processes are ready", 2 * PATIENCE_S, poll_s=1.0)
    finally:
        assert problems == {}


def with_free_ports(source: Path, target: Path) -> Path:
    text = re.sub(
        r'"127\.0\.0\.1:(\d+):', lambda at: f'"{on_host(int(at[1]))}:', source.read_text()
    )
    if (configuration := source.with_name("exchange.toml")) == WITH_SPARES:
        calm = target.with_name("exchange.toml")
        calm.write_text(configuration.read_text().replace("[cluster]\n", f"[cluster]\n{CALM}"))
        calm.chmod(0o644)
        text = text.replace("./deploy/spares/exchange.toml", str(calm))
    text = text.replace(" ./", f" {ROOT}/").replace('"./', f'"{ROOT}/')
    target.write_text(text.replace("context: .", f"context: {ROOT}"))
    return target


@pytest.fixture
def containers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Containers]:
    """Without the spares."""
    usual = with_free_ports(ROOT / "docker-compose.yml", tmp_path / "usual.yml")
    monkeypatch.setenv("COMPOSE_FILE", str(usual))
    running = Containers(f"exchange-drill-{os.getpid()}")
    try:
        running.up()
        yield running
    finally:
        print(running.logs())
        running.down()


async def test_every_client_survives_each_machine_and_the_day_settles(
    containers: Containers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def exchange(*words: str) -> Any:
        return await asyncio.to_thread(containers.exchange, "cli", *words)

    async def docker(*words: str) -> str:
        return await asyncio.to_thread(run, "docker", *words)

    await until_whole(run(*containers.compose, "config", "--services").split())
    user = await exchange("users", "add", "ann", "--account", ACCOUNTS["ann"])
    rows = "".join(f"{account},{SYMBOL},{SHARES},10.00\n" for account in ACCOUNTS.values())
    write = 'printf "account,symbol,quantity,price\\n$0" >/tmp/shares.csv'
    await docker("exec", containers.container("cli"), "sh", "-c", write, rows)
    await exchange("accounts", "import-positions", "/tmp/shares.csv")

    clients = Clients(user)
    async with AsyncExitStack() as stack:
        early = clients.members[0]  # its session has numbers and orders from before the spares
        await early.start()
        await clients.until(lambda: len(early.ledger.reports) > 5, "the first member trades")
        await early.stop_trading()
        await settle([early.ledger], PATIENCE_S)
        await early.stop()
        added = with_free_ports(WITH_SPARES.with_name("docker-compose.yml"), tmp_path / "added.yml")
        monkeypatch.setenv("COMPOSE_FILE", f"{os.environ['COMPOSE_FILE']}:{added}")
        await asyncio.to_thread(run, *containers.compose, "up", "-d", timeout_s=300.0)
        await until_whole()
        before_copies = len(early.ledger.reports)

        await clients.start(stack)
        await clients.all_continue()
        for machine, loss in LOSSES.items():
            ids = containers.of_machine(machine)
            await docker(loss, *ids)
            print(f"machine {machine}, {loss}: {await clients.all_continue()}")
            if loss == "pause":
                await docker("kill", *ids)
            if machine != "3":
                await docker("start", *ids)
                await until_whole()
        # The day ends and settles without the machine on which its ledger was started.
        await clients.stop_trading()
        await check_reports(clients, before_copies)
        await exchange("market", "end-day")
        await settle_the_day(containers, clients)
        await docker("start", *ids)
        await until_whole()
        assert (await exchange("cluster", "hash"))["equal"]
        await exchange("backup", "/backups/after")


async def with_the_web(clients: Clients) -> list[Ledger]:
    """The ledgers of all who have traded."""
    web = Ledger("ann")
    for fill in await clients.web.fills():
        side, price = "1" if fill.side == "buy" else "2", int(fill.price * UNIT)
        trade = {"last_qty": fill.quantity, "last_price": price, "match_number": int(fill.trade_id)}
        web.record(Report("8", exec_type="F", symbol=fill.symbol, side=side, **trade))
    return [*clients.ledgers, web]


async def check_reports(clients: Clients, before_copies: int) -> None:
    """Each request has one answer, and each trade has reached each client once."""

    def sides(ledgers: list[Ledger]) -> Counter[tuple[int, str, int]]:
        found = (report for each in fills(ledgers).values() for report in each)
        return Counter((each.match_number, each.side, each.last_qty) for each in found)

    snapshot = await fetch_snapshot(published("glimpse"), "GLIMPS", "password", "", 10)
    depth = clients.depth
    await clients.until(lambda: depth.next_sequence_number >= snapshot.next_sequence_number, "ITCH")
    assert [each[11:] for each in snapshot_messages(depth) if each[:1] == b"A"] == [
        each[11:] for each in snapshot.messages if each[:1] == b"A"
    ]
    book = depth.book(SYMBOL)
    await clients.until(lambda: clients.volumes[-1] == book.volume, "the last quote")
    assert clients.volumes == sorted(clients.volumes)

    everybody = await with_the_web(clients)
    assert check_sessions(clients.ledgers) == check_trades(everybody) == []
    trades = book.trades()
    on_feed = [(each.match_number, each.shares, each.price, SYMBOL) for each in trades]
    assert check_executions_on_feed(everybody, on_feed) == []
    ids = [order.id for order in await clients.web.orders() if order.status != "rejected"]
    assert ids == [order.id for order in clients.web_orders]

    early = Ledger("CLIENT1")
    early.reports = clients.ledgers[0].reports[:before_copies]
    copied = sides(clients.ledgers) - sides([early])
    await clients.until(lambda: sides([clients.copies]) - sides([early]) == copied, "the drop copy")
    exec_ids = [each.exec_id for each in clients.copies.reports if each.msg_type == "8"]
    assert len(exec_ids) == len(set(exec_ids))
    print(f"{len(on_feed)} trades, {sum(len(each.requests) for each in clients.ledgers)} requests")


async def settle_the_day(containers: Containers, clients: Clients) -> None:
    """The ledger of the spare has the balances that follow from the clients' own fills."""

    async def clearing(*words: str) -> Any:
        return await asyncio.to_thread(containers.exchange, "cli", "clearing", *words)

    settled = (await clearing("settle", "--force"))["run"]
    assert (settled["stage"], settled["fails"]) == ("done", 0)
    for ledger in await with_the_web(clients):
        own = [report for each in fills([ledger]).values() for report in each]
        bought = [each.last_qty * (1 if each.side == "1" else -1) for each in own]
        paid = sum(shares * each.last_price for shares, each in zip(bought, own, strict=True))
        rows = (await clearing("balances", ACCOUNTS[ledger.comp_id]))["balances"]
        assert own
        assert {(row["kind"], row["asset"]): row["amount"] for row in rows} == {
            ("held", ""): CASH - paid,
            ("held", SYMBOL): SHARES + sum(bought),
        }
    assert (await clearing("check"))["is_ok"]
