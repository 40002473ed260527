"""Commands for the watchlists of an account."""

from __future__ import annotations

from enum import IntEnum
from typing import (
    NamedTuple,
)


class WatchlistAction(IntEnum):
    """What a ChangeWatchlist does. The numbers are part of the log format."""

    CREATE = 1
    UPDATE = 2  # the symbols replace those of the list
    ADD = 3
    REMOVE = 4
    DELETE = 5


class ChangeWatchlist(NamedTuple):
    """Create, change or delete a watchlist of the session's account. `number` identifies the list,
    or `name` does if that is 0. None leaves the name or the symbols as they are. Answered by
    WatchlistsReported, which repeats `change_id`."""

    kind: int
    session: str
    change_id: str
    action: int
    number: int
    name: str
    new_name: str | None
    symbols: tuple[str, ...] | None


class QueryWatchlists(NamedTuple):
    """Ask for a watchlist of the session's account as in ChangeWatchlist, or with 0 and "" for all.
    Answered by WatchlistsReported."""

    kind: int
    session: str
    request_id: str
    number: int
    name: str
