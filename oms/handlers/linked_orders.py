"""Commands for a bracket, an OCO or an OTO as a whole. Its entry accepts all orders, or none."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from replicated_exchange.matching.types import LIMIT
from replicated_exchange.oms import wire
from replicated_exchange.oms.attribution import echo_of
from replicated_exchange.oms.commands import (
    CancelList,
    CommandKind,
    EnterLinkedOrders,
    FullEnterLinkedOrders,
    FullEnterOrder,
    Leg,
    QueryList,
)
from replicated_exchange.oms.events import (
    CancelReason,
    Event,
    OrderRejected,
    OrdStatus,
    RejectReason,
)
from replicated_exchange.oms.events.linked_orders import ListMember, ListOccasion, ListReported
from replicated_exchange.oms.handlers.orders import duplicate_rejected, refusal_of_order, rejected
from replicated_exchange.oms.linked_orders import ORDERS_OF, Link, LinkRole, OrderClass
from replicated_exchange.oms.price import HIGHEST_PRICE, format_price
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.linked_orders import LIST_NAME, OrderList
from replicated_exchange.oms.state.order_state import LinkedOrder, Order, SpecialOrder
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.terms import as_terms
from replicated_exchange.oms.trading import repeats, reports
from replicated_exchange.oms.trading.account_checks import (
    note_lack_of_entry,
    refusal_of_account,
    refusal_of_entry_by_account,
    refusal_of_funds,
    refusal_of_session,
)
from replicated_exchange.oms.trading.cancels import cancel_open_orders
from replicated_exchange.oms.trading.linked_orders import (
    invalid_link,
    list_reported,
    member_of,
    open_orders_of,
    refusal_of_list,
    refusal_of_oco,
    refusal_of_times,
)
from replicated_exchange.oms.trading.risk import Refusal, price_to_hold
from replicated_exchange.oms.trading.special_trading import SpecialTrading

_ENTRY, _TAKE_PROFIT, _STOP_LOSS = map(int, LinkRole)
_ABOUT_MONEY: Final = (
    *(RejectReason.ORDER_VALUE_TOO_LARGE, RejectReason.BUYING_POWER),
    *(RejectReason.GROSS_VALUE_LIMIT, RejectReason.CONCENTRATION_LIMIT, RejectReason.SECTOR_LIMIT),
)


def enter_linked_orders(
    state: ExchangeState, command: FullEnterLinkedOrders, refusal: Refusal | None = None
) -> list[Event]:
    """With a `refusal` the orders are rejected without their checks."""
    owner, msg_seq_num = command.session, command.msg_seq_num
    list_id, order_class = command.list_id, command.order_class
    legs = [Leg(*row) for row in command.legs]
    links = [Link(list_id, int(order_class), role, 0) for role in _roles(order_class, legs)]
    session = state.session_that_asks(owner, msg_seq_num)
    if session is None:
        return _all_rejected(state, owner, legs, links, (RejectReason.UNKNOWN_SESSION, owner, ""))
    if legs and (answer := _answer_to_repeat(state, session, msg_seq_num, legs, links)):
        return answer
    used = [leg.cl_ord_id for leg in legs if session.names.use(leg.cl_ord_id) is None]
    if command.is_reported and not _use_list_id(state, session, list_id):
        repeated = RejectReason.DUPLICATE_LIST_ID, list_id, ""
        status = list_reported(state, owner, list_id, ListOccasion.REPEATED, msg_seq_num)
        return [status, *_rejected_in(state, session, legs, links, repeated)]
    refusal = (RejectReason.DUPLICATE_CL_ORD_ID, used[0], "") if used else refusal
    refusal = refusal or _refusal_of_request(state, session, order_class, legs, command.is_late)
    first_id, orders, failed = state.last_order_reference_number + 1, [], None
    if refusal is None:
        orders = [
            _order_of(state, session, leg, link._replace(first_order_id=first_id), first_id + place)
            for place, (leg, link) in enumerate(zip(legs, links, strict=True))
        ]
        refusal, failed = _refusal_of_orders(state, session, orders, state.listings[legs[0].symbol])
    events: list[Event] = []
    if command.is_reported:
        _keep_list(state, session, list_id, legs, [] if refusal else orders)
        events.append(list_reported(state, owner, list_id, ListOccasion.ENTERED, msg_seq_num))
    if refusal is not None:
        rejections = _rejected_in(state, session, legs, links, refusal)
        return events + _naming(state, failed, refusal, rejections)
    state.last_order_reference_number += len(orders)
    for order, leg in zip(orders, legs, strict=True):
        order.echo = echo_of(leg.memo, state.rules)
        session.names.bind(order.cl_ord_id, order)
    others = [(order, leg.memo) for order, leg in zip(orders[1:], legs[1:], strict=True)]
    trading = SpecialTrading(state, state.listings[legs[0].symbol])
    return events + trading.accept(orders[0], legs[0].memo, linked=others)


def _answer_to_repeat(
    state: ExchangeState,
    session: Session,
    msg_seq_num: int,
    legs: Sequence[Leg],
    links: Sequence[Link],
) -> list[Event]:
    """No events unless the first order repeats one of a day that has just ended."""
    kept = [repeats.repeated(state, session, msg_seq_num, leg) for leg in legs]
    if kept[0] is None:
        return []
    if repeats.is_of_the_web(session):
        return [kept[0].answer]
    owner, list_id = session.name, links[0].list_id
    status = list_reported(state, owner, list_id, ListOccasion.REPEATED, msg_seq_num)
    if state.lists.find(owner, list_id) is None:
        if (ended := state.repeats.find(owner, LIST_NAME + list_id, state.last_time_ns)) is None:
            return []
        status = tuple(ListReported(*ended.answer)._replace(msg_seq_num=msg_seq_num))
    refusal = RejectReason.DUPLICATE_LIST_ID, list_id, ""
    of_today = zip(kept, _rejected_in(state, session, legs, links, refusal), strict=True)
    return [status, *(each.answer if each and each.answer else event for each, event in of_today)]


def query_list(state: ExchangeState, command: QueryList | CancelList) -> list[Event]:
    owner, msg_seq_num, list_id = command.session, command.msg_seq_num, command.list_id
    state.session_that_asks(owner, msg_seq_num)
    return [list_reported(state, owner, list_id, ListOccasion.QUERIED, msg_seq_num)]


def cancel_list(state: ExchangeState, command: CancelList) -> list[Event]:
    owner, msg_seq_num, list_id = command.session, command.msg_seq_num, command.list_id
    state.session_that_asks(owner, msg_seq_num)
    orders = open_orders_of(state, owner, list_id)
    events = cancel_open_orders(state, orders, int(CancelReason.USER))
    if not orders or (owner, list_id) in state.lists.open:
        occasion = ListOccasion.CANCEL_REQUESTED
        events.append(list_reported(state, owner, list_id, occasion, msg_seq_num))
    return events


def _use_list_id(state: ExchangeState, session: Session, list_id: str) -> bool:
    """Return whether the id is new today, and not that of a list from an earlier day."""
    is_new = session.names.use(LIST_NAME + list_id) is not None
    return is_new and state.lists.find(session.name, list_id) is None


def _keep_list(
    state: ExchangeState,
    session: Session,
    list_id: str,
    legs: Sequence[Leg],
    accepted: Sequence[LinkedOrder],
) -> None:
    if accepted:
        members = [member_of(state, order) for order in accepted]
        state.lists.open[session.name, list_id] = OrderList(accepted[0].order_id, members)
    else:
        members = [ListMember(leg.cl_ord_id, int(OrdStatus.REJECTED), 0) for leg in legs]
        state.lists.open[session.name, list_id] = OrderList(0, members)
        state.lists.end(session.name, list_id)


def symbol_of_list(state: ExchangeState, session: Session, command: EnterLinkedOrders) -> str:
    """The instrument for which an EnterLinkedOrders may have to wait."""
    return Leg(*command.legs[0]).symbol if command.legs else ""


def _roles(order_class: int, legs: Sequence[Leg]) -> list[int]:
    """The role of each order; 0 if the list has the wrong length."""
    if ORDERS_OF.get(order_class) != len(legs):
        return [0] * len(legs)
    if order_class == OrderClass.OTO:
        return [_ENTRY, _TAKE_PROFIT if legs[1].order_type == LIMIT else _STOP_LOSS]
    return [_ENTRY, _TAKE_PROFIT, _STOP_LOSS][-len(legs) :]


def _order_of(
    state: ExchangeState, session: Session, leg: Leg, link: Link, number: int
) -> LinkedOrder:
    account, symbol = session.mandate_for(leg.account).account, state.listings[leg.symbol].symbol
    order = LinkedOrder(
        number,
        session.name,
        leg.cl_ord_id,
        account.account,
        symbol,
        leg.side,
        leg.order_type,
        leg.time_in_force,
        leg.quantity,
        leg.price,
    )
    terms = as_terms(leg.terms)
    is_held = link.order_class != OrderClass.OCO and link.role != _ENTRY
    values = terms, leg.price, 0, terms.stop_price, False
    SpecialOrder.set_special_values(order, values, account.firm)
    order.link, order.holds_nothing = link._replace(is_held=int(is_held)), not link.is_first
    order.split_qty = 0
    return order


def _refusal_of_request(
    state: ExchangeState, session: Session, order_class: int, legs: Sequence[Leg], is_late: int
) -> Refusal | None:
    if is_late:
        return RejectReason.EXCHANGE_WAS_AWAY, "", ""
    if ORDERS_OF.get(order_class) != len(legs):
        return invalid_link("a bracket has three orders, and an OCO or an OTO has two")
    first, own = legs[0], session.account.account
    mandate = session.mandate_for(first.account)
    if (mandate.statuses or not session.takes_orders) and (
        refusal := refusal_of_session(
            state, session, mandate, first.symbol, first.side, first.quantity
        )
    ):
        return refusal
    for leg in legs:
        if refusal := refusal_of_account(session, leg.account):
            return refusal
        if (leg.account or own) != (first.account or own):
            return invalid_link("all orders of a list must be for the same account")
        if leg.symbol not in state.listings:
            return RejectReason.UNKNOWN_SYMBOL, leg.symbol, ""
    return refusal_of_times(leg.time_in_force for leg in legs)


def _refusal_of_orders(
    state: ExchangeState, session: Session, orders: Sequence[LinkedOrder], listing: Listing
) -> tuple[Refusal | None, LinkedOrder | None]:
    """Check each order, then the list, then the account. If all pass, tie the orders to their
    position. The account must cover either order of an OCO, and only the entry of other lists.
    A refusal comes with the order that has caused it, unless it applies to all."""
    mandate = session.mandate_for(orders[0].account)
    own = [refusal_of_order(state, each, state.listings[each.symbol], mandate) for each in orders]
    for order, refusal in zip(orders, own, strict=True):
        if refusal:
            return refusal, order if len(set(own)) > 1 else None
    guard = mandate.guard
    position = None if guard is None else guard.account.positions.get(listing.symbol)
    refusal = refusal_of_list(orders, listing, 0 if position is None else position.quantity)
    if refusal is not None or guard is None:
        return refusal, None
    first, *others = orders
    needs_shares = first.link.order_class == OrderClass.OCO and state.rules.exits_follow_positions
    if needs_shares and (found := refusal_of_oco(state, first, position)):
        return found, None
    if refusal := refusal_of_entry_by_account(state, guard, first, listing):
        return refusal, first
    assert first.position is not None, f"order {first.order_id} has passed without a position"
    for order in others:
        order.position, price = first.position, price_to_hold(order, listing, state.rules)
        order.held_price = price
        if not order.link.is_held:
            refusal = refusal_of_funds(state, first.position, order, price, listing)
            if refusal is not None:
                refusal = note_lack_of_entry(state, refusal, first.position, order, price, listing)
    return refusal, orders[-1]


def _naming(
    state: ExchangeState, failed: LinkedOrder | None, refusal: Refusal, rejections: list[Event]
) -> list[Event]:
    """Let the rejections of the other orders say which one has failed, and at which price."""
    if failed is None or not state.rules.names_the_refused_order:
        return rejections
    text = f"the {LinkRole(failed.link.role).name.lower().replace('_', '-')}"
    if failed.price > 0:
        text += f" at {format_price(failed.price)}"
    elif refusal[0] in _ABOUT_MONEY:
        price = price_to_hold(failed, state.listings[failed.symbol], state.rules)
        text += f", which has no limit and counts at {format_price(min(price, HIGHEST_PRICE))}"
    own = rejections[failed.order_id - failed.link.first_order_id]
    return [each if each is own else _with_failed_order(each, text) for each in rejections]


def _with_failed_order(rejection: Event, text: str) -> Event:
    return wire.whole(wire.read(OrderRejected, rejection)._replace(failed_order=text))


def _as_entry(owner: str, leg: Leg) -> FullEnterOrder:
    return FullEnterOrder(
        CommandKind.ENTER_ORDER,
        owner,
        msg_seq_num=0,
        account=leg.account,
        cl_ord_id=leg.cl_ord_id,
        symbol=leg.symbol,
        side=leg.side,
        order_type=leg.order_type,
        time_in_force=leg.time_in_force,
        quantity=leg.quantity,
        price=leg.price,
        terms=leg.terms,
        memo=leg.memo,
    )


def _all_rejected(
    state: ExchangeState, owner: str, legs: Sequence[Leg], links: Sequence[Link], refusal: Refusal
) -> list[Event]:
    """An OrderRejected for each order, with the first reason that any of them has."""
    return [
        reports.with_link(event, link, as_terms(leg.terms))
        for leg, link in zip(legs, links, strict=True)
        for event in rejected(state, _as_entry(owner, leg), refusal)
    ]


def _rejected_in(
    state: ExchangeState,
    session: Session,
    legs: Sequence[Leg],
    links: Sequence[Link],
    refusal: Refusal,
) -> list[Event]:
    """As for a single order, the rejection of a used name describes the order that has it."""
    events = _all_rejected(state, session.name, legs, links, refusal)
    for place, leg in enumerate(legs):
        if isinstance(session.names.target(leg.cl_ord_id), Order):
            entry = _as_entry(session.name, leg)
            (events[place],) = duplicate_rejected(state, session, entry)
    return events
