"""The lists of linked orders that their sessions know by an id (FIX ListID)."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from replicated_exchange.oms.events.linked_orders import ListMember

LIST_NAME: Final = "\x01"
"""Precedes the id of a list among the used names of its session. No ClOrdID has this character."""
ENDED_LISTS_KEPT = 1_000
"""Per session. The id of an older list stays used for the day, but the list cannot be queried."""


class OrderList(NamedTuple):
    """`members` has each order as it was at its entry or its end, because a list can outlast the
    session's memory of its closed orders."""

    first_order_id: int  # 0 for a rejected list
    members: list[ListMember]


class OrderLists:
    """The open lists, and the recently ended ones of the day."""

    __slots__ = ("_ended", "open")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start without lists, or restore from the result of `rows`."""
        self.open: dict[tuple[str, str], OrderList] = {}  # by session and id
        self._ended: dict[str, OrderedDict[str, OrderList]] = {}
        for session, list_id, is_open, first_order_id, members in rows:
            found = OrderList(first_order_id, [ListMember(*each) for each in members])
            self.open[session, list_id] = found
            if not is_open:
                self.end(session, list_id)

    def rows(self) -> Iterator[tuple[Any, ...]]:
        for key, (first_order_id, members) in self.open.items():
            yield *key, True, first_order_id, tuple(map(tuple, members))
        for session, lists in self._ended.items():
            for list_id, (first_order_id, members) in lists.items():
                yield session, list_id, False, first_order_id, tuple(map(tuple, members))

    def find(self, session: str, list_id: str) -> OrderList | None:
        ended = self._ended.get(session)
        return self.open.get((session, list_id)) or (ended.get(list_id) if ended else None)

    def end(self, session: str, list_id: str) -> None:
        ended = self._ended.setdefault(session, OrderedDict())
        ended[list_id] = self.open.pop((session, list_id))
        if len(ended) > ENDED_LISTS_KEPT:
            ended.popitem(last=False)

    def begin_day(self, session: str) -> None:
        self._ended.pop(session, None)
