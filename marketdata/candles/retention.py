"""Removes the candles shorter than a day that are older than marketdata.intraday_candle_days.

Two kinds of dates stay. A date with a corporate action needs its minutes, because an adjusted daily
bar is divided at the action (bars.py). A date whose trades are still stored needs them, because a
bust makes the longer candles again from the minutes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from functools import partial
from typing import Final

from replicated_exchange.cluster.clocks.long_stops import kept_from_s
from replicated_exchange.cluster.machine import system
from replicated_exchange.marketdata.candles.aggregation import DAY_S
from replicated_exchange.marketdata.candles.history import TradeHistory
from replicated_exchange.marketdata.candles.store import CandleStore
from replicated_exchange.marketdata.nodes import Nodes

_ROUND_S: Final = 6 * 3_600.0
_FIRST_ROUND_S: Final = 60.0
_PAUSE_S: Final = 0.05
"""Between two instruments, so that requests and new trades get their turn at the file."""


async def expire_candles(history: TradeHistory, nodes: Nodes, kept_days: int) -> None:
    """Remove old candles a few times a day, until it is canceled."""
    await asyncio.tasks.sleep(_FIRST_ROUND_S)
    while True:
        await expire_once(history, nodes, kept_from_s(int(system.time()), kept_days))
        await asyncio.tasks.sleep(_ROUND_S)


async def expire_once(history: TradeHistory, nodes: Nodes, before_s: int) -> None:
    """Go through the instruments with old candles. One whose actions no node reports waits for the
    next round."""
    await history.read(partial(CandleStore.remove_intraday_levels, before_s=before_s))
    symbol: str | None = ""
    next_symbol = partial(CandleStore.symbol_with_old_candles, before_s=before_s)
    while symbol := await history.read(partial(next_symbol, after=symbol or "")):
        if (actions := await nodes.adjustments([symbol])) is not None:
            actions_s = [each.time_ns // 10**9 for each in actions]
            if await history.read(
                partial(expire, symbol=symbol, before_s=before_s, actions_s=actions_s)
            ):
                history.version += 1
        await asyncio.tasks.sleep(_PAUSE_S)


def expire(store: CandleStore, symbol: str, before_s: int, actions_s: Iterable[int]) -> int:
    """Remove an instrument's intraday candles of the dates that ended by `before_s`, except the
    dates of `actions_s`. Returns their number."""
    starts = store.starts

    def date_of(time_s: int) -> range:
        return starts.seconds_of(starts.start_of(time_s, DAY_S), DAY_S)

    end_s = date_of(min(before_s, store.oldest_trade_s(symbol) or before_s)).start
    spans, first_s = [], 0
    for kept in map(date_of, sorted(actions_s)):
        spans.append(range(first_s, min(kept.start, end_s)))
        first_s = kept.stop
    return store.remove_intraday(symbol, filter(None, [*spans, range(first_s, end_s)]))
