"""Operator commands for the members of firms, and for the statuses that firms have set."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    ALL_OF_THE_FIRM,
    CommandKind,
    MoveAccount,
    RemoveSessions,
    SetSessionAccounts,
    SetStatusAsFirm,
)
from replicated_exchange.oms.handlers import firms, members, session_accounts
from replicated_exchange.oms.operators.declaration import OperatorCommand, Sender
from replicated_exchange.oms.operators.settings import rows_of, table_text
from replicated_exchange.oms.state.exchange_state import ExchangeState


def _move_text(command: MoveAccount) -> str:
    return f"accounts move {command.account} {command.firm}{' --new-firm' * command.is_new_firm}"


def _removal_text(command: RemoveSessions) -> str:
    return _names_text("apply: remove", command.sessions)


def _names_text(verb: str, names: Sequence[str] | int) -> str:
    return table_text(verb, names if isinstance(names, int) else [(name,) for name in names], str)


def _name_rows(what: str, names: Sequence[str]) -> list[str]:
    """A single name is in the text of the command already."""
    return [f"{what} {name}" for name in names] if len(names) > 1 else []


def _move_rows(state: ExchangeState, command: MoveAccount) -> Iterator[str]:
    name = command.account
    if name not in state.accounts:
        return
    old_firm = state.accounts[name].firm
    yield f"account {name}: firm {old_firm} -> {command.firm}"
    for party, status in members.kept_statuses(state, name).items():
        word = Status(status).name.lower()
        yield f"{party.describe()}: stays {word} as in {old_firm}, until an operator lifts that"
    for symbol, status, _ in state.statuses.rows_of(int(Scope.FIRM), command.firm):
        party, word = Party(int(Scope.ACCOUNT), name, symbol), Status(status).name.lower()
        cancels = "; its open orders are canceled" if status == Status.HALTED else ""
        yield f"{party.describe()}: {word} while firm {command.firm} is{cancels}"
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


def _list_text(command: SetSessionAccounts) -> str:
    verb = f"apply: {command.session_name} trades for"
    accounts = rows_of(command.accounts)
    if accounts is not None and tuple(accounts) == ALL_OF_THE_FIRM:
        return f"{verb} all accounts of its firm"
    if accounts is not None and not accounts:
        return f"{verb} no further account"
    return _names_text(verb, command.accounts)


def _only_narrows(state: ExchangeState, command: SetSessionAccounts) -> bool:
    session = state.sessions.get(command.session_name)
    listed = {} if session is None else session.account_list
    return ALL_OF_THE_FIRM[0] in listed or listed.keys() >= set(command.accounts)


def _status_text(command: SetStatusAsFirm) -> str:
    where = f" --symbol {command.symbol}" if command.symbol else ""
    whom = f"--{Scope(command.scope).name.lower()} {command.name}{where}"
    return f"kill-switch {whom} --status {Status(command.status).name.lower()} --as firm"


def _is_as_strict(state: ExchangeState, command: SetStatusAsFirm) -> bool:
    party = Party(command.scope, command.name, command.symbol)
    return command.status >= state.statuses.of(party, by_firm=True)


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.MOVE_ACCOUNT,
        handler=members.move_account,
        text=_move_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=members.check_move,
        rows=_move_rows,
        subject=lambda command: command.account,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.REMOVE_SESSIONS,
        handler=members.remove_sessions,
        text=_removal_text,
        rows=lambda _, command: _name_rows("session", command.sessions),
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
        rows=lambda _, command: _name_rows("account", command.accounts),
        subject=lambda command: command.session_name,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.SET_STATUS_AS_FIRM,
        handler=firms.set_status_as_firm,
        text=_status_text,
        alone=_is_as_strict,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE,
        subject=lambda command: (command.scope, command.name, command.symbol),
        is_idempotent=True,
    ),
)
