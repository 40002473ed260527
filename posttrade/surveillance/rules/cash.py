"""Structuring and pass-through: the deposits and withdrawals of one party, and the
deposits of others that transfers have brought to it."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, NamedTuple

from replicated_exchange.posttrade.surveillance.alerts import Finding, Step, money, percent
from replicated_exchange.posttrade.surveillance.parameters import (
    DAY_NS,
    UNIT,
    PassThrough,
    Structuring,
)

MOVES_KEPT: Final = 32
_TRAIL_KEPT: Final = 16


class Move(NamedTuple):
    """A booking of cash, with its number and Purse.traded before it. `trail` has the deposits and
    the transfers from which the money of a received transfer stems."""

    step: Step
    number: int
    traded_before: int
    trail: tuple[Step, ...] = ()

    @property
    def paid_in(self) -> int:
        """The deposited money that it brings. A transfer to another party takes some away."""
        if self.step.what == "withdrawal":
            return 0
        return self.step.amount * (1 if self.trail or self.step.what == "deposit" else -1)

    @property
    def paid_out(self) -> int:
        return self.step.amount if self.step.what == "withdrawal" else 0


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
    """Take a deposit or a withdrawal. Sums just below the threshold of a report avoid it."""
    step, threshold = move.step, rule.threshold * UNIT
    if not rule.near_percent * threshold <= 100 * step.amount < 100 * threshold:
        return None
    purse.near_threshold = _since(sorted([*purse.near_threshold, move]), rule.days)
    recent = [each for each in purse.near_threshold if each.step.what == step.what]
    total = sum(each.step.amount for each in recent)
    if len(recent) < rule.deposits or total < threshold:
        return None
    purse.near_threshold = [each for each in purse.near_threshold if each not in recent]
    summary = f"{len(recent)} {step.what}s just below {money(threshold)} add up to {money(total)}"
    metrics: dict[str, int | float | str] = {
        f"{step.what}s": len(recent),
        "total": money(total),
        "hours": _hours(recent),
    }
    return Finding("structuring", step.event_seq, "", summary, metrics, _steps(recent))


def follow(source: Purse, sent: Move, target: Purse, received: Move, days: int) -> list[Move]:
    """Take both halves of a transfer. As far as the source has recent deposits left, they go with
    it, and so does their share of the source's trading. Return the deposits just below the
    threshold that go with it: `structuring` must take them for the target."""
    recent, left, start = _since([*source.moves, sent], days)[:-1], 0, 0
    for at in reversed(range(len(recent))):
        net = sum(each.paid_in - each.paid_out for each in recent[at:])
        if left < min(net, sent.step.amount):
            left, start = net, at
    if not left:
        return []
    amount, sources = min(left, sent.step.amount), [m for m in recent[start:] if m.paid_in > 0]
    traded = (source.traded - recent[start].traded_before) * amount // left
    trail = (*_steps(sources)[1 - _TRAIL_KEPT :], sent.step)
    _keep(source, sent._replace(step=sent.step._replace(amount=amount)), days)
    step = received.step._replace(amount=amount)
    _keep(target, Move(step, received.number, target.traded - traded, trail), days)
    near = [m for m in source.near_threshold if m.step.what == "deposit" and m.step in trail]
    if 2 * amount < sum(each.step.amount for each in near):
        return []
    source.near_threshold = [each for each in source.near_threshold if each not in near]
    return [each._replace(trail=(sent.step, received.step)) for each in near]


def _keep(purse: Purse, move: Move, days: int) -> list[Move]:
    purse.moves = recent = _since([*purse.moves, move], days)
    if len(recent) == MOVES_KEPT:  # many small moves must not push out the large ones
        recent.remove(min(recent[:-1], key=lambda each: each.step.amount))
    return recent


def pass_through(purse: Purse, move: Move, rule: PassThrough) -> Finding | None:
    """Take a move. After a withdrawal each recent deposit is tried as the start, so that earlier
    trading does not hide a later deposit that only passes through."""
    recent = _keep(purse, move, rule.days)
    for at, first in enumerate(recent if move.step.what == "withdrawal" else ()):
        moves = recent[at:]
        paid_in = sum(each.paid_in for each in moves)
        paid_out = sum(each.paid_out for each in moves)
        traded = purse.traded - first.traded_before
        if (
            first.paid_in > 0
            and paid_in >= rule.amount * UNIT
            and 100 * paid_out >= rule.withdrawn_percent * paid_in
            and 100 * traded < rule.traded_percent * paid_in
        ):
            purse.moves = recent[:at]
            moved = ", transferred it," if any(each.trail for each in moves) else ""
            summary = (
                f"deposited {money(paid_in)}{moved} and withdrew {money(paid_out)}, with trades of "
                f"{money(traded)} between them"
            )
            metrics: dict[str, int | float | str] = {
                "deposited": money(paid_in),
                "withdrawn": money(paid_out),
                "traded_percent": percent(traded, paid_in),
                "hours": _hours(moves),
            }
            return Finding("pass_through", move.step.event_seq, "", summary, metrics, _steps(moves))
    return None


def _since(moves: list[Move], days: int) -> list[Move]:
    since_ns = moves[-1].step.time_ns - days * DAY_NS
    return [move for move in moves[-MOVES_KEPT:] if move.step.time_ns >= since_ns]


def _steps(moves: list[Move]) -> list[Step]:
    return [step for move in moves for step in (*move.trail, move.step)]


def _hours(moves: list[Move]) -> float:
    times = [step.time_ns for step in _steps(moves)]
    return round(24 * (max(times) - min(times)) / DAY_NS, 1)
