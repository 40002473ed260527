"""Indices: their members, their divisors, and the recent steps that a bust may have to correct.

A weight is shares times free float in bps. A value is a sum of prices times weights, so it counts
in 1/100,000,000. Levels count in 1/10,000, like prices. See docs/rules/indices.md.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from fractions import Fraction
from typing import Any, Final, NamedTuple

from replicated_exchange.oms.price import BASIS_POINTS

INDICES_MAX: Final = 50
MEMBERS_MAX: Final = 1_000
ALL_MEMBERS_MAX: Final = 10_000
"""Of all indices together. It bounds the work of a corporate action, and of a query for levels."""
HIGHEST_SHARES: Final = 10**13
HIGHEST_LEVEL: Final = 2**63 - 1
STEPS_KEPT: Final = 20
DIVISOR_DECIMALS: Final = 12

_SCALE: Final[int] = 10**DIVISOR_DECIMALS // BASIS_POINTS
"""A value times this equals a level times a divisor."""
_INDEX, _MEMBER, _STEP, _PART = range(4)


def _nearest(numerator: int, denominator: int) -> int:
    return (2 * numerator + denominator) // (2 * denominator)


def divisor_for(value: int, level: int) -> int:
    """The divisor with which members of this value have this level."""
    return max(_nearest(value * _SCALE, level), 1)


def divisor_text(divisor: int) -> str:
    """Format a divisor without trailing zeros.

    >>> divisor_text(550_000_000_000), divisor_text(2 * 10**13)
    ('0.55', '20')
    """
    whole, fraction = divmod(divisor, 10**DIVISOR_DECIMALS)
    return f"{whole}.{fraction:0{DIVISOR_DECIMALS}d}".rstrip("0").rstrip(".")


class Constituent(NamedTuple):
    shares: int = 1
    free_float_bps: int = BASIS_POINTS

    @property
    def weight(self) -> int:
        return self.shares * self.free_float_bps


class Scale(NamedTuple):
    """How an index turns a value into a level. Without members the divisor is 0, and the index
    stands at `resting_level`. `close` is the level at the last end of a day, or the first level."""

    divisor: int = 0
    resting_level: int = 0
    close: int = 0

    def level_at(self, value: int) -> int:
        if not self.divisor:
            return self.resting_level
        return min(max(_nearest(value * _SCALE, self.divisor), 1), HIGHEST_LEVEL)


class StepKind(IntEnum):
    """The numbers are part of the snapshot format."""

    CARRY = 1  # the level stays while the value changes
    REBASE = 2  # an operator sets the level
    CLOSE = 3


class Part(NamedTuple):
    """A member in a step: its price at that time, and its weights before and after. All three
    follow later corporate actions, so they count in today's shares."""

    price: int
    before: int | Fraction
    after: int | Fraction


@dataclass(slots=True)
class Step:
    """A change of a Scale after the trade `last_match_number`, from the values `before` and
    `after`. `parts` has the members whose prices stem from trades."""

    kind: int
    last_match_number: int
    level: int  # of a REBASE
    before: int
    after: int
    start: Scale
    parts: dict[str, Part] = field(default_factory=dict)

    def result(self) -> Scale:
        divisor, _, close = self.start
        level = self.start.level_at(self.before)
        if self.kind == StepKind.CLOSE:
            return self.start._replace(close=level)
        if self.kind == StepKind.REBASE:  # the change since the close stays, in percent
            close = _nearest(close * self.level, level) if level else self.level
            close, level, divisor = min(max(close, 1), HIGHEST_LEVEL), self.level, 0
        if not self.after:
            return Scale(0, level, close)
        if not divisor:
            return Scale(divisor_for(self.after, level), 0, close)
        return Scale(max(_nearest(divisor * self.after, self.before), 1), 0, close)

    def correct(self, symbol: str, price: int) -> None:
        """Count a member at another price. The values stay positive whatever splits have
        rounded."""
        old, before, after = self.parts[symbol]
        self.parts[symbol] = Part(price, before, after)
        self.before = self.before and max(self.before + round((price - old) * before), 1)
        self.after = self.after and max(self.after + round((price - old) * after), 1)


@dataclass(slots=True)
class Index:
    """`weighting` is a Weighting. `added_ns` distinguishes it from an earlier index of its name."""

    name: str
    title: str
    weighting: int
    is_total_return: bool
    added_ns: int
    scale: Scale = field(default_factory=Scale)
    members: dict[str, Constituent] = field(default_factory=dict)
    steps: list[Step] = field(default_factory=list)  # the oldest first

    def repeat_steps(self) -> None:
        """Compute the scale again after a step has been corrected."""
        self.scale = self.steps[0].start
        for step in self.steps:
            step.start = self.scale
            self.scale = step.result()


class Indices:
    """In the order in which they were added. Numbers that may exceed 64 bits are stored as text."""

    __slots__ = ("by_name",)

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        self.by_name: dict[str, Index] = {}
        for kind, name, *values in rows:
            if kind == _INDEX:
                title, weighting, is_total_return, added_ns, *scale = values
                terms = title, weighting, is_total_return, added_ns
                self.by_name[name] = Index(name, *terms, Scale(*map(int, scale)))
            elif kind == _MEMBER:
                self.by_name[name].members[values[0]] = Constituent(*values[1:])
            elif kind == _STEP:
                step_kind, number, level, before, after, *start = map(int, values)
                step = Step(step_kind, number, level, before, after, Scale(*start))
                self.by_name[name].steps.append(step)
            else:
                symbol, price, *weights = values
                self.by_name[name].steps[-1].parts[symbol] = Part(price, *map(Fraction, weights))

    def __iter__(self) -> Iterator[Index]:
        return iter(self.by_name.values())

    def rows(self) -> Iterator[tuple[Any, ...]]:
        for name, index in self.by_name.items():
            terms = index.title, index.weighting, index.is_total_return, index.added_ns
            yield _INDEX, name, *terms, *map(str, index.scale)
            yield from ((_MEMBER, name, symbol, *each) for symbol, each in index.members.items())
            for step in index.steps:
                numbers = map(str, (step.before, step.after, *step.start))
                yield _STEP, name, step.kind, step.last_match_number, step.level, *numbers
                for symbol, (price, before, after) in step.parts.items():
                    yield _PART, name, symbol, price, str(before), str(after)
