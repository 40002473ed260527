"""Front running: a firm trades for itself ahead of a client's block, and closes afterwards."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from replicated_exchange.posttrade.surveillance.alerts import Finding, Step, money, percent
from replicated_exchange.posttrade.surveillance.facts import Activity, Fill, Instrument, bought_by
from replicated_exchange.posttrade.surveillance.parameters import (
    MILLISECOND_NS,
    SECOND_NS,
    FrontRunning,
)

SLICES_KEPT: Final = 50


@dataclass(slots=True, eq=False)
class Lead:
    """The firm's executions before a block, which have left it `shares` on the block's side.
    `block` is the client's order that has reached the size, and `slices` are its other orders."""

    block: Step
    ahead: list[Fill]
    shares: int
    slices: tuple[Step, ...] = ()

    def is_over(self, time_ns: int, rule: FrontRunning) -> bool:
        last_ns = max(step.time_ns for step in (self.block, *self.slices))
        return time_ns > last_ns + rule.after_s * SECOND_NS

    def extend(self, order: Step, rule: FrontRunning) -> bool:
        """Take a further order for a client, if it continues the block."""
        is_part = order.side == self.block.side and not self.is_over(order.time_ns, rule)
        if is_part := is_part and len(self.slices) < SLICES_KEPT:
            self.slices += (order,)
        return is_part


def block_of(orders: list[Step], rule: FrontRunning) -> list[Step]:
    """The fewest of a firm's latest orders for clients that make a block, or none. Client codes do
    not count, because the firm chooses them. Many clients buy and sell, so a block goes one way."""
    last, net = orders[-1], 0
    sign, since_ns = (1 if last.side == "buy" else -1), last.time_ns - rule.slices_s * SECOND_NS
    block, against = [], 0
    for order in reversed(orders):
        if order.time_ns < since_ns or 10 * against > rule.block_shares:
            break
        net += sign * bought_by(order)
        if order.side == last.side:
            block.append(order)
        else:
            against += order.quantity
        if net >= rule.block_shares:
            return block[::-1]
    return []


def lead_of(
    activity: Activity, instrument: Instrument, block: list[Step], rule: FrontRunning
) -> Lead | None:
    """Each execution is tried as the start, the earliest first, so that earlier trades do not hide
    a lead. A desk that trades all day has short runs in one direction by chance, so a lead must
    exceed what the desk trades in an average window."""
    window_ns, sign = rule.before_s * SECOND_NS, 1 if block[0].side == "buy" else -1
    own = [f for f in activity.fills if f.is_own and f.time_ns >= block[0].time_ns - window_ns]
    size = sum(order.quantity for order in block)
    span_ns = window_ns + block[-1].time_ns - block[0].time_ns
    for ahead in (own[at:] for at, fill in enumerate(own) if sign * fill.bought > 0):
        shares = sign * sum(fill.bought for fill in ahead)
        traded = sum(fill.quantity for fill in ahead)
        earlier = activity.made + activity.taken - traded
        usual = instrument.per_window(earlier, ahead[0].time_ns, span_ns)
        if (
            100 * shares >= rule.size_percent * size
            and 100 * shares >= rule.one_way_percent * traded
            and 100 * shares >= rule.pace_percent * usual
        ):
            return Lead(block[-1], ahead, shares, tuple(block[:-1]))
    return None


def finding_of(activity: Activity, lead: Lead, rule: FrontRunning) -> Finding | None:
    """Judge a lead after another execution of the firm."""
    block, is_buy = lead.block, lead.block.side == "buy"
    after = [fill for fill in activity.fills if fill.is_own and fill.event_seq > block.event_seq]
    closed = sum(fill.bought for fill in after) * (-1 if is_buy else 1)
    if 100 * closed < rule.closed_percent * lead.shares:
        return None
    opening = [fill for fill in lead.ahead if fill.is_buy == is_buy]
    closing = [fill for fill in after if fill.is_buy != is_buy]
    gain = (_price(closing) - _price(opening)) * min(closed, lead.shares) * (1 if is_buy else -1)
    orders = block, *lead.slices
    size = sum(order.quantity for order in orders)
    in_slices = f" in {len(orders)} slices" if lead.slices else ""
    summary = (
        f"{'bought' if is_buy else 'sold'} {lead.shares:,} shares for the firm before a client's "
        f"order of {size:,}{in_slices}, and {'sold' if is_buy else 'bought'} {closed:,} after it"
    )
    metrics: dict[str, int | float | str] = {
        "block_shares": size,
        "own_shares": lead.shares,
        "lead_ms": (block.time_ns - opening[-1].time_ns) // MILLISECOND_NS,
        "closed_percent": percent(closed, lead.shares),
        "profit": money(gain),
    }
    steps = [*orders, *(fill.step("for the firm") for fill in (*lead.ahead, *after))]
    return Finding("front_running", opening[-1].event_seq, activity.symbol, summary, metrics, steps)


def _price(fills: list[Fill]) -> int:
    return sum(fill.value for fill in fills) // sum(fill.quantity for fill in fills)
