"""Operator views of orders, sessions and busts, read from one node's state without a log entry.

Those that grow with the exchange run in steps (oms.state.read_steps), between which orders are
matched.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import Status
from replicated_exchange.oms.events import OrderListed
from replicated_exchange.oms.handlers.accounts import no_such
from replicated_exchange.oms.state.customers_idle import if_awake
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.state.read_steps import Steps, Stepwise, mapped
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.oms.trading.reports import order_listed_to

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

ORDERS_PER_PAGE: Final = 2_000
NAMED_ORDERS_MAX: Final = 100
SESSIONS_OF_ACCOUNT_MAX: Final = 1_000
_VISITS_PER_STEP: Final = 2_048
_ORDERS_PER_STEP: Final = 50


@Stepwise
def open_orders_page(
    state: ExchangeState,
    firm: str,
    account: str,
    session: str,
    symbol: str,
    side: int,
    after_session: str,
    after_order_id: int,
    most: int,
) -> Steps[answers.OpenOrders]:
    """Up to `most` open orders as OrderListed, by session and then in the order of their entry.

    "" and 0 select all. The page starts behind order `after_order_id` of `after_session`. Only the
    first page has a `total`, because counting visits all selected orders. Raises ValueError for an
    unknown name.
    """
    sessions = yield from _selected(state, firm, account, session, symbol)
    most = min(most, ORDERS_PER_PAGE)
    first = state.sessions[_known("session", after_session, state)].place if after_session else 0
    orders: list[Any] = []
    total, has_more, through = 0, False, state.last_order_reference_number
    for each in sessions:
        counts_by_visits = bool(symbol or side or each.only(account)) and not after_session
        after = after_order_id if each.name == after_session else 0
        while each.place >= first and (counts_by_visits or not has_more):
            window = each.look_through(after, through, _VISITS_PER_STEP, symbol, side, account)
            if not window.visited:
                break
            after, room = window.last, 0 if has_more else most - len(orders)
            total += len(window.order_ids) if counts_by_visits else 0
            has_more = has_more or len(window.order_ids) > room
            orders += yield from _listed(each, window.order_ids[:room])
            yield
        total += 0 if counts_by_visits else len(each.open_orders)
        yield
    return {"orders": orders, "has_more": has_more, "total": None if after_session else total}


def _listed(session: Session, order_ids: list[int]) -> Steps[list[Any]]:
    """An order may end between two steps, and is then left out."""
    found = yield from mapped(
        lambda order_id: _as_event(session.open_orders.get(order_id)), order_ids, _ORDERS_PER_STEP
    )
    return [each for each in found if each]


def _as_event(order: Order | int | None) -> tuple[Any, ...]:
    return order_listed_to(order.owner, order) if isinstance(order, Order) else ()


@Stepwise
def known_orders(
    state: ExchangeState, firm: str, account: str, session: str, order_id: int, name: str
) -> Steps[list[Any]]:
    """As OrderListed: the open order with this id, or else the open and recently closed orders
    with this name. Raises ValueError for an unknown firm, account or session."""
    sessions = yield from _selected(state, firm, account, session, "")
    found = yield from mapped(
        lambda each: _as_event(
            each.open_orders.get(order_id) if order_id else each.names.target(name)
        ),
        sessions,
    )
    own = (each for each in found if each and account in ("", wire.read(OrderListed, each).account))
    return [*own][:NAMED_ORDERS_MAX]


@Stepwise
def selected_sessions(
    state: ExchangeState, firm: str, account: str, session: str, symbol: str
) -> Steps[list[str]]:
    """The names of the sessions that fit, or none if nothing narrows them. Raises ValueError for an
    unknown name."""
    sessions = yield from _selected(state, firm, account, session, symbol)
    if not (firm or account or session):
        return []
    names = [each.name for each in sessions]
    if firm and not (account or session) and state.customers.accounts:
        idle = partial(_idle_session, state)
        names += filter(None, (yield from mapped(idle, state.accounts_of.get(firm, ()))))
    return names


def _idle_session(state: ExchangeState, account: str) -> str:
    is_idle = account in state.customers.accounts and not if_awake(state.sessions_of, account)
    return web_session(account) if is_idle else ""


def _selected(
    state: ExchangeState, firm: str, account: str, session: str, symbol: str
) -> Steps[Sequence[Session]]:
    """In the order of their definition. An idle one is among them only if it is named."""
    asked = {"firm": firm, "account": account, "session": session, "instrument": symbol}
    for what, name in asked.items():
        if name:
            _known(what, name, state)
    if not (firm or account or session):
        return state.session_list.copy()
    names: Iterable[str] = [session]
    if account and not session:
        names = [each.name for each in state.sessions_with_orders_of(account)]
    elif not session:
        names = [each.name for each in state.session_list if each.account.firm == firm]
    found = yield from mapped(state.sessions.__getitem__, names)
    fitting = (
        each
        for each in found
        if firm in ("", each.mandate_for(account).account.firm)
        and account in ("", each.mandate_for(account).account.account)
    )
    return sorted(fitting, key=lambda each: each.place)


def _known(what: str, name: str, state: ExchangeState) -> str:
    known: dict[str, Container[str]] = {
        "firm": state.accounts_of,
        "account": state.accounts,
        "session": state.sessions,
        "instrument": state.listings,
    }
    if name not in known[what]:
        raise ValueError(no_such(what, name))
    return name


def busts_among(state: ExchangeState, *match_numbers: int) -> answers.Busts:
    """Which of these trades are busted. The state knows that only for the trades behind match
    number `too_old`, which are those that can still be busted. From `oldest_remembered` on, a
    bust needs only the number. `days_back` counts the days of the sessions since `too_old`."""
    trades, days = state.trades, state.clearing.past_days
    busted = [number for number in match_numbers if number in trades.busted]
    return {
        "busted": busted,
        "too_old": trades.last_numbers[0],
        "oldest_remembered": trades.oldest,
        "days_back": max(state.days_before - days[0].session_day, 1) if days else 1,
    }


def session_facts(state: ExchangeState, name: str) -> answers.Session | None:
    """One session; None for an unknown name."""
    session = state.sessions.get(name)
    if session is None:
        return None
    account = session.account
    status, _ = state.statuses.strictest(account.firm, account.account, name, "")
    facts: answers.Session = {
        "session": name,
        "account": account.account,
        "firm": account.firm,
        "status": Status(status).name,
        "is_open": session.is_open,
        "is_removed": session.is_removed,
        "gateway_id": session.gateway_id,
        "cancel_on_disconnect": session.cancel_on_disconnect,
        "order_entry_enabled": session.order_entry_enabled,
        "open_orders": len(session.open_orders),
    }
    if session.account_list:
        facts["accounts"] = [*session.account_list]
    return facts


def sessions_of_account(state: ExchangeState, account: str) -> answers.Sessions:
    """The first sessions of an account, and their total number."""
    names = state.sessions_trading_for(account)
    rows = [*filter(None, (session_facts(state, name) for name in names[:SESSIONS_OF_ACCOUNT_MAX]))]
    for row in rows:
        row.pop("accounts", None)
        row["open_orders"] = state.sessions[row["session"]].count_of(account)
    return {"total": len(names), "sessions": rows}
