"""The field `found` of a rejection with the reason INVALID_STOP_PRICE."""

from __future__ import annotations

from enum import StrEnum


class StopFault(StrEnum):
    """The values are stored in events, as the first word of `found`."""

    STOP_PRICE = ""
    TRAIL_AMOUNT = "trail_amount"
    TRAIL_PERCENT = "trail_percent"
    BESIDE_PERCENT = "beside_percent"
    """An order that trails by a percentage has a stop price."""
    OTHER_UNIT = "other_unit"
    """A replace switches between an amount and a percentage."""
    REACHED = "reached"
    """The new trail would trigger the order at once."""
    TOO_WIDE = "too_wide"
    """The trail would put the stop price at or below 0."""
    TRIGGERED = "triggered"


def stop_fault_in(found: int | str) -> tuple[StopFault, str]:
    """The fault, and the amount that follows it. The event has one field for both."""
    word, _, amount = str(found).partition(" ")
    try:
        return StopFault(word), amount
    except ValueError:  # a stop price has no word before it
        return StopFault.STOP_PRICE, str(found)
