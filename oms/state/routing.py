"""Other venues with their prices, and the children that are out at them
(docs/rules/routing.md)."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import astuple, dataclass, field
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.accounts.fee_rates import Rate
from replicated_exchange.oms.commands.kinds import as_tuples
from replicated_exchange.oms.events.routing import DEFAULT_ANSWER_MS

QUOTES_LIVE_NS: Final = 2 * 10**9
"""A venue's prices count for this long after its last sign of life."""
NEXT_PRICE_NS: Final = 10**9
"""No order waits for the next price of a venue that has a child of this age."""
FILLS_KEPT: Final = 20_000
"""Fills of ended children that are recognized when a venue repeats them."""
NO_END: Final = -1
_DISTINCT_PERCENT: Final = 104
"""A smaller change by a corporate action cannot be told from a move of the market."""


Levels: TypeAlias = tuple[tuple[int, int], ...]
"""(price, shares), the best price first."""


class Quote(NamedTuple):
    """The known prices of a venue in one instrument: the best ones, and the levels behind them. An
    empty side has the price 0. A level has no shares if open children have taken them."""

    bid: int = 0
    bid_qty: int = 0
    ask: int = 0
    ask_qty: int = 0
    deeper_bids: Levels = ()
    deeper_asks: Levels = ()

    def offer_to(self, side: int) -> tuple[int, int]:
        """The best price for an order of this side, and its shares."""
        return (self.ask, self.ask_qty) if side == BUY else (self.bid, self.bid_qty)

    def levels(self, side: int) -> Levels:
        """All levels that an order of this side can take."""
        best = self.offer_to(side)
        return (best, *(self.deeper_asks if side == BUY else self.deeper_bids)) if best[0] else ()

    def with_levels(self, side: int, levels: Levels) -> Quote:
        (price, shares), deeper = levels[0] if levels else (0, 0), levels[1:]
        if side == BUY:
            return self._replace(ask=price, ask_qty=shares, deeper_asks=deeper)
        return self._replace(bid=price, bid_qty=shares, deeper_bids=deeper)

    def with_shares(self, side: int, price: int, shares: int) -> Quote:
        """Change the shares of the level at this price."""
        levels = ((price, shares) if each[0] == price else each for each in self.levels(side))
        return self.with_levels(side, tuple(levels))

    def without(self, side: int, price: int) -> Quote:
        return self.with_levels(side, tuple(each for each in self.levels(side) if each[0] != price))

    def values(self) -> tuple[Any, ...]:
        """The fields for a snapshot. Those of rules 5 know no deeper levels."""
        return tuple(self) if self.deeper_bids or self.deeper_asks else self[:4]


NO_QUOTE: Final = Quote()


def are_distinct(one: int, other: int) -> bool:
    """Whether prices from before and after a corporate action can be told apart."""
    return max(one, other) * 100 >= min(one, other) * _DISTINCT_PERCENT


@dataclass(slots=True, eq=False)
class Child:
    """An IOC order at a venue. Its shares stay part of the leaves and the hold of its parent."""

    child_id: int
    venue: str
    owner: str
    order_id: int
    symbol: str
    side: int
    quantity: int
    price: int
    routed_ns: int
    fee: tuple[int, int]  # the venue's Rate at that time, which the parent holds
    filled_qty: int = 0
    filled_value: int = 0
    exec_ids: list[str] = field(default_factory=list)
    unbooked: list[tuple[str, int, int]] = field(default_factory=list)
    """(ExecID, shares, price) of the fills that wait for their busy instrument."""
    final_qty: int = NO_END  # the filled shares with which the venue has ended it
    problem: str = ""  # of a refused report

    @property
    def has_ended(self) -> bool:
        """Whether no further fill can come. After a refused report only an operator knows that."""
        is_confirmed = self.filled_qty == self.final_qty and not self.problem
        return is_confirmed or self.filled_qty == self.quantity

    @property
    def out_qty(self) -> int:
        """Its part of the parent's leaves."""
        return self.quantity - self.filled_qty + sum(shares for _, shares, _ in self.unbooked)


@dataclass(slots=True, eq=False)
class Parent:
    """The routing of one order, from its first child until it rests or ends."""

    children: list[int] = field(default_factory=list)  # the open ones
    sent: int = 0
    missed: list[tuple[str, int]] = field(default_factory=list)
    """(venue, price) of its children that were not filled. It does not try these again."""
    cancel_reason: int = 0  # of a pending cancel
    cancel_request: str = ""  # its ClOrdID, if a client has asked for it
    awaited: str = ""  # the venue for whose next price its other shares wait


@dataclass(slots=True, eq=False)
class Venue:
    name: str
    fee: Rate
    alive_ns: int = 0  # its last sign of life; 0 while it is down
    latency_us: int = 0
    refused: int = 0  # reports
    quotes: dict[str, Quote] = field(default_factory=dict)
    children: OrderedDict[int, Child] = field(default_factory=OrderedDict)  # the oldest first
    prices_before: dict[str, int] = field(default_factory=dict)
    """By symbol: the last price before a corporate action that its quotes have not followed yet."""

    def is_outdated(self, symbol: str, quote: Quote, last_price: int) -> bool:
        """Whether a best price is nearer, by ratio, to the price before a corporate action than to
        the last price."""
        before = self.prices_before.get(symbol, last_price)
        return are_distinct(before, last_price) and any(
            (price * price > before * last_price) == (before > last_price)
            for price in (quote.bid, quote.ask)
            if price
        )


class Routing:
    """Routing is off while there is no venue."""

    __slots__ = (
        *("answer_ms", "children", "due", "old_fills", "parents", "protects"),
        *("beyond_band", "round_lots", "tries", "venues"),
    )

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start without venues, or restore from the result of `rows`."""
        self.protects = False
        self.round_lots: dict[str, int] = {}  # by symbol; "": of all other instruments
        self.answer_ms = DEFAULT_ANSWER_MS
        self.venues: dict[str, Venue] = {}
        self.children: dict[int, Child] = {}
        self.parents: dict[int, Parent] = {}  # by order_id
        self.due: dict[int, None] = {}
        """The children whose reports wait for their busy instruments."""
        self.old_fills: OrderedDict[tuple[int, str], None] = OrderedDict()
        self.beyond_band: dict[str, int] = {}
        """By symbol: since when the protected prices lie beyond the instrument's own band."""
        self.tries: OrderedDict[int, tuple[int, int]] = OrderedDict()
        """By order_id, for recent orders that have left the book for a venue: their executed
        shares, and how often they have left with these."""
        for what, *values in rows:
            self._restore(what, as_tuples(values))

    def rules(self) -> tuple[Any, ...]:
        """The values of SetRouting."""
        venues = tuple((each.name, *each.fee) for each in self.venues.values())
        round_lots = (tuple(self.round_lots.items()),) if self.round_lots else ()
        return self.protects, self.answer_ms, venues, *round_lots

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.protects or self.answer_ms != DEFAULT_ANSWER_MS:
            yield "rules", self.protects, self.answer_ms
        yield from (("round lot", *each) for each in self.round_lots.items())
        for venue in self.venues.values():
            yield "venue", venue.name, *venue.fee, venue.alive_ns, venue.latency_us, venue.refused
            for symbol, quote in venue.quotes.items():
                yield "quote", venue.name, symbol, *quote.values()
            yield from (("before", venue.name, *each) for each in venue.prices_before.items())
        yield from (("child", *as_tuples(astuple(each))) for each in self.children.values())
        for order_id, parent in self.parents.items():
            values = as_tuples(astuple(parent))  # rules 5 know no `awaited`
            yield "parent", order_id, *(values if parent.awaited else values[:-1])
        yield from (("due", child_id) for child_id in self.due)
        yield from (("fill", *key) for key in self.old_fills)
        yield from (("beyond", *each) for each in self.beyond_band.items())
        yield from (("tries", order_id, *each) for order_id, each in self.tries.items())

    def _restore(self, what: str, values: tuple[Any, ...]) -> None:
        match what:
            case "rules":
                self.protects, self.answer_ms = values
            case "round lot":
                self.round_lots[values[0]] = values[1]
            case "venue":
                self.venues[values[0]] = Venue(values[0], Rate(*values[1:3]), *values[3:])
            case "quote":
                self.venues[values[0]].quotes[values[1]] = Quote(*values[2:])
            case "before":
                self.venues[values[0]].prices_before[values[1]] = values[2]
            case "child":
                child = Child(*values)
                child.exec_ids, child.unbooked = list(child.exec_ids), list(child.unbooked)
                self.add(child)
            case "parent":
                order_id, children, sent, missed, *cancel = values
                self.parents[order_id] = Parent(list(children), sent, list(missed), *cancel)
            case "due":
                self.due[self.children[values[0]].child_id] = None
            case "fill":
                self.old_fills[values] = None
            case "beyond":
                self.beyond_band[values[0]] = values[1]
            case "tries":
                self.tries[values[0]] = values[1], values[2]
            case _:
                raise ValueError(f"routing has no row {what!r}")

    def add(self, child: Child) -> None:
        self.children[child.child_id] = self.venues[child.venue].children[child.child_id] = child

    def remove(self, child: Child) -> None:
        del self.children[child.child_id], self.venues[child.venue].children[child.child_id]
        self.parents[child.order_id].children.remove(child.child_id)
        self.old_fills.update(dict.fromkeys((child.child_id, each) for each in child.exec_ids))
        while len(self.old_fills) > FILLS_KEPT:
            self.old_fills.popitem(last=False)

    def out_qty(self, order_id: int) -> int:
        """The shares of an order that are at other venues."""
        parent = self.parents.get(order_id)
        return sum(self.children[each].out_qty for each in parent.children) if parent else 0

    def is_canceling(self, order_id: int) -> bool:
        return order_id in self.parents and self.parents[order_id].cancel_reason > 0

    def is_canceling_for(self, is_wanted: Callable[[Child], bool]) -> bool:
        """Whether the order of a wanted child has a pending cancel. O(open children)."""
        own = filter(is_wanted, self.children.values())
        return any(self.is_canceling(each.order_id) for each in own)

    def is_overdue(self, child: Child, now_ns: int) -> bool:
        """Whether a child needs an operator, unless its venue still answers."""
        is_old = now_ns - child.routed_ns >= self.answer_ms * 10**6
        return not child.has_ended and (is_old or bool(child.problem))

    def is_usable(self, venue: Venue, now_ns: int) -> bool:
        """Whether a venue's prices count: it is alive, and its oldest child is not overdue."""
        if not venue.alive_ns or now_ns - venue.alive_ns >= QUOTES_LIVE_NS:
            return False
        oldest = next(iter(venue.children.values()), None)
        return oldest is None or not self.is_overdue(oldest, now_ns)

    def answers_soon(self, venue: Venue, now_ns: int) -> bool:
        """Whether the next price of a venue is worth waiting for."""
        oldest = next(iter(venue.children.values()), None)
        is_slow = oldest is not None and now_ns - oldest.routed_ns >= NEXT_PRICE_NS
        return not is_slow and self.is_usable(venue, now_ns)

    def has_child_at(self, parent: Parent, name: str) -> bool:
        return any(self.children[each].venue == name for each in parent.children)

    def is_waiting(self, parent: Parent, now_ns: int) -> bool:
        """Whether the ends of an order's children will soon bring the price that it awaits."""
        name = parent.awaited
        return self.has_child_at(parent, name) and self.answers_soon(self.venues[name], now_ns)

    def ended_waits(self, now_ns: int) -> list[int]:
        """One child of each order that has awaited a price in vain, unless it is due already."""
        waiting = (each for each in self.parents.values() if each.awaited and each.children)
        ended = (each.children[0] for each in waiting if not self.is_waiting(each, now_ns))
        return [each for each in ended if each not in self.due]

    def changes_between(self, before_ns: int, now_ns: int) -> bool:
        """Whether time alone has made a child overdue, or a venue's prices void."""
        return any(
            self.is_usable(each, before_ns) != self.is_usable(each, now_ns)
            for each in self.venues.values()
        ) or any(
            self.is_overdue(each, before_ns) != self.is_overdue(each, now_ns)
            for each in self.children.values()
        )

    def protected_prices(self, symbol: str) -> tuple[int, int]:
        """The highest bid and the lowest offer that protection might have to respect; 0: none."""
        if not self.protects:
            return 0, 0
        quotes = [each.quotes.get(symbol, NO_QUOTE) for each in self.venues.values()]
        bid = max((each.bid for each in quotes), default=0)
        return bid, min((each.ask for each in quotes if each.ask), default=0)
