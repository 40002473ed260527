"""Brackets, OCOs and OTOs as both web interfaces ask for them: one order, and prices of exits."""

from __future__ import annotations

from hashlib import blake2b
from typing import NamedTuple

from replicated_exchange.gateway.web.order_entry import new_name
from replicated_exchange.matching.types import BUY, LIMIT, SELL, OrderType
from replicated_exchange.oms.commands import Leg
from replicated_exchange.oms.linked_orders import OrderClass
from replicated_exchange.oms.terms import Terms, as_terms


class Exits(NamedTuple):
    """The orders that follow the first one of a list; 0 for a price that is not given. The first
    order of an OCO is its take-profit."""

    order_class: OrderClass
    take_profit: int = 0
    stop_price: int = 0
    stop_limit: int = 0

    def list_id(self, name: str) -> str:
        """The name of the list whose first order has this name. A copy of the request gets the same
        one, and a request with other exits does not."""
        text = ",".join((name, *(str(int(value)) for value in self)))
        return blake2b(text.encode(), digest_size=8).hexdigest()

    def legs(self, first: Leg) -> tuple[Leg, ...]:
        """All orders of the list. The exits have new names, and the first order's self-trade
        prevention."""
        is_oco = self.order_class == OrderClass.OCO
        side = first.side if is_oco else SELL if first.side == BUY else BUY
        own = as_terms(first.terms)
        shared = Terms(
            self_trade_group=own.self_trade_group, self_trade_action=own.self_trade_action
        )

        def leg(order_type: int, price: int, stop_price: int) -> Leg:
            terms = tuple(shared._replace(stop_price=stop_price))
            return first._replace(
                cl_ord_id=new_name(), side=side, order_type=order_type, price=price, terms=terms
            )

        legs = [first]
        if self.take_profit:
            legs.append(leg(LIMIT, self.take_profit, 0))
        if self.stop_price:
            order_type = OrderType.STOP_LIMIT if self.stop_limit else OrderType.STOP
            legs.append(leg(int(order_type), self.stop_limit, self.stop_price))
        return tuple(legs)
