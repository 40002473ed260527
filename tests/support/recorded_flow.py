"""Seeded order flow from a model market with price-time priority, in each file format.

Every execution takes the first order at the best price, so an exchange that gets the rows in their
order reproduces all of them. `steps` is what its log must then show.
"""

from __future__ import annotations

import os
import random
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import pytest

from replicated_exchange.protocols import itch50
from replicated_exchange.protocols import itch50_messages as itch

OPEN_NS = 34_200 * 10**9
FOLDER_VARIABLE = "EXCHANGE_FLOWS"
AAPL_HOUR = "AAPL_2012-06-21_34200000_37800000_message_50.csv.xz"
RITCH_SAMPLE = "ex20101224.TEST_ITCH_50.gz"
MBO_HEADER = (
    "ts_recv,ts_event,rtype,publisher_id,instrument_id,action,side,price,size,channel_id,order_id,"
    "flags,ts_in_delta,sequence,symbol"
)


def public_file(name):
    """A public sample, which is not part of the project. Skips the test without it."""
    folder = os.environ.get(FOLDER_VARIABLE) or Path(__file__).parents[3] / "shared" / "flows"
    path = Path(folder) / name
    if not path.is_file():
        pytest.skip(f"{name} is missing: set {FOLDER_VARIABLE} to the folder that has it")
    return path


def itch_file(messages, has_lengths=True):
    framed = (itch50.encode(each) for each in messages)
    return b"".join((len(each) * has_lengths).to_bytes(2) + each for each in framed)


def mbo_line(time_ns, symbol, action, side, price, size, order_id, flags=128, is_raw=False):
    """A record of 17 July 2025. `price` is in 1/10,000, or None. `is_raw`: as whole numbers."""
    time = 1_752_710_400 * 10**9 + time_ns
    if is_raw:
        price = 2**63 - 1 if price is None else price * 100_000
    else:
        time = f"{datetime.fromtimestamp(time // 10**9, UTC):%Y-%m-%dT%H:%M:%S}.{time % 10**9:09}Z"
        price = "" if price is None else f"{price / 10_000:.9f}"
    head = f"{time},{time},160,2,{sum(symbol.encode())}"
    return f"{head},{action},{side},{price},{size},0,{order_id},{flags},0,0,{symbol}"


def directory(locate, symbol, time_ns=0):
    rest = ("Q", "N", 100, "N", "C", "Z", "P", "N", "N", "1", "N", 0, "N")
    return itch.StockDirectory(locate, 0, time_ns, symbol, *rest)


@dataclass
class Resting:
    id: int
    is_buy: bool
    price: int
    shares: int


class Flow:
    """`is_itch` adds replaces and executions in crosses, which LOBSTER files do not have."""

    def __init__(self, prices, rows, *, is_itch, seed=1, apart_ns=1_000_000, halts=True):
        self.random = random.Random(seed)
        self.lines, self.steps, self.records = [], [], [MBO_HEADER]
        self.messages = [directory(n, symbol) for n, symbol in enumerate(prices, 1)]
        self.executions = self.hidden = self.last_id = 0
        self.books = {symbol: [] for symbol in prices}
        moves = [self.add] * 9 + [self.delete] * 6 + [self.reduce, self.execute, self.hide]
        moves += [self.replace, self.replace, self.cross] * is_itch
        for row in range(rows):
            self.time_ns = OPEN_NS + row * apart_ns
            self.symbol = self.random.choice(list(prices))
            self.middle, self.book = prices[self.symbol], self.books[self.symbol]
            self.head = (list(prices).index(self.symbol) + 1, 0, self.time_ns)
            if halts and row == rows // 2:
                self.halt()
            else:
                self.random.choice(moves if len(self.book) > 5 else [self.add])()

    @property
    def open_orders(self):
        return sum(map(len, self.books.values()))

    def lobster(self):
        return "".join(f"{line}\n" for line in self.lines).encode()

    def databento(self):
        """Of a flow without halts that is not `is_itch`."""
        return "".join(f"{line}\n" for line in self.records).encode()

    def itch(self, has_lengths=True):
        return itch_file(self.messages, has_lengths)

    def record(self, kind, order, shares, message):
        seconds = f"{self.time_ns // 10**9}.{self.time_ns % 10**9:09}"
        side = 1 if order.is_buy else -1
        self.lines.append(f"{seconds},{kind},{order.id},{shares},{order.price},{side}")
        self.messages.append(message)
        for action in {1: "A", 2: "C", 3: "C", 4: "TFC", 5: "T"}.get(kind, ""):
            is_trade = action == "T"
            terms = "AB"[order.is_buy != is_trade], order.price, shares, order.id * (not is_trade)
            self.records.append(mbo_line(self.time_ns, self.symbol, action, *terms))

    def step(self, what, order, shares):
        self.steps.append((what, self.symbol, order.price, shares))

    def new_order(self, is_buy):
        self.last_id += 3
        away = 100 * self.random.randint(1, 4)
        price = self.middle - away if is_buy else self.middle + away
        self.book.append(Resting(self.last_id, is_buy, price, self.random.randint(1, 300)))
        return self.book[-1]

    def take_off(self, order, shares):
        order.shares -= shares
        if not order.shares:
            self.book.remove(order)

    def add(self):
        order = self.new_order(self.random.random() < 0.5)
        terms = (order.id, "B" if order.is_buy else "S", order.shares, self.symbol, order.price)
        is_named = self.random.random() < 0.1
        add = itch.AddOrderMpid(*self.head, *terms, "MMKR") if is_named else None
        self.record(1, order, order.shares, add or itch.AddOrder(*self.head, *terms))
        self.step("enter", order, order.shares)

    def recent(self):
        return self.random.choice(self.book[-6:])

    def delete(self):
        order = self.recent()
        self.record(3, order, order.shares, itch.OrderDelete(*self.head, order.id))
        self.take_off(order, order.shares)
        self.step("change", order, 0)

    def reduce(self, message=None):
        order = self.recent()
        shares = self.random.randint(1, order.shares)
        made = (message or itch.OrderCancel)(*self.head, order.id, shares)
        self.record(2, order, shares, made)
        self.take_off(order, shares)
        self.step("change", order, order.shares)

    def cross(self):
        self.reduce(lambda *fields: itch.OrderExecutedWithPrice(*fields, 1, "N", self.middle))

    def replace(self):
        old = self.recent()
        self.book.remove(old)
        new = self.new_order(old.is_buy)
        self.messages.append(itch.OrderReplace(*self.head, old.id, new.id, new.shares, new.price))
        if new.price == old.price and new.shares < old.shares:
            self.step("change", old, 0)
            self.step("enter", new, new.shares)
        else:
            self.step("change", new, new.shares)

    def execute(self):
        is_buy = self.random.choice(self.book).is_buy
        for _ in range(self.random.randint(1, 3)):
            if side := [each for each in self.book if each.is_buy == is_buy]:
                order = min(side, key=lambda each: abs(each.price - self.middle))
                shares = min(order.shares, self.random.randint(1, 400))
                self.executions += 1
                executed = itch.OrderExecuted(*self.head, order.id, shares, self.executions)
                self.record(4, order, shares, executed)
                self.take_off(order, shares)
                self.step("take", order, shares)

    def hide(self):
        """A hidden sale, at a price of the grid or between two of them."""
        self.hidden += 1
        price, on_grid = self.middle + 25 * (self.hidden % 2), Resting(0, False, self.middle, 10)
        trade = itch.Trade(*self.head, 0, "S", 10, self.symbol, price, 0)
        self.record(5, Resting(0, False, price, 10), 10, trade)
        if price == self.middle:
            self.step("enter", on_grid, 10)
        self.step("take", on_grid, 10)

    def halt(self):
        for price, code, state in (
            (-1, "H", "HALTED"),
            (0, "Q", "AUCTION_CALL"),
            (1, "T", "TRADING"),
        ):
            action = itch.StockTradingAction(*self.head, self.symbol, code, "", "")
            self.record(7, Resting(0, False, price, 0), 0, action)
            self.steps.append((state, self.symbol))
            if code == "H":
                self.delete()
            elif code == "Q":
                self.add()
