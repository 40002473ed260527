"""The bad cases of `exchange dev bench partitions`, over FIX sessions that are common to two."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Coroutine, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from functools import partial
from itertools import count
from typing import Any, Final

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.figures import NS_PER_US, Facts, percentiles
from replicated_exchange.harness.bench.flow import BUY, SELL
from replicated_exchange.harness.bench.load import toml_table
from replicated_exchange.harness.bench.partition_rig import (
    UNIT,
    ask,
    divided_exchange,
    keep_cash,
    prefix_of,
)
from replicated_exchange.harness.local import LocalExchange, LocalExchangeError, wait_for
from replicated_exchange.harness.trading.ledger import Ledger, Report, answered_request
from replicated_exchange.harness.trading.reconcile import check_sessions, check_trades, shortened

SYMBOLS: Final = [f"{prefix_of(number)}S" for number in (0, 1)]
POOR: Final = [f"POOR{number}" for number in range(1, 9)]
"""Each order of theirs needs 8,075 of their 10,000."""
RICH: Final = ["RICH1", "RICH2"]
TIED: Final = ["TIED0", "TIED1"]
SELLER: Final = "SELLER"
_CASH: Final = dict.fromkeys(POOR, 10_000) | dict.fromkeys(RICH + TIED, 100_000_000) | {SELLER: 0}
_PAUSE_S: Final = 0.005
_ANSWER_TIMEOUT_S: Final = 60.0


class _Member:
    """A session with an account of its name."""

    def __init__(self, name: str, address: Address) -> None:
        self.ledger = Ledger(name, self._note)
        self.client = FixClient(address, name, self.ledger.receive)
        self.ledger.attach(self.client)
        self.answers: dict[str, Report] = {}
        self.sent = Counter[str]()
        """Orders by symbol, also those that the gateway has refused."""
        self._names = (f"{name}-{number}" for number in count(1))

    def _note(self, report: Report) -> None:
        self.answers.setdefault(answered_request(report) or "", report)

    def order(self, symbol: str, side: str, quantity: int, price: str) -> str:
        self.ledger.enter(name := next(self._names), symbol, side, quantity, price)
        self.sent[symbol] += 1
        return name

    async def answered(self, name: str) -> bool:
        """Wait for the answer to a request, and return whether it was accepted."""
        unanswered = self.ledger.unanswered
        await wait_for(lambda: name not in unanswered, name, _ANSWER_TIMEOUT_S, poll_s=0.001)
        return name in self.answers and self.answers[name].exec_type in ("0", "4")

    async def alternate(self) -> None:
        """Enter and cancel an order in each partition in turn. One exchange would accept all."""
        while True:
            for symbol in SYMBOLS:
                if await self.answered(name := self.order(symbol, BUY, 85, "95")):
                    await wait_for(partial(self._cancel, name, symbol), "a cancel", 600, 0.1)
                await asyncio.sleep(_PAUSE_S)

    async def _cancel(self, order: str, symbol: str) -> bool:
        """False while its partition is away."""
        self.ledger.cancel(name := next(self._names), order, symbol, BUY)
        return await self.answered(name)

    async def trade(self, symbols: Sequence[str], side: str, quantity: int) -> None:
        """Send orders that trade, regardless of answers."""
        while True:
            for symbol in symbols:
                self.order(symbol, side, quantity, "100")
            await asyncio.sleep(_PAUSE_S)

    def outcomes(self, symbols: Sequence[str], times_ns: range) -> list[tuple[int, bool]]:
        """The time to the answer of each order that was sent then, and whether it was accepted."""
        return [
            (answer.received_ns - each.sent_ns, answer.exec_type == "0")
            for name, each in self.ledger.requests.items()
            if each.msg_type == "D" and each.symbol in symbols and each.sent_ns in times_ns
            if (answer := self.answers.get(name))
        ]


@asynccontextmanager
async def _market() -> AsyncIterator[tuple[LocalExchange, dict[str, _Member]]]:
    tables = [toml_table("instruments", symbol=symbol) for symbol in SYMBOLS]
    for name, cash in _CASH.items():
        kind = "house" if name == SELLER else "cash"
        tables.append(toml_table("accounts", account=name, firm=name, type=kind, cash=cash))
        tables.append(toml_table("fix_sessions", comp_id=name, account=name))
    async with AsyncExitStack() as stack:
        starting = divided_exchange([[each] for each in TIED], "".join(tables))
        exchange = await stack.enter_async_context(starting)
        configs, members = exchange.config.all_partitions(), dict[str, _Member]()
        for config, tied in zip(configs, TIED, strict=True):
            await keep_cash(config, {name: _CASH[name] * UNIT // 4 for name in (*RICH, tied)})
        for name in _CASH:
            member = members[name] = _Member(name, configs[name == TIED[1]].addresses.fix[0])
            stack.push_async_callback(member.client.stop)
            await member.client.start()
        yield exchange, members


@asynccontextmanager
async def _running(*works: Coroutine[Any, Any, None]) -> AsyncIterator[None]:
    tasks = [asyncio.create_task(each) for each in works]
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()
        for error in await asyncio.gather(*tasks, return_exceptions=True):
            if isinstance(error, Exception):
                raise error


async def measure_waits(seconds: float) -> Facts:
    """Every order of the POOR needs the cash of the other partition. Raises LocalExchangeError."""
    say("members with little cash")
    async with _market() as (exchange, members):
        begun_ns = system.monotonic_ns()
        async with _running(*(members[name].alternate() for name in POOR + RICH)):
            await asyncio.sleep(seconds)
        problems = await _reconcile(exchange, members)
    facts: Facts = {"problems": problems}
    for title, names in (("unfunded", POOR), ("funded", RICH)):
        times_ns = range(begun_ns, system.monotonic_ns())
        facts[title] = _figures([members[name].outcomes(SYMBOLS, times_ns) for name in names])
    return facts


def _figures(of_members: list[list[tuple[int, bool]]]) -> Facts:
    outcomes = [each for own in of_members for each in own]
    return {
        "orders": len(outcomes),
        "rejected": sum(not is_accepted for _, is_accepted in outcomes),
        "ack_us": percentiles([time_ns for time_ns, _ in outcomes], NS_PER_US),
    }


async def lose_each_partition(seconds: float) -> Facts:
    """Kill all nodes of each partition for so long, while cash moves and members trade in both.
    Raises LocalExchangeError."""
    facts: Facts = {}
    problems: list[str] = []
    async with _market() as (exchange, members):
        works = [members[name].alternate() for name in POOR]
        works += [members[name].trade(SYMBOLS, BUY, 1) for name in RICH]
        works += [members[name].trade([s], BUY, 1) for name, s in zip(TIED, SYMBOLS, strict=True)]
        async with _running(*works, members[SELLER].trade(SYMBOLS, SELL, 3)):
            for lost, other in ((1, 0), (0, 1)):
                await asyncio.sleep(1)
                say(f"killing all nodes of partition {lost}")
                config = exchange.config.of_partition(lost)
                nodes = [config.full_name(f"node-{node_id}") for node_id in config.node_ids]
                funded = [members[name] for name in (*RICH, TIED[other])]
                await asyncio.gather(*map(exchange.kill, nodes))
                begun_ns = system.monotonic_ns()
                sent = sum(each.sent[SYMBOLS[other]] for each in funded)
                await asyncio.sleep(seconds)
                times_ns = range(begun_ns, system.monotonic_ns())
                sent = sum(each.sent[SYMBOLS[other]] for each in funded) - sent
                for member in funded:  # answers keep their order, and the nodes are still down
                    await member.answered(member.order(SYMBOLS[other], BUY, 1, "100"))
                found = _figures([each.outcomes([SYMBOLS[other]], times_ns) for each in funded])
                found["unanswered"] = sent - found["orders"]
                facts[f"without partition {lost}"] = found
                if found["rejected"] or found["unanswered"]:
                    problems.append(f"partition {other} has not taken every funded order")
                await asyncio.gather(*map(exchange.restart, nodes))
                await exchange.partition(lost).wait_until_whole()
                await wait_for(partial(_matches, config), "it has caught up", _ANSWER_TIMEOUT_S)
            await asyncio.sleep(1)
        problems += await _reconcile(exchange, members)
    ledgers = [each.ledger for each in members.values()]
    return facts | {
        "requests": sum(len(each.requests) for each in ledgers),
        "refused_while_away": sum(each.refused_while_away for each in ledgers),
        "problems": problems,
    }


async def _matches(config: Config) -> bool:
    return "unread" not in await ask(config, "partition")


async def _reconcile(exchange: LocalExchange, members: dict[str, _Member]) -> list[str]:
    """Each request has one answer, each trade two sides, and each account the cash of its deposit
    and its fills."""
    ledgers, configs = [each.ledger for each in members.values()], exchange.config.all_partitions()
    problems: list[str] = []

    async def agree() -> bool:
        problems[:] = check_sessions(ledgers) + check_trades(ledgers)
        for ledger in ledgers:
            name = ledger.comp_id
            fills = ((each.side, each.last_qty * each.last_price) for each in ledger.reports)
            expected = _CASH[name] * UNIT + sum(-v if s == BUY else v for s, v in fills)
            parts = [(await ask(config, "account", name))["cash"] for config in configs]
            if sum(parts) != expected:
                problems.append(f"the parts of {name} have {parts}, and should sum to {expected}")
        return not problems

    with suppress(LocalExchangeError):
        await wait_for(agree, "all answers and all cash have arrived", _ANSWER_TIMEOUT_S, 0.3)
    return shortened(problems)
