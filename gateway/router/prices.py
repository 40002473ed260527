"""The best prices of one venue, from a FIX subscription. Only the latest ones are reported."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final, TypeAlias

from gateway.router.initiator import Initiator
from matching.types import BUY
from oms.state.reference_data import HIGHEST_STOCK_LOCATE, is_symbol
from oms.submissions import QUOTES_TOGETHER
from protocols.fix import FixMessage, parse_fix_price, parse_quantity
from protocols.fix_validation import printable

Row: TypeAlias = tuple[str, int, int, int, int]
"""A row of ReportVenue."""

_BID, _OFFER = "0", "1"
_DELETE: Final = "2"  # MDUpdateAction(279)
_TRADING: Final = ("3", "17", "20")
"""SecurityTradingStatus(326): resumed, ready to trade, and unknown, which says nothing."""
_LEVELS_KEPT: Final = 50

logger = logging.getLogger(__name__)


class VenuePrices:
    def __init__(self, initiator: Initiator, symbols: Sequence[str]) -> None:
        self._initiator, self._symbols = initiator, symbols
        self._levels: dict[str, dict[str, dict[int, int]]] = {}
        """Shares by symbol, side and price."""
        self._stopped: set[str] = set()  # the venue does not trade them now
        self.changed: dict[str, None] = {}

    def logged_on(self, now_ns: int) -> None:
        """Subscribe to each instrument on its own, so that an unknown one harms no other."""
        self.report_again()
        self._levels.clear()
        self._stopped.clear()
        for symbol in self._symbols:
            request = (263, 1), (264, 1), (265, 1), (267, 2), (269, _BID), (269, _OFFER), (146, 1)
            self._initiator.send("V", ((262, f"P{symbol}"), *request, (55, symbol)), now_ns)
            self._initiator.send("e", ((324, f"S{symbol}"), (55, symbol), (263, 1)), now_ns)

    def received(self, message: FixMessage, now_ns: int) -> None:
        symbol = message.get(55) or ""
        if message.msg_type == "W" and self._keeps(symbol):
            self._levels[symbol] = {_BID: {}, _OFFER: {}}
            for entry in _entries(message, 269):
                self._change(symbol, entry)
        elif message.msg_type == "X":
            for entry in _entries(message, 279):
                if self._keeps(symbol := entry.get(55, symbol)):
                    self._change(symbol, entry)
        elif message.msg_type == "f" and self._keeps(symbol):
            is_trading = message.get(326) in (*_TRADING, None)
            (self._stopped.discard if is_trading else self._stopped.add)(symbol)
        elif message.msg_type == "Y":
            asked, why = printable(message.get(262) or ""), printable(message.get(58) or "")
            logger.warning("%s gets no prices for %s: %s", self._initiator.name, asked[1:], why)

    def _keeps(self, symbol: str) -> bool:
        """Note that an instrument changes, unless it cannot be one of this exchange."""
        if symbol not in self._levels:
            if not is_symbol(symbol) or len(self._levels) >= HIGHEST_STOCK_LOCATE:
                return False
            self._levels[symbol] = {_BID: {}, _OFFER: {}}
        self.changed[symbol] = None
        return True

    def _change(self, symbol: str, entry: dict[int, str]) -> None:
        levels = self._levels[symbol].get(entry.get(269, ""))
        price, shares = parse_fix_price(entry.get(270, "")), parse_quantity(entry.get(271, ""))
        if levels is None or not price:
            return
        if entry.get(279) == _DELETE or not shares:
            levels.pop(price, None)
        elif price in levels or len(levels) < _LEVELS_KEPT:
            levels[price] = shares

    def report_again(self) -> None:
        self.changed |= dict.fromkeys(self._levels)

    def take_changes(self) -> tuple[Row, ...]:
        """The present prices of the next instruments that have changed."""
        return tuple(map(self.take, list(islice(self.changed, QUOTES_TOGETHER))))

    def take(self, symbol: str) -> Row:
        """The present prices of an instrument, which then count as reported."""
        self.changed.pop(symbol, None)
        return self._row(symbol)

    def offer_to(self, symbol: str, side: int) -> tuple[int, int]:
        """The price and the shares that an order of this side can take."""
        row = self._row(symbol)
        return row[3:] if side == BUY else row[1:3]

    def _row(self, symbol: str) -> Row:
        sides = self._levels.get(symbol)
        if sides is None or symbol in self._stopped:
            return symbol, 0, 0, 0, 0
        bid, ask = (
            max(sides[_BID].items(), default=(0, 0)),
            min(sides[_OFFER].items(), default=(0, 0)),
        )
        return symbol, *bid, *ask


def _entries(message: FixMessage, first_tag: int) -> Iterator[dict[int, str]]:
    """The entries of a message's repeating group, each of which starts with this tag."""
    entry: dict[int, str] | None = None
    for tag, value in message.fields:
        if tag == first_tag:
            if entry is not None:
                yield entry
            entry = {}
        if entry is not None:
            entry[tag] = value
    if entry is not None:
        yield entry
