"""Finds trades and the histories of orders in the reporting store, with the answers of LogSearch.

A store that has all events up to the start of the search answers alone. While it lags, the nodes
answer for the events that they keep, and the store for the older ones. While it is away, the search
is that of the log.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from types import SimpleNamespace
from typing import Any, TypeAlias

from replicated_exchange.gateway.records import log_search
from replicated_exchange.gateway.records.log_search import ORDERS_MAX, LogSearch, Readers
from replicated_exchange.gateway.records.rows import (
    Found,
    Members,
    Row,
    TradeQuery,
    order_row,
    step_row,
)
from replicated_exchange.oms.events import OrderFields

AskStore: TypeAlias = Callable[[str, Mapping[str, object]], Awaitable[list[Any] | None]]
"""Asks a question of posttrade/reports/questions.py. Returns the state of the store and then the
items of the answer, or None while the store cannot be read."""


def new_search(
    readers: Readers, ask: AskStore | None, patience_s: float | None = None
) -> LogSearch:
    """The search of an exchange with a store, or without one."""
    return LogSearch(readers, patience_s) if ask is None else StoreSearch(readers, ask, patience_s)


class StoreSearch(LogSearch):
    def __init__(self, readers: Readers, ask: AskStore, patience_s: float | None = None) -> None:
        super().__init__(readers, patience_s)
        self._ask = ask
        self._state: Row | None = None
        """That of the store at its first answer; {} if it cannot be used."""

    async def _stored(self, question: str, **values: Any) -> list[Any] | None:
        """Only the first question waits for a store that lags."""
        if self._state == {}:
            return None
        found = await self._ask(question, values | {"at_least": 0 if self._state else self._end})
        if found is None or not await self._is_of_this_log(found[0]["event_seq"]):
            self._state = {}
            return None
        self._state = self._state or found[0]
        return found[1:]

    async def _is_of_this_log(self, stored_seq: int) -> bool:
        """After a restore or a reset, a store has events that the exchange has lost."""
        if stored_seq > self._end and stored_seq > (await self._nodes.extent()).end.number:
            return False
        return stored_seq > 0 and self._gaps.around(stored_seq) is None

    @property
    def _store_suffices(self) -> bool:
        """Whether the store has every event that the nodes have."""
        state = self._state or {}
        return (
            bool(state)
            and state["event_seq"] >= self._end
            and state["first_event_seq"] <= self._start + 1
        )

    @property
    def _store_is_older(self) -> bool:
        """Whether the store has events that the nodes have deleted, and no gap follows them."""
        state = self._state or {}
        return bool(state) and state["first_event_seq"] <= self._start <= state["event_seq"]

    def _store_lacks(self, from_ns: int) -> bool:
        assert self._state, "the store has answered"
        if any(from_ns <= to_ns for *_, to_ns in self._state.get("gaps", ())):
            return True
        return bool(self._state["first_event_seq"] > 1 and from_ns < self._state["first_time_ns"])

    # --- trades ---

    async def trades(self, query: TradeQuery, most: int) -> Found:
        if self._state is None or self._store_suffices:
            found = await self._stored_trades(query, query.before, most)
            if found is not None and self._store_suffices:
                return found
        newer = await super().trades(query, most)
        if not (newer.is_start_deleted and self._store_is_older):
            return newer
        # A trade of which the nodes have only the second side counts as deleted.
        before = min(query.before or self._end, self._start + 1)
        older = await self._stored_trades(query, before, most - len(newer.rows))
        if older is None:
            return newer
        assert self._state, "the store has answered"
        await self._read_old_busts(self._state["event_seq"], self._state["event_seq"])
        for row in older.rows:
            row["is_busted"] |= row["match_number"] in self._old_busts
        return older._replace(rows=newer.rows + older.rows)

    async def _stored_trades(self, query: TradeQuery, before: int, most: int) -> Found | None:
        names = await self._sessions(query.members, query.symbol)
        selection = query.from_ns, query.to_ns, *query.members, query.symbol
        sessions = None if names is None else sorted(names)
        asked = {"match_number": query.match_number, "before": before, "most": most + 1}
        rows = await self._stored("found_trades", selection=selection, sessions=sessions, **asked)
        if rows is None:
            return None
        trades = [(row.pop("event_seq"), row) for row in rows[:most]]
        await self._mark_busts(trades)
        if len(rows) > most:
            next_seq = trades[-1][0] if trades else before
            return Found(rows[:most], next_seq, rows[most]["time_ns"])
        assert self._state, "the store has answered"
        is_deleted = self._store_lacks(query.from_ns) and not (query.match_number and rows)
        return Found(rows, 0, max(query.from_ns, self._state["first_time_ns"]), is_deleted)

    # --- orders ---

    async def orders(self, members: Members, order_id: int = 0, name: str = "") -> Found:
        sessions = await self._sessions(members)
        present = await self._present(members, order_id, name)
        stored = await self._stored(
            "found_orders",
            order_ids=sorted(present) if name else [order_id],
            name=name,
            sessions=None if sessions is None else sorted(sessions),
            most=ORDERS_MAX + 1,
            most_steps=log_search.STEPS_MAX,
            account=members.account,
        )
        if stored is None or not (self._store_suffices or self._store_is_older):
            return await super().orders(members, order_id, name)
        assert self._state, "the store has answered"
        rows = [_order(each, present) for each in stored]
        found = Found(rows, 0, self._state["first_time_ns"], self._store_lacks(0))
        if not self._store_suffices:
            ended = {
                _key(row)
                for row, each in zip(rows, stored, strict=True)
                if each["day_end_seq"] <= self._start
            }
            found = await self._with_newer(found, ended, members, order_id, name)
        rows = sorted(
            found.rows, key=lambda row: -row["history"][0]["event_seq"] if row["history"] else 0
        )
        return found._replace(
            rows=rows[:ORDERS_MAX], next=int(found.next or len(rows) > ORDERS_MAX)
        )

    async def _with_newer(
        self, older: Found, ended: set[int], members: Members, order_id: int, name: str
    ) -> Found:
        """Join the answer of a store that lags with that of the log. The orders in `ended` are of
        a day before the log starts."""
        newer = await super().orders(members, order_id, name)
        rows = {_key(row): row for row in newer.rows}
        for old in older.rows if newer.is_start_deleted else ():
            new = rows.get(_key(old))
            if new is None and newer.rows and _key(old) in ended:
                continue  # the name was used on a later day
            if new is None and old["order_id"] and name:  # its name is older than the log
                new = next(iter((await super().orders(members, old["order_id"])).rows), None)
            new = new or old
            if not new["is_history_whole"]:
                first = [step for step in old["history"] if step["event_seq"] <= self._start]
                later = [step for step in new["history"] if step["event_seq"] > self._start]
                is_whole = old["is_history_whole"] and len(later) < log_search.STEPS_MAX
                new = new | {"history": first + later, "is_history_whole": is_whole}
            rows[_key(old)] = new
        return older._replace(rows=list(rows.values()), next=newer.next)


def _key(row: Row) -> int:
    """A rejected order has no number."""
    return int(row["order_id"] or -row["history"][0]["event_seq"])


def _order(stored: Row, present: Mapping[int, OrderFields]) -> Row:
    latest = SimpleNamespace(**stored["latest"])
    steps = (SimpleNamespace(**each) for each in stored["steps"])
    history = [step_row(step.event_seq, step.time_ns, step) for step in steps]
    whole = {"history": history, "is_history_whole": stored["is_whole"]}
    return order_row(present.get(latest.order_id, latest)) | whole
