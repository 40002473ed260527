"""Watchlists: created, changed, deleted, reported.

Each command is a complete change, so two users who add symbols at once both succeed.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from replicated_exchange.oms.commands import Command, WatchlistAction
from replicated_exchange.oms.events import Event, EventKind
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.watchlists import (
    LONGEST_WATCHLIST_NAME,
    SYMBOLS_PER_WATCHLIST,
    WATCHLISTS_PER_ACCOUNT,
    Watchlist,
)

_REPORTED: Final = int(EventKind.WATCHLISTS_REPORTED)


class _RefusedError(Exception):
    """A command has no effect. The text gives the reason."""


class _UnknownError(_RefusedError):
    """A command names something that does not exist."""


def change_watchlist(state: ExchangeState, command: Command) -> list[Event]:
    _, owner, change_id, action, number, name, new_name, symbols = command
    if owner not in state.sessions:
        return []
    account = state.sessions[owner].account.account
    try:
        if action == WatchlistAction.CREATE:
            before = _new(state, account)
        else:
            before = _find(state, account, number, name)
        if action == WatchlistAction.DELETE:
            state.watchlists.remove(before)
            return _answer(owner, change_id, ())
        after = before._replace(
            name=before.name if new_name is None else new_name,
            symbols=" ".join(_changed_symbols(state, before, action, symbols)),
            updated_ns=state.last_time_ns,
        )
        _check_name(state, after)
    except _RefusedError as problem:
        return _refusal(owner, change_id, problem)
    state.watchlists.put(after)
    return _answer(owner, change_id, (after,))


def query_watchlists(state: ExchangeState, command: Command) -> list[Event]:
    _, owner, request_id, number, name = command
    if owner not in state.sessions:
        return []
    account = state.sessions[owner].account.account
    if not number and not name:
        listed = (each._replace(symbols="") for each in state.watchlists.of(account))
        return _answer(owner, request_id, listed)
    try:
        return _answer(owner, request_id, (_find(state, account, number, name),))
    except _RefusedError as problem:
        return _refusal(owner, request_id, problem)


def _new(state: ExchangeState, account: str) -> Watchlist:
    if len(state.watchlists.of(account)) >= WATCHLISTS_PER_ACCOUNT:
        raise _RefusedError(
            f"the account has {WATCHLISTS_PER_ACCOUNT} watchlists, the most that are allowed: "
            "delete one first"
        )
    now_ns = state.last_time_ns
    return Watchlist(state.watchlists.last_number + 1, account, "", now_ns, now_ns, "")


def _find(state: ExchangeState, account: str, number: int, name: str) -> Watchlist:
    for each in state.watchlists.of(account):
        if each.number == number if number else each.name == name:
            return each
    raise _UnknownError("the account has no such watchlist")


def _changed_symbols(
    state: ExchangeState, watchlist: Watchlist, action: int, named: Iterable[str] | None
) -> list[str]:
    """The symbols of a list after an action. A symbol that is named twice keeps its first place."""
    symbols = watchlist.symbols.split()
    if action not in tuple(WatchlistAction):
        raise _RefusedError(f"action {action} comes from a program of another release")
    if named is None:
        return symbols
    wanted = dict.fromkeys(named)
    if action == WatchlistAction.REMOVE:
        if missing := [each for each in wanted if each not in symbols]:
            raise _UnknownError(f"{missing[0]} is not on the watchlist")
        return [each for each in symbols if each not in wanted]
    elsewhere = state.partitions.elsewhere
    if unlisted := [each for each in wanted if not (each in state.listings or each in elsewhere)]:
        raise _RefusedError(f"symbol {unlisted[0]} is not listed at this exchange")
    if action == WatchlistAction.ADD:
        wanted = dict.fromkeys(symbols) | wanted
    if len(wanted) > SYMBOLS_PER_WATCHLIST:
        raise _RefusedError(
            f"the watchlist would have {len(wanted)} symbols, and at most {SYMBOLS_PER_WATCHLIST} "
            "are allowed: use a second one"
        )
    return list(wanted)


def _check_name(state: ExchangeState, watchlist: Watchlist) -> None:
    name = watchlist.name
    if not 1 <= len(name) <= LONGEST_WATCHLIST_NAME:
        raise _RefusedError(f"the name of a watchlist has 1 to {LONGEST_WATCHLIST_NAME} characters")
    others = state.watchlists.of(watchlist.account)
    if any(each.name == name and each.number != watchlist.number for each in others):
        raise _RefusedError(f"the account has a watchlist called {name}: choose another name")


def _answer(owner: str, request_id: str, watchlists: Iterable[Watchlist]) -> list[Event]:
    return [(_REPORTED, owner, request_id, "", False, tuple(map(tuple, watchlists)))]


def _refusal(owner: str, request_id: str, problem: _RefusedError) -> list[Event]:
    return [(_REPORTED, owner, request_id, str(problem), isinstance(problem, _UnknownError), ())]
