"""The trading time and the causes of an outage, which cluster/monitoring/availability.py counts."""

from __future__ import annotations

import re
from collections.abc import Mapping

from replicated_exchange.cluster.monitoring.availability import SILENT_S
from replicated_exchange.exchange.service.trading_day import TradingDays
from replicated_exchange.oms.state.exchange_state import ExchangeState


class OrdersAreAnswered:
    """`gateways` has a pattern of client IDs for each group of gateways that can replace each
    other. One of each group must serve. `days` is None without a schedule."""

    since_rules = 7

    def __init__(self, days: TradingDays | None, gateways: Mapping[str, str]) -> None:
        self._days = days
        self._gateways = {name: re.compile(ids).fullmatch for name, ids in gateways.items()}
        self._asked_ns = self._opens_ns = self._closes_ns = 0
        """The last time that was looked up in the calendar, and the hours that follow it."""

    def trading_ns(self, state: ExchangeState, start_ns: int, end_ns: int) -> int:
        """The calendar decides, because the state knows nothing of a day that was missed."""
        if self._days is None:
            return 0 if state.system_hours_ended else end_ns - start_ns
        total_ns = 0
        while start_ns < end_ns:
            if not self._asked_ns <= start_ns < self._closes_ns:
                if (day := self._days.schedule_at(start_ns)) is None:
                    break
                self._asked_ns = start_ns
                self._opens_ns, self._closes_ns = day.phases[0][0], day.phases[-1][0]
            total_ns += max(min(end_ns, self._closes_ns) - max(start_ns, self._opens_ns), 0)
            start_ns = self._closes_ns
        return total_ns

    def faults(
        self, state: ExchangeState, silences_s: Mapping[str, float]
    ) -> dict[str, float | None]:
        """A halt is no fault: it is a decision about the market, and orders get their answers."""
        found = {"full-disk": 0.0 if state.short_disks.nodes else None}
        if (partitions := state.partitions).peers:
            waits = partitions.comparing or partitions.returned_ns or state.lost_history.uncompared
            found["other-partition"] = 0.0 if waits else None
        for name, is_member in self._gateways.items():
            heard_s = [silences_s[each] for each in filter(is_member, silences_s)]
            serves = heard_s and min(heard_s) < SILENT_S
            found[name] = None if serves else min(heard_s, default=0.0)
        return found
