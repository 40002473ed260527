"""ItchFeed: events of the exchange -> numbered ITCH 5.0 messages. A pure function of the log.

Every node runs one over the same batches and gets the same messages under the same numbers. So line
B continues when the leader fails, and any node can fill any gap.

| event                          | messages                                                   |
|--------------------------------|------------------------------------------------------------|
| SystemEvent                    | S; C, the end of messages, comes right behind E            |
| InstrumentAdded                | R, then H with state H: halted until a TradingAction with T |
| TradingAction                  | H: TRADING is T; HALTED and CLOSED are H; auctions are Q   |
| BookAdded                      | A                                                          |
| OrderExecuted, Liquidity.ADDED | E; at 0 shares left the order is gone, no D follows        |
| the same, ADDED_HIDDEN         | P: with shares that were never displayed                   |
| BookExecuted                   | C, not printable: Q prints the whole auction               |
| AuctionExecuted                | Q                                                          |
| AuctionIndicated               | I                                                          |
| AuctionCollarSet               | J                                                          |
| TradeBusted                    | B                                                          |
| CircuitBreakersSet             | V, the index as Price(8): 100 at the close of the day before |
| CircuitBreakerTripped          | W                                                          |
| BookReduced                    | X                                                          |
| BookDeleted                    | D                                                          |
| BookReplaced                   | U                                                          |

All other events are private or have no message of their own (PriceBandSet). The taking side of a
trade never rested in the book, so it is not shown. The timestamp is the batch's, in ns since
midnight UTC. Source: Nasdaq TotalView-ITCH 5.0.

ExchangeRestored has no message. The numbers of the messages jump with those of the events
(cluster/gaps.py), but without the base of a partition.

Batches of rules 3 yield the same numbers and bytes as in the release with those rules: C is the
first message of the next day, and the reference price in I is the auction's.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, NotRequired, TypedDict

from replicated_exchange import native
from replicated_exchange.cluster.gaps import Gap, Gaps, base_of
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.matching.types import Side
from replicated_exchange.native.events import PackedEvents
from replicated_exchange.oms import events as e
from replicated_exchange.oms import wire
from replicated_exchange.oms.events import (
    Event,
    EventKind,
    Liquidity,
    SystemEventCode,
    TradingState,
)
from replicated_exchange.oms.events.codes import ADDING
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.version import CURRENT_RULES, RULES
from replicated_exchange.protocols import itch50
from replicated_exchange.protocols import itch50_messages as m
from replicated_exchange.protocols.itch50 import (
    pack_add_order,
    pack_order_cancel,
    pack_order_delete,
    pack_order_executed,
    pack_order_replace,
    pack_trade,
)
from replicated_exchange.protocols.itch50_messages import (
    HALT_REASONS,
    EventCode,
    Message,
    TradingStateCode,
)

TRADING_STATES = {
    # ITCH has no state "closed"; for a receiver both mean that nothing trades.
    TradingState.CLOSED: TradingStateCode.HALTED,
    TradingState.HALTED: TradingStateCode.HALTED,
    TradingState.TRADING: TradingStateCode.TRADING,
    TradingState.PRE_OPEN: TradingStateCode.QUOTATION_ONLY,
    TradingState.OPENING_AUCTION: TradingStateCode.QUOTATION_ONLY,
    TradingState.CLOSING_AUCTION: TradingStateCode.QUOTATION_ONLY,
    TradingState.AUCTION_CALL: TradingStateCode.QUOTATION_ONLY,
    TradingState.EMERGENCY_CLOSED: TradingStateCode.HALTED,
}
CROSS_TYPES = {
    # Orders collected before a halt trade when it ends, like those of an auction call.
    TradingState.HALTED: "H",
    TradingState.CLOSED: "H",
    TradingState.EMERGENCY_CLOSED: "H",
    TradingState.PRE_OPEN: "O",
    TradingState.OPENING_AUCTION: "O",
    TradingState.CLOSING_AUCTION: "C",
    TradingState.AUCTION_CALL: "H",
}

# Events carry plain integers, which are faster to look up than enumeration members.
_SELLS = (Side.SELL, Side.SELL_SHORT, Side.SELL_SHORT_EXEMPT)
_SIDES = {int(Side.BUY): b"B"} | dict.fromkeys(map(int, _SELLS), b"S")
_ORDER_EXECUTED = int(EventKind.ORDER_EXECUTED)
_BOOK_ADDED = int(EventKind.BOOK_ADDED)
_BOOK_REDUCED = int(EventKind.BOOK_REDUCED)
_BOOK_DELETED = int(EventKind.BOOK_DELETED)
_BOOK_REPLACED = int(EventKind.BOOK_REPLACED)
_EXCHANGE_RESTORED = int(EventKind.EXCHANGE_RESTORED)
_ADDED = int(Liquidity.ADDED)
_RARE = frozenset(
    int(kind)
    for kind in (
        EventKind.BOOK_EXECUTED,
        EventKind.AUCTION_EXECUTED,
        EventKind.AUCTION_INDICATED,
        EventKind.AUCTION_COLLAR_SET,
        EventKind.INSTRUMENT_ADDED,
        EventKind.TRADING_ACTION,
        EventKind.SYSTEM_EVENT,
        EventKind.SHORT_SALES_RESTRICTED,
        EventKind.TRADE_BUSTED,
        EventKind.CIRCUIT_BREAKERS_SET,
        EventKind.CIRCUIT_BREAKER_TRIPPED,
        EventKind.OPERATOR_ACTED,
        EventKind.TASK_PROGRESSED,
        EventKind.SHARES_CONVERTED,
        EventKind.CORPORATE_ACTION_APPLIED,
    )
)
_REVISING = (
    e.OperatorActed,
    e.TaskProgressed,
    e.SharesConverted,
    e.CorporateActionApplied,
    e.TradeBusted,
    e.SystemEvent,
)
"""The events with which an instrument may change in a way that the messages do not show."""
_PRICE_OF_INDEX = 10_000  # parts per million to Price(8), where 1,000,000 is 100.00000000

DATES_KEPT: Final = 1_000


class DatedMessage(NamedTuple):
    """From message `number` on the date is `day`, in days since 1970 (UTC). `starts_day`: the
    message is System Event O, from which books can be built without earlier messages."""

    number: int
    day: int
    starts_day: bool


class FeedDates:
    """Dates of feed messages, ordered by number. Keeps the last DATES_KEPT entries.

    ITCH timestamps count from midnight and carry no date. Every node derives the same table from
    the log, so a reader can date old messages without a clock.
    """

    def __init__(self, entries: Iterable[DatedMessage] = ()) -> None:
        self._entries = list(entries)

    @property
    def last_day(self) -> int | None:
        """The date of the newest message, None without any."""
        return self._entries[-1].day if self._entries else None

    def append(self, entry: DatedMessage) -> None:
        """Append an entry with a higher number than all others."""
        assert not self._entries or entry.number > self._entries[-1].number, f"{entry} is not new"
        self._entries.append(entry)
        del self._entries[:-DATES_KEPT]

    def since(self, number: int) -> list[DatedMessage]:
        """The entry that dates message `number`, and all later ones."""
        return self._entries[max(0, self._index_of(number)) :]

    def merge(self, newer: Iterable[DatedMessage]) -> None:
        """Merge the result of `since` on another table."""
        known = {entry.number for entry in self._entries}
        self._entries += (entry for entry in newer if entry.number not in known)
        self._entries.sort()
        del self._entries[:-DATES_KEPT]

    def day_of(self, number: int) -> int | None:
        """The date of an existing message; None if it is older than the table."""
        at = self._index_of(number)
        return self._entries[at].day if at >= 0 else None

    def starts(self, number: int) -> list[int]:
        """Starting points for a reader that needs the messages from `number` on, best first: the
        last start of a day up to that number, then each later one."""
        numbers = [entry.number for entry in self._entries if entry.starts_day]
        return numbers[max(0, bisect_right(numbers, number) - 1) :]

    def _index_of(self, number: int) -> int:
        return bisect_right(self._entries, number, key=lambda entry: entry.number) - 1


class FeedSnapshot(TypedDict):
    """The state of a feed, as the snapshot of a node stores it."""

    next_sequence_number: int
    ended: bool
    """Whether the day has ended."""
    dates: NotRequired[list[list[int]]]
    """The fields of each DatedMessage. Snapshots of the first release have no dates."""
    instruments: list[list[int | str]]
    """The stock locate and the symbol of each instrument."""
    gaps: NotRequired[list[list[int]]]
    """The gaps in the numbers of the messages, if there are any."""


class ItchFeed:
    """Turns batches into messages and counts them. Message numbers start at 1."""

    __slots__ = ("__dict__", "_day_starts", "_locates", "_stocks", "dates", "next_sequence_number")

    def __init__(self) -> None:
        self.next_sequence_number = 1
        self.gaps = Gaps()
        self.dates = FeedDates()
        self.revisions = 0
        """Counts such changes in this process (marketdata/instrument_facts.py)."""
        self._day_ended = False
        """True from System Event C to the next O."""
        self._day_starts = False
        """True while the current batch has a System Event O that is not in `dates` yet."""
        self._rules = CURRENT_RULES
        """The rules of the current batch."""
        self._stocks: dict[int, bytes] = {}
        self._locates: dict[str, int] = {}

    def messages(self, batch: AppliedBatch) -> Sequence[bytes]:
        """The messages of one batch; the last one precedes the new `next_sequence_number`."""
        self._rules = RULES.get(batch.rules, CURRENT_RULES)
        time_ns = batch.time_ns % itch50.NS_PER_DAY
        timestamp = itch50.timestamp_field(time_ns)
        stocks = self._stocks
        messages: list[bytes] | native.core.Blocks = []
        events: Iterable[Event] = batch.events
        if type(events) is PackedEvents:
            messages, frequent = native.core.Blocks(), native.core.itch_messages
            events = events.left_by(partial(frequent, time_ns, stocks, self._locates, messages))
        append = messages.append
        # Frequent events are inlined: a node without the compiled core runs this for every event.
        for event in events:
            kind = event[0]
            if kind == _BOOK_ADDED:
                added = wire.read(e.BookAdded, event)
                message = pack_add_order(
                    b"A",
                    added.stock_locate,
                    timestamp,
                    added.order_reference_number,
                    _SIDES[added.side],
                    added.quantity,
                    stocks[added.stock_locate],
                    added.price,
                )
                append(message)
            elif kind == _BOOK_DELETED:
                deleted = wire.read(e.BookDeleted, event)
                reference = deleted.order_reference_number
                append(pack_order_delete(b"D", deleted.stock_locate, timestamp, reference))
            elif kind == _ORDER_EXECUTED:
                executed = wire.read(e.OrderExecuted, event)
                if executed.liquidity in ADDING:
                    append(self._order_executed(executed, timestamp))
            elif kind == _BOOK_REPLACED:
                replaced = wire.read(e.BookReplaced, event)
                message = pack_order_replace(
                    b"U",
                    replaced.stock_locate,
                    timestamp,
                    replaced.original_reference_number,
                    replaced.new_reference_number,
                    replaced.quantity,
                    replaced.price,
                )
                append(message)
            elif kind == _BOOK_REDUCED:
                reduced = wire.read(e.BookReduced, event)
                message = pack_order_cancel(
                    b"X",
                    reduced.stock_locate,
                    timestamp,
                    reduced.order_reference_number,
                    reduced.canceled_qty,
                )
                append(message)
            elif kind in _RARE:
                for each in self._rare(decode(event), time_ns):
                    append(itch50.encode(each))
            elif kind == _EXCHANGE_RESTORED:  # the first event of its batch
                restored = wire.read(e.ExchangeRestored, event)
                self._skip_to(batch.first_event_seq - base_of(restored.last_order_id))
        if messages:
            day = batch.time_ns // itch50.NS_PER_DAY
            if day != self.dates.last_day or self._day_starts:
                self._date(messages, day)
            self.next_sequence_number += len(messages)
        return messages

    @property
    def names(self) -> tuple[dict[int, bytes], dict[str, int]]:
        """The Stock field of each stock locate, and the stock locate of each symbol."""
        return self._stocks, self._locates

    def _skip_to(self, number: int) -> None:
        if number > self.next_sequence_number:
            self.gaps.add(Gap(self.next_sequence_number - 1, number))
            self.next_sequence_number = number

    def snapshot(self) -> FeedSnapshot:
        state: FeedSnapshot = {
            "next_sequence_number": self.next_sequence_number,
            "ended": self._day_ended,
            "dates": [list(entry) for entry in self.dates.since(1)],
            "instruments": [[locate, symbol] for symbol, locate in self._locates.items()],
        }
        if self.gaps:
            state["gaps"] = [list(gap) for gap in self.gaps]
        return state

    def restore(self, state: Any) -> None:
        """Continue from a result of `snapshot`; None: from the first message."""
        state = state or {"next_sequence_number": 1, "ended": False, "instruments": []}
        self.next_sequence_number = state["next_sequence_number"]
        self._day_ended = state["ended"]
        self.gaps = Gaps(state.get("gaps", ()))
        # Snapshots of the first release have no dates.
        self.dates = FeedDates(DatedMessage(*entry) for entry in state.get("dates", ()))
        self._stocks, self._locates = {}, {}
        for locate, symbol in state["instruments"]:
            self._add_instrument(symbol, locate)

    def _date(self, messages: Sequence[bytes], day: int) -> None:
        """Record the date of a batch that is the first of a date, or in which a day starts."""
        first = self.next_sequence_number
        starts = [
            first + index
            for index, message in enumerate(messages)
            if self._day_starts and message[:1] == b"S" and message[-1:] == b"O"
        ]
        if day != self.dates.last_day and first not in starts:
            self.dates.append(DatedMessage(first, day, False))
        for number in starts:
            self.dates.append(DatedMessage(number, day, True))
        self._day_starts = False

    def _order_executed(self, event: e.OrderExecuted, timestamp: bytes) -> bytes:
        """Return the message for the resting side of a trade."""
        locate = self._locates[event.symbol]
        quantity = event.last_qty
        match = event.match_number
        if event.liquidity == _ADDED:
            reference = event.order_reference_number
            return pack_order_executed(b"E", locate, timestamp, reference, quantity, match)
        # P reveals neither the side nor the number of the hidden order (since 2014).
        stock = self._stocks[locate]
        return pack_trade(
            b"P", locate, timestamp, 0, b"B", quantity, stock, event.last_price, match
        )

    def _rare(self, event: wire.EventRecord, time: int) -> Sequence[Message]:
        """The messages of an event of the _RARE kinds."""
        self.revisions += isinstance(event, _REVISING)
        match event:
            case e.BookExecuted(stock_locate=locate, order_reference_number=reference):
                trade = event.quantity, event.match_number, "N", event.price
                return [m.OrderExecutedWithPrice(locate, 0, time, reference, *trade)]
            case e.AuctionExecuted(stock_locate=locate):
                cross = CROSS_TYPES[TradingState(event.auction)]
                auction = event.quantity, event.symbol, event.price, event.match_number
                return [m.CrossTrade(locate, 0, time, *auction, cross)]
            case e.AuctionIndicated():
                return [self._imbalance(event, time)]
            case e.AuctionCollarSet(stock_locate=locate, symbol=symbol):
                collar = event.reference_price, event.highest_price, event.lowest_price
                return [m.LuldAuctionCollar(locate, 0, time, symbol, *collar, event.extension)]
            case e.InstrumentAdded(symbol=symbol, stock_locate=locate):
                self._add_instrument(symbol, locate)
                halted = m.StockTradingAction(locate, 0, time, symbol, "H", "", "")
                return [directory_message(locate, time, symbol, event.lot_size), halted]
            case e.TradingAction(symbol=symbol, trading_state=state, reason=reason):
                is_announced = event.stock_locate in self._stocks
                if is_announced or not self._rules.feed_omits_unannounced_instruments:
                    return [trading_action_message(event.stock_locate, time, symbol, state, reason)]
            case e.SystemEvent():
                return [m.SystemEvent(0, 0, time, code) for code in self._system_codes(event.code)]
            # After the end of the day, the next day publishes the restriction.
            case e.ShortSalesRestricted() if not self._day_ended:
                action = "021"[event.days]  # 2 days: the price fell today; 1: yesterday
                return [m.RegShoRestriction(event.stock_locate, 0, time, event.symbol, action)]
            case e.TradeBusted():
                return [m.BrokenTrade(event.stock_locate, 0, time, event.match_number)]
            case e.CircuitBreakersSet():
                levels = event.level_1, event.level_2, event.level_3
                prices = [level * _PRICE_OF_INDEX for level in levels]
                return [m.MwcbDeclineLevel(0, 0, time, *prices)]
            case e.CircuitBreakerTripped(level=level):
                return [m.MwcbStatus(0, 0, time, str(level))]
        return []

    def _imbalance(self, event: e.AuctionIndicated, timestamp: int) -> m.NetOrderImbalance:
        if event.imbalance_qty:
            direction = "B" if event.imbalance_qty > 0 else "S"
        else:
            direction = "N" if event.paired_qty else "O"
        shows_price = self._rules.feed_indicates_the_paired_price
        return m.NetOrderImbalance(
            stock_locate=event.stock_locate,
            tracking_number=0,
            timestamp=timestamp,
            paired_shares=event.paired_qty,
            imbalance_shares=abs(event.imbalance_qty),
            imbalance_direction=direction,
            stock=event.symbol,
            far_price=event.price,
            near_price=event.price,
            current_reference_price=event.price if shows_price else event.reference_price,
            cross_type=CROSS_TYPES[TradingState(event.auction)],
            price_variation_indicator=_price_variation(event.price, event.reference_price),
        )

    def _add_instrument(self, symbol: str, locate: int) -> None:
        known = self._locates.get(symbol)  # every day announces all instruments again
        is_new = known is None and locate not in self._stocks
        assert known == locate or is_new, f"stock_locate {locate} was added twice"
        self._stocks[locate] = itch50.stock_field(symbol)
        self._locates[symbol] = locate

    def _system_codes(self, event_code: int) -> list[EventCode]:
        code = EventCode[SystemEventCode(event_code).name]
        if code == EventCode.END_OF_MESSAGES and self._day_ended:
            return []
        codes = [code]
        if code == EventCode.END_OF_SYSTEM_HOURS and self._rules.feed_ends_with_the_day:
            codes.append(EventCode.END_OF_MESSAGES)
        self._day_ended = codes[-1] == EventCode.END_OF_MESSAGES
        self._day_starts |= code == EventCode.START_OF_MESSAGES
        return codes


def _price_variation(price: int, reference: int) -> str:
    """The distance of the price from the reference price: L below 1 %, then 1 to 9 by the percent,
    A from 10, B from 20, C from 30; blank without a price."""
    if not price:
        return ""
    percent = abs(price - reference) * 100 // reference
    return "L123456789"[percent] if percent < 10 else "ABC"[min(percent // 10, 3) - 1]


def trading_action_message(
    locate: int, timestamp: int, symbol: str, trading_state: int, reason: str
) -> m.StockTradingAction:
    """Return the H for a TradingState. Operators write free text as the reason, and the feed allows
    only listed codes."""
    state, code = TRADING_STATES[TradingState(trading_state)], reason.strip().upper()
    code = code if code in HALT_REASONS else ""
    return m.StockTradingAction(locate, 0, timestamp, symbol, state, "", code)


def directory_message(locate: int, timestamp: int, symbol: str, lot_size: int) -> m.StockDirectory:
    """Return an instrument's R. Fields without a value here are blank, meaning not available.

    Orders must be multiples of the lot, so a lot of more than one share means round lots only.
    """
    return m.StockDirectory(
        stock_locate=locate,
        tracking_number=0,
        timestamp=timestamp,
        stock=symbol,
        market_category="",
        financial_status_indicator="",
        round_lot_size=lot_size,
        round_lots_only="Y" if lot_size > 1 else "N",
        issue_classification="C",  # common stock
        issue_sub_type="Z",  # not applicable
        authenticity="P",  # live, not a test of the feed
        short_sale_threshold_indicator="",
        ipo_flag="",
        luld_reference_price_tier="",
        etp_flag="",
        etp_leverage_factor=0,
        inverse_indicator="N",
    )
