"""Clear and settle one synthetic day, and print the time and the memory that it takes.

    python -m bench.clearing [--trades N] [--accounts N] [--instruments N] [--postgres URL]

Every trade is between two random accounts in a random instrument, so netting saves little. The
times include writing the ledger to a temporary store, and leave out making the events. The peak of
the memory includes everything.
"""

from __future__ import annotations

import argparse
import resource
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from itertools import islice
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.events import BookingReason, Event, EventKind, Occasion
from replicated_exchange.posttrade.ledger import questions
from replicated_exchange.posttrade.ledger.writer import LedgerWriter
from replicated_exchange.posttrade.store.connect import read_store
from replicated_exchange.posttrade.store.database import Location

TRADE_DATE, SETTLEMENT_DATE = 2027_01_04, 2027_01_05
PRICE = 50_0000
START_NS = 1_799_071_200 * 10**9
"""14:00 UTC on the trade date."""


class Market:
    """The events of the day. It keeps plain sums, which the closing balances state."""

    def __init__(self, accounts: int, instruments: int) -> None:
        self._random = Random(1)
        self._names = [f"ACC{number}" for number in range(accounts)]
        self._symbols = [f"S{number}" for number in range(instruments)]
        self._cash = [0] * accounts
        self._shares = [[0] * instruments for _ in range(accounts)]

    def opening(self) -> Iterator[Event]:
        """One account in 100 has no shares, and one has no cash, so some deliveries fail."""
        for place, symbol in enumerate(self._symbols):
            yield int(EventKind.INSTRUMENT_ADDED), "", symbol, place + 1, 1, 100, PRICE
        for place, name in enumerate(self._names):
            row = name, f"FIRM{place // 100}", int(AccountType.HOUSE), 0, 0
            yield int(EventKind.ACCOUNTS_DEFINED), "", (row,)
            cash = self._cash[place] = 0 if place % 100 == 1 else 10**11
            first = place + 1, name, int(BookingReason.OPENING_CASH), cash, "", 0, 0, cash, 0, 0, ""
            yield int(EventKind.ACCOUNT_BOOKED), "", *first
            for at, symbol in enumerate(self._symbols if place % 100 else ()):
                shares = self._shares[place][at] = 5_000
                moved = int(BookingReason.SHARES_IN), 0, symbol, shares, 0, cash, shares, 0, ""
                yield int(EventKind.ACCOUNT_BOOKED), "", 0, name, *moved

    def day(self, trades: int) -> Iterator[Event]:
        random, executed = self._random.random, int(EventKind.ORDER_EXECUTED)
        for match in range(1, trades + 1):
            at, quantity = int(random() * len(self._symbols)), 1 + int(random() * 500)
            price = PRICE + 100 * int(random() * 200 - 100)
            for side, bought, fee in ((BUY, quantity, 30 * quantity), (SELL, -quantity, -quantity)):
                place = int(random() * len(self._names))
                self._shares[place][at] += bought
                self._cash[place] -= bought * price + fee
                order = "", match, self._names[place], self._symbols[at], side, 2, 0, quantity
                state = price, quantity, 0, quantity * price, 2, match
                yield executed, "", *order, *state, quantity, price, match, 1, (), fee
        for at, symbol in enumerate(self._symbols):
            yield int(EventKind.INSTRUMENT_DAY_ENDED), "", at + 1, symbol, 0, 0, 0, 0, 0, 1, PRICE
        when = int(Occasion.CLOSING), TRADE_DATE
        for name, cash, shares in zip(self._names, self._cash, self._shares, strict=True):
            rows = tuple((*row, 0, PRICE) for row in zip(self._symbols, shares, strict=True))
            yield int(EventKind.BALANCES_STATED), "", *when, name, cash, 0, rows
        yield int(EventKind.STATEMENT_ENDED), "", *when, 1, len(self._names), True, ()


class Feed:
    """Gives events to the writer as the post-trade process does when it is behind. Its clocks run
    only while the writer works."""

    def __init__(self, writer: LedgerWriter) -> None:
        self._writer, self._event_seq = writer, 0
        self.cpu_s = self.wall_s = 0.0

    def write(self, events: Iterator[Event]) -> None:
        """The last write has caught up, so it also saves all balances."""
        following = list(islice(events, self._writer.most_events))
        while some := following:
            following = list(islice(events, self._writer.most_events))
            numbered = list(enumerate(some, self._event_seq + 1))
            self._event_seq += len(some)
            entries = (numbered[at : at + 2] for at in range(0, len(some), 2))
            batches = [
                ReadBatch(0, START_NS, entry, Position(0, 1, entry[-1][0]), len(following))
                for entry in entries
            ]
            cpu_s, wall_s = time.process_time(), time.perf_counter()
            self._writer.write(batches)
            self.cpu_s += time.process_time() - cpu_s
            self.wall_s += time.perf_counter() - wall_s

    def take_seconds(self) -> tuple[float, float]:
        seconds, self.cpu_s, self.wall_s = (self.cpu_s, self.wall_s), 0.0, 0.0
        return seconds


def main() -> int:
    parser = argparse.ArgumentParser(description="Clear and settle one synthetic day.")
    parser.add_argument("--trades", type=int, default=1_000_000)
    parser.add_argument("--accounts", type=int, default=10_000)
    parser.add_argument("--instruments", type=int, default=100)
    parser.add_argument("--postgres", default="", metavar="URL", help="an empty database")
    options = parser.parse_args()
    market = Market(options.accounts, options.instruments)
    with TemporaryDirectory(prefix="clearing-") as folder:
        location = Location(Path(folder) / "store.db", options.postgres)
        with closing(LedgerWriter(location)) as writer:
            if writer.open() is not None:
                parser.error(f"{location} has a ledger: name an empty database")
            feed = Feed(writer)
            feed.write(market.opening())
            feed.take_seconds()
            feed.write(market.day(options.trades))
            booking = feed.take_seconds()
            feed.write(iter([(int(EventKind.SETTLEMENT_ORDERED), "", SETTLEMENT_DATE, True)]))
            settling = feed.take_seconds()
        peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        with read_store(location) as database:
            status, size_bytes = next(questions.status(database)), database.size_bytes()
            problems = next(questions.check(database, sums_transfers=False))["problems"]
            (transfers,) = database.one("SELECT count(*) FROM clearing_journal") or (0,)
    run = status["runs"][0]
    print(f"{run['trades']:,} trades, {run['netted']:,} deliveries, {run['fails']:,} fails")
    print(f"{transfers:,} transfers with the opening ones, {size_bytes / 1e6:,.0f} MB in the store")
    both = booking[0] + settling[0], booking[1] + settling[1]
    for name, (cpu_s, wall_s) in (
        ("book and compare", booking),
        ("settle", settling),
        ("all", both),
    ):
        print(f"{name}: {wall_s:.1f} s, {cpu_s:.1f} s of CPU")
    print(f"peak memory: {peak >> (20 if sys.platform == 'darwin' else 10):,} MiB")
    print(f"{status['differences']:,} differences", *problems, sep="\n")
    return int(bool(problems or status["differences"] or run["trades"] != options.trades))


if __name__ == "__main__":
    sys.exit(main())
