"""The facts that the rules read: recent orders and executions, by party and instrument.

A party is an account, a group of related accounts, or one client of an omnibus account.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, NamedTuple

from replicated_exchange.posttrade.surveillance.alerts import Step, side_name
from replicated_exchange.posttrade.surveillance.books import Book

FILLS_KEPT: Final = 32
PULLED_KEPT: Final = 16
WITHDRAWN_KEPT: Final = 64
DEPTHS_KEPT: Final = 60
DEPTH_LEVELS: Final = 5
USUAL_KEPT: Final = 31
_USUAL_LEAST: Final = 5


@dataclass(slots=True, eq=False)
class Placed:
    """A recent order that may rest. A replace to another price ends it, and starts a new one."""

    activity: Activity
    order_id: int
    account: str
    event_seq: int
    time_ns: int
    is_buy: bool
    price: int
    size: int
    """The shares that it displayed at first."""
    shown: int
    """The shares that it displays now."""
    is_own: bool
    """Whether its capacity is that of a principal."""
    improves: bool
    """Whether it has bettered the best price of its side."""
    executed: int = 0
    pulled: int = 0
    """The displayed shares that its owner has removed."""
    pull: tuple[int, int, str] | None = None
    """The event, the time and the means of the latest removal."""

    def show_at_most(self, shares: int) -> None:
        if shares < self.shown:
            self.activity.shown[self.is_buy] -= self.shown - shares
            self.shown = shares

    def steps(self) -> list[Step]:
        order = self.account, self.order_id, side_name(self.is_buy)
        steps = [Step(self.event_seq, self.time_ns, "placed", *order, self.size, self.price)]
        if self.pull is not None:
            event_seq, time_ns, means = self.pull
            what, note = ("replaced", "") if means == REPLACE else ("canceled", means)
            steps.append(Step(event_seq, time_ns, what, *order, self.pulled, self.price, 0, note))
        return steps


CANCEL: Final = ""
REPLACE: Final = "replace"
REDUCTION: Final = "reduction"
MASS_CANCEL: Final = "mass cancel"
DISCONNECT: Final = "disconnect"
SELF_TRADE: Final = "self-trade prevention"


class Withdrawal(NamedTuple):
    """An order that its owner has taken out of an auction, and the indicative price before that."""

    placed: Step
    removed: Step
    indicated: int


@dataclass(slots=True, eq=False)
class Fill:
    """The executions of one order in one command of continuous trading. `volume_before` and
    `price_before` are the instrument's."""

    order_id: int
    account: str
    event_seq: int
    time_ns: int
    is_buy: bool
    quantity: int
    value: int
    is_taker: bool
    is_own: bool
    volume_before: int
    price_before: int
    placed: Placed | None

    @property
    def bought(self) -> int:
        return self.quantity if self.is_buy else -self.quantity

    @property
    def price(self) -> int:
        return self.value // self.quantity

    @property
    def push(self) -> int:
        """How far it has moved the last price in its own direction: by taking, or with an order
        that has bettered the best price."""
        if not (self.price_before and (self.is_taker or (self.placed and self.placed.improves))):
            return 0
        return max((self.price - self.price_before) * (1 if self.is_buy else -1), 0)

    def step(self, note: str = "") -> Step:
        order = self.account, self.order_id, side_name(self.is_buy), self.quantity
        return Step(self.event_seq, self.time_ns, "executed", *order, self.price, 0, note)


@dataclass(slots=True, eq=False)
class Activity:
    """One party in one instrument. Lists with two entries have that of sales first."""

    party: str
    symbol: str
    since_seq: int
    resting: dict[int, Placed] = field(default_factory=dict)
    shown: list[int] = field(default_factory=lambda: [0, 0])
    """The sums of `resting`."""
    pulled: list[Placed] = field(default_factory=list)
    fills: list[Fill] = field(default_factory=list)
    traded: int = 0
    """All shares since `since_seq`."""
    canceled: list[int] = field(default_factory=lambda: [0, 0])
    """The displayed shares that it has removed today, except those of findings."""
    made: int = 0
    taken: int = 0
    """Today's shares in continuous trading: of its resting orders, and taken from the book."""
    second: int = 0
    """The latest second with a message or an execution. The next four fields describe it."""
    first_seq: int = 0
    messages: int = 0
    fleeting: int = 0
    """The messages whose orders were gone within quote_stuffing.fleeting_ms."""
    executions: int = 0
    burst: Step | None = None
    """The message with which a second last reached quote_stuffing.messages."""
    closing: Step | None = None
    """Its executions in today's closing auction, netted."""
    crossed: Step | None = None
    """The same for the auction that is trading now."""
    withdrawn: tuple[Withdrawal, ...] = ()
    """From the present auction."""
    removed: int = 0
    """All displayed shares that it has removed since `since_seq`."""
    matched: int = 0
    """Today's shares in trades that look arranged."""
    late_order: Step | None = None
    late_bought: int = 0
    """One of its last-moment orders that have traded in today's closing auction, and the net
    purchases of all of them."""

    def start_second(self, second: int, event_seq: int) -> None:
        self.second, self.first_seq = second, event_seq
        self.messages = self.fleeting = self.executions = 0

    def add_crossed(self, step: Step) -> None:
        net = bought_by(self.crossed) + bought_by(step)
        self.crossed = step._replace(side=side_name(net > 0), quantity=abs(net))

    def add_withdrawal(self, withdrawal: Withdrawal) -> None:
        kept = [*self.withdrawn, withdrawal]
        if len(kept) > WITHDRAWN_KEPT:  # many small orders must not push out the large ones
            kept.remove(min(kept, key=lambda each: each.placed.quantity))
        self.withdrawn = tuple(kept)

    def forget_past_orders(self) -> None:
        self.fills, self.pulled, self.withdrawn = [], [], ()


def usual(values: list[int]) -> int:
    """The median, or 0 if too few values are known."""
    return sorted(values)[len(values) // 2] if len(values) >= _USUAL_LEAST else 0


def bought_by(step: Step | None) -> int:
    return step.quantity * (1 if step.side == "buy" else -1) if step else 0


@dataclass(slots=True, eq=False)
class Instrument:
    symbol: str
    book: Book = field(default_factory=Book)
    activities: dict[str, Activity] = field(default_factory=dict)
    positions: dict[str, int] = field(default_factory=dict)
    """By account."""
    day_start_ns: int = 0
    volume: int = 0
    """Of today."""
    previous_volume: int = 0
    continuous_volume: int = 0
    """Of all days, without auctions."""
    last_price: int = 0
    is_trading: bool = True
    stopped_ns: int = 0
    """When continuous trading ended last."""
    messages: int = 0
    """Of all parties in the present second."""
    rates: list[list[int]] = field(default_factory=lambda: [[0, 0, 0]])
    """For each recent day: its seconds with messages, their messages, and the sum of squares."""
    depths: list[tuple[int, int]] = field(default_factory=list)
    """Each recent second with messages, and the shares at the best prices of the thinner side."""
    tick_size: int = 100
    """A cent, unless the event that has added the instrument is known."""
    traded_ns: int = 0
    """The time of the last trade of continuous trading."""
    is_calling: bool = False
    """Whether an auction is publishing its indicative result, or has yet to trade."""
    call_price: int = 0
    """The last price before the latest auction."""
    indicated: int = 0
    """The indicative price of the present auction, or 0."""
    closing_volume: int = 0
    sizes: list[int] = field(default_factory=list)
    """Of the latest trades of continuous trading."""
    last_change: int = 0
    bounces: list[int] = field(default_factory=list)
    """How much of a change of the price the next one has undone, for the latest such turns."""

    def __del__(self) -> None:
        """Orders and fills refer back to their parties. The core hides them from the garbage
        collector, so only this frees those of a discarded memory."""
        for activity in getattr(self, "activities", {}).values():
            activity.resting = {}
            activity.forget_past_orders()

    def note_change(self, change: int) -> None:
        if change * self.last_change < 0:
            self.bounces.append(min(abs(change), abs(self.last_change)))
            del self.bounces[:-USUAL_KEPT]
        self.last_change = change

    def note_depth(self, second: int) -> None:
        depth = min(self.book.depth(True, DEPTH_LEVELS), self.book.depth(False, DEPTH_LEVELS))
        self.depths = [*self.depths[1 - DEPTHS_KEPT :], (second, depth)]

    def per_window(self, shares: int, until_ns: int, window_ns: int) -> int:
        """Spread the shares of today, until a time, evenly over windows of this length."""
        return shares * window_ns // max(until_ns - self.day_start_ns, window_ns)

    def usual_depth(self, before_second: int) -> int:
        """The median, or 0 if no earlier second is known."""
        depths = sorted(depth for second, depth in self.depths if second < before_second)
        return depths[len(depths) // 2] if depths else 0
