"""Databento's market-by-order (MBO) files as CSV: bytes to rows. Pure.

A trade has up to three kinds of records: T for the incoming order, F for each resting order, and a
C or M that takes the filled shares out of the book. Here F becomes the execution, and the reader
subtracts its shares from the C or M. Traded shares that no displayed order has had are a hidden
execution. The schema has no trading states, so orders that overlap start an auction call. Memory is
O(open orders of the selected instruments).
"""

from __future__ import annotations

import re
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal, localcontext
from functools import lru_cache
from operator import itemgetter
from typing import Any, Final, NamedTuple

from replicated_exchange.arguments import DECIMALS
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.state.reference_data import is_symbol
from replicated_exchange.play.hidden import RecordedPrices
from replicated_exchange.play.lines import Lines, plain_number
from replicated_exchange.play.rows import (
    DAY_NS,
    SECOND_NS,
    FlowError,
    Repair,
    Row,
    RowKind,
    clock_text,
)

_NEEDED: Final = ("action", "side", "price", "size", "order_id")
_OPTIONAL: Final = ("flags", "symbol", "instrument_id", "publisher_id")
_LAST, _TOP_OF_BOOK, _SNAPSHOT, _BY_PRICE, _BAD_TIME, _GAP = 128, 64, 32, 16, 8, 4
_ACTIONS: Final = frozenset("ACMRTFN")
_SIDES: Final = frozenset("ABN")
_LARGEST_SIZE: Final = 2**32 - 1
_UNDEFINED_PRICE: Final = 2**63 - 1
_NANOS_IN_UNIT: Final = 100_000
_LARGEST_DECIMAL_PRICE: Final = 10**6
_BACKWARDS_NS: Final = 60 * SECOND_NS
"""The channels of a venue have clocks of their own, so ts_event can fall a little."""
_KEPT: Final = 10_000
"""Fills that wait for their C or M, and trades that wait for their F."""
_HEADER: Final = re.compile(r"\bts[_ -]?(?:recv|event)\b", re.I)
_NUMBER: Final = re.compile(r"-?\d{1,20}(?:\.\d{1,30})?", re.A)
_ISO_TIME: Final = re.compile(
    r"(\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d)(?:[.,](\d{1,9}))? ?(Z|UTC|[+-]\d\d:?\d\d|)", re.A
)
_ORDER_SCHEMA: Final = "Request the schema mbo of a dataset that has single orders"


def is_databento(head: str) -> bool:
    """Whether a text starts with the header of one of Databento's schemas."""
    return _HEADER.search(head) is not None and not head.lstrip().startswith(("{", "["))


@dataclass(slots=True)
class _Order:
    is_buy: bool
    price: int
    shares: int


@dataclass(slots=True)
class _Instrument:
    symbol: str
    first_id: int
    """Order ids are unique only in one instrument, so each gets a range."""
    orders: dict[int, _Order] = field(default_factory=dict)
    prices: RecordedPrices = field(default_factory=RecordedPrices)
    is_in_call: bool = False

    def add(self, order_id: int, order: _Order) -> None:
        self.orders[order_id] = order
        if 0 < order.price <= HIGHEST_PRICE:
            self.prices.add(order.is_buy, order.price)

    def remove(self, order_id: int) -> _Order:
        order = self.orders.pop(order_id)
        if 0 < order.price <= HIGHEST_PRICE:
            self.prices.remove(order.is_buy, order.price)
        return order


class _Record(NamedTuple):
    """`price` is in 1/10,000, and 0 if it is undefined."""

    number: int
    time_ns: int
    instrument: _Instrument
    action: str
    side: str
    price: int
    size: int
    order_id: int
    flags: int

    def row(self, kind: RowKind, shares: int = 0, order: _Order | None = None) -> Row:
        is_buy, price = (order.is_buy, order.price) if order else (self.side == "B", self.price)
        terms = self.order_id, is_buy, shares, price, self.order_id * (kind is RowKind.REPLACE)
        return Row(self.number, self.time_ns, kind, self.instrument.symbol, *terms)

    def extra(self, kind: RowKind, shares: int = 0) -> Row:
        return self.row(kind, shares)._replace(repair=Repair.EXTRA)


class DatabentoReader:
    """Takes a file in pieces. No `symbols` selects all instruments."""

    format_name = "Databento MBO"

    def __init__(self, symbols: Sequence[str] = (), encoding: str = "utf-8-sig") -> None:
        self.gaps = 0
        """Records after which the book may be wrong, because Databento has lost data."""
        self.time_zone = "UTC"
        """That of the first record."""
        self._symbols = symbols
        self._lines = Lines(encoding)
        self._books = _Books()
        self.auction_seconds = self._books.auction_seconds
        self._width = 0
        self._values: itemgetter[Any] = itemgetter(0)
        self._has_receive_times = False
        self._instruments: dict[tuple[str, str], _Instrument] = {}
        self._taken: set[str] = set()
        self._midnight_ns: int | None = None
        self._time_ns = self._last_ns = self._passed = 0

    @property
    def number(self) -> int:
        """The lines read."""
        return self._lines.number

    def feed(self, data: bytes) -> Iterator[Row]:
        """Yield the rows that `data` completes. Raises FlowError at the first wrong line."""
        for line in self._lines.feed(data):
            yield from self._rows_of(line)
        yield from self._unselected()

    def finish(self) -> Iterator[Row]:
        """Yield the rows of a last line without a line end, and all that wait. Raises FlowError."""
        try:
            yield from self._rows_of(self._lines.last())
        except FlowError as error:
            if self.number == 1:
                raise
            raise FlowError(f"{error}. The file ends in this line: it may be truncated") from None
        yield from self._books.finish()
        yield from self._unselected()

    def _unselected(self) -> Iterator[Row]:
        if self._passed:
            passed, self._passed = self._passed - 1, 0
            yield Row(self.number, self._books.time_ns, RowKind.UNSELECTED, passed=passed)

    def _rows_of(self, line: str) -> list[Row]:
        if not (cells := self._lines.cells(line)):
            return []
        if not self._width:
            self._learn_columns(cells)
            return []
        if len(cells) < self._width or any(cells[self._width :]):
            raise self._lines.error(f"the line has {len(cells)} columns instead of {self._width}")
        cells.append("")  # the value of the columns that the file lacks
        time, action, side, price, size, order_id, flag_text, *names = self._values(cells)
        if action.lower() == "action":  # the header of a file that was appended
            return []
        if (instrument := self._instrument(*names)) is None:
            self._passed += 1
            return []
        if action not in _ACTIONS:
            raise self._lines.error(f"action {action[:40]!r} is none of A, C, M, R, T, F and N")
        if side not in _SIDES:
            raise self._lines.error(f"side {side[:40]!r} is none of A, B and N")
        flags = self._whole("flags", flag_text or "0", 255)
        if flags & (_TOP_OF_BOOK | _BY_PRICE) and action in "ACM":
            raise self._lines.error(
                f"flags {flags} mark a price level, not an order. {_ORDER_SCHEMA}"
            )
        self.gaps += bool(flags & _GAP)
        terms = (
            self._price(price, is_order=action in "AM"),
            self._whole("size", size, _LARGEST_SIZE),
            self._whole("order_id", order_id, 2**64 - 1) + instrument.first_id,
        )
        time_ns = self._time(time, flags)
        return self._books.take(
            _Record(self.number, time_ns, instrument, action, side, *terms, flags)
        )

    def _learn_columns(self, cells: list[str]) -> None:
        names = [re.sub("[^a-z0-9]", "", cell.lower()) for cell in cells]
        self._has_receive_times = "tsrecv" in names
        wanted = ("ts_recv" if self._has_receive_times else "ts_event", *_NEEDED)
        places = {name: at for at, name in enumerate(names)}
        if "depth" in places or "bidpx00" in places:
            raise self._lines.error(f"the file has price levels or trades. {_ORDER_SCHEMA}")
        if absent := [name for name in wanted if name.replace("_", "") not in places]:
            raise self._lines.error(
                f"the first line must name the columns, and it lacks {', '.join(absent)}. "
                f"{_ORDER_SCHEMA}"
            )
        self._width = max(at for at, name in enumerate(names, 1) if name)
        self._values = itemgetter(
            *(places.get(name.replace("_", ""), -1) for name in (*wanted, *_OPTIONAL))
        )

    def _instrument(self, symbol: str, number: str, publisher: str) -> _Instrument | None:
        """None if it is not selected."""
        key = number or symbol, publisher
        if key not in self._instruments:
            if not (name := self._name(symbol, plain_number(number))):
                return None
            if name in self._taken:
                raise self._lines.error(
                    f"a second book (instrument_id {number[:20]}, publisher_id {publisher[:20]}) "
                    f"would be played as {name}. Use a file of one venue, and select instruments "
                    "by their instrument_id, as in --symbols 1108"
                )
            self._taken.add(name)
            self._instruments[key] = _Instrument(name, len(self._instruments) << 64)
        return self._instruments[key]

    def _name(self, symbol: str, number: str) -> str:
        """The symbol at the exchange; "" if it is not selected."""
        symbols, symbol = self._symbols, symbol.replace(" ", ".")
        if not symbol and len(symbols) == 1 and not (number and symbols[0].isdecimal()):
            return symbols[0]
        if symbols:
            return next((each for each in (symbol, number) if each in symbols), "")
        if name := next((each for each in (symbol, number) if is_symbol(each)), ""):
            return name
        raise self._lines.error(
            f"neither symbol {symbol[:40]!r} nor instrument_id {number[:40]!r} has 1 to 8 "
            "characters: select or name the instruments, as in --symbols AAPL"
        )

    def _whole(self, name: str, text: str, highest: int) -> int:
        # A float has lost the last digits of a long order id.
        if not text.isdecimal() and len(plain := plain_number(text)) < 16:
            text = plain
        if not (text.isdecimal() and len(text) <= 20 and (value := int(text)) <= highest):
            raise self._lines.error(
                f"{name} {text[:40]!r} is not a whole number from 0 to {highest:,} with all its "
                "digits"
            )
        return value

    def _price(self, text: str, is_order: bool) -> int:
        if (
            nanos := _nanos_of(text if self._lines.delimiter == "," else text.replace(",", "."))
        ) is None:
            raise self._lines.error(
                f"price {text[:40]!r} is not a number such as 585.33 or 585330000000"
            )
        if is_order and nanos % _NANOS_IN_UNIT:
            raise self._lines.error(
                f"price {text} has more than the exchange's four decimals: select other "
                "instruments with --symbols"
            )
        return (nanos + _NANOS_IN_UNIT // 2) // _NANOS_IN_UNIT

    def _time(self, text: str, flags: int) -> int:
        """Since the midnight before the first record, in the zone that it is written in."""
        if flags & _SNAPSHOT and not self._has_receive_times:
            return self._time_ns  # ts_event is that of the order's last change
        if (found := _moment_of(text)) is None:
            raise self._lines.error(
                f"time {text[:40]!r} is neither nanoseconds since 1970 with all 19 digits, nor a "
                "time such as 2025-07-17T13:30:00.25Z"
            )
        moment_ns, offset_ns = found
        if self._midnight_ns is None:
            self._midnight_ns = moment_ns - (moment_ns + offset_ns) % DAY_NS
            self._last_ns = moment_ns - self._midnight_ns + DAY_NS
            self.time_zone = str(timezone(timedelta(seconds=offset_ns // SECOND_NS)))
        time_ns = moment_ns - self._midnight_ns
        has_fallen = time_ns < self._time_ns - _BACKWARDS_NS and not flags & _BAD_TIME
        if has_fallen or time_ns > self._last_ns:
            where = "over 24 hours after the first row"
            if has_fallen:
                where = f"before that of the previous row ({clock_text(self._time_ns)})"
            raise self._lines.error(
                f"time {text} is {where}; a file must hold one day in its recorded order"
            )
        self._time_ns = max(time_ns, self._time_ns)
        return self._time_ns


@lru_cache(maxsize=1 << 12)
def _nanos_of(text: str) -> int | None:
    """A price in 1e-9; 0 if it is undefined. The size of a number tells its form, because a
    spreadsheet drops the point of 13.000000000, and a data frame adds one to 13000000000."""
    if text.lower() in ("", "nan", "null"):
        return 0
    if not _NUMBER.fullmatch(plain := plain_number(text)):
        return None
    value = Decimal(plain)
    with localcontext(DECIMALS):
        if any(abs(each / _UNDEFINED_PRICE - 1) < 1e-12 for each in (value, value * 10**9)):
            return 0
        is_fixed = abs(value) >= _LARGEST_DECIMAL_PRICE or (
            "." not in text and not value % _NANOS_IN_UNIT
        )
        return round(value if is_fixed else value * 10**9)


def _moment_of(text: str) -> tuple[int, int] | None:
    """The nanoseconds since 1970, and those by which the text's zone is ahead of UTC."""
    if text.isdecimal():
        return (int(text), 0) if len(text) == 19 else None
    if (found := _ISO_TIME.fullmatch(text)) and (second := _second_of(found[1], found[3])):
        return second[0] + int((found[2] or "").ljust(9, "0")), second[1]
    return None


@lru_cache(maxsize=16)
def _second_of(text: str, zone: str) -> tuple[int, int] | None:
    try:
        moment = datetime.fromisoformat(text + (zone if zone[:1] in ("+", "-") else "Z"))
    except ValueError:
        return None
    offset = moment.replace(tzinfo=UTC) - moment
    return int(moment.timestamp()) * SECOND_NS, int(offset.total_seconds()) * SECOND_NS


def _hidden_execution(trade: _Record) -> Row:
    """The side of a T is that of the incoming order."""
    row = trade.row(RowKind.HIDDEN_EXECUTION, trade.size)
    return row._replace(is_buy=trade.side == "A", has_side=trade.side != "N")


class _Books:
    """Records to rows. Each record gives one row. Extra rows are the deletions of a clear, the
    hidden part of a trade, and the start and the end of an auction call."""

    def __init__(self) -> None:
        self.time_ns = 0
        """Of the latest row."""
        self.auction_seconds: set[int] = set()
        """The seconds in which orders have started to overlap, or a cross has traded."""
        self._trade: _Record | None = None
        """The T whose Fs are being read."""
        self._unfilled = self._fill_number = 0
        """Its shares that they have not had so far, and the number of the last F."""
        self._uncrossed: dict[str, _Record] = {}
        """By symbol: the record after which the orders of a call no longer overlap."""
        self._rows: list[Row] = []
        self._trades: list[_Record] = []
        self._incoming_id = 0
        self._filled = OrderedDict[int, int]()
        """By order: shares that an F has taken, and that its C or M will take again."""
        self._snapshot: list[_Record] = []
        """An R, and the orders that have followed it."""

    def take(self, record: _Record) -> list[Row]:
        """The rows that are certain after this record."""
        self._rows = []
        if record.action == "T" or (record.action != "F" and record.time_ns > self.time_ns):
            self._end_fills()
        if self._uncrossed and record.time_ns > self.time_ns:
            self._end_calls()
        if record.action != "T" or len(self._trades) >= _KEPT:
            self._end_trades(record)
        if self._snapshot and not (
            record.action == "A"
            and record.flags & _SNAPSHOT
            and record.instrument is self._snapshot[0].instrument
        ):
            self._end_snapshot()
        if record.action == "T":
            if record.instrument.is_in_call and record.side != "N":  # an auction has no side
                self._end_trades(None)
                self._end_call(record)
            self._trades.append(record)
            self._incoming_id = record.order_id
        elif record.action == "R" or self._snapshot:
            self._snapshot.append(record)
        else:
            self._add_rows(record)
        if self._uncrossed and record.flags & _LAST:
            self._end_calls()
        if self._rows:
            self.time_ns = self._rows[-1].time_ns
        return self._rows

    def finish(self) -> list[Row]:
        """The rows that have waited for the next record."""
        self._rows = []
        self._end_fills()
        self._end_trades(None)
        if self._snapshot:
            self._end_snapshot()
        if self._rows:
            self.time_ns = self._rows[-1].time_ns
        return self._rows

    def _end_trades(self, following: _Record | None) -> None:
        fill = following if following and following.action == "F" else None
        for trade in self._trades:
            # One event may list several trades before their fills.
            is_of_event = fill and trade.side != "N" and trade.time_ns == fill.time_ns
            is_filled = is_of_event or trade is self._trades[-1]
            if fill and is_filled and trade.instrument is fill.instrument:
                self._rows.append(trade.row(RowKind.OTHER))
                self._trade, self._fill_number = trade, fill.number
                self._unfilled += trade.size
            else:
                self._rows.append(_hidden_execution(trade))
        self._trades.clear()

    def _end_fills(self) -> None:
        if self._trade and self._unfilled > 0:
            rest = self._trade._replace(number=self._fill_number, time_ns=self.time_ns)
            row = _hidden_execution(rest)
            self._rows.append(row._replace(shares=self._unfilled, repair=Repair.EXTRA))
        self._trade, self._unfilled = None, 0

    def _add_rows(self, record: _Record) -> None:
        instrument = record.instrument
        overlapped, order = instrument.prices.overlap, instrument.orders.get(record.order_id)
        displayed = order.shares if order else record.size
        row = self._row(record)
        if instrument.prices.overlap:
            self._uncrossed.pop(instrument.symbol, None)
            if not (overlapped or instrument.is_in_call):
                instrument.is_in_call = True
                self.auction_seconds.add(record.time_ns // SECOND_NS)
                self._rows.append(record.extra(RowKind.QUOTE))
        elif instrument.is_in_call:
            self._uncrossed[instrument.symbol] = record
        self._rows.append(row)
        if row.kind is RowKind.CROSS:
            self.auction_seconds.add(record.time_ns // SECOND_NS)
            self._trade = None
        elif row.kind is RowKind.EXECUTE:
            if record.size > displayed:  # the reserve of an iceberg
                rest = record.size - displayed
                self._rows.append(
                    record.extra(RowKind.HIDDEN_EXECUTION, rest)._replace(is_buy=row.is_buy)
                )
            if self._trade and self._trade.instrument is instrument:
                self._unfilled -= record.size
                self._fill_number = record.number

    def _end_calls(self) -> None:
        """A call ends with the event that has removed the overlap. In the middle of it, the book
        still has orders that the auction has filled."""
        for record in self._uncrossed.values():
            self._end_call(record._replace(time_ns=max(record.time_ns, self.time_ns)))
        self._uncrossed.clear()

    def _end_call(self, record: _Record) -> None:
        if record.instrument.is_in_call:
            record.instrument.is_in_call = False
            self._rows.append(record.extra(RowKind.RESUME))

    def _end_snapshot(self) -> None:
        """Orders that a snapshot repeats stay, so that no user's order moves ahead of them."""
        (clear, *added), self._snapshot = self._snapshot, []
        orders = clear.instrument.orders
        shown = {each.order_id: _Order(each.side == "B", each.price, each.size) for each in added}
        self._rows.append(clear.row(RowKind.OTHER))
        for order_id in [each for each, order in orders.items() if shown.get(each) != order]:
            order = clear.instrument.remove(order_id)
            row = clear._replace(order_id=order_id).row(RowKind.DELETE, 0, order)
            self._rows.append(row._replace(repair=Repair.EXTRA))
        if not clear.instrument.prices.overlap:
            self._end_call(clear)
        for each in added:
            if each.order_id in orders:
                self._rows.append(each.row(RowKind.OTHER))
            else:
                self._add_rows(each)

    def _row(self, record: _Record) -> Row:
        action, order = record.action, record.instrument.orders.get(record.order_id)
        if action == "N":
            return record.row(RowKind.OTHER)
        if action == "F":
            return self._fill(record, order)
        filled = self._filled.pop(record.order_id, 0)
        if action == "C":
            if record.size <= filled:
                return record.row(RowKind.OTHER)
            return self._reduce(record, order, record.size - filled)
        if order is None or action == "A":  # an M also refills an iceberg
            if record.side == "N" or not record.size:
                return record.row(RowKind.OTHER)
            if order is None:
                new = _Order(record.side == "B", record.price, record.size)
                record.instrument.add(record.order_id, new)
            return record.row(RowKind.ADD, record.size)
        if record.size and (record.price != order.price or record.size > order.shares):
            record.instrument.remove(record.order_id)
            order.price, order.shares = record.price, record.size
            record.instrument.add(record.order_id, order)
            return record.row(RowKind.REPLACE, record.size, order)
        if record.size == order.shares:
            return record.row(RowKind.OTHER)
        return self._reduce(record, order, order.shares - record.size)

    def _fill(self, record: _Record, order: _Order | None) -> Row:
        """An order that is filled as the incoming one, or at another price than its own,
        leaves the book by its C or M."""
        if not record.size or record.order_id == self._incoming_id != record.instrument.first_id:
            return record.row(RowKind.OTHER)
        is_elsewhere = order.price != record.price if order else record.side == "N"
        if record.instrument.is_in_call:
            return record.row(RowKind.CROSS)
        if is_elsewhere:
            return self._fill_elsewhere(record)
        self._filled[record.order_id] = self._filled.get(record.order_id, 0) + record.size
        if len(self._filled) > _KEPT:
            self._filled.popitem(last=False)
        return self._reduce(record, order, record.size)._replace(kind=RowKind.EXECUTE)

    def _fill_elsewhere(self, fill: _Record) -> Row:
        """A fill at a price that its order does not display. After a T with a side, it belongs to
        continuous trading, as Nasdaq's printable Order Executed with Price does."""
        trade, shares = self._trade, min(fill.size, self._unfilled)
        if not (trade and trade.instrument is fill.instrument and trade.side != "N" and shares > 0):
            return fill.row(RowKind.CROSS)
        self._unfilled, self._fill_number = self._unfilled - shares, fill.number
        return _hidden_execution(fill._replace(side=trade.side, size=shares))

    def _reduce(self, record: _Record, order: _Order | None, shares: int) -> Row:
        if order is not None:
            order.shares -= shares
            if order.shares > 0:
                return record.row(RowKind.REDUCE, shares, order)
            record.instrument.remove(record.order_id)
        return record.row(RowKind.DELETE, shares, order)
