"""Sentences about what a change of limits or the move of an account causes besides itself."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import Status
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.events import AccountMoved, Event, EventKind, LimitsSet, StatusSet


class Breach(NamedTuple):
    """The status that a breach action has set, and the number of open orders that it cancels."""

    party: Party
    status: Status
    orders: int

    def describe(self) -> str:
        return (
            f"{self.party.describe()} has reached a limit, so the exchange has set it to "
            f"{self.status.name.lower()} until an operator lifts that"
        )


def breach_in(events: Iterable[Event]) -> Breach | None:
    """The breach action that has followed new limits at once. `events` start with those of the
    command. Other parties are left out, because a risk user must not learn of other firms."""
    party = None
    for event in events:
        if party is None:
            if event[0] == EventKind.LIMITS_SET:
                limits = wire.read(LimitsSet, event)
                party = Party(limits.scope, limits.name, "")
        elif event[0] == EventKind.OPERATOR_ACTED:
            break
        elif event[0] == EventKind.STATUS_SET:
            now = wire.read(StatusSet, event)
            if now.owner or Party(now.scope, now.name, now.symbol) != party:
                continue
            # The event has the firm's status if that is stricter, which only `block` allows.
            return Breach(party, Status.REDUCING if now.by_firm else Status(now.status), now.orders)
    return None


def move_lines(moved: AccountMoved) -> Iterator[str]:
    """Sentences about the risk users that a move has revoked, and the statuses that it has set."""
    if moved.revoked:
        yield (
            f"firm {moved.old_firm} has no account left, so its risk users are revoked: "
            f"{', '.join(moved.revoked)}"
        )
    for scope, name, symbol, status in moved.kept:
        yield (
            f"{Party(scope, name, symbol).describe()} stays {Status(status).name.lower()}, as it "
            f"was in {moved.old_firm}; `exchange risk kill-switch --status active` lifts that"
        )
