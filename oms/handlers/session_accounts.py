"""The further accounts for which a session trades. See "Several accounts" in
docs/reference/fix-rules-of-engagement.md.

A session has a mandate for exactly those accounts of its own firm that its list covers. So a firm's
statuses, self-trade groups and drop copies cover whole sessions.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from replicated_exchange.oms.commands import ALL_OF_THE_FIRM, SetSessionAccounts
from replicated_exchange.oms.events import Event, EventKind
from replicated_exchange.oms.handlers.accounts import RefusedError, find
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.oms.trading.account_descriptions import report_accounts
from replicated_exchange.oms.trading.cancels import continue_cancels
from replicated_exchange.oms.trading.kill_switch import withdraw_orders
from replicated_exchange.oms.trading.records import define_mandates

ACCOUNTS_MAX: Final = 10_000
"""The most accounts that one command gives a session. The command runs in one piece."""


def check_accounts(state: ExchangeState, command: SetSessionAccounts) -> None:
    """Refuse a wrong SetSessionAccounts."""
    name = command.session_name
    session = find("session", name, state.sessions)
    own, firm = session.account.account, session.account.firm
    if session.is_removed:
        raise RefusedError(f"session {name} is removed: `exchange config apply` adds it again")
    if name == web_session(own):
        raise RefusedError(f"{name} is the session of web users, who trade only for {own}")
    if tuple(command.accounts) != ALL_OF_THE_FIRM:
        for account in command.accounts:
            if (other := find("account", account, state.accounts).firm) != firm:
                raise RefusedError(
                    f"account {account} belongs to firm {other}, and session {name} to firm "
                    f"{firm}: a session trades only for accounts of its own firm"
                )
    if (count := len(_covered(state, session, command.accounts))) > ACCOUNTS_MAX:
        raise RefusedError(
            f"session {name} would trade for {count:,} accounts, and at most {ACCOUNTS_MAX:,} are "
            "allowed: divide them among several sessions"
        )


def set_session_accounts(state: ExchangeState, command: SetSessionAccounts) -> list[Event]:
    check_accounts(state, command)
    return put_list(
        state, state.sessions[command.session_name], command.accounts
    ) + continue_cancels(state)


def put_list(state: ExchangeState, session: Session, accounts: Sequence[str]) -> list[Event]:
    """Give a session another list of accounts. `continue_cancels` must follow."""
    state.set_account_list(session, accounts)
    return _follow(state, session, [*session.mandates, *_covered(state, session, accounts)])


def follow_lists(state: ExchangeState, accounts: Sequence[str]) -> list[Event]:
    """Start or end the mandates for accounts that are new or have moved. `continue_cancels` must
    follow a move."""
    return [
        event for session in state.listing_sessions for event in _follow(state, session, accounts)
    ]


def _covered(state: ExchangeState, session: Session, accounts: Sequence[str]) -> Sequence[str]:
    is_all = tuple(accounts) == ALL_OF_THE_FIRM
    return state.accounts_of[session.account.firm] if is_all else accounts


def _follow(state: ExchangeState, session: Session, accounts: Iterable[str]) -> list[Event]:
    started, ended = list[str](), list[str]()
    for name in dict.fromkeys(accounts):
        account = state.accounts.get(name)
        is_wanted = account is not None and session.list_covers(account)
        if is_wanted != session.trades_for(name) and name != session.account.account:
            (started if is_wanted else ended).append(name)
            state.guard_mandate(session, state.put_mandate(session, name, has_ended=not is_wanted))
    for name in ended:
        withdraw_orders(state, [session], "", name)
    events = define_mandates(state, EventKind.MANDATES_ENDED, [(session.name, x) for x in ended])
    events += define_mandates(
        state, EventKind.MANDATES_STARTED, [(session.name, x) for x in started]
    )
    return events + report_accounts(state, started)
