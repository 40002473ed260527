"""Joins the searches of all partitions by time, because their event numbers have no order."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

from replicated_exchange.gateway.records.log_search import LogSearch
from replicated_exchange.gateway.records.rows import Found, Row, TradeQuery


class TradePages:
    """A search for trades that has returned its `first` page."""

    def __init__(self, search: LogSearch, query: TradeQuery, first: Found) -> None:
        self._search, self._query = search, query
        self.page = first
        self.rows = deque(first.rows)
        """Those of the page that nobody has taken yet."""

    async def refill(self, most: int) -> None:
        while self.page.next and not self.rows:
            self.page = await self._search.trades(self._query._replace(before=self.page.next), most)
            self.rows += self.page.rows


async def newest_trades(searches: Sequence[TradePages], most: int) -> Found:
    """Take the next trades, the newest first. `next` is 1 while there are more."""
    rows: list[Row] = []
    while len(rows) < most:
        for each in searches:
            await each.refill(most - len(rows))
        if not (left := [each.rows for each in searches if each.rows]):
            break
        rows.append(max(left, key=lambda own: own[0]["time_ns"]).popleft())
    has_more = any(each.rows or each.page.next for each in searches)
    return _joined(rows, [each.page for each in searches])._replace(next=int(has_more))


def joined_orders(parts: Sequence[Found]) -> Found:
    """The orders of all answers, the newest first."""
    if len(parts) == 1:
        return parts[0]
    rows = [row for each in parts for row in each.rows]
    rows.sort(key=lambda row: -row["history"][0]["time_ns"] if row["history"] else 0)
    return _joined(rows, parts)


def _joined(rows: list[Row], parts: Sequence[Found]) -> Found:
    deleted_ns = [each.searched_from_ns for each in parts if each.is_start_deleted]
    reached_ns = max(deleted_ns or [each.searched_from_ns for each in parts])
    return Found(rows, int(any(each.next for each in parts)), reached_ns, bool(deleted_ns))
