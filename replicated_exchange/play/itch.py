"""ITCH 5.0 files: bytes to rows. Pure.

Each message follows a prefix of two bytes: its length (BinaryFILE), or 0 throughout the file. A day
of Nasdaq has hundreds of millions of messages, so one regular expression splits a piece of the
file, checks type and length of every message, and keeps only those of the selected symbols.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterator
from functools import lru_cache
from typing import Final

from replicated_exchange.oms.state.reference_data import is_symbol
from replicated_exchange.play.rows import DAY_NS, FlowError, Row, RowKind
from replicated_exchange.protocols import itch50
from replicated_exchange.protocols.binaryfile import END

_PREFIX: Final = 2
_LENGTHS: Final = {ord(kind): length for kind, length in itch50.LENGTHS.items()}
_BY_FREQUENCY: Final = tuple(dict.fromkeys((*"ADUEXIFP", *itch50.LENGTHS)))
_BODIES: Final = {ord(kind): itch50.body_decoder(kind) for kind in "AFECXDURHP"}
_ADDS: Final = b"AF"
_OF_SHARES: Final = {
    ord("E"): RowKind.EXECUTE,
    ord("C"): RowKind.EXECUTE_IN_CROSS,
    ord("X"): RowKind.REDUCE,
}
_DELETE, _REPLACE, _DIRECTORY, _ACTION, _TRADE, _CROSS = b"DURHPQ"
_STATES: Final = {b"H": RowKind.HALT, b"P": RowKind.HALT, b"Q": RowKind.QUOTE, b"T": RowKind.RESUME}


def is_itch(head: bytes) -> bool:
    """Whether a file starts with the prefix and the type of an ITCH 5.0 message."""
    length = _LENGTHS.get(head[_PREFIX]) if len(head) > _PREFIX else None
    if length is None:
        return False
    # After a prefix of 0, the next one distinguishes the file from other data with zeros.
    is_zero = head[:_PREFIX] == END and END.startswith(head[_PREFIX + length :][:_PREFIX])
    return is_zero or head[:_PREFIX] == length.to_bytes(_PREFIX)


@lru_cache(maxsize=1 << 16)
def _symbol(field: bytes) -> str:
    symbol = field.decode("latin-1").rstrip(" ")
    if not is_symbol(symbol):
        raise ValueError(f"stock {field!r} is not a symbol")
    return symbol


class ItchReader:
    """Takes a file in pieces. `number` counts the messages read."""

    format_name = "ITCH 5.0"

    def __init__(self, head: bytes, symbols: Collection[str] = ()) -> None:
        """`head` is the start of the file, which must be fed too. No `symbols` selects all."""
        self.number = 0
        self._has_lengths = not head.startswith(END)
        self._stocks = {itch50.stock_field(symbol) for symbol in symbols}
        self._not_located = set(self._stocks)
        self._locates = {0}
        """Of the selected symbols, as far as the file has shown them. 0 is the whole market."""
        self._pattern = self._new_pattern()
        self._is_pattern_old = False
        self._rest = b""
        self._offset = 0
        """Position of `_rest` in the file."""
        self._last_row = 0
        self._time_ns = 0
        self._days_ns = 0

    def _new_pattern(self) -> re.Pattern[bytes]:
        """Matches one message, or else all remaining bytes. Its group is empty for a message of
        another symbol."""
        each = [
            re.escape(self._prefix(ord(kind)) + kind.encode()) + b".{%d}" % (length - 1)
            for kind in _BY_FREQUENCY
            for length in [itch50.LENGTHS[kind]]
        ]
        message = b"(?:%b)" % b"|".join(each)
        if not self._stocks:
            return re.compile(b"(%b|.+)" % message, re.DOTALL)
        lows = defaultdict[int, bytes](bytes)
        for locate in self._locates:
            lows[locate >> 8] += b"\\x%02x" % (locate & 0xFF)
        locates = b"|".join(b"\\x%02x[%b]" % pair for pair in lows.items())
        # R names the symbol of a locate. In an excerpt without R, the first order does.
        stocks = b"|".join(map(re.escape, self._not_located))
        wanted = b"..(?:.(?:%b)|R%b)" % (locates, stocks and b"|[AF].{23}(?:%b)" % stocks)
        return re.compile(b"(?!%b)%b|(%b|.+)" % (wanted, message, message), re.DOTALL)

    def _prefix(self, kind: int) -> bytes:
        return _LENGTHS[kind].to_bytes(_PREFIX) if self._has_lengths else END

    def feed(self, data: bytes) -> Iterator[Row]:
        """Yield the rows that `data` completes. Raises FlowError at the first wrong message."""
        data, self._rest = self._rest + data, b""
        while data:
            if self._is_pattern_old:
                self._pattern, self._is_pattern_old = self._new_pattern(), False
            found: list[bytes] = self._pattern.findall(data)
            rest = found.pop() if found[-1] and not self._is_whole(found[-1]) else b""
            before, count = self.number, len(found)
            for place in [place for place, framed in enumerate(found, 1) if framed]:
                self.number = before + place
                if (row := self._row(found[place - 1][_PREFIX:])) is not None:
                    yield row
                if self._is_pattern_old and place < count and not found[place]:
                    # The next message may belong to the locate that has just been learned.
                    count, rest = place, data[_end_of(data, place) :]
                    break
            self.number = before + count
            self._offset += len(data) - len(rest)
            data = rest
            if count == len(found):
                break
        self._rest = data
        self._check_rest()

    def _is_whole(self, framed: bytes) -> bool:
        if len(framed) <= _PREFIX or framed[_PREFIX] not in _LENGTHS:
            return False
        kind = framed[_PREFIX]
        return len(framed) == _PREFIX + _LENGTHS[kind] and framed.startswith(self._prefix(kind))

    def _check_rest(self) -> None:
        """Raise FlowError unless the unread bytes can start a message."""
        rest = self._rest
        if len(rest) <= _PREFIX:
            return
        kind, length = rest[_PREFIX], int.from_bytes(rest[:_PREFIX])
        if self._has_lengths and length == 0:
            cause = "data follows the length 0, which ends a file"
        elif kind not in _LENGTHS:
            cause = f"{rest[_PREFIX : _PREFIX + 1]!r} is not a message type of ITCH 5.0"
        elif not rest.startswith(self._prefix(kind)):
            wanted = int.from_bytes(self._prefix(kind))
            cause = f"a message of type {chr(kind)} has the length prefix {length}, not {wanted}"
        else:
            return
        place = f"row {self.number + 1:,} (byte {self._offset:,})"
        raise FlowError(f"{place}: {cause}. The file is damaged")

    def finish(self) -> Iterator[Row]:
        """Yield a row for the last messages of other symbols. Raises FlowError."""
        if self._rest not in (b"", END):
            raise FlowError(
                f"row {self.number + 1:,} (byte {self._offset:,}): the file ends within this "
                "message. It is truncated"
            )
        if self.number > self._last_row:
            passed = self.number - self._last_row - 1
            yield Row(self.number, self._time_ns, RowKind.UNSELECTED, passed=passed)

    def _row(self, message: bytes) -> Row | None:
        """None for a message that names another symbol."""
        kind = message[0]
        symbol, order_id, side, shares, price, new_order_id = "", 0, b"B", 1, 0, 0
        stock, locate = b"", 0
        if kind in _ADDS:
            locate, order_id, side, shares, stock, price, *_ = _BODIES[kind](message)
            row_kind = RowKind.ADD
        elif kind == _DELETE:
            _, order_id = _BODIES[kind](message)
            row_kind = RowKind.DELETE
        elif kind == _REPLACE:
            _, order_id, new_order_id, shares, price = _BODIES[kind](message)
            row_kind = RowKind.REPLACE
        elif kind in _OF_SHARES:
            _, order_id, shares, *more = _BODIES[kind](message)
            row_kind = _OF_SHARES[kind]
            if row_kind is RowKind.EXECUTE_IN_CROSS and more[1] == b"Y":  # a cross prints by its Q
                row_kind, price = RowKind.EXECUTE_AT_PRICE, more[2]
        elif kind == _TRADE:
            locate, _, side, shares, stock, price, _ = _BODIES[kind](message)
            row_kind = RowKind.HIDDEN_EXECUTION
        elif kind == _ACTION:
            locate, stock, state, *_ = _BODIES[kind](message)
            row_kind = _STATES.get(state, RowKind.OTHER)
        else:
            row_kind = RowKind.CROSS if kind == _CROSS else RowKind.OTHER
            if kind == _DIRECTORY:
                locate, stock, *_ = _BODIES[kind](message)
        if stock and self._stocks:
            if stock not in self._stocks:
                return None
            self._is_pattern_old |= locate not in self._locates
            self._locates.add(locate)
            self._not_located.discard(stock)
        try:
            if stock:
                symbol = _symbol(stock)
            if side not in (b"B", b"S"):
                raise ValueError(f"side {side!r} is neither B nor S")
            if shares == 0 and kind != _TRADE:
                raise ValueError("the number of shares is 0")
            time_ns = self._time_of(message)
        except ValueError as error:
            place = f"row {self.number:,} (type {chr(kind)})"
            raise FlowError(f"{place}: {error}. The file is damaged") from None
        passed, self._last_row = self.number - self._last_row - 1, self.number
        terms = (order_id, side == b"B", shares, price, new_order_id)
        has_side = kind != _TRADE or side == b"S"  # Nasdaq writes B into every P since 2014
        return Row(self.number, time_ns, row_kind, symbol, *terms, passed, has_side)

    def _time_of(self, message: bytes) -> int:
        """The time of a message, continued past midnight and never falling."""
        time_ns = itch50.timestamp_of(message)
        if time_ns >= DAY_NS:
            raise ValueError(f"timestamp {time_ns} is beyond the end of a day")
        if time_ns + self._days_ns < self._time_ns - DAY_NS // 2:
            self._days_ns += DAY_NS
        self._time_ns = max(self._time_ns, time_ns + self._days_ns)
        return self._time_ns


def _end_of(data: bytes, count: int) -> int:
    """The position after the first `count` messages, which are whole."""
    end = 0
    for _ in range(count):
        end += _PREFIX + _LENGTHS[data[end + _PREFIX]]
    return end
