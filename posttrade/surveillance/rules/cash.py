"""Structuring and pass-through: the deposits and withdrawals of one party."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, NamedTuple

from posttrade.surveillance.alerts import Finding, Step, money, percent
from posttrade.surveillance.parameters import DAY_NS, UNIT, PassThrough, Structuring

MOVES_KEPT: Final = 32


class Move(NamedTuple):
    """A deposit or a withdrawal, with its booking's number and Purse.traded before it."""

    step: Step
    number: int
    traded_before: int


@dataclass(slots=True, eq=False)
class Purse:
    """Each rule has its own list, from which it removes the moves that it has reported."""

    last_ns: int = 0
    traded: int = 0
    near_threshold: list[Move] = field(default_factory=list)
    moves: list[Move] = field(default_factory=list)

    def reverse(self, number: int) -> None:
        self.near_threshold = [move for move in self.near_threshold if move.number != number]
        self.moves = [move for move in self.moves if move.number != number]


def structuring(purse: Purse, move: Move, rule: Structuring) -> Finding | None:
    """Take a move. Deposits just below the threshold of a report avoid that report."""
    step, threshold = move.step, rule.threshold * UNIT
    if step.what != "deposit" or not rule.near_percent * threshold <= 100 * step.amount:
        return None
    if step.amount >= threshold:
        return None
    purse.near_threshold = recent = _since([*purse.near_threshold, move], rule.days)
    total = sum(each.step.amount for each in recent)
    if len(recent) < rule.deposits or total < threshold:
        return None
    purse.near_threshold = []
    summary = f"{len(recent)} deposits just below {money(threshold)} add up to {money(total)}"
    metrics: dict[str, int | float | str] = {
        "deposits": len(recent),
        "total": money(total),
        "hours": _hours(recent),
    }
    return Finding("structuring", step.event_seq, "", summary, metrics, [m.step for m in recent])


def pass_through(purse: Purse, move: Move, rule: PassThrough) -> Finding | None:
    """Take a move. After a withdrawal each recent deposit is tried as the start, so that earlier
    trading does not hide a later deposit that only passes through."""
    purse.moves = recent = _since([*purse.moves, move], rule.days)
    if len(recent) == MOVES_KEPT:  # many small moves must not push out the large ones
        recent.remove(min(recent[:-1], key=lambda each: each.step.amount))
    for at, first in enumerate(recent if move.step.what == "withdrawal" else ()):
        moves = recent[at:]
        paid_in = sum(each.step.amount for each in moves if each.step.what == "deposit")
        paid_out = sum(each.step.amount for each in moves) - paid_in
        traded = purse.traded - first.traded_before
        if (
            first.step.what == "deposit"
            and paid_in >= rule.amount * UNIT
            and 100 * paid_out >= rule.withdrawn_percent * paid_in
            and 100 * traded < rule.traded_percent * paid_in
        ):
            purse.moves = recent[:at]
            summary = (
                f"deposited {money(paid_in)} and withdrew {money(paid_out)}, with trades of "
                f"{money(traded)} between them"
            )
            metrics: dict[str, int | float | str] = {
                "deposited": money(paid_in),
                "withdrawn": money(paid_out),
                "traded_percent": percent(traded, paid_in),
                "hours": _hours(moves),
            }
            steps = [each.step for each in moves]
            return Finding("pass_through", move.step.event_seq, "", summary, metrics, steps)
    return None


def _since(moves: list[Move], days: int) -> list[Move]:
    since_ns = moves[-1].step.time_ns - days * DAY_NS
    return [move for move in moves[-MOVES_KEPT:] if move.step.time_ns >= since_ns]


def _hours(moves: list[Move]) -> float:
    return round(24 * (moves[-1].step.time_ns - moves[0].step.time_ns) / DAY_NS, 1)
