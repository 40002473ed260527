"""The calls and liquidations that a change of margin rates or types would cause.

A liquidation makes trades, which only two operators can undo. A higher margin therefore passes
alone only if it starts none at once.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.oms.accounts.ledger import AccountState, Ledger, Position, Security
from replicated_exchange.oms.accounts.limits import AccountType, clamped
from replicated_exchange.oms.accounts.margin import MarginRules, Rates
from replicated_exchange.oms.commands import (
    SetAccountMargin,
    SetAccountTypes,
    SetMarginRates,
    SetMarginRules,
    SetSecurities,
)
from replicated_exchange.oms.handlers import margin
from replicated_exchange.oms.handlers.accounts import NOT_COUNTED, RefusedError, find
from replicated_exchange.oms.operators.declaration import EFFECT, UNITS_OF_A_LOOK
from replicated_exchange.oms.price import format_cents, format_due
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.operator_tasks import Findings

MarginChange: TypeAlias = (
    SetAccountTypes | SetAccountMargin | SetMarginRules | SetMarginRates | SetSecurities
)

_ACCOUNTS_NAMED: Final = 5
_MARGIN: Final = int(AccountType.MARGIN)
_POSITION_UNITS: Final = 2
_SHORTFALL_UNITS: Final = 4


class Shortfall(NamedTuple):
    """An account whose maintenance margin rises above its equity. Liquidations sort first."""

    has_time: bool  # it is not liquidated at once
    name: str
    is_called: bool
    equity: int
    maintenance_before: int
    maintenance: int


class Shortfalls(NamedTuple):
    """The findings about the first `visited` accounts that a command concerns."""

    visited: int = 0
    total: int = 0
    liquidated: int = 0
    first: tuple[tuple[Any, ...], ...] = ()  # the fields of a Shortfall each


def survey_margins(
    state: ExchangeState, command: MarginChange, findings: Findings, room: int
) -> tuple[Findings, int, bool]:
    """Nothing depends on the findings where one operator suffices."""
    if state.proposals.approvals == 1:
        return (), 0, True
    found, units, is_done = _find_some(state, command, Shortfalls(*findings), room)
    return tuple(found), units, is_done


def liquidates_at_once(state: ExchangeState, command: MarginChange) -> bool:
    """Whether the exchange would close positions without further notice."""
    return Shortfalls(*state.findings).liquidated > 0


def effect_lines(state: ExchangeState, command: MarginChange) -> list[str] | None:
    """A line for each of the first accounts that would lack margin, liquidations first."""
    found = Shortfalls(*state.findings)
    if not state.findings:
        found, _, is_done = _find_some(state, command, found, UNITS_OF_A_LOOK)
        if not is_done:
            return None
    lines = []
    for each in map(Shortfall._make, found.first):
        fate = "owes more on its call" if each.is_called else "is called"
        lines.append(
            f"{EFFECT}{each.name} {fate if each.has_time else 'is liquidated at once'}: "
            f"equity {format_cents(each.equity)}, maintenance margin "
            f"{format_due(each.maintenance_before)} -> {format_due(each.maintenance)}"
        )
    if found.total > _ACCOUNTS_NAMED:
        counts = f"{found.total:,} accounts lack margin; liquidated at once: {found.liquidated:,}"
        lines.append(EFFECT + counts)
    return lines


def _find_some(
    state: ExchangeState, command: MarginChange, found: Shortfalls, room: int
) -> tuple[Shortfalls, int, bool]:
    ledger = state.ledger
    if ledger is None:
        raise RefusedError(NOT_COUNTED)
    rules = ledger.margin_rules
    if isinstance(command, SetMarginRules):
        rules = margin.checked_rules(state, command)
    accounts, is_concerned, rise_of = _concerned(state, ledger, rules, command)
    place, units, short = found.visited, 0, []
    while place < len(accounts) and units < room:
        account = accounts[place]
        place += 1
        units += 1
        if not is_concerned(account):
            continue
        rises = [rise_of(each) for each in account.positions.values() if each.quantity]
        units += 1 + _POSITION_UNITS * len(rises)
        rest = state.rest_of(account.name)
        equity = account.equity + rest.equity
        before = account.maintenance + rest.maintenance if account.account_type == _MARGIN else 0
        after = before + sum(rises)
        if after > before and equity < after:
            units += _SHORTFALL_UNITS
            call = ledger.calls.open.get(account.name)
            is_late = call.deadline_ns <= state.last_time_ns if call else not rules.call_deadline_s
            has_time = not (rules.liquidates and (is_late or 2 * equity < after))
            sums = map(clamped, (equity, before, after))
            short.append((has_time, account.name, account.is_called, *sums))
    first = tuple(sorted((*found.first, *short))[:_ACCOUNTS_NAMED])
    counts = found.total + len(short), found.liquidated + sum(not each[0] for each in short)
    return Shortfalls(place, *counts, first), units, place >= len(accounts)


def _concerned(
    state: ExchangeState, ledger: Ledger, rules: MarginRules, command: MarginChange
) -> tuple[Sequence[AccountState], Callable[[AccountState], bool], Callable[[Position], int]]:
    """The accounts to visit, whether the margin of one may rise, and the rise for a position."""
    if isinstance(command, SetAccountTypes):
        types = dict(command.accounts)
        return (
            [find("account", name, ledger.accounts) for name in types],
            lambda account: types[account.name] == _MARGIN != account.account_type,
            lambda held: held.rates.maintenance(held.quantity, held.mark),
        )
    if isinstance(command, SetAccountMargin):
        account, values = margin.checked_own_margin(state, command)
        return (
            [account],
            lambda account: account.account_type == _MARGIN,
            lambda held: _rise(held, held.security.rates.with_own(values)),
        )
    own = {
        each.symbol: Rates.of(rules, *rates) for each, *rates in _own_rates(state, ledger, command)
    }
    is_for_all = isinstance(command, SetMarginRules)

    def rise_of(held: Position) -> int:
        each = held.security
        rates = own.get(each.symbol)
        if is_for_all:
            rates = Rates.of(rules, each.rate_bps, each.initial_bps, each.short_bps)
        return _rise(held, rates.with_own(held.account.own_margin)) if rates else 0

    return ledger.roster, lambda account: account.account_type == _MARGIN, rise_of


def _rise(held: Position, rates: Rates) -> int:
    return rates.maintenance(held.quantity, held.mark) - held.maintenance


def _own_rates(
    state: ExchangeState, ledger: Ledger, command: MarginChange
) -> list[tuple[Security, int, int, int]]:
    """The instruments that a command names, with their long, initial and short rate after it."""
    if isinstance(command, SetMarginRates):
        rows = margin.checked_rates(state, command)
        return [(each, each.rate_bps, initial, short) for each, initial, short in rows]
    changes = []
    for symbol, _, rate_bps, *_ in command.securities if isinstance(command, SetSecurities) else ():
        each = find("instrument", symbol, ledger.securities)
        long_bps = each.rate_bps if rate_bps is None else rate_bps
        changes.append((each, long_bps, each.initial_bps, each.short_bps))
    return changes
