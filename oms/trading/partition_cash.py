"""The cash of an account follows demand between its sub-accounts, exactly once.

A giver books an amount at once, and states the total that it has ever sent. The taker books the
increase of that total. Nothing is refunded, and after a restore the higher total wins.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, islice
from typing import Final

from replicated_exchange.oms.accounts.ledger import AccountState
from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE, AccountType, clamped
from replicated_exchange.oms.events import BookingReason, Event
from replicated_exchange.oms.state import work
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import (
    DECISIONS,
    Link,
    Purpose,
    Standing,
    Topic,
    line_of,
)
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.trading.account_checks import available_cash, available_to_buy
from replicated_exchange.oms.trading.bookings import book
from replicated_exchange.oms.trading.credit_old_rules import surplus, withdrawable, worth_of
from replicated_exchange.oms.trading.mandates import sessions_awaiting_cash
from replicated_exchange.oms.trading.margin_calls import amount_of_call, judge
from replicated_exchange.oms.trading.margin_checks import credit_of
from replicated_exchange.oms.trading.partition_cash_shortfall import (
    ask_for_lack,
    ask_for_margin,
    ask_for_the_run,
    credit_of_limits,
    free_cash,
    free_for_the_run,
)
from replicated_exchange.oms.trading.partition_reports import is_unsure
from replicated_exchange.oms.trading.payouts import refusal_by_block
from replicated_exchange.oms.trading.work import queue_job, spend, start_job

ASKS_EVERY_NS: Final = 2 * 10**9
"""How often a sub-account asks again for the cash that it keeps."""
_TOGETHER: Final = 100
"""The most requests that one command repeats or ends."""
_REQUEST_UNITS: Final = 20


def sub_account_of(state: ExchangeState, name: str) -> AccountState | None:
    return None if state.ledger is None else state.ledger.accounts.get(name)


def standing_of(state: ExchangeState, account: AccountState | None) -> Standing:
    """Under rules 6 it has the worth of the firm, from all its positions."""
    number = state.partitions.number
    if state.partitions.comparing:
        problem = f"partition {number} has yet to compare its cash with that of the others"
        return Standing(problem=f"{problem}: `exchange partitions check` shows why")
    if account is None or state.ledger is None:
        return Standing()
    problem = refusal_by_block(state, account.name)
    if state.is_divided:
        return Standing(problem=problem)
    if account.is_called and not problem:
        problem = (
            f"{account.name} has a call in partition {number}, so assets cannot be withdrawn: see "
            "`exchange risk calls`"
        )
    of_firm = state.ledger.accounts_in(account.firm)
    worths = [worth_of(each) for each in of_firm]
    own = clamped(surplus(state, account)), clamped(state.partitions.moved(account.name))
    return Standing(*own, clamped(sum(worths)), min(worths, default=0) < 0, problem)


# --- giving and taking ----------------------------------------------------------------------------


def book_unbooked(state: ExchangeState, name: str) -> Iterator[Event]:
    """Book the totals that other partitions have stated before this one had the account."""
    for number, peer in state.partitions.peers.items():
        if name in peer.unbooked and (account := sub_account_of(state, name)) is not None:
            sent, received = peer.unbooked.pop(name)
            yield from book_again(state, account, number, received)
            yield from receive(state, account, number, sent)


def _move(state: ExchangeState, account: AccountState, other: int, amount: int) -> list[Event]:
    """Book cash from another partition, or to it if below 0, and tell it the new total."""
    if not amount or abs(account.cash + amount) > HIGHEST_VALUE:
        return []
    links, name = state.partitions.peers[other].links, account.name
    link = links.get(name, Link())
    links[name] = link._replace(
        sent=link.sent + max(-amount, 0), received=link.received + max(amount, 0)
    )
    state.partitions.post(Topic.CASH, name, None if state.is_divided else [other])
    note = f"{'from' if amount > 0 else 'to'} partition {other}"
    return book(state, account, BookingReason.PARTITION_MOVE, amount, reference=other, note=note)


def book_again(state: ExchangeState, account: AccountState, other: int, total: int) -> list[Event]:
    """The other sub-account has received `total`. A restore may have lost the giving of some of
    it."""
    sent = state.partitions.peers[other].links.get(account.name, Link()).sent
    return _move(state, account, other, min(sent - total, 0))


def receive(state: ExchangeState, account: AccountState, other: int, total: int) -> list[Event]:
    received = state.partitions.peers[other].links.get(account.name, Link()).received
    amount = min(max(total - received, 0), HIGHEST_VALUE)
    for wants in state.partitions.wants.values():
        if want := wants.get(account.name):
            want.amount = max(want.amount - amount, 0)
    if (floor := state.partitions.floors.get(account.name)) is not None:
        state.partitions.floors[account.name] = max(floor - amount, 0)
    return _move(state, account, other, amount)


def give(
    state: ExchangeState, account: AccountState, asker: int, purpose: int, amount: int
) -> list[Event]:
    """A sub-account gives at least half of what it can spare, so that few orders have to wait."""
    if amount <= 0:
        return []
    spare, credit = _spare(state, account, asker, purpose), 0
    if state.is_divided and account.account_type == AccountType.HOUSE:
        credit = state.settlement_credit(account.name)
    half = 0 if purpose in (Purpose.PAYOUT, Purpose.RUN) else (spare - credit) // 2
    given = min(spare, max(amount, half))
    if state.is_divided and (own := state.partitions.wants[Purpose.ORDER].get(account.name)):
        own.amount = min(own.amount + given, HIGHEST_VALUE)
    return _move(state, account, asker, -given)


def _spare(state: ExchangeState, account: AccountState, asker: int, purpose: int) -> int:
    partitions, name = state.partitions, account.name
    if is_unsure(state):
        return 0
    if purpose == Purpose.RUN:
        return max(free_for_the_run(state, account), 0)
    free = (
        free_cash(state, account)
        if state.is_divided
        else _free_by_old_rules(state, account, purpose)
    )
    if purpose in (Purpose.ORDER, Purpose.KEEP):
        # Two sub-accounts that lack cash at once would swap theirs, and both orders would fail.
        if name in partitions.wants[Purpose.ORDER] and partitions.number < asker:
            return 0
        payout = partitions.wants[Purpose.PAYOUT].get(name)
        free -= partitions.keeps.get(name, 0) + (payout.payout if payout else 0)
    return max(free, 0)


def _free_by_old_rules(state: ExchangeState, account: AccountState, purpose: int) -> int:
    if account.is_called or account.name in state.arrears.debts:
        return 0
    if purpose == Purpose.PAYOUT:
        return max(surplus(state, account), 0)
    free = withdrawable(state, account)
    if account.account_type == AccountType.CASH:
        free = min(free, available_to_buy(state, account))
    if needed := credit_of_limits(account):
        free = min(free, credit_of(account, state.rules) - needed)
    return free


# --- this sub-account's own requests --------------------------------------------------------------


def wake_payout(state: ExchangeState) -> None:
    if state.tasks.open:
        queue_job(state, JobKind.OPERATE, "", ())


def may_decide(state: ExchangeState, purpose: int, name: str) -> bool:
    """Whether all partitions have answered a request, and none with a lower number is deciding."""
    partitions = state.partitions
    lower = (x.reports.get(name) for at, x in partitions.peers.items() if at < partitions.number)
    must_yield = purpose in DECISIONS and any(each and each.is_deciding for each in lower)
    return not (partitions.wants[purpose][name].silent or must_yield)


def end_request(state: ExchangeState, purpose: int, name: str) -> list[Event]:
    """End a request, and let go on what has waited for it. Without all answers an order is judged
    by its sub-account, and nothing else starts."""
    partitions, ledger, is_answered = (
        state.partitions,
        state.started_ledger,
        may_decide(state, purpose, name),
    )
    silent = partitions.wants[purpose].pop(name).silent
    if purpose in DECISIONS and state.is_divided:
        partitions.post(Topic.CASH, name)
    if purpose == Purpose.ORDER:
        away = () if is_answered else tuple(x for x in silent if x in partitions.mute) or None
        for session in sessions_awaiting_cash(state, name) if state.is_divided else ():
            partitions.retries[session] = away
        state.waiting.release(line_of(name))
        state.waiting.owed = work.UNITS_TOGETHER
    elif purpose == Purpose.PAYOUT:
        wake_payout(state)
    elif purpose == Purpose.CALL:
        account = ledger.accounts[name]
        if not state.is_divided:
            account.needs_review = False
        return judge(state, ledger, account, has_asked=is_answered or not state.is_divided)
    elif purpose == Purpose.LIQUIDATION:
        return start_job(state, JobKind.LIQUIDATE, name, (1,)) if is_answered else []
    elif purpose != Purpose.KEEP and state.is_divided and not is_answered:
        ask_for_lack(state, ledger.accounts[name], insists=True)
    elif purpose == Purpose.SETTLEMENT:
        ask_for_the_run(state, ledger.accounts[name])
    return []


def end_requests(state: ExchangeState, until_ns: int) -> list[Event]:
    """End requests whose deadline has come. Cash that arrives later is booked all the same."""
    events: list[Event] = []
    for purpose, wants in state.partitions.wants.items():
        for name, want in list(islice(wants.items(), _TOGETHER)):
            if want.deadline_ns <= until_ns:
                state.partitions.mute.update(dict.fromkeys(want.silent))
                events += end_request(state, purpose, name)
    return events


def lack_of_kept_cash(state: ExchangeState, account: AccountState) -> int:
    available = available_cash(account, state.rules)
    if state.is_divided:
        available = max(free_cash(state, account), 0)
    return 0 if available < 0 else state.partitions.keeps.get(account.name, 0) - available


def ask_for_kept_cash(state: ExchangeState, account: AccountState) -> None:
    partitions, amount = state.partitions, lack_of_kept_cash(state, account)
    if amount > 0 and account.name not in partitions.wants[Purpose.KEEP]:
        partitions.want(Purpose.KEEP, account.name, amount, state.last_time_ns)


def requests_are_due(state: ExchangeState, now_ns: int) -> bool:
    """Whether a sub-account with less than it should keep must ask again, or under rules 6 one
    with a call. O(accounts that keep cash)."""
    partitions, ledger = state.partitions, state.ledger
    if not partitions.peers or ledger is None or now_ns < partitions.duty_ns:
        return False
    keeping = (ledger.accounts[name] for name in partitions.keeps)
    has_calls = bool(ledger.calls.open) and not state.is_divided
    return has_calls or any(lack_of_kept_cash(state, each) > 0 for each in keeping)


def repeat_requests(state: ExchangeState) -> list[Event]:
    """A duty of the clock tick. With many such accounts, each tick takes the next of them."""
    partitions, ledger = state.partitions, state.ledger
    if not partitions.peers or ledger is None or state.last_time_ns < partitions.duty_ns:
        return []
    first = partitions.cursor
    called = () if state.is_divided else ledger.calls.open
    names = list(islice(chain(called, partitions.keeps), first, first + _TOGETHER))
    for account in map(ledger.accounts.__getitem__, names):
        if account.name in called:
            ask_for_margin(state, account, amount_of_call(state, account))
        else:
            ask_for_kept_cash(state, account)
    spend(state, _REQUEST_UNITS * len(names))
    partitions.cursor = first + _TOGETHER if len(names) == _TOGETHER else 0
    partitions.duty_ns = 0 if partitions.cursor else state.last_time_ns + ASKS_EVERY_NS
    return []
