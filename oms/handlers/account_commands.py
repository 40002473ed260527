"""Operator commands for accounts, limits and statuses, and a session's account queries.

An invalid operator command changes nothing and is answered by CommandRefused with an explanation.
Each function with (state, command) applies one command of oms.commands.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from oms.accounts.ledger import AccountState, Ledger, Position, Security
from oms.accounts.limits import (
    HIGHEST_VALUE,
    AccountType,
    Limits,
    Scope,
    Setter,
    Status,
    limit_problems,
)
from oms.accounts.quote_guard import QuoteGuard, QuoteRules, quote_problems
from oms.accounts.statuses import Party
from oms.commands import Command
from oms.events import Event, EventKind
from oms.price import format_amount
from oms.state.exchange_state import ExchangeState
from oms.state.reference_data import Account
from oms.state.trading_state import CLOSED_STATES
from oms.trading.account_checks import available_cash, price_to_hold
from oms.trading.stops import put_status

POSITIONS_LISTED = 500
"""Most positions in one answer to QueryPositions. An account with more must query by symbol."""
POSITIONS_PER_EVENT = 200
"""Rows of one AccountReported: about 10 kB."""

_ACCOUNT_REPORTED: Final = int(EventKind.ACCOUNT_REPORTED)
_POSITION_LISTED: Final = int(EventKind.POSITION_LISTED)
_CASH_ADJUSTED: Final = int(EventKind.CASH_ADJUSTED)
_POSITIONS_ADJUSTED: Final = int(EventKind.POSITIONS_ADJUSTED)
_LIMITS_SET: Final = int(EventKind.LIMITS_SET)
_COMMAND_REFUSED: Final = int(EventKind.COMMAND_REFUSED)
_HIGHEST_RATE_BPS: Final = 1_000_000
_LONGEST_SECTOR: Final = 32
HIGHEST_TRANSFER: Final = 10**16
"""Far below HIGHEST_VALUE, since prices rise and an account has many positions."""
NOT_COUNTED: Final = (
    "this exchange does not count cash and positions: set risk.enabled = true in exchange.toml, "
    "then type `exchange risk start` between two trading days"
)


def no_such(what: str, name: str) -> str:
    """The refusal text for an unknown name, with the verb that lists the known names."""
    verb = {"instrument": "instruments list", "session": "sessions"}.get(what, "accounts list")
    return f"there is no {what} {name}: `exchange {verb}` shows those there are"


def _refused(problem: str) -> list[Event]:
    return [(_COMMAND_REFUSED, "", problem)]


def start_ledger(state: ExchangeState, command: Command) -> list[Event]:
    """Apply StartLedger: no events, or CommandRefused while trading is possible."""
    _, revalue_ns, rows = command
    if state.ledger is not None or not state.is_loaded:
        return []
    if any(listing.trading_state not in CLOSED_STATES for listing in state.listings.values()):
        return _refused(
            "counting starts only while all instruments are closed: wait for the end of the day, "
            "or type `exchange market end-day` first"
        )
    state.ledger = ledger = Ledger(max(revalue_ns, 0))
    known = {name: (account_type, cash) for name, account_type, cash in rows}
    for account in state.accounts.values():
        kind, cash = known.get(account.account, (int(AccountType.HOUSE), 0))
        add_to_ledger(ledger, account, kind, cash)
    for listing in state.listings.values():
        state.watch_listing(listing)
    for session in state.sessions.values():
        state.guard_session(session)
        for order in session.open_orders.values():
            state.tie_to_position(order, price_to_hold(order, state.listings[order.symbol]))
    return []


def add_to_ledger(ledger: Ledger, account: Account, account_type: int, cash: int) -> None:
    """Add an account to the ledger, ignoring invalid initial values."""
    if account_type not in tuple(AccountType):
        account_type = int(AccountType.HOUSE)
    cash = cash if abs(cash) <= HIGHEST_VALUE else 0
    ledger.add_account(account.account, account.firm, account_type, cash)


def set_account_types(state: ExchangeState, command: Command) -> list[Event]:
    """Apply SetAccountTypes: no events, or CommandRefused."""
    _, rows = command
    ledger = state.ledger
    if ledger is None:
        return _refused(NOT_COUNTED)
    for name, account_type in rows:
        if name not in ledger.accounts:
            return _refused(no_such("account", name))
        if account_type not in tuple(AccountType):
            return _refused(f"{account_type} is no type of account")
    for name, account_type in rows:
        ledger.accounts[name].set_type(int(account_type))
    return []


def adjust_cash(state: ExchangeState, command: Command) -> list[Event]:
    """Apply AdjustCash: CashAdjusted, or CommandRefused."""
    _, name, amount = command
    account = _account(state, name)
    if not isinstance(account, AccountState):
        return account
    if abs(account.cash + amount) > HIGHEST_VALUE:
        return _refused(f"{format_amount(amount)} is more than can be counted")
    available = available_cash(account)
    if available < 0:  # a house account may spend freely, but can withdraw only its cash
        available = max(account.cash, 0)
    if amount < 0 and available < -amount:
        return _refused(
            f"{name} has {format_amount(available)} that no open order and no position needs: "
            f"{format_amount(-amount)} cannot be withdrawn"
        )
    account.pay(amount)
    return [(_CASH_ADJUSTED, "", name, amount, account.cash)]


def adjust_positions(state: ExchangeState, command: Command) -> list[Event]:
    """Apply AdjustPositions: PositionsAdjusted, or CommandRefused."""
    _, rows = command
    changes: list[tuple[Position, int, int]] = []
    for name, symbol, quantity, cost in rows:
        account = _account(state, name)
        if not isinstance(account, AccountState):
            return account
        assert state.ledger is not None, "the account has a ledger"
        security = state.ledger.securities.get(symbol)
        if security is None:
            return _refused(no_such("instrument", symbol))
        if max(abs(quantity) * security.mark, abs(cost)) > HIGHEST_TRANSFER:
            most = format_amount(HIGHEST_TRANSFER)
            return _refused(f"{name} in {symbol}: {quantity:,} shares are worth more than {most}")
        changes.append((account.position_in(security), quantity, cost))
    for position, quantity, cost in changes:
        position.transfer(quantity, cost)
    return [(_POSITIONS_ADJUSTED, "", len(changes))]


def set_limits(state: ExchangeState, command: Command) -> list[Event]:
    """Apply SetLimits: LimitsSet with the effective limits, or CommandRefused."""
    _, setter, scope, name, values = command
    ledger = state.ledger
    if ledger is None:
        return _refused(NOT_COUNTED)
    if setter not in tuple(Setter) or len(values) != len(Limits._fields):
        return _refused("the limits come from a program of another release")
    problems = limit_problems(scope, values)
    if problems:
        return _refused("; ".join(problems))
    sums = (ledger.firms if scope == Scope.FIRM else ledger.accounts).get(name)
    if sums is None:
        return _refused(no_such(Scope(scope).name.lower(), name))
    ledger.set_limits(int(scope), name, int(setter), Limits(*values))
    concerned = (each for each in ledger.accounts.values() if sums in (each, each.firm))
    ledger.touched += islice(concerned, 1)  # usage may already exceed the new limit
    return [(_LIMITS_SET, "", int(scope), name, tuple(sums.limits))]


def set_status(state: ExchangeState, command: Command) -> list[Event]:
    """Apply SetStatus: StatusSet and the cancels that follow, or CommandRefused."""
    _, scope, name, symbol, status = command
    if status not in tuple(Status) or scope not in tuple(Scope):
        return _refused(f"scope {scope} and status {status} do not exist")
    if symbol and symbol not in state.listings:
        return _refused(no_such("instrument", symbol))
    known = {
        int(Scope.EVERYBODY): name == "",
        int(Scope.FIRM): any(account.firm == name for account in state.accounts.values()),
        int(Scope.ACCOUNT): name in state.accounts,
        int(Scope.SESSION): name in state.sessions,
    }
    if not known[scope]:
        return _refused(no_such(Scope(scope).name.lower(), name))
    if status == Status.REDUCING and state.ledger is None:
        return _refused(f"nobody knows which orders reduce a position: {NOT_COUNTED}")
    return put_status(state, Party(int(scope), name, symbol), int(status))


def set_securities(state: ExchangeState, command: Command) -> list[Event]:
    """Apply SetSecurities: no events, or CommandRefused."""
    _, rows = command
    ledger = state.ledger
    if ledger is None:
        return _refused(NOT_COUNTED)
    chosen: list[tuple[Security, str, int, int, bool]] = []
    for symbol, sector, rate_bps, volume, is_hard_to_borrow in rows:
        security = ledger.securities.get(symbol)
        if security is None:
            return _refused(no_such("instrument", symbol))
        if not 0 <= rate_bps <= _HIGHEST_RATE_BPS or not 0 <= volume <= HIGHEST_VALUE:
            return _refused(f"{symbol}: margin {rate_bps} or volume {volume} is out of range")
        if len(sector) > _LONGEST_SECTOR:
            return _refused(f"{symbol}: a sector has at most {_LONGEST_SECTOR} characters")
        chosen.append((security, sector, rate_bps, volume, bool(is_hard_to_borrow)))
    for security, sector, rate_bps, volume, is_hard in chosen:
        security.set_terms(sector, rate_bps, volume, is_hard)
    return []


def locate_shares(state: ExchangeState, command: Command) -> list[Event]:
    """Apply LocateShares: no events, or CommandRefused."""
    _, name, symbol, quantity = command
    account = _account(state, name)
    if not isinstance(account, AccountState):
        return account
    assert state.ledger is not None, "the account has a ledger"
    security = state.ledger.securities.get(symbol)
    if security is None:
        return _refused(no_such("instrument", symbol))
    if not 0 <= quantity <= HIGHEST_VALUE:
        return _refused(f"{quantity} shares are not in 0..{HIGHEST_VALUE}")
    account.position_in(security).located = quantity
    return []


def protect_quotes(state: ExchangeState, command: Command) -> list[Event]:
    """Apply ProtectQuotes: no events, or CommandRefused."""
    _, name, symbol, rules = command
    account = _account(state, name)
    if not isinstance(account, AccountState):
        return account
    if symbol and symbol not in state.listings:
        return _refused(no_such("instrument", symbol))
    if not rules:
        account.quotes.pop(symbol, None)
        return []
    if len(rules) != len(QuoteRules._fields):
        return _refused("the rules come from a program of another release")
    problem = quote_problems(rules)
    if problem:
        return _refused(problem)
    account.quotes[symbol] = QuoteGuard(QuoteRules(*rules))
    return []


def _account(state: ExchangeState, name: str) -> AccountState | list[Event]:
    """Return the account with this name, or the refusal text."""
    if state.ledger is None:
        return _refused(NOT_COUNTED)
    return state.ledger.accounts.get(name) or _refused(no_such("account", name))


def query_account(state: ExchangeState, command: Command) -> list[Event]:
    """Apply QueryAccount: AccountReported, at least one."""
    _, session_name, msg_seq_num, request_id = command
    session = state.session_that_asks(session_name, msg_seq_num)
    if session is None:
        return []
    account = session.account
    status, _ = state.statuses.strictest(account.firm, account.account, session_name, "")
    head = (_ACCOUNT_REPORTED, session_name, request_id, account.account, account.firm)
    if state.ledger is None:
        house = int(AccountType.HOUSE)
        return [(*head, house, status, False, 0, -1, 0, 0, 0, 0, 0, 0, 0, ())]
    return _account_report(head, status, state.ledger.accounts[account.account])


def query_positions(state: ExchangeState, command: Command) -> list[Event]:
    """Apply QueryPositions: a PositionListed with the count, then one per position, by symbol."""
    _, session_name, msg_seq_num, request_id, symbol = command
    session = state.session_that_asks(session_name, msg_seq_num)
    if session is None:
        return []
    account = session.account
    head = (_POSITION_LISTED, session_name, request_id, account.account, account.firm)
    if state.ledger is None:
        return [(*head, int(AccountType.HOUSE), "", 0, 0, 0, 0, -1, 0)]
    of_account = state.ledger.accounts[account.account]
    held = sorted(
        name
        for name, position in of_account.positions.items()
        if symbol in ("", name) and position.quantity
    )[:POSITIONS_LISTED]
    kind, total = of_account.account_type, len(held)
    events: list[Event] = [(*head, kind, "", 0, 0, 0, 0, total, total)]
    for place, name in enumerate(held, 1):
        position = of_account.positions[name]
        prices = (position.security.mark, state.listings[name].previous_close)
        facts = (name, position.quantity, _clamped(position.cost), *prices)
        events.append((*head, kind, *facts, total, total - place))
    return events


def _clamped(value: int) -> int:
    """Clamp a sum to the signed 64-bit range of an event field."""
    return max(min(value, 2**63 - 1), -(2**63))


def _account_report(head: Event, status: int, account: AccountState) -> list[Event]:
    # Exposure limits also compute an account's need, but only this account type must cover it.
    margin = account.need if account.account_type == AccountType.MARGIN else 0
    facts = (
        account.account_type,
        status,
        True,
        *map(_clamped, (account.cash, available_cash(account), account.equity)),
        *map(_clamped, (account.equity_before, margin)),
        *map(_clamped, (account.bought_value, account.sold_value)),
        account.order_count,
    )
    rows = [
        (
            symbol,
            position.quantity,
            position.cost,
            position.paid,
            position.security.mark,
            position.open_buy,
            position.open_sell,
            position.traded_qty,
        )
        for symbol, position in sorted(account.positions.items())
        if not position.is_empty
    ]
    rows = [row for row in rows if any(row[1:4]) or any(row[5:])]  # a row may have only a locate
    return [
        (
            *head,
            *facts,
            max(len(rows) - first - POSITIONS_PER_EVENT, 0),
            tuple(rows[first : first + POSITIONS_PER_EVENT]),
        )
        for first in range(0, max(len(rows), 1), POSITIONS_PER_EVENT)
    ]
