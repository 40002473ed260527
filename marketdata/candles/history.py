"""TradeHistory: turns the feed's trades into candles, across restarts, with dates from the nodes.

The books put their trades on a tape; once per second a thread writes those that a node has dated.
Missed messages are a gap in the store. To fill it, a second reader builds books from the start of
that day, because an execution message does not repeat the order's price.
"""

from __future__ import annotations

import asyncio
import sqlite3
from array import array
from collections.abc import Callable, Coroutine, Iterable
from datetime import date, tzinfo
from functools import partial
from itertools import chain
from math import inf
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.clocks.routine import poll_pause
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.storage.database import DamagedDatabase, noting_damage
from replicated_exchange.cluster.storage.slow_reading import read_slowly
from replicated_exchange.marketdata.candles.aggregation import Candle
from replicated_exchange.marketdata.candles.store import Breaks, CandleStore, Trades
from replicated_exchange.marketdata.depth import FeedError, MarketDepth
from replicated_exchange.marketdata.feed import FeedDates
from replicated_exchange.marketdata.nodes import Nodes
from replicated_exchange.marketdata.publisher import MAX_QUERY_MESSAGES
from replicated_exchange.marketdata.trades import (
    NUMBER,
    TIME,
    TRADE_FIELDS,
    PackedTrades,
    Trade,
    TradePrint,
    TradeTape,
    newest_first,
    packed,
    unpacked,
    without,
)
from replicated_exchange.oms.calendar import Calendar, UnknownZone
from replicated_exchange.oms.settlement_dates import as_date
from replicated_exchange.protocols.itch50 import NS_PER_DAY, ItchError

INTERVAL_S: Final = 1.0
MAX_WAITING: Final = 1_000_000
"""Maximum number of trades waiting for a date or the disk; beyond it they become a gap."""
BUSY_SHARE: Final = 0.25
"""Maximum share of the time that this process and a node spend on a gap."""
ATTEMPTS: Final = 30
"""Attempts to get the next messages of a gap."""
CALENDAR_S: Final = 10.0
"""Without new messages, the calendar is read again after this time."""
FEED_WAIT_S: Final = 10.0
"""A node that stays behind the stored candles for longer has a different feed."""


log = system.logger(__name__)


class TradeHistory:
    """Call `start`, then `follow` with the books, and `close`."""

    def __init__(self, path: Path, zone: tzinfo, nodes: Nodes) -> None:
        self.failed: str | None = None
        """The latest error in reading or writing the file."""
        self.damage: str | None = None
        """The finding and the remedy, once the file is damaged. It is then no longer used."""
        self.version = 0
        """Rises whenever candles may have changed."""
        self.is_whole = False
        """Whether no missed messages remain to be read."""
        self._has_new_gap = asyncio.Event()
        self.path = path
        self._zone = zone
        self._calendar_due_s = 0.0
        self._nodes = nodes
        self._dates = FeedDates()
        self._thread = system.executor(1, "candles")
        self._store: CandleStore | None = None
        self._depth = MarketDepth()
        self._waiting = TradeTape()
        self._dated = 0
        """The number after the last message whose date is known."""
        self._written = 0
        """The position of the file. It also advances without trades: a backup waits for it."""

    @property
    def today(self) -> date:
        """The date of the daily candles that are not finished."""
        calendar = self._store.calendar if self._store else Calendar(self._zone)
        return as_date(calendar.date_of(system.time_ns()))

    async def start(self) -> None:
        """Open the file. File errors do not stop trading; `failed` reports them."""
        self._store = await self._in_thread(lambda: CandleStore(self.path, self._zone))

    async def close(self) -> None:
        """Write the dated trades and close the file."""
        await self._write_dated()
        if self._store is not None:
            await self._in_thread(self._store.close)
        self._store = None
        self._thread.shutdown()

    def follow(self, depth: MarketDepth) -> Coroutine[None, None, None]:
        """Collect the trades that these books apply from now on. The result writes their candles
        until it is canceled."""
        if self._store is not None:
            self._depth = depth
            depth.write_to(self._waiting)
        return self._run(depth.next_sequence_number)

    async def _run(self, first: int) -> None:
        if self._store is None:
            return
        await self._find_place(first)
        filling = asyncio.create_task(self._fill_gaps())
        reading = asyncio.create_task(read_slowly(self.path))
        try:
            while True:
                await poll_pause(INTERVAL_S, self._until_due_s)
                await self._write()
        finally:
            filling.cancel()
            reading.cancel()

    async def candles(
        self, symbol: str, interval: str, start_s: int | None, end_s: int | None, limit: int
    ) -> tuple[list[tuple[int, Candle]], int | None] | None:
        """See CandleStore.candles; None while the file cannot be read."""
        return await self._do(lambda store: store.candles(symbol, interval, start_s, end_s, limit))

    async def read[T](self, work: Callable[[CandleStore], T]) -> T | None:
        """Read the store in its thread; None while the file cannot be read."""
        return await self._do(work)

    def last_waiting(self, symbols: Iterable[str]) -> dict[str, Trade]:
        """The last trade of each instrument that has one which is not yet stored. Its time counts
        from midnight UTC."""
        busted = {each.match_number for each in self._waiting.breaks}
        found = {}
        for symbol in symbols:
            if (book := self._depth.book(symbol)) is not None:
                book.traded.take_in()
            trades = self._waiting.trades.get(symbol, packed())
            for end in range(len(trades), 0, -TRADE_FIELDS):
                trade = Trade(*trades[end - TRADE_FIELDS : end])
                if not trade.is_part and trade.match_number not in busted:
                    found[symbol] = trade
                    break
        return found

    async def recent(self, symbol: str, limit: int) -> list[TradePrint] | None:
        """The newest trades that are not busted, stored or waiting; None while the file cannot be
        read. The time of a stored trade counts from 1970, that of a waiting one from midnight."""
        if self._store is None:
            return None
        self._depth.take_in_trades()
        end = self._depth.next_sequence_number
        waiting = self._waiting.trades.get(symbol, packed())[:]
        busted = {each.match_number for each in self._waiting.breaks if each.symbol == symbol}

        def read(store: CandleStore) -> list[TradePrint]:
            stored = store.newest_first(symbol, waiting[0] if waiting else end)
            return _prints(chain(newest_first(waiting, end), stored), busted, limit)

        return await self._do(read)

    async def _find_place(self, first: int) -> None:
        """Remove the trades that a restore or a rescue has undone, and record the messages that
        the process missed as a gap."""
        stored = await self._do(lambda store: store.next_number) or 1
        deadline_s = system.monotonic() + FEED_WAIT_S
        while True:
            answer = await self._nodes.dates(1)
            # `first_kept` brings the gaps.
            if answer and await self._nodes.first_kept() and await self._follow_calendar():
                self._dates.merge(answer.dates)
                if answer.next_sequence_number >= stored:
                    break
                if system.monotonic() > deadline_s:
                    text = "%s has candles up to message %d but the feed is at %d: the feed is a "
                    text += "different one, so the candles are cleared"
                    log.warning(text, self.path, stored, answer.next_sequence_number)
                    await self._do(CandleStore.clear)
                    break
            await asyncio.tasks.sleep(INTERVAL_S)
        if (gap := self._nodes.gaps.around(stored - 1)) is not None:
            log.warning("%s is rolled back: %s", self.path, gap.describe("message", stored - 1))
            await self._do(lambda store: store.cut_back(gap.kept))
            self.version += 1
        await self._do(lambda store: store.skip(first))

    async def _follow_calendar(self) -> bool:
        """Whether the calendar is now right for all messages that the nodes had before the call."""
        if (changes := await self._nodes.zone_changes()) is None:
            return False
        self._calendar_due_s = system.monotonic() + CALENDAR_S
        if self._store is None or tuple(changes) == self._store.calendar.changes:
            return True
        await self._do(lambda store: store.follow(changes))
        self.version += 1
        return self.failed is None

    def _until_due_s(self) -> float:
        return 0.0 if self._written < self._depth.next_sequence_number else inf

    async def _write(self) -> None:
        self._depth.take_in_trades()
        if len(self._waiting) > MAX_WAITING:
            end = self._depth.next_sequence_number
            self._waiting.drop_before(end)
            self.is_whole = False
            text = "%d trades are waiting for their date or the disk: they will be read again"
            log.error(text, MAX_WAITING)
            await self._do(lambda store: store.skip(end))
            self._has_new_gap.set()
        if self.damage:
            self._waiting.drop_before(self._depth.next_sequence_number)
        if self.damage or self._written >= self._depth.next_sequence_number:
            if system.monotonic() >= self._calendar_due_s:
                await self._follow_calendar()
                self.version += 1  # the simulated traders may have stored bars
            return
        first = self._waiting.first_number or self._depth.next_sequence_number
        answer = await self._nodes.dates(first)
        if answer is not None and await self._follow_calendar():
            self._dates.merge(answer.dates)
            self._dated = answer.next_sequence_number
            await self._write_dated()

    async def _write_dated(self) -> None:
        """Write the trades whose dates are known, and the position reached."""
        waiting, end = self._waiting, min(self._dated, self._depth.next_sequence_number)
        self._depth.take_in_trades()
        stored = await self._do(lambda store: store.next_number)
        self._written = stored or 0
        if stored is None or stored >= end:
            return
        # The node that supplied the books may have been behind the one at the previous start.
        trades, breaks = _dated(waiting.between(stored, end), self._dates)
        breaks = await self._nodes.with_shares(breaks)
        await self._do(lambda store: store.add(trades, breaks, end))
        if self.failed is None:
            waiting.drop_before(end)
            self._written = end
            self.version += 1

    async def _fill_gaps(self) -> None:
        """Fill the gaps one at a time, newest first."""
        while True:
            self._has_new_gap.clear()
            gaps = await self._do(lambda store: store.gaps)
            self.is_whole = gaps == []
            if gaps:
                await self._fill(gaps[-1])
            elif self.is_whole:
                await self._has_new_gap.wait()
            await asyncio.tasks.sleep(INTERVAL_S)

    async def _fill(self, gap: tuple[int, int]) -> None:
        first, end = gap
        for start in self._dates.starts(first):
            if start >= end:
                break
            if await self._nodes.messages(start, 1):
                log.info(
                    "candles: messages %d to %d are missing; reading from %d", first, end - 1, start
                )
                try:
                    await self._read(gap, start)
                except (FeedError, ItchError) as error:
                    log.warning("candles: messages %d to %d are skipped: %s", first, end, error)
                    break
                return
        await self._store_part(TradeTape(), gap, end)  # no node can date or send them

    async def _read(self, gap: tuple[int, int], start: int) -> None:
        """Build the books from message `start` on, and keep the trades of a gap."""
        depth = MarketDepth(trades_kept=1)
        depth.continue_at(start)
        depth.write_to(tape := TradeTape())
        number, end, failures = start, gap[1], 0
        while number < end:
            begun_s = system.monotonic()
            messages = await self._nodes.messages(number, min(end - number, MAX_QUERY_MESSAGES))
            failures = 0 if messages else failures + 1
            if failures > ATTEMPTS:
                raise FeedError(f"no node has message {number}")
            if messages:
                depth.apply(messages)
                depth.take_in_trades()
                number = min(self._nodes.gaps.number_after(number + len(messages) - 1), end)
                depth.continue_at(number)
                noted = tape.between(gap[0], number)
                tape.drop_before(number)
                if noted or number >= end:
                    if not await self._store_part(noted, gap, number):
                        return
                    gap = (number, end)
            await asyncio.tasks.sleep(max(0.001, (system.monotonic() - begun_s) / BUSY_SHARE))

    async def _store_part(self, tape: TradeTape, gap: tuple[int, int], number: int) -> bool:
        """Store the trades of a gap up to message `number`; False if that fails."""
        trades, breaks = _dated(tape, self._dates)
        breaks = await self._nodes.with_shares(breaks)
        await self._do(lambda store: store.fill(trades, breaks, gap, number))
        self.version += 1
        return self.failed is None

    async def _do[T](self, work: Callable[[CandleStore], T]) -> T | None:
        """Use the store; None if that fails or the store is not open."""
        if self._store is None or self.damage:
            return None
        return await self._in_thread(partial(work, self._store))

    async def _in_thread[T](self, work: Callable[[], T]) -> T | None:
        """Run a file operation in the file's thread; None if it fails."""

        def run() -> T:
            with noting_damage(self.path):
                return work()

        try:
            result = await asyncio.get_running_loop().run_in_executor(self._thread, run)
        except DamagedDatabase as error:
            log.critical("candles: %s", error)
            self.failed = self.damage = str(error)
            self.version += 1
            return None
        except (sqlite3.Error, OSError, UnknownZone) as error:
            if self.failed is None:
                log.error("candles: %s: %s", self.path, error)
            self.failed = f"{self.path}: {error}"
            return None
        self.failed = self.damage
        return result


def _prints(trades: Iterable[Trade], busted: set[int], limit: int) -> list[TradePrint]:
    """The first `limit` of trades that start with the newest, after the given busts. An auction is
    one trade."""
    found: list[Trade] = []
    wanted = limit + len(busted)
    for trade in trades:
        wanted -= not trade.is_part
        if wanted < 0:
            break
        if not trade.is_part or trade.match_number in busted:
            found.append(trade)
    for match_number in busted.intersection(trade.match_number for trade in found):
        found = without(found, match_number)
    whole = sorted((trade for trade in found if not trade.is_part), reverse=True)
    return [TradePrint(*trade[1:5]) for trade in whole[:limit]]


def _dated(tape: TradeTape, dates: FeedDates) -> tuple[Trades, Breaks]:
    """The trades with times since 1970, without those that are older than the dates."""
    found = {symbol: _with_dates(trades, dates) for symbol, trades in tape.trades.items()}
    return {symbol: trades for symbol, trades in found.items() if trades}, tape.breaks


def _with_dates(trades: PackedTrades, dates: FeedDates) -> PackedTrades:
    day = dates.day_of(trades[0])
    if day is not None and day == dates.day_of(trades[NUMBER][-1]):
        dated = trades[:]
        dated[TIME] = array("Q", map((day * NS_PER_DAY).__add__, trades[TIME]))
        return dated
    return packed(
        trade._replace(time_ns=day * NS_PER_DAY + trade.time_ns)
        for trade in unpacked(trades)
        if (day := dates.day_of(trade.number)) is not None
    )
