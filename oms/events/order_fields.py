"""The fields with which every event about one order starts."""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.named_tuples import Fields, named_tuple


@named_tuple
class OrderFields(Fields):
    """The leading fields of every order event."""

    kind: int
    owner: str
    cl_ord_id: str
    order_id: int
    account: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int
    cum_qty: int
    leaves_qty: int
    cum_value: int  # sum of last_qty * last_price; the average price is cum_value / cum_qty
    ord_status: int
    order_reference_number: int


ORDER_FIELDS: Final = OrderFields._fields
