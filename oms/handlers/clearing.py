"""Operator commands of clearing and settlement. See docs/rules/clearing.md.

Each `check_...` raises RefusedError and changes nothing. It runs before its handler, and also when
the command is proposed. Only the ledger knows which shares are settled, so the verbs ask it first.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable
from functools import partial
from typing import Final, TypeAlias

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.ledger import AccountState
from replicated_exchange.oms.commands import (
    AnnounceDividend,
    BuyIn,
    CollectPenalties,
    ExpectLedger,
    LendShares,
    NoteClearing,
    SellOut,
    SetClearingMember,
    SetClearingRules,
    Settle,
)
from replicated_exchange.oms.events import (
    AllocatorSet,
    BookingReason,
    ClearingNoted,
    ClearingSwitchesSet,
    DividendAnnounced,
    Event,
    EventKind,
    MarketMakerSet,
    PenaltyCollected,
    PenaltyRateSet,
    SettlementCreditSet,
    SettlementCycleSet,
    SettlementHolidaysSet,
    SettlementOrdered,
    SettlementWeekendSet,
    SharesBoughtIn,
    SharesLent,
)
from replicated_exchange.oms.handlers.accounts import (
    HIGHEST_TRANSFER,
    RefusedError,
    find,
    ledger_of,
    refuse_if,
)
from replicated_exchange.oms.price import HIGHEST_AMOUNT, HIGHEST_PRICE, format_amount, format_price
from replicated_exchange.oms.settlement_dates import (
    FIRST_DATE,
    HIGHEST_PENALTY_PPM,
    LONGEST_CYCLE,
    MOST_HOLIDAYS,
    Calendar,
    date_text,
)
from replicated_exchange.oms.state.clearing import ClearingTerms, Switches
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading import settlement_receivables
from replicated_exchange.oms.trading.account_descriptions import report_positions
from replicated_exchange.oms.trading.bookings import book, book_like_a_trade, book_reversibly
from replicated_exchange.oms.trading.dates import (
    current_date,
    next_run_date,
    refusal_of_dates,
    refusal_of_run,
    wait_of_runs,
)
from replicated_exchange.oms.trading.payments import (
    digest_of,
    lacks_room,
    note_problem,
    refusal_by_balance,
    refusal_by_bounds,
    refusal_by_total,
    remember_correction,
)
from replicated_exchange.oms.trading.payouts import (
    refusal_by_block,
    refusal_by_loss,
    refusal_of_deliveries,
)
from replicated_exchange.oms.trading.settlement_cash import note_loan
from replicated_exchange.oms.trading.settlement_fails import note_buy_in
from replicated_exchange.oms.wire import filled

_Booking: TypeAlias = LendShares | BuyIn | SellOut | CollectPenalties | NoteClearing
"""The commands that are booked only once."""

ROWS_TOGETHER: Final = 1_000
"""Most cycles, rates or accounts in one command."""
CYCLES_KEPT: Final = 100
"""Most changes of one instrument's cycle."""
HOLIDAYS_KEPT: Final = 5_000
LONGEST_SUBJECT: Final = 200
_NOTE_OF_A_BREAK: Final = re.compile(r'"note":("(?:[ !#-\[\]-~]|\\["\\]|\\u[0-9a-f]{4})*+")}$')


def _check_room(state: ExchangeState, account: AccountState, amount: int) -> None:
    if abs(amount) > HIGHEST_TRANSFER or lacks_room(state, account, "", amount):
        raise RefusedError(f"{account.name} cannot count {format_amount(amount)} more")


def _check_once(what: str, names: Iterable[object]) -> None:
    for name, count in Counter(names).items():
        if count > 1:
            raise RefusedError(f"{what} {name or '(all)'} is named {count} times: name it once")


def _identity(state: ExchangeState, command: _Booking) -> tuple[bytes, bytes]:
    """The digests of the reference and of the content of a command that ends with its reference.
    Without one, the content and the trading day identify the command."""
    *booked, reference = wire.up_to(command, "reference")
    content = digest_of(*booked)
    return digest_of(reference or (content.hex(), state.books_before)), content


def _check_new(state: ExchangeState, command: _Booking) -> None:
    reference = command.reference
    refuse_if(note_problem(reference).replace("note", "reference"))
    key, content = _identity(state, command)
    known = state.clearing.references.get(key)
    if known == content:
        when = f"as {reference}" if reference else "on this trading day"
        raise RefusedError(
            f"this was booked already {when}, so nothing has changed. To book it a second time, "
            "give a new --reference"
        )
    if known is not None:
        raise RefusedError(f"reference {reference} belongs to another booking: choose a new one")


# --- runs and rules -------------------------------------------------------------------------------


def date_to_settle(state: ExchangeState, command: Settle) -> int:
    ledger_of(state)
    if state.operator or state.partitions.is_home:  # a run that home has made is postponed
        refuse_if(state.lost_history.refusal())
    date = command.date or next_run_date(state)
    refuse_if(refusal_of_run(state, date))
    if state.operator and state.partitions.is_home and (wait := wait_of_runs(state)):
        raise RefusedError(f"{wait}: repeat the command when `exchange partitions check` passes")
    return date


def settle(state: ExchangeState, command: Settle) -> list[Event]:
    date = date_to_settle(state, command)
    partitions = state.partitions
    if state.lost_history.waits or wait_of_runs(state):
        partitions.postponed = {max((date, *partitions.postponed)): None}
        return []
    partitions.postponed = {each: None for each in partitions.postponed if each > date}
    state.clearing.settle(date, state.days_before)
    state.recent_actions.settle(date)
    state.dividends.settle(date)
    settlement_receivables.note_run(state, date)
    is_guaranteed = state.rules.guarantees_settlement
    return [wire.trimmed(SettlementOrdered(EventKind.SETTLEMENT_ORDERED, "", date, is_guaranteed))]


def _first_date(state: ExchangeState, symbol: str, date: int) -> int:
    """For 0: a date from which a cycle applies to all trades that have no settlement date yet."""
    clearing, today = state.clearing, current_date(state)
    begun = (each for each in clearing.cycles.get(symbol, ()) if each <= today)
    return date or max((FIRST_DATE, clearing.progress.ended_date, *begun))


def check_rules(state: ExchangeState, command: SetClearingRules) -> None:
    clearing = state.clearing
    if max(len(command.cycles), len(command.penalty_rates)) > ROWS_TOGETHER:
        raise RefusedError(f"one command has at most {ROWS_TOGETHER:,} cycles and rates: divide it")
    named = [row[0] for row in command.cycles] + [row[0] for row in command.penalty_rates]
    for symbol in filter(None, named):
        find("instrument", symbol, state.listings)
    _check_once("the penalty rate of", (symbol for symbol, _ in command.penalty_rates))
    for symbol, ppm in command.penalty_rates:
        if not 0 <= ppm <= HIGHEST_PENALTY_PPM:
            limit = f"0 to {HIGHEST_PENALTY_PPM:,} millionths a day"
            raise RefusedError(f"{symbol and symbol + ': '}a penalty is {limit}, not {ppm:,}")
    dates: dict[str, set[int]] = {}
    for symbol, date, days in command.cycles:
        if not 0 <= days <= LONGEST_CYCLE:
            raise RefusedError(f"T+{days} is no settlement cycle: choose T+0 to T+{LONGEST_CYCLE}")
        first_date, last = _first_date(state, symbol, date), clearing.progress.ended_date
        refuse_if(refusal_of_dates(first_date))
        if first_date < last:
            facts = f"trades up to {date_text(last)} have their settlement dates"
            raise RefusedError(f"{facts}: start the cycle later")
        of_symbol = dates.setdefault(symbol, set(clearing.cycles.get(symbol, ())))
        of_symbol.add(first_date)
        if len(of_symbol) > CYCLES_KEPT:
            raise RefusedError(f"a cycle can change on at most {CYCLES_KEPT} dates")
    if len(command.holidays) + len(command.no_holidays) > MOST_HOLIDAYS:
        raise RefusedError(f"one command changes at most {MOST_HOLIDAYS:,} holidays: divide it")
    refuse_if(refusal_of_dates(*command.holidays, *command.no_holidays))
    if both := set(command.holidays) & set(command.no_holidays):
        raise RefusedError(f"{date_text(min(both))} is both added and removed: name it once")
    if len(_calendar_after(state, command).holidays) > HOLIDAYS_KEPT:
        raise RefusedError(f"the calendar has at most {HOLIDAYS_KEPT:,} holidays: remove past ones")
    if command.weekend is not None and not set(command.weekend) < set(range(1, 8)):
        raise RefusedError("a weekend has at most six of the days 1 (Monday) to 7 (Sunday)")


def _calendar_after(state: ExchangeState, rules: SetClearingRules) -> Calendar:
    holidays, weekend = state.clearing.calendar
    return Calendar(
        frozenset(holidays).union(rules.holidays).difference(rules.no_holidays),
        frozenset(weekend if rules.weekend is None else rules.weekend),
    )


def set_rules(state: ExchangeState, command: SetClearingRules) -> list[Event]:
    clearing = state.clearing
    events: list[Event] = []
    for symbol, date, days in command.cycles:
        first_date = _first_date(state, symbol, date)
        clearing.cycles.setdefault(symbol, {})[first_date] = days
        events.append(
            wire.whole(
                SettlementCycleSet(EventKind.SETTLEMENT_CYCLE_SET, "", symbol, first_date, days)
            )
        )
    clearing.calendar = _calendar_after(state, command)
    if command.holidays or command.no_holidays:
        added = tuple(sorted(set(command.holidays)))
        removed = tuple(sorted(set(command.no_holidays)))
        events.append(
            wire.whole(SettlementHolidaysSet(EventKind.SETTLEMENT_HOLIDAYS_SET, "", added, removed))
        )
    if command.weekend is not None:
        weekend = tuple(sorted(clearing.calendar.weekend))
        events.append(
            wire.whole(SettlementWeekendSet(EventKind.SETTLEMENT_WEEKEND_SET, "", days=weekend))
        )
    for symbol, ppm in command.penalty_rates:
        clearing.penalty_rates[symbol] = ppm
        events.append(wire.whole(PenaltyRateSet(EventKind.PENALTY_RATE_SET, "", symbol, ppm)))
    wanted = command.settled_cash, command.automatic, command.restrict_fails
    if any(each is not None for each in wanted):
        pairs = zip(clearing.switches, wanted, strict=True)
        clearing.switches = Switches(*(old if new is None else new for old, new in pairs))
        if not clearing.switches.settled_cash:
            clearing.unsettled, clearing.unsettled_shares, clearing.allocated_cash = {}, {}, {}
        for name in state.arrears.debts:
            ledger_of(state).accounts[name].review()
        events.append(_follow_switches(state))
    settlement_receivables.note_cycles(state)
    return events


def _follow_switches(state: ExchangeState) -> Event:
    settlement_receivables.follow_settings(state)
    return wire.whole(
        ClearingSwitchesSet(EventKind.CLEARING_SWITCHES_SET, "", *state.clearing.switches)
    )


def expect_ledger(state: ExchangeState, command: ExpectLedger) -> list[Event]:
    state.receivables.ledger_runs = bool(command.runs)
    return [_follow_switches(state)]


def member_of(state: ExchangeState, name: str) -> ClearingTerms:
    find("account", name, state.accounts)
    return state.clearing.members.get(name, ClearingTerms())


def check_member(state: ExchangeState, command: SetClearingMember) -> None:
    credit = filled(command.credit)
    if not 0 <= credit <= HIGHEST_AMOUNT * 10_000:
        limit = f"0.00 to {HIGHEST_AMOUNT:,}.00"
        raise RefusedError(f"a credit is {limit}, not {format_amount(credit)}")


def set_member(state: ExchangeState, command: SetClearingMember) -> list[Event]:
    name = command.account
    before = member_of(state, name)
    after = ClearingTerms(
        filled(command.credit), filled(command.is_market_maker), filled(command.allocates)
    )
    state.clearing.members[name] = after
    events: list[Event] = []
    if (credit := state.settlement_credit(name)) != before.credit:
        events.append(
            wire.whole(SettlementCreditSet(EventKind.SETTLEMENT_CREDIT_SET, "", name, credit))
        )
    if after.is_market_maker != before.is_market_maker:
        events.append(
            wire.whole(MarketMakerSet(EventKind.MARKET_MAKER_SET, "", name, after.is_market_maker))
        )
    if after.allocates != before.allocates:
        events.append(wire.whole(AllocatorSet(EventKind.ALLOCATOR_SET, "", name, after.allocates)))
    return events


def check_dividend(state: ExchangeState, command: AnnounceDividend) -> None:
    record_date = command.record_date
    find("instrument", command.symbol, ledger_of(state).securities)
    refuse_if(refusal_of_dates(record_date, command.payment_date))
    if command.payment_date <= record_date:
        facts = f"the payment date must be after the record date {date_text(record_date)}"
        raise RefusedError(facts)
    progress = state.clearing.progress
    if record_date < (latest := max(progress.run_date, progress.ended_date)):
        facts = f"the record date {date_text(record_date)} has passed"
        raise RefusedError(f"{facts}: choose {date_text(latest)} or a later date")


def announce_dividend(state: ExchangeState, command: AnnounceDividend) -> list[Event]:
    state.clearing.announced[command.symbol] = command.payment_date
    if state.rules.keeps_dividends:
        state.dividends.record_dates[command.symbol] = command.record_date
    return [
        wire.whole(
            DividendAnnounced(
                EventKind.DIVIDEND_ANNOUNCED,
                "",
                command.symbol,
                command.record_date,
                command.payment_date,
            )
        )
    ]


# --- movements ------------------------------------------------------------------------------------


def check_loan(state: ExchangeState, command: LendShares) -> None:
    ledger = ledger_of(state)
    for name in (command.lender, command.borrower):
        find("account", name, ledger.accounts)
    find("instrument", command.symbol, ledger.securities)
    if command.lender == command.borrower or not 0 < command.quantity <= HIGHEST_TRANSFER:
        raise RefusedError("a loan needs two accounts and at least 1 share")
    refuse_if(refusal_by_block(state, command.lender))
    _check_new(state, command)


def lend(state: ExchangeState, command: LendShares) -> list[Event]:
    clearing = state.clearing
    clearing.remember(*_identity(state, command))
    note_loan(state, command.lender, command.symbol, command.quantity)
    settlement_receivables.note_loan(
        state, command.lender, command.borrower, command.symbol, command.quantity
    )
    clearing.progress = clearing.progress._replace(fails_are_current=False)
    return [
        wire.whole(
            SharesLent(
                EventKind.SHARES_LENT,
                "",
                command.lender,
                command.borrower,
                command.symbol,
                command.quantity,
            )
        )
    ]


def check_close_out(state: ExchangeState, command: BuyIn | SellOut, what: str) -> None:
    """Check the fields of a buy-in or a sell-out."""
    quantity = command.quantity
    refuse_if(refusal_by_loss(state))
    ledger = ledger_of(state)
    account = find("account", command.account, ledger.accounts)
    security = find("instrument", command.symbol, ledger.securities)
    if quantity <= 0 or not 0 < command.price <= HIGHEST_PRICE:
        highest = format_price(HIGHEST_PRICE)
        raise RefusedError(f"a {what} needs at least 1 share, and a price above 0 up to {highest}")
    sign = -1 if isinstance(command, BuyIn) else 1
    _check_room(state, account, sign * quantity * max(command.price, security.mark))
    refuse_if(
        refusal_by_bounds(
            state, account, sign * quantity * command.price, command.symbol, -sign * quantity
        )
    )
    _check_new(state, command)


def is_closed_out(state: ExchangeState, command: BuyIn | SellOut) -> bool:
    """Whether its reference is booked. Raises RefusedError if that has other values."""
    key, content = _identity(state, command)
    if state.clearing.references.get(key) == content:
        return True
    _check_new(state, command)
    return False


def book_close_out(
    state: ExchangeState, command: BuyIn | SellOut, reason: BookingReason, bought: int, note: str
) -> list[Event]:
    ledger = ledger_of(state)
    state.clearing.remember(*_identity(state, command))
    position = ledger.accounts[command.account].position_in(ledger.securities[command.symbol])
    amount = -bought * command.price
    booked = book_like_a_trade(
        state, position, reason, bought, amount, note=note or command.reference
    )
    return [*booked, *report_positions(state, [position])]


def check_buy_in(state: ExchangeState, command: BuyIn) -> None:
    symbol = command.symbol
    check_close_out(state, command, "buy-in")
    clearing = state.clearing
    fail = clearing.fails.get(command.account, {}).get(symbol)
    lacking = 0 if fail is None else fail.lacking
    if clearing.progress.fails_are_current and command.quantity > lacking:
        if not lacking:
            facts = f"{command.account} lacks no {symbol} for a delivery, so it needs no buy-in"
            raise RefusedError(f"{facts}: `exchange clearing fails` lists the sellers that do")
        facts = f"{command.account} lacks {lacking:,} {symbol} for its deliveries"
        raise RefusedError(f"{facts}: a buy-in of {command.quantity:,} would be more than that")


def buy_in(state: ExchangeState, command: BuyIn, note: str = "") -> list[Event]:
    return [
        wire.whole(
            SharesBoughtIn(
                EventKind.SHARES_BOUGHT_IN,
                "",
                command.account,
                command.symbol,
                command.quantity,
                command.price,
            )
        ),
        *book_close_out(state, command, BookingReason.BUY_IN, command.quantity, note),
        *note_buy_in(state, command.account, command.symbol, command.quantity),
    ]


def check_penalties(state: ExchangeState, command: CollectPenalties) -> None:
    rows = command.amounts
    ledger = ledger_of(state)
    if not 0 < len(rows) <= ROWS_TOGETHER:
        raise RefusedError(f"one command collects from 1 to {ROWS_TOGETHER:,} accounts")
    _check_once("account", (name for name, _ in rows))
    for name, amount in rows:
        _check_room(state, find("account", name, ledger.accounts), amount)
        if not amount:
            raise RefusedError(f"the amount of {name} is 0: leave the account out")
    refuse_if(refusal_by_bounds(state, None, sum(amount for _, amount in rows)))
    _check_new(state, command)


def collect_penalties(state: ExchangeState, command: CollectPenalties) -> list[Event]:
    state.clearing.remember(*_identity(state, command))
    accounts, reason = ledger_of(state).accounts, BookingReason.PENALTY
    events: list[Event] = []
    for name, amount in command.amounts:
        events.append(
            wire.whole(
                PenaltyCollected(EventKind.PENALTY_COLLECTED, "", account=name, amount=amount)
            )
        )
        events += book(
            state, accounts[name], reason, amount, is_result=True, note=command.reference
        )
    return events


def check_note(state: ExchangeState, command: NoteClearing) -> None:
    if not (command.subject.isprintable() and 0 < len(command.subject) <= LONGEST_SUBJECT):
        raise RefusedError(f"a subject has 1 to {LONGEST_SUBJECT} printable characters")
    if not command.amount:
        return
    ledger = ledger_of(state)
    account = find("account", command.account, ledger.accounts)
    _check_new(state, _transfer_of(command))
    if command.asset:
        _check_room(
            state,
            account,
            command.amount * find("instrument", command.asset, ledger.securities).mark,
        )
        refuse_if(refusal_of_deliveries(state, [(command.account, command.asset, command.amount)]))
    else:
        _check_room(state, account, command.amount)
    refuse_if(refusal_by_balance(state, account, command.asset, command.amount))
    refuse_if(refusal_by_total(state, command.asset, command.amount))


def _transfer_of(note: NoteClearing) -> NoteClearing:
    """Other words do not make another transfer."""
    return note._replace(subject="", text=("",))


def note_clearing(state: ExchangeState, command: NoteClearing) -> list[Event]:
    """Shares of a closing transfer count at their mark, like a deposit."""
    noted = ClearingNoted(
        EventKind.CLEARING_NOTED,
        "",
        command.subject,
        text=command.text[0],
        operator=state.operator,
        account=command.account,
        asset=command.asset,
        amount=command.amount,
    )
    if not command.amount:
        return [wire.whole(noted)]
    key, content = _identity(state, _transfer_of(command))
    state.clearing.remember(key, content)
    ledger, reason = ledger_of(state), BookingReason.CORRECTION
    account, security = ledger.accounts[command.account], ledger.securities.get(command.asset)
    is_reversible = state.rules.guards_payments
    words = _words_in(command.text[0]) if is_reversible else command.reference
    book_it = partial(book_reversibly, state, account, reason, note=words, is_kept=is_reversible)
    if is_reversible:
        remember_correction(state, account.name, command.asset, command.amount)
    if security is None:
        return [wire.whole(noted), *book_it(command.amount, correction=key)]
    position = account.position_in(security)
    booked = book_it(0, (security, command.amount, command.amount * position.mark), correction=key)
    return [wire.whole(noted), *booked, *report_positions(state, [position])]


def _words_in(text: str) -> str:
    """The operator's note, with which the JSON of a break ends. The member reads it."""
    if (found := _NOTE_OF_A_BREAK.search(text)) is None:
        return ""
    words: str = json.loads(found[1])
    return "".join(each for each in words[:LONGEST_SUBJECT] if each.isprintable())
