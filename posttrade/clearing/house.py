"""The clearing house: it takes the events in the order of the log, and returns rows."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import asdict
from typing import Final

from replicated_exchange.oms.accounts.margin_calls import CallReason
from replicated_exchange.oms.events import Event, EventKind, Occasion, OrderExecuted
from replicated_exchange.oms.events.table import decode
from replicated_exchange.posttrade.clearing import (
    actions,
    allocations,
    bookings,
    claims,
    debts,
    dividends,
    fails,
    inputs,
    loans,
    settlement,
    trades,
    venues,
)
from replicated_exchange.posttrade.clearing.state import (
    SKIPPED,
    VERSION,
    WITHOUT_GUARANTEE,
    Announcement,
    Called,
    Changes,
    ClosedDay,
    Comparison,
    Cycle,
    Given,
    PenaltyRate,
    Price,
    Stage,
    State,
)

_SIDES: Final = (int(EventKind.ORDER_EXECUTED), int(EventKind.EXECUTION_BUSTED))
_MATCH_NUMBER: Final = OrderExecuted._fields.index("match_number")
_CALLS: Final = (int(EventKind.ACCOUNT_CALLED), int(EventKind.CALL_ENDED))
_INPUTS: Final[dict[int, Callable[..., inputs.Input]]] = {
    EventKind.SETTLEMENT_CYCLE_SET: inputs.SetCycle,
    EventKind.SETTLEMENT_HOLIDAYS_SET: inputs.SetHolidays,
    EventKind.SETTLEMENT_WEEKEND_SET: inputs.SetWeekend,
    EventKind.PENALTY_RATE_SET: inputs.SetPenaltyRate,
    EventKind.SETTLEMENT_CREDIT_SET: inputs.SetCredit,
    EventKind.MARKET_MAKER_SET: inputs.SetMarketMaker,
    EventKind.DIVIDEND_ANNOUNCED: inputs.AnnounceDividend,
    EventKind.SHARES_LENT: inputs.Lend,
    EventKind.SHARES_BOUGHT_IN: inputs.BuyIn,
    EventKind.SHARES_SOLD_OUT: inputs.SellOut,
    EventKind.PENALTY_COLLECTED: inputs.CollectPenalty,
}
"""Each of these events has the fields of its input."""
KINDS: Final = frozenset(map(int, _INPUTS)) | frozenset(
    int(EventKind[name])
    for name in (
        *("ORDER_EXECUTED", "EXECUTION_BUSTED", "ACCOUNT_BOOKED", "CORPORATE_ACTION_APPLIED"),
        *("BALANCES_STATED", "STATEMENT_ENDED", "ACCOUNTS_DEFINED", "DIVIDEND_CORRECTED"),
        *("CLOSING_PRICES_STATED", "SETTLEMENT_ORDERED"),
        *("INSTRUMENT_ADDED", "INSTRUMENT_DAY_ENDED", "SHARES_ALLOCATED", "ORDER_EXECUTED_AWAY"),
        *("ACCOUNT_CALLED", "CALL_ENDED"),
    )
)
"""The kinds of the events that clearing needs, of all sessions."""


def _is_in_force(state: State, given: inputs.Input) -> bool:
    """Whether the input is a rule that changes nothing."""
    match given:
        case inputs.SetCycle(symbol, first_date, days):
            return state.cycles.get(symbol, first_date) == (symbol, first_date, days)
        case inputs.SetHolidays(added, removed):
            return not removed and set(added).issubset(state.calendar.holidays)
        case inputs.SetWeekend(days):
            return set(state.calendar.weekend) == set(days)
        case inputs.SetPenaltyRate(symbol, ppm):
            return state.penalty_rates.get(symbol) == (symbol, ppm)
        case inputs.SetCredit(account, amount):
            return state.member(account).credit == amount
        case inputs.SetMarketMaker(account, is_maker):
            return state.member(account).is_market_maker == is_maker
    return False


class ClearingHouse:
    """The same events give the same transfers, wherever the state is saved and loaded.

    An event whose number is not above the last one is ignored. While `is_settling`,
    only `step` may change the state. After an exception, load it again.
    """

    def __init__(self, state: State | None = None) -> None:
        self.state = state or State()
        run = self.state.run
        self._steps: Iterator[None] | None = None
        if run is not None and run.stage != Stage.DONE:
            self._steps = settlement.steps(self.state)

    @property
    def is_settling(self) -> bool:
        return self._steps is not None

    def step(self) -> None:
        """Continue the settlement run by one instrument or one dividend."""
        assert self._steps is not None, "no run is under way"
        try:
            next(self._steps)
        except StopIteration:
            self._steps = None

    def take_changes(self) -> Changes:
        """The content of the next transaction. Memory grows until this is called."""
        return self.state.take_changes()

    def _begin(self, event_seq: int, time_ns: int) -> bool:
        if event_seq <= self.state.ledger.event_seq:
            return False
        assert self._steps is None, f"event {event_seq} must wait for the settlement run"
        self.state.ledger.begin(event_seq, time_ns)
        return True

    def take(self, event_seq: int, event: Event, time_ns: int = 0) -> None:
        """Book an event of the exchange. Raises ValueError if events are missing."""
        kind, state = event[0], self.state
        if kind not in KINDS or (kind in _CALLS and (event[1] or not state.keeps_claims)):
            return
        if not self._begin(event_seq, time_ns):
            return
        if kind in _SIDES and event[_MATCH_NUMBER]:
            if state.is_started:
                trades.take_side(state, event)
            elif kind == EventKind.ORDER_EXECUTED:
                trades.note_earlier_trade(state, event[_MATCH_NUMBER])
            return
        named = decode(event)
        if kind in _INPUTS:
            self._apply(_INPUTS[kind](*named[2:]))
            return
        match kind:
            case EventKind.SETTLEMENT_ORDERED:
                if named.is_guaranteed:
                    state.version = VERSION
                self._apply(inputs.Settle(named.date))
            case EventKind.ACCOUNT_BOOKED:
                state.is_started |= named.number == 1
                if state.is_started:
                    bookings.take_booking(state, named)
            case EventKind.ACCOUNT_CALLED if named.reason == CallReason.MARGIN:
                state.called.put(Called(named.account))
            case EventKind.ACCOUNT_CALLED | EventKind.CALL_ENDED:
                state.called.drop(named.account)
                debts.collect_from(state, named.account)
            case EventKind.BALANCES_STATED:
                state.is_started = True
                bookings.take_balances(state, event_seq, named)
            case EventKind.CORPORATE_ACTION_APPLIED:
                actions.take_action(state, event_seq, named)
            case EventKind.DIVIDEND_CORRECTED:
                dividends.correct(state, named)
            case EventKind.STATEMENT_ENDED:
                counts = named.accounts, len(state.differences)
                state.records["comparisons"].append(Comparison(event_seq, named.date, *counts))
                if named.names_calls:
                    state.version = max(state.version, WITHOUT_GUARANTEE)
                for account in named.called:
                    state.called.put(Called(account))
                if named.occasion == Occasion.CLOSING:
                    trades.end_day(state, named.date, named.day)
            case EventKind.ORDER_EXECUTED_AWAY if state.is_started:
                venues.take_fill(state, named)
            case EventKind.ORDER_EXECUTED_AWAY:
                trades.note_earlier_trade(state, named.fill_number)
            case EventKind.EXECUTION_BUSTED if state.is_started:
                venues.take_bust(state, named)
            case EventKind.SHARES_ALLOCATED if state.is_started:
                allocations.allocate(state, named)
            case EventKind.ACCOUNTS_DEFINED:
                for account, firm, account_type, *_ in named.accounts:
                    member = state.member(account)
                    state.members.put(member._replace(firm=firm, account_type=account_type))
            case EventKind.INSTRUMENT_ADDED if not state.price(named.symbol):
                state.prices.put(Price(named.symbol, named.reference_price))
            case EventKind.INSTRUMENT_DAY_ENDED if named.trade_count or not state.price(
                named.symbol
            ):
                state.prices.put(Price(named.symbol, named.last_price))
            case EventKind.CLOSING_PRICES_STATED:  # from rules 6 on it follows, before any run
                for symbol, price, *_ in named.prices:
                    state.prices.put(Price(symbol, price))

    def skip(self, event_seq: int, facts: Mapping[str, int]) -> None:
        """Continue behind this event without those before it. All open items stay. The next
        statement of each account books what it has gained or lost meanwhile, as settled."""
        state = self.state
        self._begin(event_seq, state.ledger.time_ns)
        state.first_side = None
        for symbol, _ in state.stated:
            state.stated.drop(symbol)
        for (account,) in state.called:  # the next statement names those that still are
            state.called.drop(account)
        for member in state.members:
            state.members.put(member._replace(is_opened=False))
        mark = Given(event_seq, state.ledger.time_ns, SKIPPED, json.dumps(facts), "")
        state.records["inputs"].append(mark)

    def _apply(self, given: inputs.Input) -> None:
        """The log has checked the input. Only a loan can still be refused, because the replicated
        state does not know which shares are settled. A Settle only starts the run."""
        state, ledger = self.state, self.state.ledger
        if _is_in_force(state, given):  # each close states the rules again
            return
        event_seq, refusal = ledger.event_seq, ""
        if isinstance(given, inputs.Lend):
            refusal = inputs.refusal_of_loan(state, given)
        elif isinstance(given, inputs.CloseOut | inputs.CollectPenalty) and not state.is_started:
            refusal = "the ledger has not started: its opening balances will include this"
        what = type(given).__name__, json.dumps(asdict(given))
        state.records["inputs"].append(Given(event_seq, ledger.time_ns, *what, refusal))
        if refusal:
            return
        match given:
            case inputs.Settle(date):
                ledger.link(date)
                settlement.start(state, event_seq, date)
                self._steps = settlement.steps(state)
            case inputs.SetCycle(symbol, first_date, days):
                state.cycles.put(Cycle(symbol, first_date, days))
            case inputs.SetHolidays(added, removed):
                self._close_days(added, removed)
            case inputs.SetWeekend(days):
                self._close_days(days, state.calendar.weekend)
            case inputs.SetPenaltyRate(symbol, ppm):
                state.penalty_rates.put(PenaltyRate(symbol, ppm))
            case inputs.SetCredit(account, amount):
                state.members.put(state.member(account)._replace(credit=amount))
                debts.collect_from(state, account)
            case inputs.SetMarketMaker(account, is_maker):
                state.members.put(state.member(account)._replace(is_market_maker=is_maker))
            case inputs.AnnounceDividend(symbol, 0, 0):
                state.announcements.drop(symbol)
            case inputs.AnnounceDividend(symbol, record_date, payment_date):
                state.announcements.put(Announcement(symbol, record_date, payment_date))
            case inputs.Lend(lender, borrower, symbol, quantity):
                loans.lend(state, lender, borrower, symbol, quantity)
            case inputs.BuyIn(account, symbol, quantity, price):
                fails.buy_in(state, account, symbol, quantity, price)
                debts.note_debtors(state)
            case inputs.SellOut(account, symbol, quantity, price):
                fails.sell_out(state, account, symbol, quantity, price)
                debts.note_debtors(state)
            case inputs.CollectPenalty(account, amount):
                if claims.collect_penalty(state, account, amount):
                    debts.note_debtors(state, [account])

    def _close_days(self, added: Iterable[int], removed: Iterable[int]) -> None:
        for date in removed:
            self.state.closed_days.drop(date)
        for date in added:
            self.state.closed_days.put(ClosedDay(date))
        self.state.calendar = self.state.read_calendar()
