"""The rule for lost history: the old state causes nothing that cannot be taken back, until an
operator has confirmed the loss. See docs/reference/recovery.md.

This halt is separate from those of operators (`Listing.held`), so neither ends the other. Each
change of a trading state obeys it (oms.trading.phases), and payouts, settlement and liquidations
ask `LostHistory`. No entry of a release starts it, so it applies under all rules.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.commands import HOME
from replicated_exchange.oms.events import Event, TradingState
from replicated_exchange.oms.events.codes import LOSS_REASON
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import Topic
from replicated_exchange.oms.state.trading_state import COLLECTING, NO_ENTRY, TRADING
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.trading.market_change_stages import (
    StageKind,
    StageRun,
    Stages,
    stage,
    stage_of,
    submit,
)
from replicated_exchange.oms.trading.phases import halt_for_loss, scheduled_state

GAPS_KEPT: Final = 100


def hold(state: ExchangeState, gap: tuple[int, int], cause: str, *, halts: bool) -> list[Event]:
    """Start the wait, just after the numbers have jumped. O(instruments + sessions)."""
    lost, (kept, resumed) = state.lost_history, gap
    lost.cause, lost.since_ns = cause, state.last_time_ns
    lost.gaps = dict([*lost.gaps.items(), (resumed, kept)][-GAPS_KEPT:])
    if halts:
        lost.halted, lost.calls = dict.fromkeys(state.listings), {}
    note_peers(state, halts=halts)
    if lost.is_released:
        lost.is_released = False
        _stop_comparing(state)
    for venue in state.routing.venues.values():
        venue.alive_ns = 0
    return _for_all(state, StageKind.HALT_FOR_LOSS) if halts else []


def confirm(state: ExchangeState, gap: tuple[int, int]) -> list[Event]:
    """End the wait for this loss and for earlier ones. Any other gap changes nothing."""
    lost, (kept, resumed) = state.lost_history, gap
    if lost.gaps.get(resumed) != kept:
        return []
    lost.gaps = {first: last for first, last in lost.gaps.items() if first > resumed}
    _post(state)
    return _reopen_if_due(state)


# --- the market -----------------------------------------------------------------------------------


def resume(state: ExchangeState, symbol: str, wanted: int | None, given_ns: int) -> None:
    """Call it before an operator's change of an instrument ("": all) to the state `wanted`, or with
    None to that of the schedule. The change then starts the call, and only an opening ends that
    early. A command from before the loss does neither."""
    lost = state.lost_history
    if not (lost.halted or lost.calls) or wanted in NO_ENTRY or given_ns < lost.since_ns:
        return
    for listing in state.listings_of(symbol):
        if listing.symbol in lost.halted:
            del lost.halted[listing.symbol]
            lost.calls[listing.symbol] = state.last_time_ns + state.protection.call_ns
        elif wanted == TRADING and listing.trading_state in COLLECTING:
            lost.calls.pop(listing.symbol, None)
        lost.set_states.pop(listing.symbol, None)


def _reopen_if_due(state: ExchangeState) -> list[Event]:
    """A partition that compares or catches up takes no orders, so its call would be of no use."""
    lost = state.lost_history
    if not lost.halted or lost.gaps or state.partitions.comparing or state.partitions.unread:
        return []
    if HOME in lost.elsewhere or lost.unlisted:
        return []
    lost.calls |= dict.fromkeys(lost.halted, state.last_time_ns + state.protection.call_ns)
    lost.halted = {}
    return _for_all(state, StageKind.REOPEN_AFTER_LOSS)


def calls_are_over(state: ExchangeState, now_ns: int) -> bool:
    return all(ends_ns <= now_ns for ends_ns in state.lost_history.calls.values())


def _for_all(state: ExchangeState, kind: StageKind) -> list[Event]:
    """This list of stages waits for no other change of the market."""
    return submit(state, JobKind.INTERRUPT, (stage(StageKind.FOLLOW_LOSS, int(kind)),))


@stage_of(StageKind.FOLLOW_LOSS)
def _follow_loss(turn: StageRun, kind: int) -> Stages:
    turn.submit_for_each(turn.state.listings.values(), (stage(StageKind(kind)),))
    return ()


@stage_of(StageKind.HALT_FOR_LOSS)
def _halt(turn: StageRun) -> Stages:
    listing = turn.listing
    if listing.trading_state in NO_ENTRY:
        return ()
    return halt_for_loss(turn, listing.trading_state, listing.phase_ends_ns)


@stage_of(StageKind.REOPEN_AFTER_LOSS)
def _reopen(turn: StageRun) -> Stages:
    """An instrument stays as it is if anything else has halted or closed it."""
    state, listing = turn.state, turn.listing
    wanted = state.lost_history.set_states.pop(listing.symbol, scheduled_state(state))
    is_halted = listing.trading_state == TradingState.HALTED
    if not is_halted or listing.trading_reason != LOSS_REASON or listing.held:
        return ()
    has_actions = bool(state.proposals.waiting)
    return (stage(StageKind.FOLLOW_PHASE, wanted, "", False, has_actions),)


# --- partitions -----------------------------------------------------------------------------------


def note_peers(state: ExchangeState, *, halts: bool) -> None:
    """Call it after a loss, and when the log learns of further partitions."""
    lost, partitions = state.lost_history, state.partitions
    if lost.gaps and partitions.peers:
        lost.uncompared |= partitions.comparing
        _post(state)
        if halts and partitions.is_home and state.rules.partitions_record_losses:
            partitions.lost_ns[HOME] = lost.since_ns


def _post(state: ExchangeState) -> None:
    """Under earlier rules, only the survey of a payout carries the wait to other partitions."""
    if state.rules.partitions_record_losses:
        state.partitions.post(Topic.LOSS)


def take_loss(state: ExchangeState, source: int, name: str, is_unconfirmed: bool) -> list[Event]:
    state.lost_history.elsewhere.pop(source, None)
    if is_unconfirmed and state.rules.partitions_record_losses:
        state.lost_history.elsewhere[source] = None
    return _reopen_if_due(state)


def halt_with_home(state: ExchangeState, source: int, name: str, lost_ns: int) -> list[Event]:
    """Home has the users, keys and limits of all markets, so each of its losses halts them once.
    A later message of Topic.LOSS says whether the loss is confirmed."""
    lost, partitions = state.lost_history, state.partitions
    if not state.rules.partitions_record_losses:
        return []
    lost.elsewhere[HOME] = None
    if lost_ns <= partitions.lost_ns.get(HOME, 0):
        return []
    if not (lost.gaps or lost.halted):
        lost.cause, lost.since_ns = "", 0
    partitions.lost_ns[HOME], lost.since_ns = lost_ns, max(lost.since_ns, lost_ns)
    lost.halted, lost.calls = dict.fromkeys(state.listings), {}
    return _for_all(state, StageKind.HALT_FOR_LOSS)


def note_compared(state: ExchangeState, other: int) -> list[Event]:
    """This partition has read all totals of another one."""
    if other in (uncompared := state.lost_history.uncompared):
        del uncompared[other]
        state.note_partitions()
    state.end_comparing(other)
    return _reopen_if_due(state)


def release(state: ExchangeState) -> list[Event]:
    """Go on without the comparison. If no loss is recorded yet, as after a start with empty disks,
    the leader's next entry does that first."""
    lost = state.lost_history
    if state.partitions.comparing and not lost.uncompared and state.rules.partitions_record_losses:
        lost.is_released = True
        return []
    _stop_comparing(state)
    return _reopen_if_due(state)


def _stop_comparing(state: ExchangeState) -> None:
    for number in list(state.partitions.comparing):
        state.end_comparing(number)
