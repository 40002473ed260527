"""A receiver of the feed as a member runs one: both lines, re-requests, its own books."""

from __future__ import annotations

from collections.abc import Sequence

from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.settings import line_settings
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.receiver import FeedReceiver
from replicated_exchange.marketdata.settings import LineSettings
from replicated_exchange.marketdata.tools.validator import StreamValidator

EVERY_TRADE = 10_000_000


class FeedCapture:
    """Listens on both lines from `start` on, and asks the re-request server for what is missing.

    `messages` are all messages in order from number 1; `depth` the books that they make.
    """

    def __init__(self, lines: LineSettings, rerequest: Address) -> None:
        self.messages: list[bytes] = []
        self.depth = MarketDepth(trades_kept=EVERY_TRADE)
        self.receiver = FeedReceiver(
            lines,
            on_messages=self._take,
            rerequest=rerequest,
            on_gap=lambda gap: self.depth.continue_at(gap.resumed),
        )

    async def start(self) -> None:
        """Join both groups. Raises OSError when that is not possible."""
        await self.receiver.start()

    async def close(self) -> None:
        """Leave the groups."""
        await self.receiver.close()

    def executions(self) -> list[tuple[int, int, int, str]]:
        """(match number, quantity, price, symbol) of every execution so far."""
        return [
            (trade.match_number, trade.shares, trade.price, book.symbol)
            for book in self.depth.books
            for trade in reversed(book.trades())
        ]

    def findings(self) -> list[str]:
        """The errors that an independent validator finds in the stream."""
        validator = StreamValidator()
        found = [
            finding
            for sequence, message in enumerate(self.messages, 1)
            for finding in validator.receive(sequence, message)
        ]
        found += validator.finish()
        return [f"message {number}: {check.value}: {text}" for number, check, text in found]

    def _take(self, first: int, messages: Sequence[bytes]) -> None:
        expected = self.depth.next_sequence_number
        assert first == expected, f"message {first} arrived, {expected} was expected"
        self.messages += messages
        self.depth.apply(messages)


def capture_of(config: Config) -> FeedCapture:
    """A capture of the feed of an exchange on this machine. Without multicast it listens as the
    first of addresses.feed_receivers."""
    addresses = config.addresses
    listen = None if addresses.multicast else addresses.feed_receivers[0]
    return FeedCapture(line_settings(config, listen), addresses.rerequest[0])
