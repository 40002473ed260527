"""The prices for which the events show a lasting bid or offer."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from typing import Any, Final

from replicated_exchange.matching.types import BUY

_MINUTE_NS: Final = 60 * 10**9


@dataclass
class _Limit:
    is_bid: bool
    price: int
    since_ns: int
    until_ns: int | None = None


class Quotes:
    def __init__(self) -> None:
        self._limits: dict[str, list[_Limit]] = defaultdict(list)
        self._open: dict[int, _Limit] = {}
        self._now_ns = 0

    def take(self, now_ns: int, event: Any) -> None:
        self._now_ns = now_ns
        if all(hasattr(event, each) for each in ("leaves_qty", "order_id", "price", "side")):
            if limit := self._open.pop(event.order_id, None):
                limit.until_ns = now_ns
            if event.leaves_qty and event.price:
                limit = self._open[event.order_id] = _Limit(event.side == BUY, event.price, now_ns)
                self._limits[event.symbol].append(limit)

    def may_have_stood(self, symbol: str, price: int, *, is_bid: bool) -> bool:
        """Whether orders at this price or a better one were open at two times a minute apart."""
        times = [
            time_ns
            for each in self._limits[symbol]
            if each.is_bid == is_bid and (each.price >= price if is_bid else each.price <= price)
            for time_ns in (each.since_ns, each.until_ns or self._now_ns)
        ]
        return bool(times) and max(times) - min(times) >= _MINUTE_NS
