"""Adding and changing instruments, accounts and sessions while the exchange runs."""

from __future__ import annotations

from typing import Final

from oms.accounts.limits import AccountType
from oms.commands import Command
from oms.events import Event, EventKind
from oms.handlers.account_commands import add_to_ledger, no_such
from oms.state.exchange_state import ExchangeState
from oms.state.reference_data import Account, Instrument, account_problems, instrument_problems

_INSTRUMENT_ADDED: Final = int(EventKind.INSTRUMENT_ADDED)
_COMMAND_REFUSED: Final = int(EventKind.COMMAND_REFUSED)


def add_reference_data(state: ExchangeState, command: Command) -> list[Event]:
    """Apply AddReferenceData: InstrumentAdded for each new instrument, unless the day has ended
    (the next day announces all). Existing entries are unchanged, and invalid ones are skipped."""
    _, instruments, accounts, sessions, funded = command if len(command) > 4 else (*command, ())
    funds = {name: (kind, cash) for name, kind, cash in funded}
    for fields in accounts:
        account = Account(*fields)
        if account.account not in state.accounts and not account_problems(account):
            state.accounts[account.account] = account
            if state.ledger is not None:
                kind, cash = funds.get(account.account, (int(AccountType.HOUSE), 0))
                add_to_ledger(state.ledger, account, kind, cash)
    for name, account_name in sessions:
        if name and name not in state.sessions and account_name in state.accounts:
            state.guard_session(state.add_session(name, account_name))
    events: list[Event] = []
    for symbol, *terms in instruments:
        stock_locate = len(state.listings) + 1
        instrument = Instrument(symbol, stock_locate, *terms)
        if symbol not in state.listings and not instrument_problems(instrument, stock_locate):
            state.watch_listing(state.add_listing(instrument))
            events.append(instrument_added(instrument))
    return [] if state.system_hours_ended else events


def change_accounts(state: ExchangeState, command: Command) -> list[Event]:
    """Apply ChangeAccounts: no events, or CommandRefused. O(sessions)."""
    _, rows = command
    changed: dict[str, Account] = {}
    for name, max_order_quantity, max_order_value in rows:
        if name not in state.accounts:
            return [(_COMMAND_REFUSED, "", no_such("account", name))]
        account = Account(name, state.accounts[name].firm, max_order_quantity, max_order_value)
        if problems := account_problems(account):
            return [(_COMMAND_REFUSED, "", "; ".join(problems))]
        changed[name] = account
    state.accounts.update(changed)
    for session in state.sessions.values():
        session.account = changed.get(session.account.account, session.account)
    return []


def instrument_added(instrument: Instrument) -> Event:
    """InstrumentAdded."""
    return (
        _INSTRUMENT_ADDED,
        "",
        instrument.symbol,
        instrument.stock_locate,
        instrument.lot_size,
        instrument.tick_size,
        instrument.reference_price,
    )
