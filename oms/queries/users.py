"""Users, and the sessions that they see. These reads leave nothing in the log, and the cost of one
does not depend on the number of users."""

from __future__ import annotations

from functools import partial
from itertools import chain
from typing import Any

from replicated_exchange.oms.credentials import users_without_secrets
from replicated_exchange.oms.events.users import TO_OPERATIONS_PAGES, TO_WEB_GATEWAYS
from replicated_exchange.oms.handlers.users import without_hashes
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.read_steps import Steps, Stepwise, mapped
from replicated_exchange.oms.state.users import User, web_session

USERS_PER_PAGE = 5_000

Rows = list[tuple[Any, ...]]


@Stepwise
def credentials_page(state: ExchangeState, owner: str, first: int) -> Steps[tuple[Rows, int]]:
    """The users who log in at one kind of process, from a place in their list on, and the next
    place; 0 at the end. Only a certificate that receives the events of `owner` may name it."""
    if owner not in (TO_WEB_GATEWAYS, TO_OPERATIONS_PAGES):
        raise ValueError(f"users log in at {TO_WEB_GATEWAYS} or at {TO_OPERATIONS_PAGES}")
    names = state.users.names if owner == TO_WEB_GATEWAYS else state.users.staff_names

    def row(name: str) -> tuple[Any, ...]:
        user = state.users.get(name)
        return user.row() if user is not None and user.owner == owner else ()

    some, following = _page_of(names, first)
    return [*filter(None, (yield from mapped(row, some)))], following


@Stepwise
def users_page(state: ExchangeState, text: str, first: int) -> Steps[tuple[Rows, int]]:
    """The same without hashes, for the users whose name, account or firm contains a text in any
    case."""
    wanted = text.upper()

    def row(name: str) -> tuple[Any, ...]:
        user = state.users.get(name)
        fits = user and wanted in f"{user.name}\n{user.account}\n{user.firm}".upper()
        return _shown(user) if user and fits else ()

    some, following = _page_of(state.users.names, first)
    return [*filter(None, (yield from mapped(row, some, 50)))], following


def named_users(state: ExchangeState, *names: str) -> Rows:
    """Those of these users who exist, without their hashes."""
    return [*map(_shown, filter(None, map(state.users.get, names[:USERS_PER_PAGE])))]


def credential_digests(state: ExchangeState, *names: str) -> Rows:
    """The same with the stand-ins of their secrets, which the archive has too."""
    users = filter(None, map(state.users.get, names[:USERS_PER_PAGE]))
    return [*users_without_secrets([user.row() for user in users])]


def linked_users(state: ExchangeState, issuer: str, subject: str) -> Rows:
    """The users as whom a provider's subject logs in, without their hashes."""
    owners = TO_WEB_GATEWAYS, TO_OPERATIONS_PAGES
    users = (state.users.with_subject(owner, issuer, subject) for owner in owners)
    return [*map(_shown, filter(None, users))]


@Stepwise
def shown_sessions(state: ExchangeState, owner: str) -> Steps[list[tuple[str, str]]]:
    """(session, account) of the FIX and OUCH sessions of accounts that have a web session. `owner`
    is TO_WEB_GATEWAYS. An answer also proves that every node serves ALL_WEB_SESSIONS."""
    if owner != TO_WEB_GATEWAYS or not (state.is_loaded and state.rules.describes_first_users):
        raise ValueError("only a web gateway asks this, under rules 6 or later")
    rows = yield from mapped(lambda one: (one.name, one.account.account), state.client_sessions)
    further = yield from mapped(partial(_sessions_with_mandate, state), list(state.mandated))
    rows += chain.from_iterable(further)
    return [row for row in rows if web_session(row[1]) in state.sessions_of.get(row[1], ())]


def _sessions_with_mandate(state: ExchangeState, account: str) -> list[tuple[str, str]]:
    return [(each.name, account) for each in state.mandated[account]]


def _page_of(names: list[str], first: int) -> tuple[list[str], int]:
    end = max(first, 0) + USERS_PER_PAGE
    return names[max(first, 0) : end], end if end < len(names) else 0


def _shown(user: User) -> tuple[Any, ...]:
    return without_hashes(user).row()
