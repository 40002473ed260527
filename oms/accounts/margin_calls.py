"""The calls of accounts that break the rule of their type (oms/trading/margin_calls.py)."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final, NamedTuple

from replicated_exchange.oms.accounts.name_queue import NameQueue

ENDS_AT_PERCENT: Final = 110
"""The equity at which a call ends, in percent of the maintenance margin. Without this distance a
price that hovers at the limit would start and end calls all day."""


class CallReason(IntEnum):
    """The rule that an account breaks. The numbers are part of events and snapshots."""

    MARGIN = 1  # the equity of a margin account is below its maintenance margin
    CASH = 2  # a cash account has less cash than 0, or than its open purchases hold
    SHARES = 3  # a cash account has fewer shares than 0, or than its open sales hold
    DEBT = 4  # the ledger of clearing has stated a debt that is not covered


class Call(NamedTuple):
    reason: int
    since_ns: int
    deadline_ns: int


@dataclass(slots=True, eq=False)
class Calls:
    """Open calls, and the accounts that get one unless their prices recover."""

    open: NameQueue[Call] = field(default_factory=NameQueue)
    """By account, in the order in which liquidation visits them."""
    unconfirmed: NameQueue[int] = field(default_factory=NameQueue)
    """By account, oldest first: the time at which a revaluation found too little equity."""
    issued: int = 0  # since the exchange started
    liquidation_orders: int = 0
    visited_ns: int = 0  # the start of the latest round of liquidation
