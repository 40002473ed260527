"""The orders of a strategy, as it sees them and as the result lists them."""

from __future__ import annotations

from dataclasses import dataclass, fields
from operator import attrgetter
from typing import Final, Protocol, Unpack, cast

from replicated_exchange.arguments import UNIT
from replicated_exchange.backtest.views import Moment, day_seconds, side_name
from replicated_exchange.clients.order_fields import ChangeOptions, Price
from replicated_exchange.market import floor
from replicated_exchange.market.messages import Report, ReportKind
from replicated_exchange.oms.terms import Instruction, Terms


@dataclass(slots=True)
class OrderValues:
    """`status` is "sent", "open", "filled", "canceled" or "rejected". `price` is the limit, or None
    for a market order, and `remaining` are the shares that may still trade."""

    time: Moment
    symbol: str
    side: str
    quantity: int
    price: float | None
    stop_price: float | None
    status: str
    filled: int
    remaining: int
    average_price: float | None
    client_order_id: str | None


_values_of: Final = attrgetter(*(each.name for each in fields(OrderValues)))


class _Desk(Protocol):
    def change(
        self, order: Order, quantity: int | None, price: Price | None, options: ChangeOptions
    ) -> None: ...


class Order(OrderValues):
    """An order of the strategy, as the reports that have arrived show it. `exits` are its
    take-profit and its stop-loss, as far as it has them."""

    __eq__, __hash__ = object.__eq__, object.__hash__

    def __init__(self, order: floor.Order, terms: Terms) -> None:
        self._order, self._terms = order, terms
        self._value = 0
        self._is_market = self._trades_at_once = False
        self._first: Order | None = None
        """Of an exit: the order with which it was sent."""
        self.exits: tuple[Order, ...] = ()
        super().__init__(
            time=day_seconds(order.agent.floor.now_ns),
            symbol=order.symbol,
            side=side_name(order.side),
            quantity=order.leaves,
            price=order.price / UNIT or None,
            stop_price=terms.stop_price / UNIT or None,
            status="sent",
            filled=0,
            remaining=order.leaves,
            average_price=None,
            client_order_id=None,
        )

    @property
    def is_open(self) -> bool:
        """Whether it may still trade. That includes the time in which a cancel is on its way."""
        return self._order.leaves > 0

    def cancel(self) -> None:
        """Send a cancel, unless the order has ended or a cancel is on its way."""
        self._order.agent.cancel(self._order)

    def replace(
        self,
        quantity: int | None = None,
        price: Price | None = None,
        **options: Unpack[ChangeOptions],
    ) -> None:
        """Change the total, filled shares included, the price, or an option of `Trader.replace`.

        The order keeps its place in the queue only if nothing changes but its total falls.
        """
        cast(_Desk, self._order.agent).change(self, quantity, price, options)

    def _values(self) -> OrderValues:
        return OrderValues(*_values_of(self))

    def _take(self, report: Report) -> None:
        """The order of the floor has taken the report already."""
        order, kind = self._order, report.kind
        self.filled, self.remaining = order.executed, order.leaves
        self.price = order.price / UNIT or None
        if kind is ReportKind.EXECUTED:
            self._value += report.quantity * report.price
            self.average_price = self._value / order.executed / UNIT
        elif kind is ReportKind.REPLACED and report.code:
            self.stop_price = report.code / UNIT
        if order.leaves:
            self.quantity, self.status = order.executed + order.leaves, "open"
        elif kind is ReportKind.REJECTED:
            self.status = "rejected"
        else:
            self.status = "filled" if kind is ReportKind.EXECUTED else "canceled"

    @property
    def _displayed(self) -> tuple[int, int]:
        """The price, and the most shares that a book may show there."""
        order, terms = self._order, self._terms
        if order.prices is None or terms.instructions & Instruction.HIDDEN:
            return order.price, 0
        return order.price, min(order.leaves, terms.display_qty or order.leaves)

    def _take_bust(self, quantity: int, price: int) -> None:
        """Busted shares do not return to the book, so a filled order counts as canceled."""
        self.filled = self._order.executed = self._order.executed - quantity
        self._value -= quantity * price
        self.average_price = self._value / self.filled / UNIT if self.filled else None
        if self.status == "filled":
            self.status = "canceled"

    def __repr__(self) -> str:
        limit = "market" if self.price is None else self.price
        stop = f", stop {self.stop_price}" if self.stop_price else ""
        shares = f"{self.filled} filled, {self.remaining} remaining"
        return f"<{self.status} order: {self.side} {self.symbol} at {limit}{stop}, {shares}>"
