"""Pending mass cancels. Each log entry processes one part of them.

One request, a disconnect or the end of a day may cancel 100,000 orders. Canceling them at once
would stall every node, and so every client. The orders that are canceled and those that are
visited per timestamp are therefore bounded, and the remainder of each mass cancel is part of the
replicated state.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Hashable, Iterable, Iterator, Sequence
from itertools import chain
from operator import attrgetter
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.matching.types import BUY, LASTING, SALES, SELL
from replicated_exchange.oms.commands.kinds import as_tuples
from replicated_exchange.oms.commands.numbered_orders import ALL_GROUPS
from replicated_exchange.oms.events import CancelReason, Event
from replicated_exchange.oms.named_tuples import values_before
from replicated_exchange.oms.state.ex_dividend import ExDividend
from replicated_exchange.oms.state.ex_split import ExSplit
from replicated_exchange.oms.state.order_state import Order, mandate_name, split_mandate_name

CANCELED_TOGETHER = 200
"""Most orders that mass cancels remove per timestamp, that is, per log entry."""

SEARCH_UNITS = 800
"""The units (oms.state.work) that mass cancels use per timestamp to find their orders."""

WINDOW = 256
"""The orders that a search visits at a time."""

WAITING_MAX = 1_000
"""Most mass cancels that one session may have requested and that are not yet answered."""

SIDES_OF: Final = {0: (), BUY: (BUY,), SELL: SALES}
"""Maps the side in a request (0: all) to `Cancel.sides`."""

_HALTED: Final = int(CancelReason.HALTED_BY_STATUS)
_OF_MEMBERS: Final = (int(CancelReason.MASS_CANCEL), int(CancelReason.SESSION_CLOSED))


class Cancel(NamedTuple):
    """The remainder of one mass cancel: the matching open orders up to order_id `through`, the last
    order_id when the cancel was accepted.

    Processing continues in `session` after order_id `after`; with `is_for_all`, the later sessions
    follow. `expired_by_ns` selects the orders expired by then and overrides the other filters.
    `reason` is a CancelReason, `canceled` counts the orders so far, and `answer` is the final
    event, or (). With `ends_day`, the trading day ends when the last order is canceled.

    `has_lane` is false for a cancel that was accepted under rules 4.
    Expiry continues after (`after_ns`, `after`), and the search for pegged and minimum-quantity
    orders after `turns_after`. `skipped` is (symbol, session, after_ns, after) for the first order
    that was left because its instrument was busy.
    """

    reason: int
    through: int
    session: str = ""
    is_for_all: bool = False
    symbol: str = ""  # "": all
    sides: tuple[int, ...] = ()  # (): all
    group_id: int = ALL_GROUPS
    only_channel: int = -1  # -1: all
    spares_lasting: bool = False  # GTC and GTD orders stay
    expired_by_ns: int = 0
    ends_day: bool = False
    after: int = 0
    canceled: int = 0
    answer: Event = ()
    has_lane: bool = False
    after_ns: int = 0
    turns_after: int = 0
    skipped: tuple[Any, ...] = ()
    adjustment: tuple[int, ...] = ()  # an ExDividend or ExSplit: the orders that follow it stay
    account: str = ""  # "": all; only in a session with several accounts
    bars_trades: bool = False  # as the cancel of a halt always does

    @property
    def lane(self) -> tuple[int, str | None, str]:
        """The cancels of one lane share one turn. All requests of a session have one lane."""
        if self.reason == CancelReason.MASS_CANCEL:
            return self.reason, None if self.is_for_all else self.session, ""
        return self.reason, None if self.is_for_all else self.whose, self.symbol

    @property
    def whose(self) -> str:
        """A name for the orders of the session, or for those of one of its accounts."""
        return mandate_name(self.session, self.account) if self.account else self.session

    @property
    def is_request(self) -> bool:
        """Whether it needs an answer of its own, so that no later cancel can replace it."""
        return self.is_for_all or self.reason == CancelReason.MASS_CANCEL

    def values(self) -> tuple[Any, ...]:
        """The fields; those since rules 5, 6 or 8 only if one of them is in use."""
        if self.bars_trades:
            return self[:]
        if self.account or self.adjustment:
            return self[: -1 if self.account else -2]
        of_rules_4 = values_before(self, "has_lane")
        return values_before(self, "adjustment") if any(self[len(of_rules_4) :]) else of_rules_4

    @property
    def is_early(self) -> bool:
        """Whether it goes ahead of a member's request that waits (oms.handlers.early_cancels)."""
        return not self.answer and self.reason in _OF_MEMBERS

    @property
    def bar(self) -> Cancel | None:
        """Its choice of orders without its progress, if these orders must not trade."""
        if not (self.through and (self.bars_trades or self.reason == _HALTED)):
            return None
        return self._replace(after=0, canceled=0, answer=(), turns_after=0, skipped=())

    def covers(self, order: Order) -> bool:
        """Whether it cancels this order of its session."""
        return order.order_id <= self.through and self.fits(order)

    def fits(self, order: Order) -> bool:
        return (
            self.symbol in ("", order.symbol)
            and self.account in ("", order.account)
            and (not self.sides or order.side in self.sides)
            and self.group_id in (ALL_GROUPS, order.group_id)
            and (self.only_channel == -1 or is_of_channel(order, self.only_channel))
            and not (self.spares_lasting and order.time_in_force in LASTING)
            and not (self.adjustment and self._follows_action(order))
        )

    def _follows_action(self, order: Order) -> bool:
        is_adjusted = order.order_reference_number > self.through
        kind = ExSplit if len(self.adjustment) > len(ExDividend._fields) else ExDividend
        return is_adjusted or kind(*self.adjustment).spares(order)


def is_of_channel(order: Order, channel: int) -> bool:
    """Whether an order was numbered in this channel. A named order belongs to channel 0, unless its
    name has the form of a number in another channel."""
    head, colon, _ = order.cl_ord_id.partition(":")
    return head == str(channel) if colon else channel == 0


Bars: TypeAlias = dict[str, tuple[Cancel, ...]]
"""By session: the `Cancel.bar` of each cancel whose orders must not trade. Their sequence is not
replicated."""


def bar_of(order: Order, bars: Bars) -> Cancel | None:
    """The cancel that keeps an order from trading: a halt, or else the earliest one."""
    own = bars.get(order.owner)
    if not own:
        return None
    covering = (each for each in own if each.covers(order))
    return min(covering, key=lambda each: (each.bars_trades, each.through, each), default=None)


def rows_of_bars(bars: Bars) -> tuple[Any, ...]:
    """The bars of one instrument for a snapshot. A halt needs only (Cancel.whose, through)."""
    listed = sorted(chain.from_iterable(bars.values()), key=attrgetter("through"))
    halts = {each.whose: each.through for each in listed if not each.bars_trades}
    return *sorted(halts.items()), *sorted(each.values() for each in listed if each.bars_trades)


def bars_in(rows: Iterable[Sequence[Any]]) -> Bars:
    """The inverse of `rows_of_bars`."""
    bars: Bars = {}
    for row in rows:
        if isinstance(row[0], str):
            session, account = split_mandate_name(row[0])
            bar = Cancel(_HALTED, row[1], session, account=account)
        else:
            bar = Cancel(*as_tuples(tuple(row)))
        bars[bar.session] = (*bars.get(bar.session, ()), bar)
    return bars


class CancelQueue:
    """The pending cancels, in lanes that take turns. Within a lane they run one after the other, so
    a session with many requests delays only itself. All operations but iteration are O(1).

    The queue is bounded: a session has at most WAITING_MAX requests, and a cancel that the exchange
    starts for a session replaces the earlier one with the same reason and symbol."""

    __slots__ = ("_count", "_lanes", "without_lane")

    def __init__(self, cancels: Iterable[Cancel] = ()) -> None:
        self._lanes: OrderedDict[Hashable, deque[Cancel]] = OrderedDict()
        self._count = 0
        self.without_lane = 0
        """The cancels of rules 4. Each has turns of its own."""
        for cancel in cancels:
            self._add(cancel)

    def __iter__(self) -> Iterator[Cancel]:
        return chain.from_iterable(self._lanes.values())

    def __len__(self) -> int:
        return self._count

    @property
    def lanes(self) -> int:
        return len(self._lanes)

    def heads(self) -> Iterator[Cancel]:
        """The first cancel of each lane."""
        return (lane[0] for lane in self._lanes.values())

    def in_lane(self, reason: int, session: str | None, symbol: str = "") -> deque[Cancel]:
        """The cancels of a lane. The session None stands for all."""
        return self._lanes.get((reason, session, symbol)) or deque()

    def put_first(self, cancel: Cancel) -> bool:
        """Give a new cancel the next turn, unless it must wait for earlier requests in its lane.
        Return whether it has the turn."""
        lane = self._lanes.get(cancel.lane) if cancel.has_lane else None
        if lane is not None and cancel.is_request:
            self._add(cancel)
            return False
        if lane is not None:
            self._count -= len(lane)
            lane.clear()
        self._lanes.move_to_end(self._add(cancel), last=False)
        return True

    @property
    def first(self) -> Cancel:
        """The cancel that has the next turn."""
        return next(iter(self._lanes.values()))[0]

    def end_turn(self, rest: Cancel | None) -> None:
        """Replace the first cancel by its remainder, if it has one, and put its lane last."""
        key, lane = self._lanes.popitem(last=False)
        if rest is not None:
            lane[0] = rest
        else:
            self._count -= 1
            self.without_lane -= not lane.popleft().has_lane
        if lane:
            self._lanes[key] = lane

    def count_for(self, bar: Cancel, orders: int) -> None:
        """Count orders that have left before their cancel has reached them. O(its lane)."""
        lane = self.in_lane(*bar.lane)
        for place, cancel in enumerate(lane):
            if cancel.through == bar.through and cancel.bar == bar:
                lane[place] = cancel._replace(canceled=cancel.canceled + orders)
                return

    def take_answers(self, reason: int, session: str) -> list[Cancel]:
        """Return the cancels of a session with this reason that have an answer. They continue
        without it."""
        taken = []
        for lane in self._lanes.values() if self.without_lane else [self.in_lane(reason, session)]:
            if lane and lane[0].answer and (lane[0].reason, lane[0].session) == (reason, session):
                taken.append(lane[0])
                lane[0] = lane[0]._replace(answer=())
        return taken

    def _add(self, cancel: Cancel) -> Hashable:
        key = cancel.lane if cancel.has_lane else object()
        self._lanes.setdefault(key, deque()).append(cancel)
        self._count += 1
        self.without_lane += not cancel.has_lane
        return key


class Cancels:
    """The queue of pending mass cancels, and the work that they have done at the latest
    timestamp."""

    __slots__ = ("_searched", "_taken", "_time_ns", "failing_disconnects", "set_aside", "waiting")

    def __init__(
        self,
        time_ns: int = 0,
        taken: int = 0,
        waiting: Iterable[Any] = (),
        searched: int = 0,
        set_aside: Iterable[Any] = (),
        failing_disconnects: Iterable[str] = (),
    ) -> None:
        self._time_ns, self._taken, self._searched = time_ns, taken, searched
        self.waiting = CancelQueue(Cancel(*as_tuples(fields)) for fields in waiting)
        self.set_aside = [Cancel(*as_tuples(fields)) for fields in set_aside]
        """The cancels that wait for the end of a quarantine. Their orders do not trade."""
        self.failing_disconnects = dict.fromkeys(failing_disconnects)
        """The sessions whose cancels on disconnect are set aside until then."""

    @property
    def is_quarantined(self) -> bool:
        return bool(self.set_aside or self.failing_disconnects)

    def values(self) -> tuple[Any, ...]:
        """The arguments of __init__; () before the first cancel, as in states of rules 3."""
        if not (self._time_ns or self.waiting or self.is_quarantined):
            return ()
        later: tuple[Any, ...] = (self._searched,) if self._searched else ()
        if self.is_quarantined:
            set_aside = tuple(map(Cancel.values, self.set_aside))
            later = self._searched, set_aside, tuple(self.failing_disconnects)
        return self._time_ns, self._taken, tuple(map(Cancel.values, self.waiting)), *later

    def warnings(self) -> Iterator[str]:
        """For the status of a node."""
        sessions = {*self.failing_disconnects, *(each.session for each in self.set_aside)}
        if sessions:
            yield (
                f"quarantined: cancels of {len(sessions):,} session(s), such as {min(sessions)}. "
                "Their orders stay open, and cannot trade. When the fault is corrected, run "
                "`exchange recovery end-quarantine`"
            )

    def room(self, now_ns: int) -> int:
        """How many more orders may be canceled at this timestamp."""
        return CANCELED_TOGETHER - self.taken(now_ns)

    def units(self, now_ns: int) -> int:
        """How many more units searches may use at this timestamp."""
        return SEARCH_UNITS - (self._searched if now_ns == self._time_ns else 0)

    def taken(self, now_ns: int) -> int:
        return self._taken if now_ns == self._time_ns else 0

    def count(self, now_ns: int, orders: int, units: int) -> None:
        if now_ns != self._time_ns:
            self._time_ns, self._taken, self._searched = now_ns, 0, 0
        self._taken += orders
        self._searched += units
