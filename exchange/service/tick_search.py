"""Whether the leader must append a ClockTick, also among very many instruments.

A search of 10,000 instruments takes longer than an order may wait. While commands arrive, the
leader therefore appends every tick, which does the search in pieces. When the log rests, the leader
searches by itself, one slice in each turn of its event loop, and looks ahead in time.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.handlers.market import clock_is_due
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.price_protection_rules import SECOND_NS

_SLICE: Final = 500
_RESTS_AFTER_NS: Final = SECOND_NS // 2
_AHEAD_NS: Final = 8 * SECOND_NS


class TickSearch:
    """Belongs to one node, and is no part of the replicated state."""

    def __init__(self, state: ExchangeState) -> None:
        self._state = state
        self._entry_ns = 0
        """The time of the last log entry, for which the following findings hold."""
        self._next_place = 0
        self._ahead_ns = 0
        """The instruments before `_next_place` need no tick until this time."""
        self._quiet_until_ns = 0

    @property
    def is_unfinished(self) -> bool:
        """Whether the last is_due() has left instruments for the next call."""
        return self._next_place > 0

    def is_due(self, now_ns: int) -> bool:
        """Whether a tick is due, as far as one slice of the instruments shows."""
        state = self._state
        count = len(state.listings)
        if count <= _SLICE:
            return clock_is_due(state, now_ns)
        if self._entry_ns != state.last_time_ns:
            self._entry_ns = state.last_time_ns
            self._next_place = self._quiet_until_ns = 0
        if 0 <= now_ns - self._entry_ns < _RESTS_AFTER_NS:
            return True
        if now_ns <= self._quiet_until_ns:
            return clock_is_due(state, now_ns, range(0))
        first, self._next_place = self._next_place, 0
        places = range(first, min(first + _SLICE, count))
        if clock_is_due(state, now_ns, places):
            return True
        if not first:
            self._ahead_ns = self._horizon_ns(now_ns)
        if self._ahead_ns and clock_is_due(state, self._ahead_ns, places):
            self._ahead_ns = 0
        if places.stop < count:
            self._next_place = places.stop
        else:
            self._quiet_until_ns = self._ahead_ns
        return False

    def _horizon_ns(self, now_ns: int) -> int:
        """A duty that is not due at a later time is not due before it either, unless the width of
        the bands changes in between. The result is then 0."""
        times = range(now_ns, now_ns + _AHEAD_NS + 1, SECOND_NS)
        return times[-1] if len(set(map(self._state.bands_are_wide, times))) == 1 else 0
