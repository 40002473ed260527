"""Reports about a list as a whole. They are events, so a gateway needs no memory of lists."""

from __future__ import annotations

from oms.events import Event, EventKind
from oms.events.lists import ListMember, ListOccasion
from oms.state.exchange_state import ExchangeState
from oms.state.order_lists import OrderList
from oms.state.order_state import LinkedOrder, Order
from oms.trading.links import others_of


def member_of(state: ExchangeState, order: LinkedOrder) -> ListMember:
    progress = order.quantity, order.cum_qty, order.leaves_qty, order.cum_value
    is_waiting = order.link.is_held or order.is_waiting_stop_loss
    waits = int(is_waiting), int(state.routing.is_canceling(order.order_id))
    return ListMember(
        order.cl_ord_id, order.ord_status, *progress, *(waits if order.leaves_qty else (0, 0))
    )


def open_orders_of(state: ExchangeState, owner: str, list_id: str) -> list[Order]:
    """The open orders of a session's list, in entry order."""
    if (found := state.lists.open.get((owner, list_id))) is None:
        return []
    order_ids = range(found.first_order_id, found.first_order_id + len(found.members))
    orders = map(state.sessions[owner].open_orders.get, order_ids)
    return [each for each in orders if each is not None]


def list_reported(
    state: ExchangeState, owner: str, list_id: str, occasion: ListOccasion, msg_seq_num: int = 0
) -> Event:
    """A closed order is read again while its session remembers it, since a bust can change it."""
    first_order_id, members = state.lists.find(owner, list_id) or OrderList(0, [])
    rows = list(members)
    for place, member in enumerate(members if first_order_id else ()):
        session, order_id = state.sessions[owner], first_order_id + place
        order = session.open_orders.get(order_id) or session.names.target(member.cl_ord_id)
        if isinstance(order, LinkedOrder) and order.order_id == order_id:
            rows[place] = member_of(state, order)
    head = int(EventKind.LIST_REPORTED), owner, list_id, int(occasion), msg_seq_num
    return (*head, tuple(map(tuple, rows)))


def note_end(state: ExchangeState, order: LinkedOrder) -> bool:
    """Keep the final state of an order. Return whether it belongs to an open list with reports."""
    found = state.lists.open.get((order.owner, order.link.list_id))
    if found is None or found.first_order_id != order.link.first_order_id:
        return False
    found.members[order.order_id - found.first_order_id] = member_of(state, order)
    return True


def end_list(state: ExchangeState, order: LinkedOrder) -> list[Event]:
    """Report the end of the list of an order that has ended, unless another one is open."""
    if not note_end(state, order) or others_of(state, order):
        return []
    state.lists.end(order.owner, order.link.list_id)
    return [list_reported(state, order.owner, order.link.list_id, ListOccasion.ENDED)]
