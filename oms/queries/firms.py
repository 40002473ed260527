"""A risk user's view of the own firm. Each query checks the user, and has a bounded cost."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from replicated_exchange.oms.accounts.limit_sums import DaySums
from replicated_exchange.oms.accounts.limits import (
    NO_LIMITS,
    OF_FIRMS,
    Limits,
    Scope,
    Setter,
    Status,
    clamped,
)
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.queries.accounts import account_row
from replicated_exchange.oms.state.customers_idle import if_awake
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.margin_calls import call_facts, has_only_copies

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

ACCOUNTS_PER_PAGE: Final = 100
ACCOUNTS_ADDED_UP = 1_000
"""Accounts in one part of a firm's totals."""
_CALLS_COST: Final = 10
"""Finding the account of one call takes as long as checking this many accounts."""


def firm_facts(
    state: ExchangeState, owner: str, user: str, generation: int, view: str, *values: Any
) -> Any:
    """One of the views below for a user's firm; None unless the user is a risk user. `owner` is
    TO_WEB_GATEWAYS, which only a web gateway's certificate may name."""
    firm = state.users.firm_of(user, generation)
    if owner != TO_WEB_GATEWAYS or view not in _VIEWS:
        raise ValueError("a web gateway asks for the firm, its totals, accounts or actions")
    return _VIEWS[view](state, firm, *values) if firm else None


def _firm(state: ExchangeState, firm: str) -> answers.Firm:
    sums = None if state.ledger is None else state.ledger.firms.get(firm)
    return {
        "net_value": 0 if sums is None else clamped(sums.bought_value - sums.sold_value),
        "firm": firm,
        "is_counted": state.ledger is not None,
        "accounts": len(state.accounts_of.get(firm, ())),
        "limits": [] if sums is None else _limits(state, sums),
        "statuses": _statuses(state, Scope.EVERYBODY, "") + _statuses(state, Scope.FIRM, firm),
    }


def _totals(state: ExchangeState, firm: str, after: str) -> answers.FirmTotals:
    """The sums over some accounts whose names follow `after`. `next` is "" after the last one."""
    names, ledger = state.accounts_of.get(firm, []), state.ledger
    first = bisect_right(names, after)
    some = [] if ledger is None else names[first : first + ACCOUNTS_ADDED_UP]
    awake = {} if ledger is None else ledger.accounts
    accounts = [*filter(None, (if_awake(awake, name) for name in some))]
    idle_cash = sum(each.cash for each in map(state.customers.idle, some) if each is not None)
    if state.partitions.peers:  # so that the sum over all partitions has the cash in transit
        idle_cash -= sum(map(state.partitions.moved, some))
    ended = sum(state.closes.results[name] for name in some)
    return {
        "cash": clamped(idle_cash + sum(each.cash for each in accounts)),
        "equity": clamped(idle_cash + sum(each.equity for each in accounts)),
        "day_result": clamped(ended + sum(each.equity - each.equity_before for each in accounts)),
        "calls": 0 if has_only_copies(state) else sum(each.is_called for each in accounts),
        "next": some[-1] if some and first + len(some) < len(names) else "",
    }


def _accounts(
    state: ExchangeState, firm: str, start: str, after: str, limit: int, only_called: int = 0
) -> answers.FirmAccounts:
    """The accounts whose names have this `start` and follow `after`, by name. `only_called`
    selects those with a call."""
    names = _called(state, firm) if only_called else state.accounts_of.get(firm, [])
    lowest = bisect_left(names, start)
    end = bisect_right(names, start, key=lambda name: name[: len(start)])
    first = max(lowest, bisect_right(names, after))
    last = min(end, first + min(max(limit, 1), ACCOUNTS_PER_PAGE))
    return {
        "total": end - lowest,
        "accounts": [_account(state, name) for name in names[first:last]],
        "next": names[last - 1] if last < end else "",
    }


def _called(state: ExchangeState, firm: str) -> list[str]:
    """From the calls of all firms, or from the accounts of this one that are awake."""
    if (ledger := state.ledger) is None:
        return []
    accounts = ledger.accounts_of.get(firm, [])
    if len(ledger.calls.open) * _CALLS_COST < len(accounts):
        accounts = [ledger.accounts[name] for name in ledger.calls.open]
    return sorted(each.name for each in accounts if each.is_called and each.firm.name == firm)


def _account(state: ExchangeState, name: str) -> answers.FirmAccount:
    sessions = [state.sessions[each] for each in state.sessions_trading_for(name)]
    sessions = [each for each in sessions if not each.is_removed]
    statuses = _statuses(state, Scope.ACCOUNT, name)
    for session in sessions:
        statuses += _statuses(state, Scope.SESSION, session.name)
    ledger, row = state.ledger, account_row(state, state.accounts[name])
    row.pop("kyc", None)
    if state.partitions.peers:
        row["moved"] = clamped(state.partitions.moved(name))
    if row["status"] == Status.ACTIVE.name and state.kyc.of(name).status == Status.REDUCING:
        row["status"] = Status.REDUCING.name
    return {
        **row,
        "limits": [] if ledger is None else _limits(state, ledger.accounts[name]),
        "call": () if ledger is None else call_facts(state, ledger.accounts[name]),
        "sessions": [(each.name, each.is_open, each.count_of(name)) for each in sessions],
        "statuses": statuses,
    }


def _limits(state: ExchangeState, sums: DaySums) -> list[tuple[Any, ...]]:
    """(name, the value in force, those of the exchange, the clearing firm and the firm, the use) of
    each limit that the party can have. The use is None where the state has no sum for it."""
    assert state.ledger is not None, "it has the sums"
    by_setter = state.ledger.limits.get((sums.scope, sums.name), {})
    used = {
        "max_gross_value": sums.gross_value,
        "max_net_value": abs(sums.bought_value - sums.sold_value),
        "max_orders": sums.order_count,
    }
    values = (sums.limits, *(by_setter.get(setter, NO_LIMITS) for setter in Setter))
    return [
        (name, *column, clamped(used[name]) if name in used else None)
        for name, *column in zip(Limits._fields, *values, strict=True)
        if sums.scope == Scope.ACCOUNT or name in OF_FIRMS
    ]


def _statuses(state: ExchangeState, scope: Scope, name: str) -> list[tuple[Any, ...]]:
    """(scope, name, symbol, status, whether the firm has set it). A KYC review has the row of
    the exchange's status REDUCING."""
    rows = list(state.statuses.rows_of(int(scope), name))
    is_review = scope == Scope.ACCOUNT and state.kyc.of(name).status == Status.REDUCING
    if is_review and not state.statuses.of(Party(int(scope), name, "")):
        rows.insert(0, ("", int(Status.REDUCING), False))
    return [
        (scope.name.lower(), name, symbol, Status(status).name.lower(), by_firm)
        for symbol, status, by_firm in rows
    ]


def _actions(state: ExchangeState, firm: str) -> list[tuple[Any, ...]]:
    return [each[:4] for each in state.firm_actions if each.firm == firm]


_VIEWS: Final[dict[str, Callable[..., Any]]] = {
    "firm": _firm,
    "totals": _totals,
    "accounts": _accounts,
    "actions": _actions,
}
