"""After a command, the exits of each position that it has reduced are lowered to that position.

`Position.check_exits` marks the position, whatever has changed it. The exits of a busy instrument,
and very many lists, are left to a job. They cannot open a position meanwhile, because each exit is
also capped before it trades (oms.trading.exit_sizes).
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.accounts.ledger import AccountState, Position
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import is_exit
from replicated_exchange.oms.state.work import Cursor, JobKind
from replicated_exchange.oms.trading.exit_sizes import without_exits
from replicated_exchange.oms.trading.special_trading import SpecialTrading
from replicated_exchange.oms.trading.work import (
    CANCEL_UNITS,
    Piece,
    queue_job,
    room_left,
    spend,
    step_of,
)

_LIST_UNITS: Final = 3 * CANCEL_UNITS
_FEW_LISTS: Final = 4
"""So many lists of an account follow at once, also if the entry has used its budget."""


def fit_exits(state: ExchangeState, account: AccountState) -> list[Event]:
    """Lower the exits of the marked positions of an account, and remove the marks."""
    symbols = {*account.excess_exits, *state.work.waiting.get(_job_of(account), ())}
    account.excess_exits.clear()
    if not state.rules.exits_follow_positions:
        return []
    room = max(room_left(state), _FEW_LISTS * _LIST_UNITS)
    events, left = _fit_some(state, account.name, tuple(sorted(symbols)), room)
    if left:
        queue_job(state, JobKind.FIT_EXITS, account.name, left)
    return events


def _job_of(account: AccountState) -> tuple[int, str]:
    return int(JobKind.FIT_EXITS), account.name


@step_of(JobKind.FIT_EXITS)
def _fit_some(state: ExchangeState, name: str, symbols: Cursor, room: int) -> Piece:
    positions = state.started_ledger.accounts[name].positions
    events: list[Event] = []
    left = []
    for symbol in symbols:
        position, listing = positions.get(symbol), state.listings[symbol]
        if position is None or not (position.exits and position.exits.exceed(position.quantity)):
            continue
        if listing.is_busy or room <= 0:
            left.append(symbol)
            continue
        trading = SpecialTrading(state, listing)
        for side in (SELL, BUY):
            room = _fit_side(trading, position, side, room)
        if room <= 0 and position.exits and position.exits.exceed(position.quantity):
            left.append(symbol)
        events += trading.settle()
    return events, tuple(left) or None


def _fit_side(trading: SpecialTrading, position: Position, side: int, room: int) -> int:
    """Lower the newest lists first, and return the room that is left. Shares that are at other
    venues are skipped. The end of their child marks the position again."""
    state, excess = trading.state, -without_exits(position, side)
    orders = position.exits.orders[side == BUY] if position.exits else []
    place = len(orders)
    while excess > 0 and room > 0:
        place -= 1
        order_id, owner = orders[place]
        order = state.sessions[owner].open_orders[order_id]
        assert is_exit(order), f"order {order_id} is no exit"
        lost_qty = min(excess, order.leaves_qty)
        excess -= lost_qty
        if trading.lower_exits(order, order.leaves_qty - lost_qty):
            room -= _LIST_UNITS
            spend(state, _LIST_UNITS)
    return room
