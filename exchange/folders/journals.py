"""Journals of stopped nodes, replayed through the replicated state machine.

A second reading of what the nodes did live: the same log must yield the same events and state.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple, NotRequired, TypedDict

from replicated_exchange.cluster.codec import batch_payload
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.snapshots.rebuild import Rebuilt
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.replay import recover
from replicated_exchange.cluster.tools.verify import verify
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.matching.order_book import OrderBook
from replicated_exchange.matching.types import Side
from replicated_exchange.oms import wire
from replicated_exchange.oms.events import EventKind, OrderAccepted
from replicated_exchange.oms.state.order_state import Order


class ReplayedJournal(NamedTuple):
    """The result of replaying one node's journal up to the last entry that all nodes have."""

    event_seq: int
    state_hash: str
    accepted: Counter[tuple[str, str]]
    """(session, ClOrdID) -> OrderAccepted events."""


class Journals(NamedTuple):
    """All journals of a cluster; `replayed` by folder name."""

    problems: list[str]
    replayed: dict[str, ReplayedJournal]


def read_journals(folders: Sequence[Path]) -> Journals:
    """Verify the journals against each other and replay each one."""
    report = verify(ExchangeService, list(folders))
    if not report.ok:
        return Journals([*report.lines()], {})
    # As the nodes stop one after the other, the last ones may write an entry more.
    last_index = min(node.last_index for node in report.nodes)
    return Journals([], {folder.name: replay_journal(folder, last_index) for folder in folders})


def replay_journal(folder: Path, last_index: int) -> ReplayedJournal:
    """Apply the entries of DATA/node-N up to `last_index`, in order, to an empty state machine."""
    entries = recover(RealDisk(), folder / "wal").replay.entries
    replica = Replica(ExchangeService())
    accepted: Counter[tuple[str, str]] = Counter()
    for entry, index, term in entries:
        if (payload := batch_payload(entry)) is None or index > last_index:
            continue
        for event in replica.apply(index, term, payload).events:
            if event[0] == EventKind.ORDER_ACCEPTED:
                order = wire.read(OrderAccepted, event)
                accepted[(order.owner, order.cl_ord_id)] += 1
    return ReplayedJournal(replica.next_event_seq - 1, replica.service.state_hash(), accepted)


class StateFacts(TypedDict):
    event_seq: int
    log_index: int
    term: int
    time_ns: int
    state_hash: str
    snapshot_index: int
    replayed_entries: int
    applied_commands: int
    sessions: int
    open_orders: int
    books: list[tuple[str, int, int, int | None, int | None]]
    day: NotRequired[str]
    part: NotRequired[int]
    is_lost: NotRequired[bool]
    """These three are added to the replay of an archive."""


def describe(rebuilt: Rebuilt) -> StateFacts:
    """The output of `exchange recovery replay`: plain values, for JSON and for a table. Prices are
    in ten-thousandths; a book is [symbol, bids, asks, best bid, best ask], orders counted."""
    service = rebuilt.replica.service
    state = service.state
    _, log_index, term = rebuilt.entry
    return {
        "event_seq": rebuilt.replica.next_event_seq - 1,
        "log_index": log_index,
        "term": term,
        "time_ns": rebuilt.replica.last_time_ns,
        "state_hash": service.state_hash(),
        "snapshot_index": rebuilt.base_index,
        "replayed_entries": rebuilt.replayed,
        "applied_commands": rebuilt.replica.applied_commands,
        "sessions": len(state.sessions),
        "open_orders": sum(len(session.open_orders) for session in state.sessions.values()),
        "books": [_book(symbol, listing.book) for symbol, listing in state.listings.items()],
    }


def _book(symbol: str, book: OrderBook[Order]) -> tuple[str, int, int, int | None, int | None]:
    bids, asks = list(book.orders(Side.BUY)), list(book.orders(Side.SELL))
    best_bid = bids[0].price if bids else None
    best_ask = asks[0].price if asks else None
    return symbol, len(bids), len(asks), best_bid, best_ask
