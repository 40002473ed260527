"""AccountDescribed: the facts about an account that its orders' events do not show.

Web gateways follow all sessions of an account and add up its executions. The state machine reports
new sessions, and positions that change without a trade, to the account's web session.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.ledger import Position
from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.events import AccountDescribed, Event, EventKind
from replicated_exchange.oms.events.parts import in_parts
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.users import web_session

_POSITIONS_PER_EVENT: Final = 500


def describe_account(
    state: ExchangeState, owner: str, request_id: str, positions: Iterable[Position]
) -> list[Event]:
    """Describe the account of the session `owner`, with these of its positions."""
    account = state.sessions[owner].account.account
    sessions = tuple(each.name for each in state.sessions_with_orders_of(account))
    rows = sorted((each.security.symbol, clamped(each.quantity)) for each in positions)
    guard = state.sessions[owner].guard
    is_counted = state.ledger is not None
    kind = EventKind.ACCOUNT_DESCRIBED
    events: list[Event] = []
    for some, remaining in in_parts(rows, _POSITIONS_PER_EVENT):
        described = AccountDescribed(kind, owner, request_id, sessions, is_counted, some)
        if guard is None or not request_id:
            events.append(wire.trimmed(described))
        else:
            cash = clamped(guard.account.cash)
            events.append(wire.whole(described._replace(cash=cash, remaining=remaining)))
    return events


def report_accounts(state: ExchangeState, accounts: Iterable[str]) -> list[Event]:
    """Report to web sessions that these accounts have a new session, or are counted from now on."""
    return _reports(state, {account: [] for account in accounts})


def report_positions(state: ExchangeState, positions: Iterable[Position]) -> list[Event]:
    """Report to web sessions that these positions have changed without a trade."""
    changed: dict[str, list[Position]] = {}
    for position in dict.fromkeys(positions):
        changed.setdefault(position.account.name, []).append(position)
    return _reports(state, changed)


def _reports(state: ExchangeState, changed: dict[str, list[Position]]) -> list[Event]:
    if not state.rules.describes_accounts:
        return []
    return [
        event
        for account, positions in sorted(changed.items())
        if web_session(account) in state.sessions_of.get(account, ())
        for event in describe_account(state, web_session(account), "", positions)
    ]
