"""Reads from the reporting store what a drill reconciles."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from typing import Any, Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.records.store_reader import StoreReader
from replicated_exchange.harness.drill.checks import (
    SessionTotals,
    Stored,
    StoredOrder,
    StoredTrade,
)
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.reports.lists import ORDER_COLUMNS, TRADE_COLUMNS
from replicated_exchange.posttrade.reports.selection import Selection

CATCH_UP_S: Final = 60.0
_AGAIN_S: Final = 0.2


def read_store(config: Config, from_ns: int, event_seq: int, prefixes: Mapping[str, str]) -> Stored:
    """The records since a time of the exchange, once the store has this event. `prefixes` has the
    start of the ClOrdIDs of each session of the drill. This blocks. Raises Unavailable."""
    reader = StoreReader(config, patience_s=CATCH_UP_S)
    _wait_for(reader, event_seq)
    stored, totals = Stored(), defaultdict[str, SessionTotals](SessionTotals)
    for row in _rows(reader, "trades", TRADE_COLUMNS, Selection(from_ns, status="all")):
        shares, buyer, seller = row["quantity"], row["buy_session"], row["sell_session"]
        is_in_auction = row["aggressor"] is None
        stored.trades.append(
            StoredTrade(row["match_number"], shares, row["price"], buyer, seller, is_in_auction)
        )
        totals[buyer].fills += 1
        totals[buyer].bought += shares
        totals[seller].fills += 1
        totals[seller].sold += shares
    for row in _rows(reader, "orders", ORDER_COLUMNS, Selection(from_ns)):
        session, name = row["session"], row["first_name"]
        if row["order_id"] is None:
            totals[session].rejected += 1
            continue
        totals[session].accepted += 1
        if session in prefixes and name.startswith(prefixes[session]):
            order = StoredOrder(session, name, row["order_id"], row["filled"], row["open"])
            stored.orders.append(order)
    stored.totals = dict(sorted(totals.items()))
    return stored


def _wait_for(reader: StoreReader, event_seq: int) -> None:
    deadline_s = system.monotonic() + CATCH_UP_S
    while True:
        try:
            with closing(reader.answer("restores", {"selection": Selection()})) as items:
                reached = next(items)["event_seq"]
            if reached >= event_seq:
                return
            problem = f"it has reached event {reached:,} of {event_seq:,}"
        except Unavailable as error:
            problem = str(error)
        if system.monotonic() > deadline_s:
            raise Unavailable(f"it is not complete after {CATCH_UP_S:g} s: {problem}")
        system.sleep(_AGAIN_S)


def _rows(
    reader: StoreReader, question: str, columns: Sequence[Any], selection: Selection
) -> Iterator[dict[str, Any]]:
    names = [each.name for each in columns]
    with closing(reader.answer(question, {"selection": selection})) as items:
        next(items)  # the state of the store
        for row in items:
            yield dict(zip(names, row, strict=True))
