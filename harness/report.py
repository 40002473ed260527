"""The reconciliation of a whole local exchange: sessions, feed, books, nodes, journals."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Any

from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.exchange.folders.journals import read_journals
from replicated_exchange.harness.capture import FeedCapture
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import LocalExchange, LocalExchangeError, wait_for
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.harness.trading.reconcile import (
    check_executions_on_feed,
    check_hashes,
    check_log,
    check_sessions,
    check_trades,
)
from replicated_exchange.marketdata.depth import PriceLevel
from replicated_exchange.oms.price import format_price

BOOK_DEPTH = 1_000
SETTLE_TIMEOUT_S = 30.0


async def settle(ledgers: Sequence[Ledger], timeout_s: float = SETTLE_TIMEOUT_S) -> None:
    """Wait until every request is answered; check_sessions reports any that are not."""
    with contextlib.suppress(LocalExchangeError):
        await wait_for(
            lambda: not any(ledger.unanswered for ledger in ledgers), "all is answered", timeout_s
        )


async def check_running(
    exchange: LocalExchange, ledgers: Sequence[Ledger], capture: FeedCapture | None
) -> dict[str, list[str]]:
    """Everything that can be checked while the exchange is still up and nobody trades."""
    problems = {"sessions": check_sessions(ledgers), "trades": check_trades(ledgers)}
    problems["state hash"] = check_hashes(await exchange.state_hashes())
    if capture is not None:
        books = await _check_books(exchange, capture)
        problems["feed"] = check_executions_on_feed(ledgers, capture.executions())
        problems["feed"] += capture.findings()
        if capture.receiver.counters.lost:
            problems["feed"].append(f"{capture.receiver.counters.lost} messages were lost")
        problems["books"] = books
    return problems


async def _check_books(exchange: LocalExchange, capture: FeedCapture) -> list[str]:
    """Wait until market data and the capture have the same messages, then compare their books."""
    http = exchange.config.addresses.marketdata_http[0]

    async def level() -> int:
        status = await get_json(http, "/status", scaled(2))
        same = status["sequence"] == len(capture.messages) and status["missing"] == 0
        return int(status["sequence"]) if same and capture.receiver.missing == 0 else 0

    sequence = await wait_for(level, "market data and the capture are level", 10.0, poll_s=0.1)
    problems = []
    for book in capture.depth.books:
        page = await get_json(http, f"/book/{book.symbol}?depth={BOOK_DEPTH}", scaled(2))
        if page["sequence"] != sequence:
            problems.append(f"{book.symbol}: the feed moved on while the books were compared")
        expected = {"bids": _as_served(book.bids()), "asks": _as_served(book.asks())}
        served = {side: page[side] for side in expected}
        if served != expected:
            problems.append(f"{book.symbol}: the feed gives {expected}, HTTP {served}")
    return problems


def _as_served(levels: list[PriceLevel]) -> list[dict[str, Any]]:
    return [
        {"price": format_price(level.price), "quantity": level.shares, "orders": level.orders}
        for level in levels
    ]


def check_stopped(exchange: LocalExchange, ledgers: Sequence[Ledger]) -> dict[str, list[str]]:
    """Check the journals, which can be read only after the nodes have stopped."""
    config = exchange.config
    folders = [config.data_dir / f"node-{node_id}" for node_id in config.node_ids]
    journals = read_journals(folders)
    problems = list(journals.problems)
    for replayed in journals.replayed.values():
        problems += check_log(ledgers, replayed.accepted)
    states = {(r.event_seq, r.state_hash) for r in journals.replayed.values()}
    if len(states) != 1:
        problems.append(f"replayed journals differ: {sorted(states)}")
    return {"journals": problems}
