"""Commands for time, trading states, the trading day and price protection."""

from __future__ import annotations

from typing import (
    NamedTuple,
)

from replicated_exchange.oms.named_tuples import Fields, named_tuple


class ClockTick(NamedTuple):
    """Advance the time when no other command does."""

    kind: int


class ContinueWork(NamedTuple):
    """Leader command: perform the next piece of the pending mass cancels and jobs (oms.state.work).
    Has no effect if none is pending, so a surplus command is harmless."""

    kind: int


class WorkBriefly(NamedTuple):
    """Leader command: a ContinueWork, or with `is_tick` a ClockTick, in which the jobs get only
    about `units` of the entry's budget."""

    kind: int
    is_tick: bool
    units: int


class SetTradingState(NamedTuple):
    """Operator command: set the TradingState of one instrument, or of all (symbol ""). A halt
    overrides the schedule until an operator sets another state. A close overrides it for the rest
    of the day."""

    kind: int
    symbol: str
    trading_state: int
    reason: str


class ResumeTrading(NamedTuple):
    """Operator command: put one instrument, or all (symbol ""), into the state of the current
    phase, or into TRADING if there is no schedule."""

    kind: int
    symbol: str
    reason: str


@named_tuple
class EndDay(Fields):
    """Operator command: close every instrument and cancel the day orders."""

    kind: int


@named_tuple
class FullEndDay(EndDay):
    """`ended_ns` is the time at which another partition has taken the command. That end happens
    only once."""

    ended_ns: int = 0


class ScheduleTradingDay(NamedTuple):
    """Leader command: set the start times of a day's phases. ClockTick starts each phase; the last
    one acts as EndDay. See oms.state.trading_day for the terminology.

    The command replaces a schedule that has not started. It is ignored while a day is running, and
    for a past day. A leader may therefore repeat it, and replicas cannot diverge when the nodes'
    configurations differ.

    `market_hours` are the times on which price protection is based (oms.state.trading_day). Entries
    of rules 3 do not have this field.
    """

    kind: int
    date: int  # YYYYMMDD
    phases: tuple[tuple[int, int], ...]  # (ns since the epoch, TradingState)
    market_hours: tuple[int, ...] = ()


class SetNightOrders(NamedTuple):
    """Leader command: whether web sessions may enter and change orders between the end of a day and
    the next opening. The orders that wait already stay. It has no event."""

    kind: int
    are_accepted: bool


@named_tuple
class PostponePhases(Fields):
    """Delay phases of a day. The leader uses it to extend auction calls after an outage; an
    operator uses it to postpone the close.

    `phases` are (index in the schedule, from 0; earliest start of this and all later phases, in ns
    since the epoch). The command is ignored for another day, and for a phase that has started or
    already starts later, so it may be repeated or arrive late. With `awaits_gateways`, the first of
    these phases is postponed again when gateways reconnect.
    """

    kind: int
    date: int  # YYYYMMDD
    phases: tuple[tuple[int, int], ...]
    awaits_gateways: bool


@named_tuple
class FullPostponePhases(PostponePhases):
    """No call that reopens an instrument after a pause ends before `calls_end_ns`, whatever the
    date is."""

    calls_end_ns: int = 0


class ReopenMarket(NamedTuple):
    """The first command after the loss of a site: no instrument trades before an auction call of
    `call_ns` has ended. With 0 they are halted until an operator resumes them."""

    kind: int
    call_ns: int


class SetProtection(NamedTuple):
    """Operator command: replace the price protection rules. `rules` is a ProtectionRules;
    `instruments` has an InstrumentProtection for each protected instrument
    (oms.state.price_protection_rules)."""

    kind: int
    rules: tuple[int, ...]
    instruments: tuple[tuple[str, int, int, int], ...]
