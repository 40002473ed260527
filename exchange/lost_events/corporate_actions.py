"""Finds the lost corporate actions, which stand for all bookings with Treatment.LISTED."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from replicated_exchange.exchange.lost_events.items import Found, IsLost, Item, Subject
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.events import (
    CorporateActionApplied,
    DividendCorrected,
    ExchangeRestored,
    RightsExercised,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.operators.lost_payments import Standing

_NAMES: Final[dict[int, str]] = {
    ActionKind.SPLIT: "split",
    ActionKind.DIVIDEND: "dividend",
    ActionKind.SPIN_OFF: "spin-off",
    ActionKind.MERGER: "merger",
    ActionKind.EXPIRY: "expiry or takeover for cash",
    ActionKind.RIGHTS: "rights issue",
}
_GIVE_AGAIN: Final = "the issuer has carried it out: give the command again"


def actions_in(events: Iterable[Found], is_lost: IsLost) -> list[Item]:
    """An action of a later history repeats at most one of the same kind and instrument."""
    items: dict[int, Item] = {}
    history = 0
    for found in events:
        match event := decode(found.event):
            case ExchangeRestored():
                history = found.event_seq
                continue
            case CorporateActionApplied():
                text = f"{_NAMES[event.action]} of {event.symbol}"
            case DividendCorrected():
                text = f"correction of a dividend of {event.symbol}"
            case RightsExercised():
                text = f"exercise of {event.quantity:,} {event.symbol} by {event.account}"
            case _:
                continue
        earlier = (each for each in items.values() if each.event_seq < history)
        repeated = next((each for each in earlier if each.has_obstacle and each.text == text), None)
        if is_lost(found.event_seq):
            if repeated:
                del items[repeated.event_seq]
            item = Item.of(found, Subject.CORPORATE_ACTION, text)
            items[found.event_seq] = item.with_standing(_GIVE_AGAIN)
        elif repeated:
            items[repeated.event_seq] = repeated.with_standing(Standing.DONE)
    return list(items.values())
