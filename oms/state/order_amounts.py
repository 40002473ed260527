"""The amounts of waiting notional orders without a limit (oms/trading/holds.py)."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.state.sessions import Session


class OrderAmounts:
    """Keyed by session, order_id and ClOrdID, so a replace makes an order one for shares."""

    __slots__ = ("_amounts",)

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        self._amounts: OrderedDict[tuple[str, int, str], int] = OrderedDict(
            ((owner, order_id, name.decode("utf-8", "surrogatepass")), amount)
            for owner, order_id, name, amount in rows
        )

    def rows(self) -> Iterator[tuple[Any, ...]]:
        for (owner, order_id, name), amount in self._amounts.items():
            yield owner, order_id, name.encode("utf-8", "surrogatepass"), amount

    def of(self, order: Order) -> int:
        """0 for an order without an amount."""
        amounts = self._amounts
        return amounts.get((order.owner, order.order_id, order.cl_ord_id), 0) if amounts else 0

    def add(self, order: Order, amount: int, sessions: Mapping[str, Session]) -> None:
        """Also look at two other orders and forget closed ones, so that a close costs nothing."""
        amounts = self._amounts
        for _ in range(min(len(amounts), 2)):
            key = owner, order_id, _ = next(iter(amounts))
            if owner in sessions and order_id in sessions[owner].open_orders:
                amounts.move_to_end(key)
            else:
                del amounts[key]
        amounts[order.owner, order.order_id, order.cl_ord_id] = amount
