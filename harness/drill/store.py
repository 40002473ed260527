"""Reads from the reporting store what a drill reconciles."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from typing import Any, Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands.dates import local_calendar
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
from replicated_exchange.posttrade.reports.sums import (
    FILL_RATE_COLUMNS,
    VOLUME_COLUMNS,
    group_columns,
)
from replicated_exchange.posttrade.tables import Column

CATCH_UP_S: Final = 60.0
_AGAIN_S: Final = 0.2


def read_store(config: Config, from_ns: int, event_seq: int, prefixes: Mapping[str, str]) -> Stored:
    """The records since a time of the exchange, once the store has this event. `prefixes` has the
    start of the ClOrdIDs of each session of the drill. This blocks. Raises Unavailable."""
    reader = StoreReader(config, patience_s=CATCH_UP_S)
    _wait_for(reader, event_seq)
    trades = [
        StoredTrade(
            match_number=row["match_number"],
            shares=row["quantity"],
            price=row["price"],
            buyer=row["buy_session"],
            seller=row["sell_session"],
            is_in_auction=row["aggressor"] is None,
        )
        for row in _rows(reader, "trades", TRADE_COLUMNS, Selection(from_ns, status="all"))
    ]
    orders = [
        StoredOrder(session, row["first_name"], row["order_id"], row["filled"], row["open"])
        for session, prefix in prefixes.items()
        for row in _rows(reader, "orders", ORDER_COLUMNS, Selection(from_ns, session=session))
        if row["order_id"] is not None and row["first_name"].startswith(prefix)
    ]
    active = {session for each in trades for session in (each.buyer, each.seller)}
    active.update(_sums(reader, "fill_rate", FILL_RATE_COLUMNS, from_ns))
    calendar = local_calendar(config)
    day_ns, _ = calendar.bounds(calendar.date_of(from_ns))
    return Stored(trades, orders, _totals(reader, day_ns, sorted(active - prefixes.keys())))


def _totals(reader: StoreReader, from_ns: int, sessions: Sequence[str]) -> dict[str, SessionTotals]:
    if not sessions:
        return {}
    entered = _sums(reader, "fill_rate", FILL_RATE_COLUMNS, from_ns)
    traded = _sums(reader, "volume", VOLUME_COLUMNS, from_ns)
    totals = {}
    for session in sessions:
        orders, trades = Counter(entered.get(session)), Counter(traded.get(session))
        totals[session] = SessionTotals(
            accepted=orders["orders"] - orders["rejected"],
            rejected=orders["rejected"],
            fills=trades["trades"],
            bought=trades["bought"],
            sold=trades["sold"],
        )
    return totals


def _sums(
    reader: StoreReader, question: str, columns: Sequence[Column], from_ns: int
) -> dict[str, dict[str, Any]]:
    """The rows of a report by session."""
    columns = [*group_columns(["session"]), *columns]
    rows = _rows(reader, question, columns, Selection(from_ns), by=["session"], time_zone="UTC")
    return {row["session"]: row for row in rows}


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
    reader: StoreReader, question: str, columns: Sequence[Column], selection: Selection, **more: Any
) -> Iterator[dict[str, Any]]:
    names = [each.name for each in columns]
    with closing(reader.answer(question, {"selection": selection, **more})) as items:
        next(items)  # the state of the store
        for row in items:
            yield dict(zip(names, row, strict=True))
