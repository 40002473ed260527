"""Failed deliveries, as the ledger states them, and the restriction of short sales that follows one
(Rule 204 of Regulation SHO). See docs/rules/clearing.md."""

from __future__ import annotations

from typing import Final

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.ledger import AccountState
from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE
from replicated_exchange.oms.commands import StateFails
from replicated_exchange.oms.events import Event, EventKind, FailsStated, RejectReason
from replicated_exchange.oms.events.clearing import OF_THE_LEDGER
from replicated_exchange.oms.settlement_dates import date_text, is_date
from replicated_exchange.oms.state.clearing import Fail
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.dates import current_date
from replicated_exchange.oms.trading.risk import Refusal
from replicated_exchange.oms.trading.settlement_cash import short_position

FAILS_TOGETHER: Final = 5_000
"""Most rows of one StateFails."""
_ROWS_PER_EVENT: Final = 200


def state_fails(state: ExchangeState, command: StateFails) -> list[Event]:
    """Replace the fails of a range of accounts. A statement that is older than the last one has no
    effect, and neither has an invalid row."""
    event_seq = command.event_seq
    first, end = command.first_account, command.end_account
    clearing, ledger = state.clearing, state.ledger
    is_outdated = event_seq < clearing.progress.stated_seq
    if command.session != OF_THE_LEDGER or ledger is None or is_outdated:
        return []

    def is_in_range(name: str) -> bool:
        return first <= name and (not end or name < end)

    found: dict[str, dict[str, Fail]] = {name: {} for name in filter(is_in_range, clearing.fails)}
    for name in [*filter(is_in_range, clearing.absent_shares)]:
        del clearing.absent_shares[name]
    for name, symbol, value, lacking, date, absent in command.fails[:FAILS_TOGETHER]:
        is_valid = all(0 <= each <= HIGHEST_VALUE for each in (value, lacking, absent))
        is_known = name in ledger.accounts and symbol in ledger.securities
        if not (is_valid and is_known and (is_date(date) or not lacking)):
            continue
        if absent:
            clearing.absent_shares.setdefault(name, {})[symbol] = absent
        if value or lacking:
            old = clearing.fails.get(name, {}).get(symbol)
            short = old.short_before if old else short_position(ledger.accounts[name], symbol)
            found.setdefault(name, {})[symbol] = Fail(value, lacking, date if lacking else 0, short)
    run_seq = clearing.progress.unconfirmed_seq
    is_current = not end and event_seq >= run_seq  # a run may overtake a statement on its way
    clearing.progress = clearing.progress._replace(
        stated_seq=event_seq,
        fails_are_current=is_current,
        unconfirmed_seq=0 if is_current else run_seq,
    )
    changes = [row for name, fails in found.items() for row in _put(state, name, fails)]
    return _events(changes)


def _put(
    state: ExchangeState, name: str, fails: dict[str, Fail]
) -> list[tuple[str, str, int, int]]:
    """Give an account these fails, and return the rows of FailsStated."""
    known = state.clearing.fails
    before, after = (
        {symbol: fail[1:3] for symbol, fail in each.items() if fail.lacking}
        for each in (known.get(name, {}), fails)
    )
    if fails:
        known[name] = fails
    else:
        known.pop(name, None)
    if before.keys() != after.keys():
        state.note_account_status(name)
    changed = (symbol for symbol in before | after if before.get(symbol) != after.get(symbol))
    return [(name, symbol, *after.get(symbol, (0, 0))) for symbol in changed]


def _events(rows: list[tuple[str, str, int, int]]) -> list[Event]:
    return [
        wire.whole(FailsStated(EventKind.FAILS_STATED, "", tuple(rows[at : at + _ROWS_PER_EVENT])))
        for at in range(0, len(rows), _ROWS_PER_EVENT)
    ]


def note_buy_in(state: ExchangeState, name: str, symbol: str, quantity: int) -> list[Event]:
    """A buy-in counts at once, so that the same shares cannot be bought twice."""
    fails = dict(state.clearing.fails.get(name, {}))
    if (fail := fails.get(symbol)) is None:
        return []
    lacking = max(fail.lacking - quantity, 0)
    fails[symbol] = Fail(
        fail.value,
        lacking,
        fail.close_out_date if lacking else 0,
        max(fail.short_before - quantity, 0),
    )
    return _events(_put(state, name, fails))


def _is_secured(state: ExchangeState, name: str, symbol: str = "", more: int = 0) -> bool:
    """Whether an account's equity covers the shares that the central counterparty borrows for it in
    the instruments of its fails, after its open sales and `more` of `symbol`. O(its fails)."""
    if state.ledger is None or not state.rules.guarantees_settlement:
        return False
    rest, equity = state.rest_of(name), state.ledger.accounts[name].equity
    return failed_value(state, name, symbol, more) + rest.failed_value <= equity + rest.equity


def failed_value(state: ExchangeState, name: str, symbol: str = "", more: int = 0) -> int:
    ledger = state.started_ledger
    account, owed = ledger.accounts[name], 0
    for each, fail in state.clearing.fails.get(name, {}).items():
        position = account.positions.get(each)
        short = position.open_sell - position.quantity if position else 0
        shares = max(short + more * (each == symbol), fail.lacking)
        owed += shares * ledger.securities[each].mark
    return owed


def _is_overdue(state: ExchangeState, symbol: str, fail: Fail, is_secured: bool) -> bool:
    is_spared = is_secured and not state.started_ledger.securities[symbol].is_hard_to_borrow
    return fail.lacking > 0 and not is_spared and has_come(state, fail.close_out_date)


def overdue_symbols(state: ExchangeState, name: str) -> set[str]:
    """The instruments in which an account has missed its close-out, and needs a buy-in."""
    fails = state.clearing.fails.get(name, {})
    is_secured = bool(fails) and _is_secured(state, name)
    return {each for each, fail in fails.items() if _is_overdue(state, each, fail, is_secured)}


def close_outs(state: ExchangeState, name: str) -> list[tuple[str, int, int, bool]]:
    """Rows of (symbol, lacking shares, close-out date, whether the account is restricted)."""
    restricted = overdue_symbols(state, name) if state.clearing.switches.restrict_fails else ()
    return [
        (symbol, fail.lacking, fail.close_out_date, symbol in restricted)
        for symbol, fail in state.clearing.fails.get(name, {}).items()
        if fail.lacking
    ]


def has_come(state: ExchangeState, close_out_date: int) -> bool:
    """Without a schedule, operators may end several days on one date, so the day that follows a
    run counts as the next settlement day."""
    clearing, today = state.clearing, current_date(state)
    progress = clearing.progress
    if progress.run_date and not state.trading_day.date:
        is_later = state.days_before > progress.run_day
        today = max(today, clearing.calendar.after(progress.run_date, int(is_later)))
    return close_out_date <= today


def refusal_by_fail(
    state: ExchangeState, account: AccountState, symbol: str, side: int, more: int
) -> Refusal | None:
    """Reject `more` shares in sales, however they are marked, that neither the account's shares nor
    its locate cover, if it has missed a close-out in the instrument."""
    fail = state.clearing.fails.get(account.name, {}).get(symbol)
    if fail is None or side == BUY or more <= 0 or not state.clearing.switches.restrict_fails:
        return None
    if not _is_overdue(state, symbol, fail, _is_secured(state, account.name, symbol, more)):
        return None
    position = account.positions.get(symbol)
    most = open_sell = 0
    if position is not None:
        used = max(-position.quantity - fail.short_before, 0)
        most = max(position.quantity, 0) + max(position.located - used, 0)
        open_sell = position.open_sell
    if open_sell + more <= most:
        return None
    late = f"{fail.lacking:,} not delivered by {date_text(fail.close_out_date)}"
    found = f"{account.name} in {symbol} ({late}): {open_sell:,} in open sales, {more:,} more"
    return RejectReason.SHARES_NOT_LOCATED, found, f"{most:,}"
