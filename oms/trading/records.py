"""Events that record the state for readers: reference data, and the balances of all accounts at the
opening of the records and at the end of each day. See docs/records/statements.md."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice
from typing import Any, Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.ledger import AccountState
from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.accounts.margin_calls import CallReason
from replicated_exchange.oms.commands import Command, CommandKind, LocateShares, StateOpening
from replicated_exchange.oms.events import (
    AccountsDefined,
    BalancesStated,
    Event,
    EventKind,
    MandatesEnded,
    MandatesStarted,
    MarketMakerSet,
    Occasion,
    PenaltyRateSet,
    SessionsDefined,
    SettlementCreditSet,
    SettlementCycleSet,
    SettlementHolidaysSet,
    SettlementWeekendSet,
    StatementEnded,
)
from replicated_exchange.oms.events.parts import in_parts
from replicated_exchange.oms.settlement_dates import (
    DEFAULT_CYCLE,
    DEFAULT_PENALTY_PPM,
    SATURDAY_AND_SUNDAY,
)
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.work import Cursor, JobKind
from replicated_exchange.oms.trading import settlement_cash, settlement_receivables
from replicated_exchange.oms.trading.dates import trading_date
from replicated_exchange.oms.trading.marks import state_closing_prices
from replicated_exchange.oms.trading.work import Piece, finish_job, spend, start_job, step_of

ROWS_PER_EVENT = 200
"""Accounts, sessions or positions in one event: about 10 kB."""
_ACCOUNT_UNITS: Final = 6
"""The work for one account, without that for its positions and sessions, which take 2 each."""
_CALLS_NAMED: Final = 5_000
"""For a reader that has missed their start. Each call has an event of its own, too."""
_RULE_UNITS: Final = 4
_FEW_RULES: Final = 8
"""So many rules of clearing fit into any piece."""


_OF_ROWS: Final[dict[EventKind, Callable[[int, str, tuple[Any, ...]], wire.Record]]] = {
    EventKind.ACCOUNTS_DEFINED: AccountsDefined,
    EventKind.SESSIONS_DEFINED: SessionsDefined,
    EventKind.MANDATES_STARTED: MandatesStarted,
    EventKind.MANDATES_ENDED: MandatesEnded,
}


def define_accounts(state: ExchangeState, names: Iterable[str]) -> list[Event]:
    """Record accounts that are new or have changed."""
    rows = []
    for name in dict.fromkeys(names):
        if (idle := state.customers.idle(name)) is not None:
            kind = idle.standing.account_type
        else:
            kind = 0 if state.ledger is None else int(state.ledger.accounts[name].account_type)
        _, firm, *limits = state.accounts[name]
        rows.append((name, firm, kind, *limits))
    return _in_events(state, EventKind.ACCOUNTS_DEFINED, rows)


def define_sessions(state: ExchangeState, names: Iterable[str]) -> list[Event]:
    """Record new sessions."""
    rows = [(name, state.sessions[name].account.account) for name in names]
    return _in_events(state, EventKind.SESSIONS_DEFINED, rows)


def define_mandates(
    state: ExchangeState, kind: EventKind, rows: Sequence[tuple[str, str]]
) -> list[Event]:
    """Record mandates that have started or ended, as rows of (session, account)."""
    return _in_events(state, kind, rows)


def _in_events(state: ExchangeState, kind: EventKind, rows: Sequence[Any]) -> list[Event]:
    starts = range(0, len(rows) if state.rules.explains_balances else 0, ROWS_PER_EVENT)
    parts = (tuple(rows[at : at + ROWS_PER_EVENT]) for at in starts)
    return [wire.whole(_OF_ROWS[kind](kind, "", part)) for part in parts]


def opening_is_due(state: ExchangeState) -> bool:
    """Whether the leader must submit StateOpening."""
    return state.is_loaded and not state.bookings.is_opened


def opening_commands(state: ExchangeState, only_if_due: bool) -> list[Command]:
    """StateOpening, and before an older exchange's first one, the rest of each locate.

    Rules 4 do not count the short sales of a day: a short position uses up the locate. The leader
    carries that over with ordinary commands, because the entries of rules 5 that follow those of
    rules 4 in a released log must keep their events. O(positions).
    """
    commands: list[Command] = []
    if state.ledger is not None and opening_is_due(state):
        for each in state.ledger.positions():
            if each.located and (used := -each.quantity - each.sold_short) > 0:
                whose = each.account.name, each.security.symbol
                rest = max(each.located - used, 0)
                commands.append(LocateShares(CommandKind.LOCATE_SHARES, *whose, rest))
    return [*commands, StateOpening(CommandKind.STATE_OPENING, only_if_due)]


def state_opening(state: ExchangeState, command: StateOpening) -> list[Event]:
    if not state.is_loaded or (command.only_if_due and not opening_is_due(state)):
        return []
    state.bookings.is_opened = True
    return start_job(state, JobKind.STATE_OPENING, "", (trading_date(state, state.last_time_ns), 0))


def note_closing_date(state: ExchangeState, end_ns: int) -> None:
    """Keep the date of the day that ends at `end_ns`. The next day may be scheduled before
    its balances are stated."""
    if state.rules.explains_balances and state.is_loaded and not state.system_hours_ended:
        state.bookings.closing_date = trading_date(state, end_ns)


def state_closing(state: ExchangeState) -> list[Event]:
    """Start to state the closing balances."""
    if not state.rules.explains_balances:
        return []
    # A day that began to end under older rules has no date yet.
    date = state.bookings.closing_date or trading_date(state, state.last_time_ns)
    return start_job(state, JobKind.STATE_CLOSING, "", (date, 0))


def finish_closing_balances(state: ExchangeState) -> list[Event]:
    """State the remaining balances at once, so that none includes a trade of the next day."""
    return finish_job(state, JobKind.STATE_CLOSING)


@step_of(JobKind.STATE_OPENING)
def _open_some(state: ExchangeState, subject: str, cursor: Cursor, room: int) -> Piece:
    return _state_some(state, Occasion.OPENING, cursor, room)


@step_of(JobKind.STATE_CLOSING)
def _close_some(state: ExchangeState, subject: str, cursor: Cursor, room: int) -> Piece:
    return _state_some(state, Occasion.CLOSING, cursor, room)


def _state_some(state: ExchangeState, occasion: Occasion, cursor: Cursor, room: int) -> Piece:
    """The cursor has the date and the number of accounts that are done, and then also that of the
    rules of clearing. One account is never divided, so that its balances belong to one place among
    the events."""
    date, done, *rules_done = cursor
    ledger, is_opening = state.ledger, occasion == Occasion.OPENING
    names: list[str] = []
    sessions: list[tuple[str, str]] = []
    mandates: list[tuple[str, str]] = []
    is_first = not (is_opening or done or rules_done)
    events = state_closing_prices(state, state.listings) if is_first else []
    units = 0
    total, rest = _accounts_to_state(state, is_opening, done)
    for name in rest:
        if units >= room:
            break
        own = state.sessions_of.get(name, []) if is_opening else []
        names.append(name)
        sessions += ((each, name) for each in own)
        further = state.mandated.get(name, []) if is_opening else []
        mandates += ((each.name, name) for each in further if each.trades_for(name))
        units += _ACCOUNT_UNITS + 2 * (len(own) + len(further))
        if is_opening and (idle := state.customers.idle(name)) is not None:
            events += _balances(state, (int(occasion), date, name, clamped(idle.cash)), [], ())
        elif ledger is not None:
            account = ledger.accounts[name]
            rows = _position_rows(account)
            units += 2 * len(rows)
            units += 0 if is_opening else settlement_receivables.close_account(state, account)
            head = int(occasion), date, name, clamped(account.cash)
            events += _balances(state, head, rows, own)
    spend(state, units)
    if is_opening:
        defined = _in_events(state, EventKind.SESSIONS_DEFINED, sessions)
        defined += _in_events(state, EventKind.MANDATES_STARTED, mandates)
        events = define_accounts(state, names) + defined + events
    done += len(names)
    if names and done < total:
        return events, (date, done)
    if not is_opening:
        first, most = sum(rules_done), max(room // _RULE_UNITS, _FEW_RULES)
        rules = list(islice(islice(rule_events(state), first, None), most))
        stated = [each for each in rules if each is not None]
        spend(state, _RULE_UNITS * len(stated))
        events += stated
        if len(rules) == most:
            return events, (date, done, first + most)
        settlement_cash.end_day(state, date)
        settlement_receivables.end_day(state)
    ended = StatementEnded(
        EventKind.STATEMENT_ENDED,
        "",
        int(occasion),
        date,
        day=state.books_before + 1,
        accounts=0 if ledger is None else done,
    )
    if not state.rules.states_margin_calls:
        return [*events, wire.trimmed(ended)], None
    ended = ended._replace(names_calls=True, called=_below_their_margin(state))
    return [*events, wire.whole(ended)], None


def _accounts_to_state(
    state: ExchangeState, is_opening: bool, done: int
) -> tuple[int, Iterator[str]]:
    """The number of all, and the names of those after the first `done`. A close leaves out the idle
    customers, whose balances have not changed."""
    if is_opening:
        return len(state.accounts), (each.account for each in state.accounts.values_from(done))
    roster = [] if state.ledger is None else state.ledger.roster
    return len(roster), (roster[place].name for place in range(done, len(roster)))


def _below_their_margin(state: ExchangeState) -> tuple[str, ...]:
    calls = () if state.ledger is None else islice(state.ledger.calls.open.items(), _CALLS_NAMED)
    return tuple(name for name, call in calls if call.reason == CallReason.MARGIN)


def _position_rows(account: AccountState) -> list[tuple[str, int, int, int]]:
    return sorted(
        (symbol, clamped(each.quantity), clamped(each.cost), each.mark)
        for symbol, each in account.positions.items()
        if each.quantity
    )


def _balances(
    state: ExchangeState,
    head: tuple[int, int, str, int],
    rows: Sequence[Any],
    sessions: Iterable[str],
) -> list[Event]:
    """`head` has the occasion, the date, the account and its cash."""
    _, _, name, _ = head
    has_moves = state.partitions.peers and state.rules.states_moved_cash
    moved = (clamped(state.partitions.moved(name)),) if has_moves else ()
    parts = [
        BalancesStated(EventKind.BALANCES_STATED, "", *head, remaining, some, moved)
        for some, remaining in in_parts(rows, ROWS_PER_EVENT)
    ]
    copy = EventKind.BALANCES_REPORTED  # it has the same fields
    copies = [part._replace(kind=copy, owner=session) for session in sessions for part in parts]
    return [*map(wire.trimmed, parts + copies)]


def rule_events(state: ExchangeState) -> Iterator[Event | None]:
    """The events that give a new ledger the present rules. None stands for a rule that has its
    default, so that a change moves no later rule to an earlier place."""

    def event(is_needed: object, rule: wire.Record) -> Event | None:
        return wire.whole(rule) if is_needed else None

    clearing = state.clearing
    holidays, weekend = (tuple(sorted(days)) for days in clearing.calendar)
    kind = EventKind.SETTLEMENT_HOLIDAYS_SET
    yield event(holidays, SettlementHolidaysSet(kind, "", added=holidays, removed=()))
    kind = EventKind.SETTLEMENT_WEEKEND_SET
    yield event(set(weekend) != SATURDAY_AND_SUNDAY, SettlementWeekendSet(kind, "", weekend))
    for symbol, cycles in clearing.cycles.items():
        differs = symbol or set(cycles.values()) != {DEFAULT_CYCLE}
        for first_date, days in cycles.items():
            cycle = SettlementCycleSet(EventKind.SETTLEMENT_CYCLE_SET, "", symbol, first_date, days)
            yield event(differs, cycle)
    for symbol, ppm in clearing.penalty_rates.items():
        rate = PenaltyRateSet(EventKind.PENALTY_RATE_SET, "", symbol, ppm)
        yield event(symbol or ppm != DEFAULT_PENALTY_PPM, rate)
    for name, (credit, is_market_maker, _) in clearing.members.items():
        amount = state.settlement_credit(name)
        yield event(credit, SettlementCreditSet(EventKind.SETTLEMENT_CREDIT_SET, "", name, amount))
        yield event(is_market_maker, MarketMakerSet(EventKind.MARKET_MAKER_SET, "", name, True))
