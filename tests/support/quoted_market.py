"""The market of the tests of the pages: one FIX session quotes, another one trades.

Unlike the simulated traders, it always has 16 prices on each side and stays near 100.00.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence
from typing import Final

from replicated_exchange.clients.fix_client import FixClient, new_order_single, order_cancel_request
from replicated_exchange.clients.tasks import cancel
from replicated_exchange.cluster.settings import Address
from replicated_exchange.harness.trading.traders import MIDDLE_PRICE, TICK
from replicated_exchange.oms.price import format_price
from replicated_exchange.protocols.fix import FixMessage

TURN_S: Final = 0.5
FARTHEST: Final = 70_000
"""The price stays this close to its start, which is inside of the price band."""
LEVELS: Final = 16
"""The quoting session has one order at each of this many prices on each side."""
TRADES_PER_TURN: Final = 0.4


class QuotedMarket:
    """Quotes and trades `symbols` until it is stopped, at a pace that people can follow."""

    def __init__(
        self, address: Address, sessions: tuple[str, str], symbols: Sequence[str], seed: int
    ) -> None:
        self._maker, self._taker = (FixClient(address, name, _ignore) for name in sessions)
        self._random = random.Random(seed)
        self._prices = dict.fromkeys(symbols, MIDDLE_PRICE)
        self._quotes: dict[tuple[str, str], dict[int, str]] = {
            (symbol, side): {} for symbol in symbols for side in "12"
        }
        """ClOrdID of each quote, by symbol and side, then by price."""
        self._prefix = f"live-{seed}-"
        self._count = 0
        self._task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Log on and start."""
        await asyncio.gather(self._maker.start(), self._taker.start())
        self._task = asyncio.create_task(self._run(), name="quoted-market")

    async def stop(self) -> None:
        """Log out; the quotes stay. Raises the error that ended the trading, if any."""
        if error := await cancel(self._task):
            raise error
        await asyncio.gather(self._maker.stop(), self._taker.stop())

    async def _run(self) -> None:
        while True:
            for symbol in self._prices:
                self._move(symbol)
                for side in "12":  # both sides first, or a new quote could trade with an old one
                    self._cancel_quotes(symbol, side)
                for side in "12":
                    self._enter_quotes(symbol, side)
                if self._random.random() < TRADES_PER_TURN:
                    self._trade(symbol)
                await asyncio.sleep(TURN_S / len(self._prices))

    def _move(self, symbol: str) -> None:
        """One step of a random walk that is drawn back to its start."""
        away = self._prices[symbol] - MIDDLE_PRICE
        step = round(self._random.gauss(-away / FARTHEST, 0.8)) * TICK
        self._prices[symbol] = MIDDLE_PRICE + max(-FARTHEST, min(FARTHEST, away + step))

    def _levels(self, symbol: str, side: str) -> list[int]:
        """The prices to quote, the best first."""
        step = -TICK if side == "1" else TICK
        return [self._prices[symbol] + step * distance for distance in range(1, LEVELS + 1)]

    def _cancel_quotes(self, symbol: str, side: str) -> None:
        """Cancel the quotes outside of the levels, and one more, mostly near the best price."""
        levels, quotes = self._levels(symbol, side), self._quotes[symbol, side]
        renewed = levels[int(LEVELS * self._random.random() ** 3)]
        for price in [each for each in quotes if each == renewed or each not in levels]:
            request = order_cancel_request(self._name(), quotes.pop(price), symbol, side)
            self._maker.send("F", request)

    def _enter_quotes(self, symbol: str, side: str) -> None:
        """Quote each level that has no quote."""
        quotes = self._quotes[symbol, side]
        for price in self._levels(symbol, side):
            if price not in quotes:
                quotes[price] = name = self._name()
                quantity = 100 * self._random.randint(2, 12)
                order = new_order_single(name, symbol, side, quantity, format_price(price))
                self._maker.send("D", order)

    def _trade(self, symbol: str) -> None:
        side = self._random.choice("12")
        sign = 1 if side == "1" else -1
        price = format_price(self._prices[symbol] + sign * LEVELS * TICK)
        quantity = 50 * self._random.randint(1, 8)
        order = new_order_single(self._name(), symbol, side, quantity, price, time_in_force="3")
        self._taker.send("D", order)

    def _name(self) -> str:
        self._count += 1
        return f"{self._prefix}{self._count}"


def _ignore(message: FixMessage, received_ns: int) -> None:
    """Reports are not needed: a filled quote is replaced when its turn comes."""
