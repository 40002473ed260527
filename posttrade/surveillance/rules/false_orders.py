"""Layering and spoofing: orders that are shown to move others, and are not meant to trade.

An execution opens a case if its party shows, or has just shown, far more on the other side. The
case becomes a finding if the party removes those orders soon, and does not show them again.
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import islice
from typing import Final

from posttrade.surveillance.alerts import JOINED, Finding, Step, money, percent, side_name
from posttrade.surveillance.facts import DISCONNECT, Activity, Fill, Instrument, Placed
from posttrade.surveillance.parameters import MILLISECOND_NS, SECOND_NS, Layering, Parameters

ORDERS_MAX: Final = 64
"""Of a party's resting orders, a case looks at the newest ones."""
_LAYER_FRACTION: Final = 5
"""An order below a fifth of the largest one is no layer of its own."""


@dataclass(slots=True, eq=False)
class Case:
    """`loud` are the orders on the other side of `fills`. `quiet` is the size of the side that
    trades, and `depth` the usual one of the instrument."""

    activity: Activity
    loud: list[Placed]
    fills: list[Fill]
    quiet: int
    depth: int
    due_ns: int
    pulled_ns: int = 0
    """When enough of the loud orders were gone."""

    @property
    def size(self) -> int:
        return sum(order.size for order in self.loud)

    @property
    def is_by_disconnect(self) -> bool:
        return any(order.pull and order.pull[2] == DISCONNECT for order in self.loud)

    def leave_routine(self) -> None:
        """A party that repeats the pattern on both sides all day must not make it its routine."""
        canceled, is_buy = self.activity.canceled, self.loud[0].is_buy
        canceled[is_buy] = max(canceled[is_buy] - sum(order.pulled for order in self.loud), 0)

    def note_pull(self, time_ns: int, rule: Layering) -> None:
        """Once the loud orders are gone, only the time for a new quote is left to wait."""
        pulled = sum(order.pulled for order in self.loud)
        if not self.pulled_ns and 100 * pulled >= rule.canceled_percent * self.size:
            self.pulled_ns, self.due_ns = time_ns, time_ns + rule.requote_ms * MILLISECOND_NS


def case_of(
    activity: Activity, fill: Fill, instrument: Instrument, parameters: Parameters
) -> Case | None:
    """The case that the party's latest execution opens."""
    rule, is_buy, now_ns = parameters.layering, not fill.is_buy, fill.time_ns
    quiet = activity.shown[fill.is_buy]
    gone = _just_pulled(activity, is_buy, now_ns - rule.before_ms * MILLISECOND_NS)
    if not fill.is_taker:
        gone = []
    most = activity.shown[is_buy] + sum(order.size for order in gone)
    if most < rule.imbalance * (quiet + fill.quantity):
        return None
    price, oldest_ns = fill.value // fill.quantity, now_ns - rule.window_s * SECOND_NS
    loud = [
        order
        for order in (*_resting(activity, is_buy), *gone)
        if order.time_ns >= oldest_ns and _is_near(order, price, rule)
    ]
    if not loud:
        return None
    first_seq, size = min(order.event_seq for order in loud), sum(order.size for order in loud)
    fills = [one for one in activity.fills if one.is_buy != is_buy and one.event_seq > first_seq]
    # A party that flashes orders on both sides is one-sided at most moments, but not over time.
    # Shares that it cancels and then takes are one interest, and count once.
    since_ns = min(order.time_ns for order in loud)
    flashed = _just_pulled(activity, fill.is_buy, since_ns)
    taken = sum(one.quantity for one in fills if one.is_taker)
    quiet += sum(one.quantity for one in fills if not one.is_taker)
    quiet += max(taken, sum(order.pulled for order in flashed))
    if not fills or size < rule.imbalance * quiet:
        return None
    # A quoter that cancels as much on the side that trades, all day long, is not one-sided either.
    day_ns = max(now_ns - instrument.day_start_ns, rule.window_s * SECOND_NS)
    if size * day_ns < activity.canceled[fill.is_buy] * rule.routine_s * SECOND_NS:
        return None
    wait_ms = getattr(parameters, _name_of(loud, rule)).cancel_ms
    # Orders that arrive together belong to one plan, so a late cancel is no coincidence.
    paired_ns = rule.paired_ms * MILLISECOND_NS
    start_ns = min(order.time_ns for order in _layers(loud))
    wanted = (*flashed, *(one.placed for one in fills if one.placed))
    if any(abs(order.time_ns - start_ns) < paired_ns for order in wanted):
        wait_ms = max(wait_ms, rule.paired_cancel_ms)
    depth = instrument.usual_depth(since_ns // SECOND_NS)
    case = Case(activity, loud, fills, quiet, depth, now_ns + wait_ms * MILLISECOND_NS)
    case.note_pull(now_ns, rule)
    return case


def finding_of(case: Case, parameters: Parameters) -> Finding | None:
    """Judge a case whose time is over."""
    if not case.pulled_ns:
        return None
    rule, size, first, last = parameters.layering, case.size, case.fills[0], case.fills[-1]
    name = _name_of(case.loud, rule)
    if 100 * size < getattr(parameters, name).depth_percent * case.depth:
        return None
    is_buy, price = not last.is_buy, last.value // last.quantity
    again = sum(o.shown for o in _resting(case.activity, is_buy) if _is_near(o, price, rule))
    if 100 * again >= rule.requote_percent * size:
        return None
    pulls = [(order.pull[1], order) for order in case.loud if order.pull]
    traded = sum(fill.quantity for fill in case.fills)
    start_price = first.price_before or price
    metrics: dict[str, int | float | str] = {
        "loud_orders": len(case.loud),
        "loud_shares": size,
        "price_levels": len({order.price for order in case.loud}),
        "executed_shares": traded,
        "imbalance": round(size / case.quiet, 1),
        "usual_depth": case.depth,
        "canceled_percent": percent(sum(order.pulled for order in case.loud), size),
        "lifetime_ms": sum(at - o.time_ns for at, o in pulls) // len(pulls) // MILLISECOND_NS,
        "fill_to_cancel_ms": (max(at for at, _ in pulls) - last.time_ns) // MILLISECOND_NS,
        "gain_over_last_price": money(
            sum(
                (fill.value - fill.quantity * start_price) * (-1 if fill.is_buy else 1)
                for fill in case.fills
            )
        ),
    }
    steps = [step for order in case.loud for step in order.steps()]
    for fill in case.fills:
        steps += _with_its_order(fill, min(order.time_ns for order in case.loud) - SECOND_NS)
    orders = "1 order" if len(case.loud) == 1 else f"{len(case.loud)} orders"
    summary = (
        f"showed {size:,} shares in {orders} to {side_name(is_buy)}, "
        f"{'bought' if last.is_buy else 'sold'} {traded:,}, and canceled the rest"
    )
    return Finding(name, first.event_seq, case.activity.symbol, summary, metrics, steps)


def _name_of(loud: list[Placed], rule: Layering) -> str:
    return "layering" if len(_layers(loud)) >= rule.orders else "spoofing"


def _layers(loud: list[Placed]) -> list[Placed]:
    largest = max(order.size for order in loud)
    return [order for order in loud if _LAYER_FRACTION * order.size >= largest]


def _with_its_order(fill: Fill, since_ns: int) -> list[Step]:
    order = fill.placed
    return [*(order.steps()[:1] if order and order.time_ns >= since_ns else ()), fill.step()]


def _resting(activity: Activity, is_buy: bool) -> list[Placed]:
    newest = islice(reversed(activity.resting.values()), ORDERS_MAX)
    return [order for order in newest if order.is_buy == is_buy and order.shown]


def _just_pulled(activity: Activity, is_buy: bool, since_ns: int) -> list[Placed]:
    found = []
    for order in reversed(activity.pulled):
        if order.pull is None or order.pull[1] < since_ns:
            break
        if order.is_buy == is_buy:
            found.append(order)
    return found


def _is_near(order: Placed, price: int, rule: Layering) -> bool:
    return 10_000 * abs(order.price - price) <= rule.near_bps * price


# ---- baits ----


@dataclass(slots=True, eq=False)
class Bait:
    """An order that bettered the best price, the order of another party that joined it, and the
    execution against that one."""

    order: Placed
    joiner: Placed
    fill: Fill

    def has_worked(self, parameters: Parameters) -> bool:
        order, rule = self.order, parameters.spoofing
        return (
            order.pull is not None
            and not order.shown
            and abs(order.pull[1] - self.fill.time_ns) <= rule.bait_ms * MILLISECOND_NS
            and self.fill.quantity >= rule.bait_multiple * order.size
            and not order.executed
        )


def bait_of(activity: Activity, fill: Fill, joiner: Placed, parameters: Parameters) -> Bait | None:
    """`fill` has just taken shares of `joiner`. A party that offers much on the joiner's side
    wants to trade there, so all its orders of that side must be small."""
    is_buy, since_ns = joiner.is_buy, fill.time_ns - parameters.spoofing.bait_ms * MILLISECOND_NS
    orders = (*_just_pulled(activity, is_buy, since_ns), *_resting(activity, is_buy))
    if fill.quantity < parameters.spoofing.bait_multiple * sum(order.size for order in orders):
        return None
    for order in orders:
        if order.improves and not order.executed and order.event_seq < joiner.event_seq:
            is_joined = joiner.price >= order.price if is_buy else joiner.price <= order.price
            if is_joined and (order.pull is None or joiner.event_seq < order.pull[0]):
                return Bait(order, joiner, fill)
    return None


def finding_of_baits(activity: Activity, baits: list[Bait]) -> Finding:
    traded = sum(bait.fill.quantity for bait in baits)
    shown = sum(bait.order.size for bait in baits)
    steps = [step for bait in baits for step in (*bait.order.steps(), bait.fill.step())]
    steps += [bait.joiner.steps()[0]._replace(note=JOINED) for bait in baits]
    summary = (
        f"bettered the best price with {shown:,} shares in {len(baits)} canceled "
        f"{'order' if len(baits) == 1 else 'orders'}, and traded {traded:,} against those "
        "who joined"
    )
    metrics: dict[str, int | float | str] = {
        "baits": len(baits),
        "bait_shares": shown,
        "executed_shares": traded,
    }
    return Finding("spoofing", baits[-1].fill.event_seq, activity.symbol, summary, metrics, steps)
