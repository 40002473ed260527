"""Watchlists: created, changed, deleted, reported.

Each command is a complete change, so two users who add symbols at once both succeed.
"""

from __future__ import annotations

from collections.abc import Iterable

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    ChangeWatchlist,
    QueryWatchlists,
    WatchlistAction,
)
from replicated_exchange.oms.events import Event, EventKind, WatchlistsReported
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.watchlists import (
    LONGEST_WATCHLIST_NAME,
    SYMBOLS_PER_WATCHLIST,
    WATCHLISTS_PER_ACCOUNT,
    Watchlist,
)


class _RefusedError(Exception):
    """A command has no effect. The text gives the reason."""


class _UnknownError(_RefusedError):
    """A command names something that does not exist."""


def change_watchlist(state: ExchangeState, command: ChangeWatchlist) -> list[Event]:
    owner, change_id = command.session, command.change_id
    action = command.action
    if owner not in state.sessions:
        return []
    account = state.sessions[owner].account.account
    try:
        if action == WatchlistAction.CREATE:
            before = _new(state, account)
        else:
            before = _find(state, account, command.number, command.name)
        if action == WatchlistAction.DELETE:
            state.watchlists.remove(before)
            return _answer(owner, change_id, ())
        after = before._replace(
            name=before.name if command.new_name is None else command.new_name,
            symbols=" ".join(_changed_symbols(state, before, action, command.symbols)),
            updated_ns=state.last_time_ns,
        )
        _check_name(state, after)
    except _RefusedError as problem:
        return _refusal(owner, change_id, problem)
    state.watchlists.put(after)
    return _answer(owner, change_id, (after,))


def query_watchlists(state: ExchangeState, command: QueryWatchlists) -> list[Event]:
    owner, request_id = command.session, command.request_id
    if owner not in state.sessions:
        return []
    account = state.sessions[owner].account.account
    if not command.number and not command.name:
        listed = (each._replace(symbols="") for each in state.watchlists.of(account))
        return _answer(owner, request_id, listed)
    try:
        return _answer(owner, request_id, (_find(state, account, command.number, command.name),))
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
    answer = WatchlistsReported(
        EventKind.WATCHLISTS_REPORTED,
        owner,
        request_id,
        problem="",
        is_unknown=False,
        watchlists=tuple(each[:] for each in watchlists),  # a slice is a plain tuple
    )
    return [wire.whole(answer)]


def _refusal(owner: str, request_id: str, problem: _RefusedError) -> list[Event]:
    answer = WatchlistsReported(
        EventKind.WATCHLISTS_REPORTED,
        owner,
        request_id,
        problem=str(problem),
        is_unknown=isinstance(problem, _UnknownError),
        watchlists=(),
    )
    return [wire.whole(answer)]
