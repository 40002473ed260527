"""The answers to requests for cash under rules 6, which judge each sub-account alone."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.oms.accounts.ledger import AccountState
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import Purpose, Standing, Want
from replicated_exchange.oms.trading.credit_old_rules import surplus
from replicated_exchange.oms.trading.partition_cash import end_request, give, wake_payout

PAYOUT_ROUNDS: Final = 3
"""A payout asks again if the answers show that it needs more, and that a sub-account has more."""


def note_answer(
    state: ExchangeState,
    account: AccountState,
    source: int,
    answered: int,
    standing: Standing | None,
) -> Iterator[Event]:
    for purpose, wants in state.partitions.wants.items():
        if (want := wants.get(account.name)) is None:
            continue
        is_answer = source in want.silent and answered >= want.number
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
        elif is_answer and standing is not None:
            want.silent = _without(want.silent, source)
            want.standings += ((source, standing),)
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
