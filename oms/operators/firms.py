"""Operator commands for the members of firms, and for the statuses that firms have set."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import ALL_OF_THE_FIRM, Command, CommandKind
from replicated_exchange.oms.handlers import firms, members, session_accounts
from replicated_exchange.oms.operators.declaration import OperatorCommand, Sender
from replicated_exchange.oms.operators.settings import table_text
from replicated_exchange.oms.state.exchange_state import ExchangeState


def _removal_text(names: Sequence[str] | int) -> str:
    rows = names if isinstance(names, int) else [(name,) for name in names]
    return table_text("apply: remove", rows, str)


def _move_rows(state: ExchangeState, command: Command) -> Iterator[str]:
    _, name, firm, _ = command
    if name not in state.accounts:
        return
    old_firm = state.accounts[name].firm
    yield f"account {name}: firm {old_firm} -> {firm}"
    for party, status in members.kept_statuses(state, name).items():
        word = Status(status).name.lower()
        yield f"{party.describe()}: stays {word} as in {old_firm}, until an operator lifts that"
    for symbol, status, _ in state.statuses.rows_of(int(Scope.FIRM), firm):
        party, word = Party(int(Scope.ACCOUNT), name, symbol), Status(status).name.lower()
        cancels = "; its open orders are canceled" if status == Status.HALTED else ""
        yield f"{party.describe()}: {word} while firm {firm} is{cancels}"
    for session in state.sessions_with_orders_of(name):
        if session.account.account == name and session.account_list:
            yield f"session {session.name}: loses its further accounts, and their open orders"
        elif session.account.account != name and session.trades_for(name):
            yield f"session {session.name}: loses account {name}, and its open orders"
    if len(state.accounts_of[old_firm]) == 1:
        yield (
            f"firm {old_firm}: is removed, with the limits and statuses that it has set for itself"
        )
    for user in members.revoked_users(state, name):
        yield f"user {user}: revoked, because firm {old_firm} is removed"


def _list_text(name: str, accounts: Sequence[str] | int) -> str:
    verb = f"apply: {name} trades for"
    if isinstance(accounts, int):
        return table_text(verb, accounts, str)
    if tuple(accounts) == ALL_OF_THE_FIRM:
        return f"{verb} all accounts of its firm"
    rows = [(each,) for each in accounts]
    return table_text(verb, rows, str) if rows else f"{verb} no further account"


def _list_rows(state: ExchangeState, command: Command) -> Iterator[str]:
    _, _, accounts = command
    return (f"account {each}" for each in accounts if accounts[1:])


def _only_narrows(state: ExchangeState, command: Command) -> bool:
    _, name, accounts = command
    listed = state.sessions[name].account_list if name in state.sessions else {}
    return ALL_OF_THE_FIRM[0] in listed or listed.keys() >= set(accounts)


def _status_text(scope: int, name: str, symbol: str, status: int) -> str:
    where = f" --symbol {symbol}" if symbol else ""
    whom = f"--{Scope(scope).name.lower()} {name}{where}"
    return f"kill-switch {whom} --status {Status(status).name.lower()} --as firm"


def _is_as_strict(state: ExchangeState, command: Command) -> bool:
    _, scope, name, symbol, status = command
    return bool(status >= state.statuses.of(Party(scope, name, symbol), by_firm=True))


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.MOVE_ACCOUNT,
        handler=members.move_account,
        text=lambda name, firm, is_new: f"accounts move {name} {firm}{' --new-firm' * is_new}",
        alone=False,
        audience=Audience.ALL_ROLES,
        check=members.check_move,
        rows=_move_rows,
        overtakes=lambda done, waiting: waiting[:2] == done[:2],
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.REMOVE_SESSIONS,
        handler=members.remove_sessions,
        text=_removal_text,
        rows=lambda _, command: (f"session {name}" for name in command[1] if command[1][1:]),
        alone=True,
        audience=Audience.ALL_ROLES,
    ),
    OperatorCommand(
        kind=CommandKind.SET_SESSION_ACCOUNTS,
        handler=session_accounts.set_session_accounts,
        text=_list_text,
        alone=_only_narrows,
        audience=Audience.ALL_ROLES,
        check=session_accounts.check_accounts,
        rows=_list_rows,
        overtakes=lambda done, waiting: waiting[:2] == done[:2],
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.SET_STATUS_AS_FIRM,
        handler=firms.set_status_as_firm,
        text=_status_text,
        alone=_is_as_strict,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE,
        overtakes=lambda done, waiting: waiting[:4] == done[:4],
        is_idempotent=True,
    ),
)
