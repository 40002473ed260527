"""The requests of a load: a cycle that leaves the books as it found them.

Of 100 requests, 50 are new resting orders, 35 cancel one, 10 replace one, and 5 cross the market.
15 of the 50 rest one tick from the middle, and each crossing order takes three of them; the others
rest deeper and are canceled. A session sends a crossing order only after three that it can take. So
in any interleaving of sessions no crossing order reaches a deep one, and every request is answered
exactly once: a request without an answer is lost.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterator, Sequence
from enum import Enum
from typing import Final, NamedTuple

MIDDLE_PRICE: Final = 1_000_000
TICK: Final = 100
QUANTITY: Final = 100

MIX: Final = {"new": 0.50, "cancel": 0.35, "replace": 0.10, "cross": 0.05}
CYCLE: Final = 5_000
"""After this many requests a session has no open order and repeats them."""
TAKEN_BY_A_CROSSING_ORDER: Final = 3
_OPEN_ORDERS: Final = 40
"""Deep orders of a session before it cancels one; all are gone at the end of a cycle."""
_DEEPEST_TICKS: Final = 20


class Kind(Enum):
    NEW = "new"
    CANCEL = "cancel"
    REPLACE = "replace"
    CROSS = "cross"


class Step(NamedTuple):
    """One request. `target` is the place in the cycle of the request that gave the order its
    present name (a cancel's, a replace's), and the step's own place for an order that is new.
    `quantity` is 0 in a cancel."""

    kind: Kind
    target: int
    symbol: str
    side: str
    quantity: int
    price: int


class Answer(NamedTuple):
    """`number` is the answered request, or for an execution the request that named the order; None
    if no request matches. `quantity` and `price` are those of the execution or of the order."""

    kind: str  # accepted, replaced, canceled, rejected or executed
    number: int | None
    quantity: int = 0
    price: int = 0
    match_number: int = 0


def opposite(side: str) -> str:
    """FIX Side(54) of the other side: 1 buys, 2 sells."""
    return "2" if side == "1" else "1"


def priced(side: str, ticks: int) -> int:
    """A price so many ticks on its own side of the middle."""
    return MIDDLE_PRICE - ticks * TICK if side == "1" else MIDDLE_PRICE + ticks * TICK


def _cycle(chooser: random.Random, symbols: Sequence[str]) -> Iterator[Step]:
    """Draw the steps of one cycle; every count of the mix is met exactly."""

    def any_place() -> tuple[str, str]:
        return chooser.choice(symbols), chooser.choice("12")

    def deep_price(side: str) -> int:
        return priced(side, chooser.randrange(2, _DEEPEST_TICKS))

    counts = {kind: round(CYCLE * share) for kind, share in MIX.items()}
    near = [any_place() for _ in range(counts["cross"])] * TAKEN_BY_A_CROSSING_ORDER
    chooser.shuffle(near)
    left = {"near": len(near), "deep": counts.pop("new") - len(near), **counts}
    assert sum(left.values()) == CYCLE, f"{left} do not make a cycle"
    assert left["deep"] == left["cancel"], "each deep order is canceled"
    deep: list[Step] = []
    entered: Counter[tuple[str, str]] = Counter()
    ready_to_cross: list[tuple[str, str]] = []
    for number in range(CYCLE):
        possible = dict(left)
        if not ready_to_cross:
            possible["cross"] = 0
        if left["deep"] and len(deep) < _OPEN_ORDERS:
            possible["cancel"] = possible["replace"] = 0
        elif left["replace"] and len(deep) == 1:
            possible["cancel"] = 0  # the last order goes after the last replace
        (what,) = chooser.choices(list(possible), list(possible.values()))
        left[what] -= 1
        if what == "near":
            symbol, side = place = near.pop()
            entered[place] += 1
            if entered[place] % TAKEN_BY_A_CROSSING_ORDER == 0:
                ready_to_cross.append(place)
            yield Step(Kind.NEW, number, symbol, side, QUANTITY, priced(side, 1))
        elif what == "deep":
            symbol, side = any_place()
            deep.append(Step(Kind.NEW, number, symbol, side, QUANTITY, deep_price(side)))
            yield deep[-1]
        elif what == "cancel":
            yield deep.pop(chooser.randrange(len(deep)))._replace(kind=Kind.CANCEL, quantity=0)
        elif what == "replace":
            at = chooser.randrange(len(deep))
            order, price = deep[at], deep_price(deep[at].side)
            deep[at] = order._replace(target=number)
            yield order._replace(kind=Kind.REPLACE, quantity=2 * QUANTITY, price=price)
        else:
            symbol, side = ready_to_cross.pop(0)
            quantity = TAKEN_BY_A_CROSSING_ORDER * QUANTITY
            yield Step(Kind.CROSS, number, symbol, opposite(side), quantity, priced(side, 1))


class Flow:
    """The endless requests of one session, numbered from 0: its cycle, repeated.

    The same seed and symbols make the same flow.
    """

    def __init__(self, seed: str, symbols: Sequence[str]) -> None:
        self.steps = list(_cycle(random.Random(seed), symbols))
        self._canceled_by = {
            step.target: place for place, step in enumerate(self.steps) if step.kind is Kind.CANCEL
        }

    def step(self, number: int) -> Step:
        return self.steps[number % CYCLE]

    def target(self, number: int) -> int:
        """The number of the request that named the order which request `number` refers to."""
        place = number % CYCLE
        return number - place + self.steps[place].target

    def cancel_of(self, number: int) -> int | None:
        """The number of the request that cancels the order named by request `number`, or None."""
        place = number % CYCLE
        canceled_by = self._canceled_by.get(place)
        return None if canceled_by is None else number - place + canceled_by
