"""Traders that follow a script: a generator that yields the seconds until its next step."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from typing import Final, TypeAlias

from replicated_exchange.market.floor import Agent, Order
from replicated_exchange.market.messages import MILLISECOND_NS, SECOND_NS, Quote
from replicated_exchange.market.offline import Observer, OfflineMarket
from replicated_exchange.market.trader import IOC, TRADING, usual_clips
from replicated_exchange.matching.types import BUY, DAY, SELL
from replicated_exchange.oms.commands import AdjustCash, AdjustPositions, Command, CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.state.reference_data import Instrument
from replicated_exchange.posttrade.surveillance.parameters import UNIT

Script: TypeAlias = Iterator[float]

TICK: Final = 100
INSTRUMENTS: Final = (
    Instrument("ACME", 1, TICK, 1, 150 * UNIT, 1_000, 999_999),
    Instrument("BOLT", 2, TICK, 1, 580 * UNIT, 1_000, 999_999),
)
SYMBOLS: Final = tuple(each.symbol for each in INSTRUMENTS)
OPEN_S: Final = 600
"""The length of a day's continuous trading."""
FOR_THE_FIRM: Final = b"F528=P"
FOR_A_CLIENT: Final = b"F528=A"
_FORCED: Final = ("", 0, "", True)
"""The end of an AdjustPositions that may deliver a short position without cover."""


class Stage:
    """The market and its calendar."""

    def __init__(self, observer: Observer) -> None:
        self.market = OfflineMarket(INSTRUMENTS, observers=[observer])
        self.floor = self.market.floor
        self.opened_ns = self.floor.now_ns
        self._tomorrow: list[Script] = []

    @property
    def left_s(self) -> float:
        """Until the end of today's continuous trading."""
        return OPEN_S - (self.floor.now_ns - self.opened_ns) / SECOND_NS

    def require(self, command: Command) -> None:
        """Apply a command without which the measurement would be wrong."""
        for event in self.market.command(command):
            if event[0] == EventKind.COMMAND_REFUSED:
                raise AssertionError(f"the exchange has refused {command}: {event}")

    def play(self, script: Script) -> None:
        """Take the next step. A pause that would end after the close ends in the next morning."""
        if (seconds := next(script, None)) is None:
            return
        if seconds < self.left_s:
            at_ns = self.floor.now_ns + int(max(seconds, 0) * SECOND_NS) + 1
            self.floor.schedule(at_ns, self.play, (script,))
        else:
            self._tomorrow.append(script)

    def start_day(self) -> None:
        self.opened_ns = self.floor.now_ns
        waiting, self._tomorrow = self._tomorrow, []
        for script in waiting:
            self.floor.schedule(self.opened_ns + SECOND_NS, self.play, (script,))

    def nights(self, count: int, random: Random) -> Script:
        """Wait for a moment of a later trading day, or of today if `count` is 0."""
        for _ in range(count):
            yield OPEN_S
        yield random.uniform(0, self.left_s / 2)


class Player(Agent):
    """An account that trades one instrument."""

    def __init__(
        self, stage: Stage, account: str, symbol: str, firm: str = "", memo: bytes = b""
    ) -> None:
        stage.market.add_account(account, firm, memo)
        super().__init__(stage.floor, account, (symbol,), MILLISECOND_NS)
        self.stage, self.symbol, self.own = stage, symbol, self.holding(symbol)

    @property
    def seen(self) -> Quote:
        return self.quote(self.symbol)

    def best(self, side: int, behind_ticks: int = 0) -> int:
        """The best price of a side, or the last price while it is empty."""
        quote = self.seen
        price = (quote.bid if side == BUY else quote.ask) or quote.last // TICK * TICK
        return price - sign_of(side) * behind_ticks * TICK

    def inside(self) -> range:
        """The prices at which two orders meet no third one."""
        quote = self.seen
        is_usable = quote.state == TRADING and quote.bid and quote.ask
        return range(quote.bid + TICK, quote.ask, TICK) if is_usable else range(0)

    def post(self, side: int, shares: int, price: int, time_in_force: int = DAY) -> Order:
        return self.enter(self.symbol, side, shares, price, time_in_force)

    def through(self, side: int, bps: int) -> int:
        """A price so far beyond the best one of the other side."""
        price = self.best(other(side))
        return price + sign_of(side) * (price * bps // 10_000 // TICK * TICK)

    def take(self, side: int, shares: int, bps: int = 10) -> Order:
        return self.post(side, shares, self.through(side, bps), IOC)

    def cancel_all(self) -> None:
        for order in self.orders.values():
            self.cancel(order)

    def deposit(self, amount: int) -> None:
        """`amount` is in whole units of the currency, here and in `withdraw`."""
        self.stage.require(AdjustCash(CommandKind.ADJUST_CASH, self.account, amount * UNIT))

    def withdraw(self, amount: int) -> bool:
        """False if the exchange refuses, as it does when the money is invested."""
        command = AdjustCash(CommandKind.ADJUST_CASH, self.account, -amount * UNIT)
        return all(e[0] != EventKind.COMMAND_REFUSED for e in self.stage.market.command(command))

    def receive(self, shares: int) -> None:
        """Start with a position, which is short if `shares` is negative."""
        rows = ((self.account, self.symbol, shares, 0),)
        self.stage.require((*AdjustPositions(CommandKind.ADJUST_POSITIONS, rows), *_FORCED))

    def dabble(self, random: Random, every_s: float) -> Script:
        """Small orders until the close, which tend to reduce the position."""
        while (pause_s := random.expovariate(1 / every_s)) < self.stage.left_s - 1:
            yield pause_s
            side = BUY if random.random() < 0.5 - self.own.position / 2_000 else SELL
            shares = round(100 * usual_clips(random))
            if random.random() < 0.5:
                self.take(side, shares)
            else:
                order = self.post(side, shares, self.best(side, random.randrange(4)))
                self.wake_in(random.expovariate(0.1), self.cancel, order)

    def send_block(self, side: int, shares: int) -> None:
        """A large order takes the near prices, and its rest waits for 20 s."""
        self.wake_in(20, self.cancel, self.post(side, shares, self.through(side, 10)))


def other(side: int) -> int:
    return SELL if side == BUY else BUY


def sign_of(side: int) -> int:
    return 1 if side == BUY else -1
