"""Mends the book of a LOBSTER file, which omits all that happens outside its price levels. Pure.

A repair uses the present row, its line of the orderbook file and earlier rows, never a later one.
It has the time of its row and goes before it, so the book shows no false best price in between.
docs/use/replay.md has the rules. Memory is O(orders in the book).
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from dataclasses import dataclass, field
from itertools import count, takewhile
from typing import Final

from replicated_exchange.play.orderbook import View, change_of, rank_of
from replicated_exchange.play.rows import Repair, Row, RowKind

_FIRST_STAND_IN: Final = 10**20
"""Above the order ids of every file."""
_IS_TRADING: Final = {RowKind.HALT: False, RowKind.QUOTE: False, RowKind.RESUME: True}


@dataclass(slots=True, eq=False)
class _Order:
    id: int
    is_buy: bool
    rank: int
    shares: int
    is_doubtful: bool
    """Its shares may belong to orders with other ids."""


@dataclass(slots=True)
class _Level:
    queue: dict[int, _Order] = field(default_factory=dict)
    shares: int = 0
    last_row: int = 0
    """The latest row with this price."""


class _Book:
    """The recorded orders as an exchange holds them. Each change appends its row to `_rows`."""

    def __init__(self) -> None:
        self._orders: dict[int, _Order] = {}
        self._levels: tuple[dict[int, _Level], ...] = ({}, {})
        """By is_buy and rank."""
        self._ranks: tuple[list[int], ...] = ([], [])
        self._ids = count(_FIRST_STAND_IN)
        self._rows: list[Row] = []

    def _add(self, row: Row) -> _Order:
        rank, levels = rank_of(row.is_buy, row.price), self._levels[row.is_buy]
        order = _Order(row.order_id, row.is_buy, rank, row.shares, row.repair is Repair.EXTRA)
        if (level := levels.get(rank)) is None:
            level = levels[rank] = _Level()
            insort(self._ranks[row.is_buy], rank)
        self._orders[order.id] = level.queue[order.id] = order
        level.shares += order.shares
        level.last_row = row.number
        self._rows.append(row)
        return order

    def _add_stand_in(self, row: Row, is_buy: bool, rank: int, shares: int) -> _Order:
        terms = next(self._ids), is_buy, shares, rank_of(is_buy, rank)
        head = row.number, row.time_ns, RowKind.ADD, row.symbol
        return self._add(Row(*head, *terms, repair=Repair.EXTRA))

    def _lower(
        self, row: Row, order: _Order, shares: int, repair: Repair, trades: bool = False
    ) -> None:
        levels = self._levels[order.is_buy]
        level = levels[order.rank]
        order.shares -= shares
        level.shares -= shares
        if not order.shares:
            del self._orders[order.id], level.queue[order.id]
        if not level.queue:
            del levels[order.rank]
            ranks = self._ranks[order.is_buy]
            del ranks[bisect_left(ranks, order.rank)]
        kind = RowKind.EXECUTE if trades else RowKind.REDUCE if order.shares else RowKind.DELETE
        terms = order.id, order.is_buy, shares, rank_of(order.is_buy, order.rank)
        self._rows.append(Row(row.number, row.time_ns, kind, row.symbol, *terms, repair=repair))

    def _remove_levels(self, row: Row, is_buy: bool, ranks: list[int]) -> None:
        """The worst goes first, so that none of them becomes the best price."""
        for rank in sorted(ranks, reverse=True):
            for order in list(self._levels[is_buy][rank].queue.values()):
                self._lower(row, order, order.shares, Repair.EXTRA)


class ShownBook(_Book):
    """Keeps the levels of an orderbook file. That file has their shares but not their orders."""

    def __init__(self) -> None:
        super().__init__()
        self._last_ranks = [0.0, 0.0]

    def repaired(self, row: Row, views: tuple[View, View]) -> list[Row]:
        """The repairs, and the row. `views` are the asks and the bids after it."""
        self._rows = []
        change, rank = change_of(row), rank_of(row.is_buy, row.price)
        if row.kind is RowKind.ADD and (old := self._orders.get(row.order_id)):
            self._lower(row, old, old.shares, Repair.EXTRA)
        wanted = [view.shares for view in views]
        if change:  # the levels before the row
            side = wanted[row.is_buy] = wanted[row.is_buy].copy()
            side[rank] = max(side.get(rank, 0) - change, 0)
        for is_buy in (False, True):
            self._remove_excess(row, is_buy, wanted[is_buy], views[is_buy].last_rank)
        for is_buy in (False, True):
            self._add_missing(row, is_buy, wanted[is_buy])
        if change > 0:
            self._add(row)
        elif change == 0:
            self._rows.append(row)
        elif row.kind is RowKind.EXECUTE:
            self._execute(row, self._levels[row.is_buy][rank])
        else:
            self._cancel(row, self._levels[row.is_buy][rank], row.shares, is_row=True)
        return self._rows

    def _remove_excess(
        self, row: Row, is_buy: bool, wanted: dict[int, int], last_rank: float
    ) -> None:
        ranks, levels = self._ranks[is_buy], self._levels[is_buy]
        for rank in reversed(ranks[: bisect_right(ranks, last_rank)]):
            level = levels[rank]
            if rank > self._last_ranks[is_buy]:  # it comes back into view
                for order in level.queue.values():
                    order.is_doubtful = True
            if (excess := level.shares - wanted.get(rank, 0)) > 0:
                self._cancel(row, level, excess, is_row=False)
        self._last_ranks[is_buy] = last_rank

    def _add_missing(self, row: Row, is_buy: bool, wanted: dict[int, int]) -> None:
        levels = self._levels[is_buy]
        missing = [
            (rank, lack)
            for rank, shares in wanted.items()
            if (lack := shares - (levels[rank].shares if rank in levels else 0)) > 0
        ]
        for rank, shares in sorted(missing):
            self._add_stand_in(row, is_buy, rank, shares)

    def _cancel(self, row: Row, level: _Level, shares: int, is_row: bool) -> None:
        """Take shares from the row's order, else from a doubtful one of that size, else from the
        end of the queue, where it does least for a user's place."""
        named = level.queue.get(row.order_id) if is_row else None
        if named and row.kind is RowKind.DELETE:  # if it has more shares, they are another's
            named.is_doubtful = True
        orders = [named] if named and named.shares >= shares else [*reversed(level.queue.values())]
        orders.sort(
            key=lambda each: (each is not named, not each.is_doubtful, each.shares != shares)
        )
        repair = Repair.NONE if is_row else Repair.EXTRA
        for order in orders:
            part = min(shares, order.shares)
            self._lower(row, order, part, repair)
            repair, shares = Repair.EXTRA, shares - part
            if not shares:
                return

    def _execute(self, row: Row, level: _Level) -> None:
        """The exchange trades the start of the queue, whichever order the row names."""
        first, named = next(iter(level.queue.values())), level.queue.get(row.order_id)
        is_right = first is named if named else first.id >= _FIRST_STAND_IN
        repair = Repair.NONE if is_right and first.shares >= row.shares else Repair.DIVERTED
        if named and named is not first:
            named.is_doubtful = True
        shares = row.shares
        while shares:
            order = next(iter(level.queue.values()))
            part = min(shares, order.shares)
            self._lower(row, order, part, repair, trades=True)
            repair, shares = Repair.EXTRA, shares - part


class InferredBook(_Book):
    """Concludes from the messages alone which orders have gone."""

    def __init__(self, levels: int | None) -> None:
        """`levels` is the number of price levels of the file, if it is known."""
        super().__init__()
        self._most_levels = levels
        self._is_trading = True

    def repaired(self, row: Row) -> list[Row]:
        """The repairs, and the row."""
        self._rows = []
        self._is_trading = _IS_TRADING.get(row.kind, self._is_trading)
        order = self._orders.get(row.order_id) if change_of(row) else None
        is_buy = order.is_buy if order else row.is_buy
        rank = order.rank if order else rank_of(is_buy, row.price)
        if order and row.kind is RowKind.ADD:
            return [row]
        if self._is_trading:  # otherwise bids and offers may overlap
            self._remove_passed(row, is_buy, rank)
        if level := change_of(row) and self._levels[is_buy].get(rank):
            level.last_row = row.number
        if row.kind is RowKind.ADD:
            self._add(row)
        elif order:
            shares = order.shares if row.kind is RowKind.DELETE else min(row.shares, order.shares)
            self._lower(row, order, shares, Repair.NONE, row.kind is RowKind.EXECUTE)
        elif row.kind is RowKind.EXECUTE and not level:
            order = self._add_stand_in(row, is_buy, rank, row.shares)
            self._lower(row, order, row.shares, Repair.STAND_IN, trades=True)
        else:  # behind known orders, a stand-in would make them trade in its place
            self._rows.append(row)
        return self._rows

    def _remove_passed(self, row: Row, is_buy: bool, rank: int) -> None:
        if row.kind is RowKind.HIDDEN_EXECUTION and row.price > 0:
            for side in (False, True):
                self._remove_levels(row, side, self._better(side, rank_of(side, row.price)))
        if not change_of(row):
            return
        self._remove_levels(row, not is_buy, self._better(not is_buy, 1 - rank))
        levels = self._levels[is_buy]
        if row.kind is RowKind.EXECUTE:
            self._remove_levels(row, is_buy, self._better(is_buy, rank))
            queue = levels[rank].queue.values() if rank in levels else ()
            for order in list(takewhile(lambda each: each.id != row.order_id, queue)):
                if order.id < row.order_id:  # Nasdaq numbers orders as they arrive
                    self._lower(row, order, order.shares, Repair.EXTRA)
        elif self._most_levels and len(better := self._better(is_buy, rank)) >= self._most_levels:
            better.sort(key=lambda each: levels[each].last_row, reverse=True)
            self._remove_levels(row, is_buy, better[self._most_levels - 1 :])

    def _better(self, is_buy: bool, rank: int) -> list[int]:
        ranks = self._ranks[is_buy]
        return ranks[: bisect_left(ranks, rank)]
