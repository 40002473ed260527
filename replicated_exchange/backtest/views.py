"""What a strategy sees: prices in currency, and times in seconds since midnight.

Floats exist only at this edge. The exchange and the result count in 1/10,000.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta, tzinfo
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.arguments import UNIT
from replicated_exchange.bars import series
from replicated_exchange.market import messages
from replicated_exchange.market.messages import SECOND_NS
from replicated_exchange.market.offline import START_NS
from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.events import Liquidity, TradingState

MIDNIGHT_NS: Final = START_NS - (9 * 3600 + 1800) * SECOND_NS
_STATES: Final = {int(each): each.name.lower() for each in TradingState}
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)

Moment: TypeAlias = Any
"""A float of seconds since midnight. In the result of a backtest on bars, it is a datetime."""


class Bar(NamedTuple):
    """The trades of the interval that starts at `time`."""

    time: datetime
    symbol: str
    open: float
    high: float
    low: float
    close: float
    volume: int


_make_bar: Final = series.maker_of(Bar)


class Quote(NamedTuple):
    """The best prices of an instrument. An empty side has the price None and the size 0.

    `middle` is the midpoint, or the last price while a side is empty. `bids` and `asks` have
    (price, shares) of `Strategy.depth` levels, the best first.
    """

    time: float
    symbol: str
    bid: float | None
    bid_size: int
    ask: float | None
    ask_size: int
    middle: float
    last: float
    volume: int
    state: str
    bids: tuple[tuple[float, int], ...]
    asks: tuple[tuple[float, int], ...]

    @property
    def is_trading(self) -> bool:
        """False during a halt or the call of an auction."""
        return self.state == "trading"


class Trade(NamedTuple):
    """A trade of anybody. `side` is that of the incoming order, and None in an auction."""

    time: float
    symbol: str
    side: str | None
    quantity: int
    price: float


class Fill(NamedTuple):
    """An execution of an order of the strategy. A rebate is a `fee` below 0."""

    time: Moment
    symbol: str
    side: str
    quantity: int
    price: float
    fee: float
    liquidity: str


class Timeline:
    """Each floor counts from MIDNIGHT_NS, whatever the date of its `start` is. A time since the
    epoch becomes one of the floor by `shift_ns`."""

    def __init__(self, start: datetime) -> None:
        self.zone = start.tzinfo or UTC
        since_midnight_ns = ns_of(start.replace(1970, 1, 1, tzinfo=UTC))
        self.shift_ns = MIDNIGHT_NS + since_midnight_ns - ns_of(start)

    def moment(self, time_ns: int) -> datetime:
        return moment_of(time_ns - self.shift_ns, self.zone)

    def moment_after(self, seconds: float) -> datetime:
        return self.moment(MIDNIGHT_NS + round(seconds * 1e6) * 1_000)

    def time_ns(self, moment: datetime) -> int:
        """A moment without a zone is in that of the timeline."""
        time_ns = ns_of(moment if moment.tzinfo else moment.replace(tzinfo=self.zone))
        return min(max(time_ns + self.shift_ns, 1), 2**63 - 1)

    def next_midnight_ns(self, time_ns: int) -> int:
        calendar = Calendar(self.zone)
        return calendar.bounds(calendar.date_of(time_ns - self.shift_ns))[1] + self.shift_ns


def ns_of(moment: datetime) -> int:
    return (moment - _EPOCH) // timedelta(microseconds=1) * 1_000


def moment_of(epoch_ns: int, zone: tzinfo) -> datetime:
    seconds, rest_ns = divmod(epoch_ns, SECOND_NS)
    if seconds >= 0 and not rest_ns:  # the quick way, which Windows lacks for earlier times
        return datetime.fromtimestamp(seconds, zone)
    return (_EPOCH + timedelta(0, 0, epoch_ns // 1_000)).astimezone(zone)


def bar_view(symbol: str, bar: series.Bar, zone: tzinfo) -> Bar:
    prices = bar.open / UNIT, bar.high / UNIT, bar.low / UNIT, bar.close / UNIT
    return _make_bar((moment_of(bar.start_ns, zone), symbol, *prices, bar.volume))


def day_seconds(time_ns: int) -> float:
    return max(time_ns - MIDNIGHT_NS, 0) / SECOND_NS


def side_name(side: int) -> str:
    return "buy" if side == BUY else "sell"


def quote_view(quote: messages.Quote) -> Quote:
    bid, ask = quote.bid / UNIT or None, quote.ask / UNIT or None
    return Quote(
        *(day_seconds(quote.time_ns), quote.symbol, bid, quote.bid_size, ask, quote.ask_size),
        *(quote.middle / UNIT, quote.last / UNIT, quote.volume, _STATES[quote.state]),
        tuple([(price / UNIT, shares) for price, shares in quote.bids]),
        tuple([(price / UNIT, shares) for price, shares in quote.asks]),
    )


def trade_view(trade: messages.Trade) -> Trade:
    side = side_name(trade.side) if trade.side else None
    return Trade(day_seconds(trade.time_ns), trade.symbol, side, trade.quantity, trade.price / UNIT)


def fill_view(
    time_ns: int, symbol: str, side: int, quantity: int, price: int, fee: int, liquidity: int
) -> Fill:
    amounts = price / UNIT, fee / UNIT, Liquidity(liquidity).name.lower()
    return Fill(day_seconds(time_ns), symbol, side_name(side), quantity, *amounts)


def clock(time: Moment) -> str:
    """Seconds since midnight as HH:MM:SS.mmm, or a datetime with its date."""
    if isinstance(time, datetime):
        return f"{time:%Y-%m-%d %H:%M:%S}"
    minutes, milliseconds = divmod(int(time * 1000 + 1e-6), 60_000)
    return f"{minutes // 60:02}:{minutes % 60:02}:{milliseconds / 1000:06.3f}"
