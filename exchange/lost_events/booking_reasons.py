"""What the confirmation does with a lost booking of each reason.

A test requires every BookingReason here, so that a new one cannot pass for internal by default.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final

from replicated_exchange.oms.events import BookingReason
from replicated_exchange.oms.operators.lost_payments import REASONS


class Treatment(Enum):
    REPEATED = auto()
    """Cash or shares have moved outside, by an amount that the booking gives."""
    LISTED = auto()
    """An issuer has acted outside. Each holder's part follows from the positions, which the loss
    has changed, so the list names the action and an operator gives it again."""
    INTERNAL = auto()
    """Nothing has left or entered the exchange. It is lost like a trade."""


TREATMENTS: Final[dict[int, Treatment]] = {
    **dict.fromkeys(REASONS, Treatment.REPEATED),
    BookingReason.OPENING_CASH: Treatment.REPEATED,
    BookingReason.SPLIT: Treatment.LISTED,
    BookingReason.DIVIDEND: Treatment.LISTED,
    BookingReason.MERGER: Treatment.LISTED,
    BookingReason.SPIN_OFF: Treatment.LISTED,
    BookingReason.CASH_IN_LIEU: Treatment.LISTED,
    BookingReason.EXPIRY: Treatment.LISTED,
    BookingReason.RIGHTS_ISSUE: Treatment.LISTED,
    BookingReason.RIGHTS_EXERCISE: Treatment.LISTED,
    BookingReason.RIGHTS_ASSIGNMENT: Treatment.LISTED,
    BookingReason.BUST_ADJUSTMENT: Treatment.INTERNAL,
    BookingReason.FEE: Treatment.INTERNAL,
    BookingReason.PENALTY: Treatment.INTERNAL,
    BookingReason.ALLOCATION: Treatment.INTERNAL,
    BookingReason.PARTITION_MOVE: Treatment.INTERNAL,
}
