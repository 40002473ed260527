"""The bodies of full (W) and incremental (X) refreshes. Pure.

A View is the state that a subscriber holds. An incremental refresh is the difference between two
views, so a subscriber may skip any number of states. Equal subscriptions share a Topic, which
builds each view and each body once.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.marketdata.fix.market import Instrument, Print
from replicated_exchange.oms.price import format_price
from replicated_exchange.protocols.fix import UtcTimestampCache
from replicated_exchange.protocols.fix_dictionary import FIX42
from replicated_exchange.protocols.fix_validation import FixDictionary
from replicated_exchange.protocols.itch50 import dated

FULL: Final = "W"
INCREMENTAL: Final = "X"
BID, OFFER, TRADE, INDEX = "0", "1", "2", "3"
OPENING, CLOSING, HIGH, LOW, AVERAGE, IMBALANCE, VOLUME = "4", "5", "7", "8", "9", "A", "B"
ENTRY_TYPES: Final = {
    BID: "bid",
    OFFER: "offer",
    TRADE: "trade",
    INDEX: "index value",
    OPENING: "opening price",
    CLOSING: "closing price",
    HIGH: "high",
    LOW: "low",
    AVERAGE: "VWAP",
    IMBALANCE: "imbalance",
    VOLUME: "volume",
}
"""The supported values of MDEntryType(269)."""
PRINTS_PER_MESSAGE: Final = 100
_NEW, _CHANGE, _DELETE = "0", "1", "2"  # MDUpdateAction(279)
_IMBALANCE_SIDES: Final = {"B": "277=P\x01", "S": "277=Q\x01"}

Level: TypeAlias = tuple[int, int, int]
"""Price, shares, number of orders."""
Refresh: TypeAlias = tuple[str, str]
"""MsgType, and the body behind MDReqID(262); ("", "") if there is nothing to send."""

_NOTHING: Final[Refresh] = ("", "")
_price: Final = lru_cache(maxsize=1 << 14)(format_price)
_trade_time: Final = UtcTimestampCache().format
_now: Final = UtcTimestampCache().format


class Terms(NamedTuple):
    """What a MarketDataRequest(V) asks for each instrument. `depth` None means all levels."""

    dictionary: FixDictionary
    entry_types: frozenset[str]
    depth: int | None
    is_incremental: bool


class View:
    """One state of an instrument, as far as some Terms show it. It never changes. `values` has the
    encoded fields of each statistic that exists, by its entry type."""

    __slots__ = ("asks", "bids", "last_price", "values")

    def __init__(
        self, bids: list[Level], asks: list[Level], last_price: int, values: dict[str, str]
    ) -> None:
        self.bids = bids
        self.asks = asks
        self.last_price = last_price
        self.values = values


class Topic:
    """One instrument under some Terms. `work` counts the levels and entries that it has handled."""

    def __init__(self, instrument: Instrument, terms: Terms) -> None:
        self.instrument = instrument
        self.terms = terms
        self.has_trades = TRADE in terms.entry_types
        self.work = 0
        self._statistics = sorted(terms.entry_types - {BID, OFFER, TRADE})
        self._symbol = f"55={instrument.symbol}\x01"
        self._view: View | None = None
        self._made: dict[tuple[View | None, int], tuple[Refresh, View]] = {}

    def outdate(self) -> None:
        """The instrument has changed, or subscribers have got further prints."""
        self._view = None
        self._made.clear()

    def refresh(self, held: View | None, prints: list[Print], now_ns: int) -> tuple[Refresh, View]:
        """The next message for a subscriber, and the view that it holds afterwards. `held` is its
        view; None gives a full refresh. `prints` are all that it has not been sent, and the message
        has the first PRINTS_PER_MESSAGE of them."""
        # Lists of unsent prints all end with the latest one, so their lengths identify them.
        key = held, len(prints)
        made = self._made.get(key)
        if made is None:
            made = self._made[key] = self._make(held, prints, now_ns)
        return made

    def _make(self, held: View | None, prints: list[Print], now_ns: int) -> tuple[Refresh, View]:
        view = self._view = self._view or self._look()
        sent = prints[:PRINTS_PER_MESSAGE]
        trades = [each for each in sent if each.shares]
        self.work += 2 * len(sent) + (len(view.bids) + len(view.asks)) // 4 + 5
        known_price = trades[-1].price if trades else held.last_price if held else 0
        if len(sent) < len(prints):  # the last price follows the last trade
            view = View(view.bids, view.asks, known_price, view.values)
        if held is not None and self.terms.is_incremental:
            return self._incremental(held, view, sent, known_price, now_ns), view
        if held is not None and not trades and _are_equal(held, view):
            return _NOTHING, view
        return self._full(view, trades, now_ns), view

    def _look(self) -> View:
        instrument, types, depth = self.instrument, self.terms.entry_types, self.terms.depth
        book = instrument.book
        bids = book.levels("B", depth) if book and BID in types else []
        asks = book.levels("S", depth) if book and OFFER in types else []
        values = {kind: text for kind in self._statistics if (text := _statistic(instrument, kind))}
        return View(bids, asks, instrument.last_price if self.has_trades else 0, values)

    def _full(self, view: View, trades: Sequence[Print], now_ns: int) -> Refresh:
        entries = [
            f"269={side}\x01270={_price(price)}\x01271={shares}\x01346={orders}\x01290={place}\x01"
            for side, levels in ((BID, view.bids), (OFFER, view.asks))
            for place, (price, shares, orders) in enumerate(levels, 1)
        ]
        entries += [f"269=2\x01{_trade(each, now_ns)}" for each in trades]
        if view.last_price and not (trades and trades[-1].price == view.last_price):
            entries.append(f"269=2\x01270={_price(view.last_price)}\x01")
        entries += [f"269={kind}\x01{text}" for kind, text in view.values.items()]
        self.work += len(entries)
        head, dictionary = self._symbol, self.terms.dictionary
        if dictionary is FIX42 and self.has_trades:  # it has no entry type for the volume
            head += f"387={self.instrument.day.volume}\x01"
        return FULL, f"{head}268={len(entries)}\x01{''.join(entries)}"

    def _incremental(
        self, held: View, view: View, prints: Sequence[Print], known_price: int, now_ns: int
    ) -> Refresh:
        """Deletions precede the other levels, so that a book is never too deep or crossed."""
        symbol = self._symbol
        entries = [
            f"279=0\x01269=2\x01278={each.match_number}\x01{symbol}{_trade(each, now_ns)}"
            if each.shares
            else f"279=2\x01285=0\x01269=2\x01278={each.match_number}\x01{symbol}"
            for each in prints
        ]
        if view.last_price not in (0, known_price):
            entries.append(f"279=1\x01269=2\x01{symbol}270={_price(view.last_price)}\x01")
        levels: list[str] = []
        if held.bids != view.bids:
            _compare(f"\x01269=0\x01{symbol}270=", held.bids, view.bids, entries, levels)
        if held.asks != view.asks:
            _compare(f"\x01269=1\x01{symbol}270=", held.asks, view.asks, entries, levels)
        entries += levels
        if held.values != view.values:
            for kind in self._statistics:
                old, new = held.values.get(kind, ""), view.values.get(kind, "")
                if old != new:
                    action = _CHANGE if old and new else _NEW if new else _DELETE
                    entries.append(f"279={action}\x01269={kind}\x01{symbol}{new}")
        self.work += len(entries)
        return (INCREMENTAL, f"268={len(entries)}\x01{''.join(entries)}") if entries else _NOTHING


def _compare(
    head: str, old: list[Level], new: list[Level], deletions: list[str], others: list[str]
) -> None:
    """Append the entries that turn the levels of a side into new ones."""
    left = {level[0]: level for level in old}
    for level in new:
        before = left.pop(level[0], None)
        if before != level:
            price, shares, orders = level
            action = _NEW if before is None else _CHANGE
            others.append(f"279={action}{head}{_price(price)}\x01271={shares}\x01346={orders}\x01")
    deletions += [f"279=2{head}{_price(price)}\x01" for price in left]


def _are_equal(one: View, other: View) -> bool:
    return all(getattr(one, name) == getattr(other, name) for name in View.__slots__)


def _trade(trade: Print, now_ns: int) -> str:
    date, _, time = _trade_time(dated(trade.timestamp, now_ns)).partition("-")
    return f"270={_price(trade.price)}\x01271={trade.shares}\x01272={date}\x01273={time}\x01"


def _statistic(instrument: Instrument, kind: str) -> str:
    """The fields of an entry; "" while the instrument has no such value."""
    day = instrument.day
    if kind == IMBALANCE:
        if (auction := instrument.imbalance) is None:
            return ""
        fields = f"270={_price(auction.near_price)}\x01" if auction.near_price else ""
        side = _IMBALANCE_SIDES.get(auction.imbalance_direction, "")
        return f"{fields}271={auction.imbalance_shares}\x01{side}"
    if kind == INDEX:
        if not instrument.level:
            return ""
        date, _, time = _now(instrument.level_ns).partition("-")
        return f"270={format_price(instrument.level)}\x01272={date}\x01273={time}\x01"
    if kind == CLOSING:
        return f"270={_price(instrument.previous_close)}\x01"
    if not day.volume:
        return ""
    if kind == VOLUME:
        return f"271={day.volume}\x01"
    if kind == AVERAGE:
        return f"270={format_price(day.value // day.volume)}\x01"
    price = day.open_price if kind == OPENING else day.high_price if kind == HIGH else day.low_price
    return f"270={_price(price)}\x01"
