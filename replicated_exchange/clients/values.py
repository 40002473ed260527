"""The account and the market as a trader shows them, made of the JSON of `/v1`.

Amounts are Decimal, and times are in UTC. All values are named tuples, so `pandas.DataFrame` takes
a list of them.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from decimal import Decimal, localcontext
from itertools import zip_longest
from typing import Any, Final, NamedTuple

from replicated_exchange.arguments import DECIMALS

Json = dict[str, Any]
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def decimal_or_none(text: str | None) -> Decimal | None:
    return Decimal(text) if text else None


def time_of(found: Json) -> datetime:
    """The time of an answer, or of a message of the stream."""
    if "ts" in found:
        return _EPOCH + timedelta(milliseconds=found["ts"])
    return datetime.fromisoformat(found["timestamp"])


class Fill(NamedTuple):
    """An execution of an own order. A rebate is a `fee` below 0. `liquidity` is "added", "removed"
    or "auction". A fill at another venue has a `venue` and no `trade_id`."""

    time: datetime
    symbol: str
    side: str
    quantity: int
    price: Decimal
    fee: Decimal
    liquidity: str
    order_id: str
    trade_id: str
    venue: str
    sequence: int

    def __repr__(self) -> str:
        what = f"{self.side} {self.quantity} {self.symbol} at {self.price}"
        return f"<Fill of order {self.order_id}: {what}, fee {self.fee}>"


def fill_of(found: Json, quantity: int, price: str) -> Fill:
    """A fill from a row of the list of trades, or from an update."""
    return Fill(
        *(time_of(found), found["symbol"], found["side"].lower(), quantity, Decimal(price)),
        *(Decimal(found.get("fee", "0.00")), found.get("liquidity", "").lower(), found["orderId"]),
        *(found.get("tradeId", ""), found.get("venue", ""), found["sequence"]),
    )


class Position(NamedTuple):
    """The shares of one instrument; below 0 if they are sold short. `value` and `unrealized_pnl`
    count at the exchange's `mark`."""

    symbol: str
    quantity: int
    average_price: Decimal
    mark: Decimal
    value: Decimal
    unrealized_pnl: Decimal

    def __repr__(self) -> str:
        what = f"{self.quantity} {self.symbol} at {self.average_price}"
        return f"<Position: {what}, unrealized P&L {self.unrealized_pnl}>"


class Portfolio(NamedTuple):
    """Cash, positions by symbol, and margin. `buying_power` is None without a limit. `call` is the
    sentence of a margin call, or None."""

    account: str
    cash: Decimal
    equity: Decimal
    day_pnl: Decimal
    initial_margin: Decimal
    maintenance_margin: Decimal
    withdrawable: Decimal
    buying_power: Decimal | None
    settled_cash: Decimal | None
    call: str | None
    positions: dict[str, Position]

    def __repr__(self) -> str:
        held = "".join(f", {each.quantity} {symbol}" for symbol, each in self.positions.items())
        return f"<Portfolio of {self.account}: equity {self.equity:,}, cash {self.cash:,}{held}>"


def portfolio_of(found: Json) -> Portfolio:
    def amounts(row: Json, *names: str) -> list[Any]:
        return [decimal_or_none(row.get(name)) for name in names]

    positions = {
        row["symbol"]: Position._make(
            (
                *(row["symbol"], row["quantity"]),
                *amounts(row, "avgPrice", "lastPrice", "value", "unrealizedPnL"),
            )
        )
        for row in found["holdings"]
    }
    return Portfolio._make(
        (
            found["account"],
            *amounts(found, "cashBalance", "totalValue", "dayPnL", "initialMargin"),
            *amounts(found, "maintenanceMargin", "withdrawable", "buyingPower", "settledCash"),
            found["call"]["message"] if found.get("call") else None,
            positions,
        )
    )


class Instrument(NamedTuple):
    """Prices are multiples of `tick_size`, and quantities of `lot_size`."""

    symbol: str
    name: str
    tick_size: Decimal
    lot_size: int
    max_quantity: int
    reference_price: Decimal


def instrument_of(found: Json) -> Instrument:
    return Instrument(
        *(found["symbol"], found["name"], Decimal(found["tickSize"]), found["lotSize"]),
        *(found["maxQuantity"], Decimal(found["referencePrice"])),
    )


class Quote(NamedTuple):
    """The best prices. An empty side has the price None and the size 0. `state` is "trading",
    "auction_call" during any auction, or "halted", which includes a closed market."""

    time: datetime
    symbol: str
    bid: Decimal | None
    bid_size: int
    ask: Decimal | None
    ask_size: int
    last: Decimal | None
    volume: int
    state: str

    @property
    def middle(self) -> Decimal | None:
        """The midpoint, or the last price while a side is empty."""
        with localcontext(DECIMALS):
            return (self.bid + self.ask) / 2 if self.bid and self.ask else self.last

    @property
    def is_trading(self) -> bool:
        return self.state == "trading"

    def __repr__(self) -> str:
        bid = f"bid {self.bid_size} at {self.bid}" if self.bid else "no bid"
        ask = f"ask {self.ask_size} at {self.ask}" if self.ask else "no ask"
        last = f"last {self.last}" if self.last else "no trade"
        return f"<Quote of {self.symbol}: {bid}, {ask}, {last}, {self.state}>"


def quote_of(found: Json) -> Quote:
    """A quote from an answer, or from a tick."""
    state = found["tradingState"].lower()
    return Quote(
        *(time_of(found), found["symbol"], decimal_or_none(found["bid"]), found["bidSize"]),
        *(decimal_or_none(found["ask"]), found["askSize"]),
        decimal_or_none(found.get("last") or found.get("price")),
        *(found["volume"], "auction_call" if state == "auction" else state),
    )


class Level(NamedTuple):
    """The displayed shares and orders at one price."""

    price: Decimal
    quantity: int
    orders: int


class Book(NamedTuple):
    """The displayed levels of each side, the best first."""

    time: datetime
    symbol: str
    bids: list[Level]
    asks: list[Level]

    def __repr__(self) -> str:
        lines = [f"{self.symbol:<10}{'bid':>11} | ask"]
        for bid, ask in zip_longest(self.bids, self.asks):
            left = f"{bid.quantity:>10,}{bid.price:>11}" if bid else ""
            right = f"{ask.price:<11}{ask.quantity:,}" if ask else ""
            lines.append(f"{left:21} | {right}".rstrip())
        return "\n".join(lines)


def book_of(found: Json) -> Book:
    """A book from an answer, or from a message of the stream."""

    def level(row: Any) -> Level:
        price, *counts = [row[name] for name in Level._fields] if isinstance(row, dict) else row
        return Level(Decimal(price), *counts)

    bids, asks = ([*map(level, found[side])] for side in ("bids", "asks"))
    return Book(time_of(found), found["symbol"], bids, asks)


class Trade(NamedTuple):
    """A trade of anybody. An auction is one trade."""

    time: datetime
    symbol: str
    quantity: int
    price: Decimal
    trade_id: str

    def __repr__(self) -> str:
        return f"<Trade {self.trade_id}: {self.quantity} {self.symbol} at {self.price}>"


def trade_of(symbol: str, found: Json) -> Trade:
    price = Decimal(found["price"])
    return Trade(time_of(found), symbol, found["quantity"], price, str(found["matchNumber"]))


class Candle(NamedTuple):
    """The trades of the interval that starts at `time`."""

    time: datetime
    open: Decimal
    high: Decimal
    low: Decimal
    close: Decimal
    vwap: Decimal
    volume: int
    trades: int


def candle_of(found: Json) -> Candle:
    prices = (Decimal(found[name]) for name in ("open", "high", "low", "close", "vwap"))
    return Candle._make((time_of(found), *prices, found["volume"], found["trades"]))
