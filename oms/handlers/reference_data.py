"""Adding and changing instruments, accounts and sessions while the exchange runs."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from replicated_exchange.oms.commands import ChangeAccounts, FullAddReferenceData
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.handlers.accounts import RefusedError, add_to_ledger, find
from replicated_exchange.oms.handlers.kyc import submit_new_accounts
from replicated_exchange.oms.handlers.session_accounts import follow_lists
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.reference_data import (
    Account,
    Instrument,
    account_problems,
    instrument_problems,
)
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.trading import reports
from replicated_exchange.oms.trading.account_descriptions import report_accounts
from replicated_exchange.oms.trading.records import define_accounts, define_sessions
from replicated_exchange.oms.wire import filled


def add_reference_data(state: ExchangeState, command: FullAddReferenceData) -> list[Event]:
    """Existing entries are unchanged, and invalid ones are skipped. InstrumentAdded is left out
    after the end of a day, because the next day announces all."""
    returning = _returning_sessions(state, command.sessions)
    for symbol, *_ in command.instruments:
        if symbol in state.indices.by_name:
            raise RefusedError(f"{symbol} is an index: give the instrument another symbol")
    added = []
    for account in map(Account._make, command.accounts):
        if account.account not in state.accounts and not account_problems(account):
            state.add_account(account)
            added.append(account)
    opened = [] if state.ledger is None else add_to_ledger(state, added, command.funds)
    opened += submit_new_accounts(state, (account.account for account in added))
    for session in returning:
        session.is_removed = False
    state.choose_warned_sessions(returning)
    with_new_sessions, defined = [], [session.name for session in returning]
    for name, account_name in command.sessions:
        if name and name not in state.sessions and account_name in state.accounts:
            state.guard_session(state.add_session(name, account_name))
            with_new_sessions.append(account_name)
            defined.append(name)
    events: list[Event] = []
    for symbol, *terms in command.instruments:
        stock_locate = len(state.listings) + 1
        instrument = Instrument(symbol, stock_locate, *terms)
        if symbol not in state.listings and not instrument_problems(instrument, stock_locate):
            state.watch_listing(listing := state.add_listing(instrument))
            events.append(reports.instrument_added(listing))
    events = [] if state.system_hours_ended else events
    events += define_accounts(state, (account.account for account in added))
    events += define_sessions(state, defined)
    events += follow_lists(state, [account.account for account in added])
    return events + opened + report_accounts(state, with_new_sessions)


def _returning_sessions(state: ExchangeState, rows: Iterable[Sequence[str]]) -> list[Session]:
    """The removed sessions that are added again. Refuses the command if one names another account,
    because its orders and names of the day belong to the old one."""
    returning = []
    for name, account in rows:
        session = state.sessions.get(name)
        if session is not None and session.is_removed:
            if session.account.account != account:
                raise RefusedError(
                    f"the removed session {name} belongs to account {session.account.account} for "
                    f"good: give the session of {account} another name"
                )
            returning.append(session)
    return returning


def change_accounts(state: ExchangeState, command: ChangeAccounts) -> list[Event]:
    changed: dict[str, Account] = {}
    for name, max_order_quantity, max_order_value in command.accounts:
        firm = find("account", name, state.accounts).firm
        account = Account(name, firm, filled(max_order_quantity), filled(max_order_value))
        if problems := account_problems(account):
            raise RefusedError("; ".join(problems))
        changed[name] = account
    for account in changed.values():
        state.replace_account(account)
    return define_accounts(state, changed)
