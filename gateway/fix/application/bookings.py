"""News(B) about a booking of the session's account. All supported versions of FIX have it."""

from __future__ import annotations

from replicated_exchange.gateway.fix.application.texts import Message, money
from replicated_exchange.oms.events import BookingReason, BookingReported


def booking_news(booked: BookingReported) -> Message:
    """The message of a BookingReported. Each line of its text is NAME=VALUE, for programs."""
    reason = BookingReason(booked.reason).name
    facts: dict[str, object] = {
        "booking": booked.number,
        "account": booked.account,
        "reason": reason,
        "amount": money(booked.amount),
        "cash": money(booked.cash),
    }
    if booked.symbol:
        facts |= {"symbol": booked.symbol, "quantity": booked.quantity, "position": booked.position}
    if booked.reference:
        facts["reference"] = booked.reference
    if booked.note:
        facts["note"] = "".join(each if " " <= each <= "~" else "?" for each in booked.note)
    headline = f"Booking {booked.number} of {booked.account}: {reason.lower().replace('_', ' ')}"
    lines = "".join(f"58={name}={value}\x01" for name, value in facts.items())
    return "B", f"148={headline}\x0133={len(facts)}\x01{lines}"
