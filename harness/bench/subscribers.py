"""`exchange dev bench subscribers`: the CPU time of a market-data gateway for each update."""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass
from functools import partial
from multiprocessing.connection import Connection
from typing import Final

from prometheus_client.parser import text_string_to_metric_families

from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config.process_table import FIX_MARKET_DATA
from replicated_exchange.exchange.connections.http_client import get_json, get_text
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.child import child
from replicated_exchange.harness.bench.figures import NS_PER_S, Facts
from replicated_exchange.harness.bench.load import Market, Setup, set_up
from replicated_exchange.harness.bench.rig import feed_facts
from replicated_exchange.harness.bench.usage import by_role, cpu_by_process
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.fix_subscriber import FixSubscriber, Level, subscription
from replicated_exchange.harness.local import WITH_FIX_MARKET_DATA, wait_for

_PREFIX: Final = "exchange_fix_market_data_"
_REQUEST: Final = "bench"
_CATCH_UP_S: Final = scaled(60.0)

Books = dict[str, tuple[list[Level], list[Level], int]]
"""Symbol -> bids, offers, shares traded."""


@dataclass(frozen=True, kw_only=True)
class Subscribers(Market):
    """The parameters of the measurement."""

    entry: str = "ouch"
    subscribers: int
    depth: int
    rate: int
    seconds: float

    def changes(self) -> dict[str, str]:
        return super().changes() | WITH_FIX_MARKET_DATA

    def members(self) -> str:
        names = range(1, self.subscribers + 1)
        tables = (f'\n[[market_data_sessions]]\ncomp_id = "MD{number}"\n' for number in names)
        return super().members() + "".join(tables)


class _Reader(FixSubscriber):
    """Decodes nothing during the load, so that it takes little time from the exchange."""

    unread: list[bytes] | None = None

    def data_received(self, data: bytes) -> None:
        if self.unread is None:
            super().data_received(data)
        else:
            self.unread.append(data)

    async def books_at_the_end(self, symbols: list[str]) -> Books:
        """Decode all that the gateway has sent so far, which precedes its answer to a request."""
        unread, self.unread = self.unread or [], None
        self.data_received(b"".join(unread))
        self.send(f"35=e|324=end|55={symbols[0]}|263=0")
        await self.hears("35=f")
        books = {symbol: self.books[_REQUEST, symbol] for symbol in symbols}
        return {
            symbol: (book.levels("0"), book.levels("1"), sum(shares for _, shares in book.trades))
            for symbol, book in books.items()
        }


async def _subscribe(load: Subscribers, address: Address, pipe: Connection) -> None:
    """The subscribers' process. It reports the books of the last one."""
    readers = [_Reader(f"MD{number}") for number in range(1, load.subscribers + 1)]

    async def start(reader: _Reader) -> None:
        await reader.log_on(address)
        reader.send(subscription(_REQUEST, load.symbol_names, depth=load.depth))
        await reader.hears(f"35=W|55={load.symbol_names[-1]}")
        reader.unread = []

    await asyncio.gather(*map(start, readers))
    pipe.send("ready")
    await asyncio.to_thread(pipe.recv)
    books = await readers[-1].books_at_the_end(load.symbol_names)
    closed = sum(reader.is_closed for reader in readers)
    problems = [f"{closed} subscribers were disconnected"] if closed else []
    pipe.send((books, problems + readers[-1].problems[:5]))


async def run_subscribers(load: Subscribers) -> Facts:
    """Start an exchange and its subscribers, and load it at a rate. Raises LocalExchangeError."""
    async with set_up(load) as setup:
        address = setup.exchange.config.addresses.fix_market_data[0]
        with child(_subscribe, load, address, timeout_s=_CATCH_UP_S) as subscribers:
            say(f"ready: {load.rate} requests/s for {load.seconds:g} s, {load.subscribers} read")
            facts, problems = await _measure(setup, load)
            books, of_subscribers = subscribers.result()
        problems += of_subscribers + await _differences(setup, load, books)
        return facts | {"problems": problems}


async def _measure(setup: Setup, load: Subscribers) -> tuple[Facts, list[str]]:
    exchange = setup.exchange
    http = exchange.config.addresses.fix_market_data_http[0]
    before, cpu_before = await _metrics(http), cpu_by_process(exchange)
    begun_ns = time.perf_counter_ns()
    ended_ns = begun_ns + int(load.seconds * NS_PER_S)
    problems = await setup.drive(partial(setup.driver.opened, load.rate, ended_ns))
    feed = await feed_facts(exchange)

    async def has_all() -> bool:
        found = await _metrics(http)
        return found["feed_sequence"] == feed["messages"] and not found["trades_waiting"]

    await wait_for(has_all, "the gateway has every message", _CATCH_UP_S, poll_s=0.2)
    cpu_s = {name: used - cpu_before[name] for name, used in cpu_by_process(exchange).items()}
    after = await _metrics(http)
    changes = after["feed_sequence"] - before["feed_sequence"]
    sent = after["messages_out_total"] - before["messages_out_total"]
    gateway_us = cpu_s[FIX_MARKET_DATA.name] * 1e6
    _, shared = await setup.reconcile(begun_ns, ended_ns, problems + feed["problems"])
    facts = {
        "cpu_us_per_feed_message": round(gateway_us / max(1, changes), 1),
        "cpu_us_per_fix_message": round(gateway_us / max(1, sent), 1),
        "feed_messages": changes,
        "fix_messages": sent,
        "cpu_s": by_role(cpu_s, await exchange.leader()),
        "subscribers": load.subscribers,
        "depth": load.depth,
        "rate": load.rate,
        "symbols": load.symbols,
        "seconds": load.seconds,
    }
    return facts | shared, shared["problems"]


async def _metrics(http: Address) -> dict[str, int]:
    families = text_string_to_metric_families(await get_text(http, "/metrics", _CATCH_UP_S))
    samples = (sample for family in families for sample in family.samples)
    return {sample.name.removeprefix(_PREFIX): int(sample.value) for sample in samples}


async def _differences(setup: Setup, load: Subscribers, books: Books) -> list[str]:
    """Compare a subscriber's books and trades with those of the market-data process."""
    http, problems = setup.exchange.config.addresses.marketdata_http[0], []
    for symbol, (bids, offers, shares) in books.items():
        book = await get_json(http, f"/v1/book/{symbol}?depth={load.depth or 1_000}", scaled(2))
        sides = [[tuple(level.values()) for level in book[side]] for side in ("bids", "asks")]
        if [bids, offers] != sides:
            problems.append(f"a subscriber's book of {symbol} differs from that of the feed")
        if shares != book["volume"]:
            problems.append(f"a subscriber has {shares} of {book['volume']} shares of {symbol}")
    return problems
