"""The trades on the feed during a drill. The drill joins in the middle of a day, and has no books
of the earlier orders."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final, NamedTuple

from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.settings import line_settings
from replicated_exchange.exchange.connections.http_client import CONNECT_ERRORS, get_json, one_ready
from replicated_exchange.marketdata.receiver import FeedReceiver
from replicated_exchange.protocols import itch50
from replicated_exchange.protocols import itch50_messages as m

_NOBODY_SENDS: Final = Address("127.0.0.1", 0)


class Print(NamedTuple):
    """A trade. `price` is None if it has executed an order from before the drill."""

    match_number: int
    shares: int
    price: int | None


class Tape:
    """Reads both lines, and asks the re-request server for what they lack. Without multicast, all
    messages come from that server."""

    def __init__(self, config: Config, start_at: int) -> None:
        self.start_at = start_at
        self.prints: list[Print] = []
        self._config = config
        self._prices: dict[int, int] = {}
        """By order reference number."""
        self._in_auctions: set[int] = set()
        lines = line_settings(config)
        if not config.addresses.multicast:
            lines = replace(lines, line_a=_NOBODY_SENDS, line_b=_NOBODY_SENDS)
        self.receiver = FeedReceiver(
            lines, on_messages=self._take, rerequest=config.addresses.rerequest, start_at=start_at
        )

    async def learn_end(self) -> None:
        """Request the messages that the market-data process has beyond those of the lines."""
        with suppress(*CONNECT_ERRORS):
            self.receiver.announce(await next_message_number(self._config))

    def _take(self, first: int, messages: Sequence[bytes]) -> None:
        for message in map(itch50.decode, messages):
            match message:
                case m.AddOrder() | m.AddOrderMpid():
                    self._prices[message.order_reference_number] = message.price
                case m.OrderReplace():
                    self._prices.pop(message.original_order_reference_number, None)
                    self._prices[message.new_order_reference_number] = message.price
                case m.OrderDelete():
                    self._prices.pop(message.order_reference_number, None)
                case m.OrderExecuted(match_number=number, executed_shares=shares):
                    price = self._prices.get(message.order_reference_number)
                    self.prints.append(Print(number, shares, price))
                case m.Trade(match_number=number, shares=shares):
                    self.prints.append(Print(number, shares, message.price))
                # An auction reports each displayed side of a trade.
                case m.OrderExecutedWithPrice(match_number=number, executed_shares=shares):
                    if number not in self._in_auctions:
                        self._in_auctions.add(number)
                        self.prints.append(Print(number, shares, message.execution_price))


async def next_message_number(config: Config) -> int:
    """That of the feed's next message. Raises one of CONNECT_ERRORS."""
    status = await get_json(await one_ready(config.addresses.marketdata_http), "/status")
    return int(status["sequence"]) + 1
