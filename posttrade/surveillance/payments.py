"""Follows the deposits, withdrawals and transfers of cash, and asks the rules about them."""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.events import AccountBooked, BookingReason, TurnoverStated
from replicated_exchange.posttrade.surveillance.alerts import Step
from replicated_exchange.posttrade.surveillance.memory import Memory
from replicated_exchange.posttrade.surveillance.notes import MANY_CLIENTS
from replicated_exchange.posttrade.surveillance.reporter import Reporter
from replicated_exchange.posttrade.surveillance.rules import cash

_NAMES: Final = {
    int(BookingReason.DEPOSIT): "deposit",
    int(BookingReason.WITHDRAWAL): "withdrawal",
    int(BookingReason.TRANSFER): "transfer",
}


def take_booking(reporter: Reporter, booked: AccountBooked) -> None:
    memory, rules = reporter.memory, reporter.rules
    party = reporter.parties.get(booked.account, booked.account)
    if booked.reason == BookingReason.REVERSAL and party in memory.purses:
        memory.purses[party].reverse(booked.reference)
    if party == MANY_CLIENTS or booked.reason not in _NAMES or not booked.amount:
        return
    at, what = (memory.event_seq, memory.time_ns), _NAMES[booked.reason]
    step = Step(*at, what, booked.account, amount=abs(booked.amount))
    if booked.reason == BookingReason.TRANSFER:
        _take_transfer(reporter, party, booked, step)
        return
    purse = _purse(memory, party)
    move = cash.Move(step, booked.number, purse.traded)
    passed = cash.pass_through(purse, move, rules.pass_through)
    if not passed:  # the alert has these withdrawals already
        reporter.report(cash.structuring(purse, move, rules.structuring))
    reporter.report(passed)


def take_turnover(reporter: Reporter, stated: TurnoverStated) -> None:
    """Count the trades of another partition. Those from before a payment do not follow it."""
    purse = reporter.memory.purses.get(reporter.parties.get(stated.account, stated.account))
    if purse is None:
        return
    purse.traded += stated.value
    purse.moves = [
        move._replace(traded_before=move.traded_before + stated.value)
        if 0 < stated.before_booking <= move.number
        else move
        for move in purse.moves
    ]


def _take_transfer(reporter: Reporter, party: str, booked: AccountBooked, step: Step) -> None:
    """The half of the source comes first. A transfer within one party changes nothing."""
    memory, rules = reporter.memory, reporter.rules
    if booked.amount < 0:
        memory.sent = party, cash.Move(step, booked.number, 0)
        return
    first, memory.sent = memory.sent, None
    if first is None or first[1].number != booked.reference or first[0] == party:
        return
    if (source := memory.purses.get(first[0])) is not None:
        sent, target = first[1], _purse(memory, party)
        received = cash.Move(step._replace(note=f"from {sent.step.account}"), booked.number, 0)
        sent = sent._replace(step=sent.step._replace(note=f"to {booked.account}"))
        for deposit in cash.follow(source, sent, target, received, rules.pass_through.days):
            reporter.report(cash.structuring(target, deposit, rules.structuring))


def _purse(memory: Memory, party: str) -> cash.Purse:
    purse = memory.purses.setdefault(party, cash.Purse())
    purse.last_ns = memory.time_ns
    return purse
