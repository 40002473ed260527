"""The facts about all holders that the checks and the effect of a corporate action need."""

from __future__ import annotations

from typing import Final, NamedTuple

from replicated_exchange.oms.accounts.corporate_action_entitlements import (
    ActionKind,
    ActionPrices,
    ActionTerms,
    entitlement,
)
from replicated_exchange.oms.accounts.limits import stored
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.operator_tasks import Findings
from replicated_exchange.oms.trading.payments import lacks_room

_HOLDER_UNITS: Final = 5
_ACCOUNTS_PER_UNIT: Final = 3


class Totals(NamedTuple):
    """The sums over the long or the short positions."""

    positions: int = 0
    shares_before: int = 0
    shares_after: int = 0
    shares_received: int = 0
    cash: int = 0
    cash_for_fractions: int = 0


class Holders(NamedTuple):
    """The positions of the accounts before `next_account`, and what they get at `prices`."""

    prices: ActionPrices
    trade_count: int  # of the instrument's day, when the survey started
    next_account: int = 0
    largest: int = 0  # position, long or short
    held_into: int = 0  # the sum of the positions in the instrument that a rights issue gives
    long: Totals = Totals()
    short: Totals = Totals()
    overflows: bool = False  # an account has no room for what it gets or pays

    @classmethod
    def of(cls, findings: Findings) -> Holders:
        """The inverse of `findings`."""
        numbers = list(map(int, findings))
        prices, counts, long, short = numbers[:3], numbers[3:7], numbers[7:13], numbers[13:19]
        trade_count, next_account, largest, held_into = counts
        totals = Totals(*long), Totals(*short), any(numbers[19:])
        return cls(ActionPrices(*prices), trade_count, next_account, largest, held_into, *totals)

    @property
    def findings(self) -> Findings:
        counts = self.trade_count, self.next_account, self.largest, self.held_into
        totals = *self.long, *self.short, *[1] * self.overflows  # rules 6 lack the last one
        return tuple(map(stored, (*self.prices, *counts, *totals)))

    @property
    def positions(self) -> int:
        return self.long.positions + self.short.positions

    @property
    def paid(self) -> int:
        """The cash for all holders, net of payments from short positions."""
        return sum(each.cash + each.cash_for_fractions for each in (self.long, self.short))


def count_holders(
    state: ExchangeState, terms: ActionTerms, found: Holders, room: int
) -> tuple[Holders, int, bool]:
    """Add the next accounts, for about `room` units. Return the result, the units, and whether
    these accounts were the last."""
    if state.ledger is None:
        return found, 0, True
    roster, securities = state.ledger.roster, state.ledger.securities
    held = securities[terms.symbol].positions
    rights = securities[terms.into].positions if terms.action == ActionKind.RIGHTS else {}
    sums, largest, held_into = (list(found.long), list(found.short)), found.largest, found.held_into
    first = place = found.next_account
    units, overflows = 0, found.overflows
    while place < len(roster) and units + (place - first) // _ACCOUNTS_PER_UNIT < room:
        name = roster[place].name
        place += 1
        if name in rights:
            held_into += rights[name].quantity
        if name in held and (quantity := held[name].quantity):
            units += _HOLDER_UNITS
            largest = max(largest, abs(quantity))
            kept, _, new, _, cash, in_lieu = entitlement(terms, found.prices, quantity, 0)
            if state.rules.bounds_all_bookings:
                overflows |= lacks_room(state, held[name].account, "", cash + in_lieu)
                overflows |= bool(new) and lacks_room(state, held[name].account, terms.into, new)
            side = sums[quantity < 0]
            for at, more in enumerate((1, quantity, kept, new, cash, in_lieu)):
                side[at] += more
    totals = Totals(*sums[0]), Totals(*sums[1]), overflows
    found = Holders(found.prices, found.trade_count, place, largest, held_into, *totals)
    return found, units + (place - first) // _ACCOUNTS_PER_UNIT, place >= len(roster)
