"""The books that MeatPy builds from a feed."""

from __future__ import annotations

from datetime import datetime

from meatpy.itch50 import ITCH50MarketProcessor
from meatpy.itch50.itch50_market_message import ITCH50MarketMessage

from replicated_exchange.marketdata.depth import PriceLevel


class TheirBooks:
    """One processor per symbol, as MeatPy wants it; each gets the whole feed."""

    def __init__(self, symbols: list[str]) -> None:
        today = datetime(2026, 1, 1)
        self._processors = {one: ITCH50MarketProcessor(one, today) for one in symbols}

    def process(self, message: ITCH50MarketMessage) -> None:
        for processor in self._processors.values():
            processor.process_message(message)

    def levels(self, symbol: str) -> tuple[list[PriceLevel], list[PriceLevel]]:
        """Bids and asks, best first. Before the first order there is no book."""
        book = self._processors[symbol].current_lob
        if book is None:
            return [], []
        bids, asks = (
            [
                PriceLevel(one.price, sum(o.volume for o in one.queue), len(one.queue))
                for one in side
            ]
            for side in (book.bid_levels, book.ask_levels)
        )
        return bids, asks

    def orders(self, symbol: str) -> tuple[list[tuple[int, int]], list[tuple[int, int]]]:
        """(reference number, shares) of bids and asks in priority."""
        book = self._processors[symbol].current_lob
        if book is None:
            return [], []
        bids, asks = (
            [(order.order_id, order.volume) for level in side for order in level.queue]
            for side in (book.bid_levels, book.ask_levels)
        )
        return bids, asks

    def check_priority(self) -> None:
        """Raises when an execution was not of the oldest order at the best price."""
        for processor in self._processors.values():
            processor.processing_done()
