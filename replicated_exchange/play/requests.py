"""Rows to requests: the rules of docs/use/replay.md. Pure.

The requests depend on the rows alone, never on the answers of an exchange. So a file always gives
the same requests, for a running exchange and for a state machine in the same process.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import dataclass
from enum import Enum, StrEnum, auto
from typing import Final, NamedTuple

from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.play.hidden import RecordedPrices
from replicated_exchange.play.rows import Repair, Row, RowKind

_LARGEST_QUANTITY: Final = 2**32 - 1
"""OUCH has four bytes for it."""


class Action(Enum):
    """The kind of a request. The taker sends TAKE, an operator the last three, and the maker all
    others."""

    ENTER = auto()  # a limit order for the day
    REDUCE = auto()  # the order keeps its place
    REPLACE = auto()  # the order loses its place
    CANCEL = auto()
    TAKE = auto()  # an IOC order that is meant to trade with `order`; with 0, only with a user
    HALT = auto()
    QUOTE = auto()
    RESUME = auto()


OF_OPERATOR: Final = {
    RowKind.HALT: Action.HALT,
    RowKind.QUOTE: Action.QUOTE,
    RowKind.RESUME: Action.RESUME,
}


class Skipped(StrEnum):
    """Why a row is not played. The values are keys of --json."""

    OTHER_SYMBOL = "other_symbol"
    NOT_AN_ORDER = "not_an_order"
    HIDDEN_EXECUTION = "hidden_execution"
    CROSS = "cross"
    NEVER_ADDED = "order_never_added"
    ADDED_TWICE = "order_added_twice"
    PRICE_OUT_OF_RANGE = "price_out_of_range"
    STATE_UNCHANGED = "state_unchanged"
    ORDER_GONE = "order_gone"
    STOPPED = "stopped"


_NEVER_PLAYED: Final = {
    RowKind.CROSS: Skipped.CROSS,
    RowKind.OTHER: Skipped.NOT_AN_ORDER,
    RowKind.UNSELECTED: Skipped.OTHER_SYMBOL,
}

_NO_REPAIRS: Final = (RowKind.EXECUTE, RowKind.HIDDEN_EXECUTION, *OF_OPERATOR)
"""Extra rows of these kinds are the rest of a trade, or a trading state."""


class Request(NamedTuple):
    """`order` identifies a maker's order from ENTER to its end, across replaces. `quantity` is the
    order's new total, executed shares included, and 0 in a CANCEL. `is_extra`: the request only
    keeps the book equal to the recorded one, and does not stand for its row. `hidden_price` is
    that of the trade without a displayed order which the request repeats; an ENTER with it is
    hidden and post-only. `repair` is that of the row.

    Two fields describe a TAKE with a `hidden_price`. `has_second`: a TAKE of the other side follows
    for the same trade. `opposite_price`: if the trade has a side, the limit with which its resting
    order would meet only better orders of users."""

    row: int
    time_ns: int
    action: Action
    symbol: str
    order: int = 0
    is_buy: bool = False
    quantity: int = 0
    price: int = 0
    is_extra: bool = False
    hidden_price: int = 0
    repair: Repair = Repair.NONE
    has_second: bool = False
    opposite_price: int = 0

    @property
    def is_post_only(self) -> bool:
        """Orders that the file does not add must not trade with those of a user as they arrive."""
        is_invented = bool(self.hidden_price) or self.repair is Repair.EXTRA
        return is_invented and self.action is Action.ENTER

    @property
    def can_reproduce(self) -> bool:
        """Whether a trade of this TAKE with its `order` is a visible execution of the file."""
        return not self.hidden_price and self.repair in (Repair.NONE, Repair.STAND_IN)


@dataclass(slots=True)
class _Recorded:
    """An order that is open in the record."""

    number: int
    symbol: str
    is_buy: bool
    price: int
    open: int
    executed: int = 0

    def request(self, row: Row, action: Action, is_extra: bool = False) -> Request:
        total = 0 if action is Action.CANCEL else min(self.open + self.executed, _LARGEST_QUANTITY)
        terms = (self.symbol, self.number, self.is_buy, total, self.price)
        return Request(row.number, row.time_ns, action, *terms, is_extra)


class Translator:
    """Takes the rows of a file in their order. Memory is O(orders that are open in the record)."""

    def __init__(self) -> None:
        self.rows = 0
        self.executions = 0
        """Visible executions, including those of orders that were never added."""
        self.repairs = 0
        """Orders that were entered, reduced or removed without a row of the file."""
        self.skipped = Counter[Skipped]()
        self._orders: dict[int, _Recorded] = {}
        self._prices = defaultdict[str, RecordedPrices](RecordedPrices)
        self._last_number = 0
        self._is_extra = False
        """Of the present row."""
        self._filled: list[_Recorded] = []
        self._states: dict[str, Action] = {}

    def translate(self, row: Row) -> list[Request]:
        """The requests for the next row; none if it is skipped."""
        if row.repair is not Repair.EXTRA:
            self.rows += 1 + row.passed
            self.executions += row.kind is RowKind.EXECUTE
        elif row.kind not in _NO_REPAIRS:
            self.repairs += 1
        if row.passed:
            self.skipped[Skipped.OTHER_SYMBOL] += row.passed
        self._is_extra = row.repair is Repair.EXTRA
        requests = self._requests_of(row)
        if row.repair is not Repair.NONE:
            requests = [
                each._replace(is_extra=each.is_extra or self._is_extra, repair=row.repair)
                for each in requests
            ]
        if self._filled and requests and row.kind is not RowKind.EXECUTE:
            # No row deletes an order that was filled. If its taker has met another order instead,
            # it would stay in the book for good. The cancels wait for the end of a series of
            # executions, so that the series needs no change of session.
            requests[:0] = [order.request(row, Action.CANCEL, True) for order in self._filled]
            self._filled.clear()
        return requests

    def _requests_of(self, row: Row) -> list[Request]:
        kind = row.kind
        if kind is RowKind.ADD:
            if row.order_id in self._orders:
                return self._skip(Skipped.ADDED_TWICE)
            return self._enter(row, row.order_id, row.symbol, row.is_buy)
        if kind is RowKind.DELETE:
            order = self._remove(row.order_id)
            return [order.request(row, Action.CANCEL)] if order else self._skip(Skipped.NEVER_ADDED)
        if kind is RowKind.HIDDEN_EXECUTION:
            return self._repeat_trade(row) or self._skip(Skipped.HIDDEN_EXECUTION)
        if kind in _NEVER_PLAYED:
            return self._skip(_NEVER_PLAYED[kind])
        if kind in OF_OPERATOR:
            action = OF_OPERATOR[kind]
            if self._states.get(row.symbol, Action.RESUME) is action:
                return self._skip(Skipped.STATE_UNCHANGED)
            self._states[row.symbol] = action
            return [Request(row.number, row.time_ns, action, row.symbol)]
        order = self._orders.get(row.order_id)
        if order is None:
            requests = self._repeat_trade(row) if kind is RowKind.EXECUTE else []
            return requests or self._skip(Skipped.NEVER_ADDED)
        if kind is RowKind.REPLACE:
            return self._replace(row, order)
        shares = min(row.shares, order.open)
        trade = []
        if kind is RowKind.EXECUTE_AT_PRICE:  # first, so that no order behind this one is filled
            hidden = row._replace(kind=RowKind.HIDDEN_EXECUTION, symbol=order.symbol)
            trade = self._repeat_trade(hidden._replace(is_buy=order.is_buy, shares=shares))
            trade = trade or self._skip(Skipped.HIDDEN_EXECUTION)
        order.open -= shares
        if not order.open:
            self._remove(row.order_id)
        if kind is RowKind.EXECUTE:
            order.executed += shares
            if not order.open:
                self._filled.append(order)
            terms = (order.symbol, order.number, not order.is_buy, shares, order.price)
            return [Request(row.number, row.time_ns, Action.TAKE, *terms)]
        if (
            kind is RowKind.EXECUTE_IN_CROSS
        ):  # the trade is skipped, but its shares must leave the book
            self._skip(Skipped.CROSS)
        action = Action.REDUCE if order.open else Action.CANCEL
        return [*trade, order.request(row, action, kind is not RowKind.REDUCE)]

    def _enter(self, row: Row, order_id: int, symbol: str, is_buy: bool) -> list[Request]:
        if not 0 < row.price <= HIGHEST_PRICE:  # OUCH would take a higher one as a market order
            return self._skip(Skipped.PRICE_OUT_OF_RANGE)
        self._last_number += 1
        order = _Recorded(self._last_number, symbol, is_buy, row.price, row.shares)
        self._add(order_id, order)
        return [order.request(row, Action.ENTER)]

    def _add(self, order_id: int, order: _Recorded) -> None:
        self._orders[order_id] = order
        self._prices[order.symbol].add(order.is_buy, order.price)

    def _remove(self, order_id: int) -> _Recorded | None:
        if (order := self._orders.pop(order_id, None)) is not None:
            self._prices[order.symbol].remove(order.is_buy, order.price)
        return order

    def _repeat_trade(self, row: Row) -> list[Request]:
        """The requests for a trade whose resting order is not in the book; none if it cannot be
        played. The last TAKE stands for the row. Users get at most the row's shares, because their
        bids and offers cannot both be better than one price."""
        symbol, shares, price = row.symbol, row.shares, row.price
        prices = self._prices.get(symbol)
        is_valid = 0 < shares <= _LARGEST_QUANTITY and 0 < price <= HIGHEST_PRICE
        if not (prices and is_valid) or self._states.get(symbol, Action.RESUME) != Action.RESUME:
            return []

        def request(action: Action, order: int, is_buy: bool, limit: int) -> Request:
            terms = order, is_buy, 0 if action is Action.CANCEL else shares, limit
            return Request(row.number, row.time_ns, action, symbol, *terms, True, price)

        sides = (row.is_buy,) if row.has_side else prices.sides_of(price)
        opposite = prices.better_than(not sides[0], price) if len(sides) == 1 else 0
        # A displayed order that was never added is ahead of a user's order at the same price.
        if row.kind is RowKind.HIDDEN_EXECUTION and len(sides) == 1 and prices.is_free(price):
            self._last_number = number = self._last_number + 1
            return [
                request(Action.ENTER, number, sides[0], price),
                request(Action.TAKE, number, not sides[0], price)._replace(
                    is_extra=False, opposite_price=opposite
                ),
                request(Action.CANCEL, number, sides[0], price),
            ]
        limits = [(is_buy, prices.better_than(is_buy, price)) for is_buy in sides]
        takes = [request(Action.TAKE, 0, not is_buy, limit) for is_buy, limit in limits if limit]
        first = [each._replace(has_second=True) for each in takes[:-1]]
        return takes and [*first, takes[-1]._replace(is_extra=False, opposite_price=opposite)]

    def _replace(self, row: Row, order: _Recorded) -> list[Request]:
        self._remove(row.order_id)
        if row.new_order_id in self._orders:
            return [order.request(row, Action.CANCEL, True), *self._skip(Skipped.ADDED_TWICE)]
        # A recorded replace always loses its place, but over FIX one that only lowers the quantity
        # would keep it.
        only_lowers = row.price == order.price and row.shares < order.open
        if only_lowers or not 0 < row.price <= HIGHEST_PRICE:
            entered = self._enter(row, row.new_order_id, order.symbol, order.is_buy)
            return [order.request(row, Action.CANCEL, True), *entered]
        order.price, order.open = row.price, row.shares
        self._add(row.new_order_id, order)
        return [order.request(row, Action.REPLACE)]

    def _skip(self, reason: Skipped) -> list[Request]:
        if not self._is_extra:
            self.skipped[reason] += 1
        return []
