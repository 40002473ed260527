"""The answer to commands about watchlists."""

from __future__ import annotations

from typing import NamedTuple


class WatchlistsReported(NamedTuple):
    """Answer to ChangeWatchlist and QueryWatchlists. `watchlists` are the fields of
    oms.state.watchlists.Watchlist: the list that the command names, as it is now, or all lists of
    the account without their symbols.

    If `problem` is not empty, it says why nothing was done. `is_unknown` then means that the list,
    or the symbol to be removed from it, does not exist.
    """

    kind: int
    owner: str
    request_id: str
    problem: str
    is_unknown: bool
    watchlists: tuple[tuple[int, str, str, int, int, str], ...]
