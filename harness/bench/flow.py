"""The requests of a load: a cycle that leaves the books as it found them.

Of 100 requests, 50 are new resting orders, 35 cancel one, 10 replace one, and 5 cross the market.
15 of the 50 rest one tick from the middle, and each crossing order takes three of them; the others
rest deeper and are canceled. A session sends a crossing order only after three that it can take. So
in any interleaving of sessions no crossing order reaches a deep one, and every request is answered
exactly once: a request without an answer is lost.

A Style adds special orders to this cycle. Its self-trade prevention decrements both orders, because
only that action takes the same shares off a book as a trade does.
"""

from __future__ import annotations

import random
from collections import Counter, defaultdict, deque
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
_ICEBERG_PARTS: Final = 3
_GROUPS: Final = (1, 2)
"""Self-trade groups of a session. With two, even a single session trades."""
SWEPT_ORDERS: Final = 100
SWEEP_EVERY_NS: Final = 100_000_000
NS_PER_REQUEST: Final = 10_000
"""The pace of a full load, for a clock that counts requests."""
BUY, SELL, SELL_SHORT = "125"
"""FIX Side(54)."""


class Style(NamedTuple):
    """The special orders and rules of a flow."""

    market: float = 0.0
    """Share of the requests that are market orders. They are among the crossing orders."""
    icebergs: float = 0.0
    """Share of the requests that enter an iceberg."""
    post_only: float = 0.0
    """Share of the limit orders."""
    self_trade: float = 0.0
    """Share of the orders that have self-trade prevention."""
    near_ticks: int = 1
    """Prices on each side that trade. With more than one, the best price changes often."""
    has_margin: bool = False
    """The accounts are margin accounts, and all sales are short sales."""
    has_protection: bool = False
    """Limit-up-limit-down bands and volatility halts are configured."""
    has_standing_orders: bool = False
    """An iceberg, a stop and a pegged order stay in each book (standing_orders.py)."""
    has_sweeps: bool = False
    """One further member sends Sweeps."""


STYLES: Final = {
    "plain": Style(),
    "self-trade": Style(self_trade=1.0),
    "mixed": Style(
        market=0.02,
        icebergs=0.02,
        post_only=0.3,
        self_trade=0.5,
        near_ticks=2,
        has_margin=True,
        has_protection=True,
        has_standing_orders=True,
    ),
    "sweeps": Style(has_sweeps=True),
}


class Kind(Enum):
    NEW = "new"
    CANCEL = "cancel"
    REPLACE = "replace"
    CROSS = "cross"


class Step(NamedTuple):
    """One request. `target` is the place in the cycle of the request that gave the order its
    present name (a cancel's, a replace's), and the step's own place for an order that is new.
    `quantity` is 0 in a cancel, and `price` in a market order. A cancel and a replace have the
    terms of their order."""

    kind: Kind
    target: int
    symbol: str
    side: str
    quantity: int
    price: int
    display_qty: int = 0
    is_post_only: bool = False
    self_trade_group: int = 0


class Answer(NamedTuple):
    """`number` is the answered request, or for an execution the request that named the order; None
    if no request matches. `quantity` and `price` are those of the execution, of the prevented
    self-trade or of the order."""

    kind: str  # accepted, replaced, canceled, rejected, executed or prevented
    number: int | None
    quantity: int = 0
    price: int = 0
    match_number: int = 0
    exec_id: int = 0
    """Only for an execution without a match number, as in FIX.4.2."""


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


def _styled(steps: list[Step], style: Style, chooser: random.Random) -> list[Step]:
    """The same cycle with the special orders of a style; each share is met exactly."""

    def drawn(places: list[int], count: float) -> set[int]:
        return set(chooser.sample(places, round(count)))

    resting = [place for place, step in enumerate(steps) if step.kind is Kind.NEW]
    crossing = [place for place, step in enumerate(steps) if step.kind is Kind.CROSS]
    orders = resting + crossing
    market = drawn(crossing, style.market * CYCLE)
    icebergs = drawn(resting, style.icebergs * CYCLE)
    post_only = drawn(resting, style.post_only * (len(orders) - len(market)))
    grouped = drawn(orders, style.self_trade * len(orders))
    near_quantities: defaultdict[tuple[str, str], deque[int]] = defaultdict(deque)
    styled: list[Step] = []
    for place, step in enumerate(steps):
        side, quantity = step.side, step.quantity
        ticks = abs(step.price - MIDDLE_PRICE) // TICK
        price = priced(side, ticks + style.near_ticks - 1)
        if step.kind in (Kind.CANCEL, Kind.REPLACE):
            order = styled[step.target]
            entered = _ICEBERG_PARTS * QUANTITY if order.display_qty else QUANTITY
            quantity = entered + QUANTITY if step.kind is Kind.REPLACE else 0
            order = order._replace(kind=step.kind, target=step.target)
        else:
            if step.kind is Kind.CROSS:
                taken = near_quantities[step.symbol, opposite(side)]
                quantity = sum(taken.popleft() for _ in range(TAKEN_BY_A_CROSSING_ORDER))
                price = 0 if place in market else priced(opposite(side), style.near_ticks)
            else:
                quantity *= _ICEBERG_PARTS if place in icebergs else 1
                if ticks == 1:
                    near_quantities[step.symbol, side].append(quantity)
                    price = priced(side, chooser.randint(1, style.near_ticks))
            order = step._replace(
                side=SELL_SHORT if side == SELL and style.has_margin else side,
                display_qty=QUANTITY if place in icebergs else 0,
                is_post_only=place in post_only,
                self_trade_group=chooser.choice(_GROUPS) if place in grouped else 0,
            )
        styled.append(order._replace(quantity=quantity, price=price))
    return styled


class Flow:
    """The endless requests of one session, numbered from 0: its cycle, repeated.

    The same seed, symbols and style make the same flow.
    """

    def __init__(self, seed: str, symbols: Sequence[str], style: Style = STYLES["plain"]) -> None:
        chooser = random.Random(seed)
        self.steps = _styled(list(_cycle(chooser, symbols)), style, chooser)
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


class Sweeps(Flow):
    """Rounds of SWEPT_ORDERS sales of one share at the middle price, and a purchase of them all.
    The last round of a cycle is shorter.

    Another session's crossing order may take some of these shares. It then leaves as many at the
    next price, so the purchase has that price as its limit and is always filled.
    """

    def __init__(self, symbol: str) -> None:
        self.steps, self._canceled_by = [], {}
        while (first := len(self.steps)) < CYCLE:
            last = first + self.round_at(first) - 1
            sales = (Step(Kind.NEW, n, symbol, SELL, 1, MIDDLE_PRICE) for n in range(first, last))
            self.steps += [
                *sales,
                Step(Kind.CROSS, last, symbol, BUY, last - first, priced(SELL, 1)),
            ]

    @staticmethod
    def round_at(number: int) -> int:
        """The number of requests in the round that starts with request `number`."""
        return min(SWEPT_ORDERS + 1, CYCLE - number % CYCLE)
