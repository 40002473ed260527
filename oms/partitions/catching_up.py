"""A partition that was away reads the outboxes of all others before it matches again.

Meanwhile its clock stands still, and a cancel gives no other order a turn. New orders wait briefly,
and are then rejected. Halts and their cancels take effect as they arrive. An opening and the end of
a day make auctions trade, so they wait until all halts are known.
The instruments keep their states, because a halt would end delayed orders and need a reopening.
See docs/internals/partitions.md, "Messages".
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import ClockTick, Command, CommandKind, WorkBriefly
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.handlers.conversion import PlainHandler
from replicated_exchange.oms.handlers.market import clock_tick
from replicated_exchange.oms.partitions.halts import follow_deferred
from replicated_exchange.oms.partitions.waits import carry_out
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import RETURN_LINE
from replicated_exchange.oms.state.trading_state import COLLECTING, TRADING
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.trading.market_change_stages import submit_for
from replicated_exchange.oms.trading.market_changes import market_is_changing
from replicated_exchange.oms.trading.phases import SETTLE
from replicated_exchange.oms.trading.work import queue_job

_TICK: Final = ClockTick(CommandKind.CLOCK_TICK)
_MAY_END_IT: Final = (
    *(CommandKind.TAKE_MESSAGES, CommandKind.CONTINUE_WORK, CommandKind.WORK_BRIEFLY),
    *(CommandKind.RELEASE_PARTITION, CommandKind.APPROVE_CHANGE),
)
"""No member's command is among them, because its session would be charged with the work."""


def while_catching_up(state: ExchangeState, handler: PlainHandler, command: Command) -> list[Event]:
    """Call the handler of any command but a tick, and end the wait if nothing is left of it."""
    partitions, kind = state.partitions, command[0]
    is_tick = kind == CommandKind.CLOCK_TICK
    if kind == CommandKind.WORK_BRIEFLY:
        is_tick = wire.read(WorkBriefly, command).is_tick
    if 0 < partitions.queues_until_ns <= state.last_time_ns:
        end_line(state)
    events = [] if is_tick else carry_out(state, handler, command)
    if partitions.unread or not (is_tick or kind in _MAY_END_IT) or not partitions.returned_ns:
        return events
    events += follow_deferred(state)
    if partitions.deferred or _has_work(state) or (_needs_the_leader(state) and not is_tick):
        return events
    return events + _match_again(state)


def end_line(state: ExchangeState) -> None:
    """Let the orders that have waited get their answers."""
    state.partitions.queues_until_ns = 0
    state.waiting.release(RETURN_LINE)


def _has_work(state: ExchangeState) -> bool:
    """Whether what the partition has learned has yet to reach an instrument or an order. The orders
    of a kill switch cannot trade while they wait for their cancels."""
    return (
        market_is_changing(state)
        or any(each.is_for_all for each in state.cancels.waiting.heads())
        or any(
            k in (JobKind.CANCEL_ADDING_ORDERS, JobKind.CHANGE_DATE) for k, _ in state.work.waiting
        )
    )


def _needs_the_leader(state: ExchangeState) -> bool:
    """Whether the leader may have to extend an auction call first, which it does before a tick of
    its own (exchange/service/outage.py)."""
    day = state.trading_day
    coming = day.next_phase
    return coming is not None and (coming[0] <= state.last_time_ns or day.phase in COLLECTING)


def _match_again(state: ExchangeState) -> list[Event]:
    """The tick comes first, so that no order meets an expired one or a market that has closed."""
    state.partitions.returned_ns = 0
    state.note_partitions()
    end_line(state)
    events = clock_tick(state, _TICK)
    for listing in state.listings.values():
        if listing.special and listing.trading_state == TRADING:
            events += submit_for(state, listing, (SETTLE,))
    if state.routing.due:
        queue_job(state, JobKind.BOOK_REPORTS, "", ())
    return events
