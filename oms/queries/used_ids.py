"""The IDs that a session has used in this partition, for a gateway that serves all partitions.

Once the day has ended here, only open orders keep their IDs, because the next day may have started
in another partition.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import TYPE_CHECKING, Final

from replicated_exchange.oms.state.linked_orders import LIST_NAME
from replicated_exchange.oms.state.order_state import LinkedOrder, Order
from replicated_exchange.oms.trading.mandates import account_with_allocation

if TYPE_CHECKING:
    from replicated_exchange.oms.state.exchange_state import ExchangeState

UNUSED: Final = 0
USED: Final = 1
OF_AN_ORDER: Final = 2
ALLOCATION_NAME: Final = "\x02"
"""Precedes the ID of an allocation, as LIST_NAME precedes that of a list."""
LATEST_IDS = 10_000
ORDERS_PER_PAGE = 500


def use_of_ids(state: ExchangeState, owner: str, only_open: int, *names: str) -> int:
    """UNUSED, USED or OF_AN_ORDER: the highest that holds for any of these IDs."""
    if (session := state.sessions.get(owner)) is None:
        return UNUSED
    counts_all = not (only_open or state.system_hours_ended)

    def use_of(name: str) -> int:
        if name.startswith(ALLOCATION_NAME):
            return USED * bool(account_with_allocation(state, session, name[1:]))
        if name.startswith(LIST_NAME) and (owner, name[1:]) in state.lists.open:
            return OF_AN_ORDER
        order = session.names.target(name)
        if isinstance(order, Order) and (counts_all or order.order_id in session.open_orders):
            return OF_AN_ORDER
        return USED * (counts_all and session.names.is_text(name))

    return max(map(use_of, map(str, names)), default=UNUSED)


def ids_page(state: ExchangeState, owner: str, after: int) -> tuple[list[str], int]:
    """The IDs of the open orders after this order id, and the `after` of the next page, or 0. The
    first page also has the latest IDs of the day."""
    if not 0 <= after < 2**63:
        raise ValueError(f"{after} is no order id: start with 0")
    if (session := state.sessions.get(owner)) is None:
        return [], 0
    names = [] if after or state.system_hours_ended else session.names.last_texts(LATEST_IDS)
    orders = list(islice(session.open_orders_after(after, ""), ORDERS_PER_PAGE))
    names += (name for order in orders for name in _ids_of(order))
    return names, orders[-1].order_id if len(orders) == ORDERS_PER_PAGE else 0


def _ids_of(order: Order) -> Iterator[str]:
    yield order.cl_ord_id
    if isinstance(order, LinkedOrder):
        yield LIST_NAME + order.link.list_id
