"""Whether users, gateways and instruments still exist, for a reader that keeps data about them."""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.state.exchange_state import ExchangeState

NAMES_PER_QUERY: Final = 500


def active_users(state: ExchangeState, sessions: str, *names: str) -> list[tuple[str, str, int]]:
    """(name, account, generation) of those of these users that have an account and are not revoked.
    `sessions` is "*": the nodes answer only a role that may read all sessions."""
    _check_all(sessions)
    users = filter(None, map(state.users.get, _bounded(names)))
    return [
        (user.name, user.account, user.generation)
        for user in users
        if user.account and user.role != UserRole.NOBODY
    ]


def officers(state: ExchangeState, sessions: str, *names: str) -> list[tuple[str, str, int]]:
    """The same for the compliance officers among these users. Their account is ""."""
    _check_all(sessions)
    users = filter(None, map(state.users.get, _bounded(names)))
    return [(user.name, "", user.generation) for user in users if user.role == UserRole.COMPLIANCE]


def web_gateways(state: ExchangeState, sessions: str, *names: str) -> list[str]:
    """Those of these certificates whose role lets them serve web users. `sessions` is as above."""
    _check_all(sessions)
    grants = ((name, *state.roles.get(name, ("", ()))) for name in _bounded(names))
    return [
        name for name, role, own in grants if role == "web" or (role == "gateway" and "*" in own)
    ]


def session_accounts(state: ExchangeState, sessions: str, *names: str) -> list[tuple[str, str]]:
    """(session, account) of those of these sessions that are defined, or were removed. A session
    never changes its own account. `sessions` is as above, or alone the name of one session."""
    if names:
        _check_all(sessions)
    names = names or (sessions,)
    found = filter(None, map(state.sessions.get, _bounded(names)))
    return [(session.name, session.account.account) for session in found]


def has_mandate(state: ExchangeState, sessions: str, name: str, account: str) -> bool:
    """Whether a session trades for a further account, or has done so. `sessions` is "*"."""
    _check_all(sessions)
    return any(each.name == name for each in state.mandated.get(account, ()))


def live_instruments(state: ExchangeState, *symbols: str) -> list[str]:
    """Those of these instruments that are listed, and neither delisted, merged nor expired."""
    return [one for one in _bounded(symbols) if one in state.listings and one not in state.ended]


def _check_all(sessions: str) -> None:
    if sessions != "*":
        raise ValueError('this query is about all sessions: its first value is "*"')


def _bounded(names: tuple[str, ...]) -> tuple[str, ...]:
    if len(names) > NAMES_PER_QUERY:
        raise ValueError(f"a query has at most {NAMES_PER_QUERY} names, not {len(names)}")
    return names
