"""The messages about the cash of an account. oms/trading/partition_cash.py has the rules."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from replicated_exchange.oms.accounts.ledger import AccountState
from replicated_exchange.oms.accounts.limits import stored
from replicated_exchange.oms.commands import HOME
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.partitions.topics import SOME_ACCOUNTS, Messages, Number, Total
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import Link, Purpose, Standing, Topic, Want
from replicated_exchange.oms.trading.credit import surplus
from replicated_exchange.oms.trading.margin_calls import follow_calls_elsewhere
from replicated_exchange.oms.trading.partition_cash import (
    book_again,
    end_request,
    give,
    receive,
    standing_of,
    sub_account_of,
    wake_payout,
)
from replicated_exchange.oms.trading.partition_turnover import state_turnover
from replicated_exchange.oms.trading.work import require

PAYOUT_ROUNDS: Final = 3
"""A payout asks again if the answers show that it needs more, and that a sub-account has more."""


class Cash(NamedTuple):
    """What one sub-account tells another."""

    sent: Total
    received: Total
    answered: Number  # the latest request of the other sub-account that `sent` includes
    requests: tuple[tuple[int, Number, Number], ...]  # (Purpose, number, amount)
    is_called: bool
    standing: Standing | None  # while the other sub-account asks for a payout


def _read(state: ExchangeState, target: int, name: str) -> Cash:
    link, account = (
        state.partitions.peers[target].links.get(name, Link()),
        sub_account_of(state, name),
    )
    wants = ((purpose, each.get(name)) for purpose, each in state.partitions.wants.items())
    requests = tuple(
        (purpose, want.number, 0 if target in want.probed else max(want.amount, 0))
        for purpose, want in wants
        if want
    )
    standing = standing_of(state, account) if link.pays_out else None
    is_called = account is not None and account.is_called
    return Cash(
        stored(link.sent), stored(link.received), link.answered, requests, is_called, standing
    )


def _take(state: ExchangeState, source: int, name: str, cash: Cash) -> Iterator[Event]:
    partitions = state.partitions
    peer, totals = partitions.peers[source], (int(cash.sent), int(cash.received))
    link = peer.links.get(name, Link())
    requests = [each for each in cash.requests if each[1] > link.answered]
    if requests or totals[1] > link.sent or name in partitions.wants[Purpose.PAYOUT]:
        require(state, SOME_ACCOUNTS)
    account = sub_account_of(state, name)
    if account is None:
        peer.unbooked[name] = totals
    else:
        yield from book_again(state, account, source, totals[1])
        under_way = max(link.sent - totals[1], 0)
        for purpose, _, amount in requests:  # before the arrival, which an order may wait for
            yield from give(state, account, source, purpose, amount - under_way)
    if requests:
        pays_out = any(each[0] == Purpose.PAYOUT for each in cash.requests)
        answered = max(each[1] for each in requests)
        link = peer.links.get(name, Link())
        peer.links[name] = link._replace(answered=answered, pays_out=pays_out)
        if pays_out and source == HOME:
            state_turnover(state, name)
        partitions.post(Topic.CASH, name, [source])
    if account is not None:
        yield from receive(state, account, source, totals[0])
        yield from _note_answer(state, account, source, cash)
    if cash.is_called != (name in peer.called):
        peer.called.pop(name) if name in peer.called else peer.called.setdefault(name)
        yield from follow_calls_elsewhere(state, name)


def _note_answer(
    state: ExchangeState, account: AccountState, source: int, cash: Cash
) -> Iterator[Event]:
    for purpose, wants in state.partitions.wants.items():
        if (want := wants.get(account.name)) is None:
            continue
        is_answer = source in want.silent and cash.answered >= want.number
        if is_answer:
            state.partitions.mute.pop(source, None)
        if purpose != Purpose.PAYOUT:
            want.silent = _without(want.silent, source) if is_answer else want.silent
            if want.amount and is_answer and source in want.probed:
                state.partitions.want(Purpose(purpose), account.name, 0, state.last_time_ns)
            elif want.amount and not want.silent and _asks_again(state, purpose, want):
                want.rounds += 1
                state.partitions.want(Purpose(purpose), account.name, 0, state.last_time_ns)
            elif not (want.silent and want.amount):
                yield from end_request(state, purpose, account.name)
        elif is_answer and cash.standing is not None:
            want.silent = _without(want.silent, source)
            want.standings += ((source, cash.standing),)
            if not want.silent:
                yield from _cover_shortfalls(state, account, want)


def _asks_again(state: ExchangeState, purpose: int, want: Want) -> bool:
    """Cash that was on its way between two other sub-accounts is in neither of their first
    answers."""
    is_final = purpose in (Purpose.ORDER, Purpose.CALL)
    return is_final and not want.rounds and len(state.partitions.peers) > 1


def _without(numbers: tuple[int, ...], number: int) -> tuple[int, ...]:
    return tuple(each for each in numbers if each != number)


def _cover_shortfalls(state: ExchangeState, account: AccountState, want: Want) -> Iterator[Event]:
    """All sub-accounts have answered a payout. Fetch more if that helps; otherwise give those that
    lack cash what this sub-account can spare, and let the payout be judged."""
    standings = [(number, each) for number, each in want.standings if not each.problem]
    lacking = sum(max(-each.surplus, 0) for _, each in standings)
    lacking += want.payout - surplus(state, account)
    is_open = len(standings) == len(want.standings)
    has_more = any(each.surplus > 0 for _, each in standings)
    if is_open and has_more and lacking > 0 and want.rounds < PAYOUT_ROUNDS:
        want.amount, want.rounds, want.standings = 0, want.rounds + 1, ()
        state.partitions.want(Purpose.PAYOUT, account.name, lacking, state.last_time_ns)
        return
    for number, each in standings if is_open else ():
        yield from give(state, account, number, Purpose.PAYOUT, max(-each.surplus, 0))
    wake_payout(state)


CASH: Final = Messages(Topic.CASH, Cash, _read, _take)
