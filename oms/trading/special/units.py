"""What each step of a command costs, in units of work (oms/trading/work.py)."""

from __future__ import annotations

import sys
from typing import Final

from replicated_exchange.oms.state import work
from replicated_exchange.oms.state.exchange_state import ExchangeState

TURN_UNITS: Final = 40
MEETING_UNITS: Final = 25
PLAIN_UNITS: Final = 4
RESERVE_UNITS: Final = 12
PEG_UNITS: Final = 12
TRIGGER_UNITS: Final = 6
COUNT_UNITS: Final = 3
LEVELS_PER_COUNT: Final = 100
"""The compiled core adds up so many price levels in the time of one step of a count."""
ROUTE_UNITS: Final = 30
ORDER_UNITS: Final = 1 + MEETING_UNITS + 2 * RESERVE_UNITS + 2 * COUNT_UNITS
"""More than one resting order can cost a turn: counted, met, and its reserve met and refreshed."""


def room_of_a_command(state: ExchangeState) -> int:
    """The units that a command's own turn may take, and again those that it causes."""
    return work.FEW_ORDERS * ORDER_UNITS if state.rules.works_in_pieces else sys.maxsize
