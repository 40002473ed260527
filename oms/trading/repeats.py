"""An order that is repeated just after the change of day is not entered again.

A FIX client marks its repeats, so the kept names decide. A web client does not. The journal of its
gateway decides then, because only that has the time and the whole content of the first request.
The state machine merely returns an order that the gateway has not compared with the ended day.
"""

from __future__ import annotations

from typing import Any, Final

from replicated_exchange.matching.types import LIMIT, MARKET
from replicated_exchange.oms.attribution import RESENT_MEMO
from replicated_exchange.oms.commands import FullEnterOrder, Leg
from replicated_exchange.oms.events import Event, EventKind, RejectReason
from replicated_exchange.oms.events.linked_orders import ListOccasion
from replicated_exchange.oms.state import repeats
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.linked_orders import LIST_NAME
from replicated_exchange.oms.state.order_state import LinkedOrder, Order, terms_of
from replicated_exchange.oms.state.partitions import Attempt
from replicated_exchange.oms.state.repeats import REPEAT_NS, KeptName
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.oms.trading import reports
from replicated_exchange.oms.trading.linked_orders import list_reported

_NAME_UNITS: Final = 5


def keep_names(state: ExchangeState, session: Session) -> int:
    """Keep the last names of a session before a new day frees them, and return the units of work.
    A numbered request names its day, and needs none."""
    ended_ns = state.repeats.ended_ns
    if not ended_ns or state.last_time_ns >= ended_ns + REPEAT_NS or session.last_numbers:
        return 0
    names = dict.fromkeys(session.names.last_texts(repeats.NAMES_KEPT), KeptName(ended_ns))
    for name in () if is_of_the_web(session) else names:
        if name.startswith(LIST_NAME):
            status = list_reported(state, session.name, name[1:], ListOccasion.REPEATED)
            names[name] = KeptName(ended_ns, (), status)
        elif isinstance(order := session.names.target(name), Order):
            names[name] = KeptName(ended_ns, _content(state, order), duplicate_of(state, order))
    if names:
        state.repeats.keep(session.name, names)
    return _NAME_UNITS * len(names)


def _content(state: ExchangeState, order: Order) -> tuple[Any, ...]:
    """Quantity and limit are left out if the exchange may have changed them."""
    kind = order.symbol, order.side, order.order_type, order.time_in_force
    may_shrink = isinstance(order, LinkedOrder) or terms_of(order).self_trade_group
    if may_shrink or order.order_type not in (LIMIT, MARKET):
        return kind
    is_busted = any(state.trades.taken_off(order.order_id, 0))
    return kind if is_busted else (*kind, order.quantity, order.price)


def duplicate_of(state: ExchangeState, order: Order) -> Event:
    """The OrderRejected for a request that has the name of this order."""
    event = reports.order_rejected(order, (RejectReason.DUPLICATE_CL_ORD_ID, order.cl_ord_id, ""))
    return reports.with_lasting_terms(event, order, state.rules)


def is_of_the_web(session: Session) -> bool:
    return session.name == web_session(session.account.account)


def repeated(
    state: ExchangeState,
    session: Session,
    msg_seq_num: int,
    asked: FullEnterOrder | Leg,
) -> KeptName | None:
    """The name of an ended day that keeps an order from being entered. It stays free for today.

    A web session has no sequence numbers. A gateway that has found no repeat in its journal puts
    the negated time of its last event into `msg_seq_num`.
    """
    name = asked.cl_ord_id
    kept = state.repeats.find(session.name, name, state.last_time_ns)
    if kept is None or session.last_numbers or session.names.is_text(name):
        return None
    if state.partitions.attempt == Attempt.LAST:  # its own first attempt has used the name
        return None
    if is_of_the_web(session):
        if -msg_seq_num >= kept.ended_ns:
            return None
        kind = EventKind.ORDER_STATUS_REPORTED
        unknown = reports.without_order(kind, session.name, name, "", asked.symbol, asked.side)
        return kept._replace(answer=unknown)
    content = (
        asked.symbol,
        asked.side,
        asked.order_type,
        asked.time_in_force,
        asked.quantity,
        asked.price,
    )
    is_same = content[: len(kept.content)] == kept.content
    return kept if is_same and asked.memo.startswith(RESENT_MEMO) else None
