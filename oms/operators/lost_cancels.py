"""The cancels that a loss of history requires: those of a lost kill switch or emergency close, and
those for a trader who has lost a login or key. BookAgain makes them without a status, which only
two operators might lift. See docs/reference/recovery.md."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from replicated_exchange.oms.accounts.limits import Scope
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.cancels import continue_cancels, queue_halts
from replicated_exchange.oms.trading.kill_switch import sessions_of


class LostCancel(NamedTuple):
    """A row of BookAgain: event `event_seq` is the reason to cancel the orders of a party. Those
    after order `through` stay."""

    event_seq: int
    scope: int
    name: str
    symbol: str
    through: int

    @property
    def party(self) -> Party:
        return Party(self.scope, self.name, self.symbol)

    def describe(self) -> str:
        return f"cancel of the orders of {self.party.describe()}"


def sessions_with_orders(state: ExchangeState, lost: LostCancel) -> Iterator[str]:
    is_known = lost.scope in tuple(Scope) and (not lost.symbol or lost.symbol in state.listings)
    if is_known and state.number_base < lost.through <= state.last_order_reference_number:
        for session in sessions_of(state, lost.party):
            if session.count_orders(0, lost.through, lost.symbol, 0, lost.party.account):
                yield session.name


def cancel_again(state: ExchangeState, lost: LostCancel) -> list[Event]:
    names = [*sessions_with_orders(state, lost)]
    queue_halts(state, names, lost.symbol, lost.through, lost.party.account)
    return continue_cancels(state)
