"""The bars of one instrument that have ended, as a strategy knows them."""

from __future__ import annotations

from collections import deque
from typing import Any, Final

from replicated_exchange.backtest.views import Bar
from replicated_exchange.bars.series import Series

BARS_KEPT: Final = 10_000


class History:
    """`count` includes the bars that are no longer kept. In a backtest on bars, `whole` is the
    series from which they come, and the run ends after its first `last` bars."""

    def __init__(self, symbol: str, whole: Series | None = None, last: int = 0) -> None:
        self.symbol, self.whole, self.last = symbol, whole, last
        self.bars = deque[Bar](maxlen=BARS_KEPT)
        self.count = 0
        self.frame: Any = None
        """The bars of the whole run as a DataFrame, once an indicator has needed them."""

    def add(self, bar: Bar) -> None:
        self.bars.append(bar)
        self.count += 1
