"""Front running: a firm trades for itself ahead of a client's block, and closes afterwards."""

from __future__ import annotations

from dataclasses import dataclass

from posttrade.surveillance.alerts import Finding, Step, money, percent
from posttrade.surveillance.facts import Activity, Fill, Instrument
from posttrade.surveillance.parameters import MILLISECOND_NS, SECOND_NS, FrontRunning


@dataclass(slots=True, eq=False)
class Lead:
    """The firm's executions before a block, which have left it `shares` on the block's side."""

    block: Step
    ahead: list[Fill]
    shares: int


def lead_of(
    activity: Activity, instrument: Instrument, block: Step, rule: FrontRunning
) -> Lead | None:
    """Each execution is tried as the start, the earliest first, so that earlier trades do not hide
    a lead. A desk that trades all day has short runs in one direction by chance, so a lead must
    exceed what the desk trades in an average window."""
    window_ns, sign = rule.before_s * SECOND_NS, 1 if block.side == "buy" else -1
    own = [f for f in activity.fills if f.is_own and f.time_ns >= block.time_ns - window_ns]
    for ahead in (own[at:] for at, fill in enumerate(own) if sign * fill.bought > 0):
        shares = sign * sum(fill.bought for fill in ahead)
        traded = sum(fill.quantity for fill in ahead)
        earlier = activity.made + activity.taken - traded
        usual = instrument.per_window(earlier, ahead[0].time_ns, window_ns)
        if (
            100 * shares >= rule.size_percent * block.quantity
            and 100 * shares >= rule.one_way_percent * traded
            and 100 * shares >= rule.pace_percent * usual
        ):
            return Lead(block, ahead, shares)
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
    summary = (
        f"{'bought' if is_buy else 'sold'} {lead.shares:,} shares for the firm before a client's "
        f"order of {block.quantity:,}, and {'sold' if is_buy else 'bought'} {closed:,} after it"
    )
    metrics: dict[str, int | float | str] = {
        "block_shares": block.quantity,
        "own_shares": lead.shares,
        "lead_ms": (block.time_ns - opening[-1].time_ns) // MILLISECOND_NS,
        "closed_percent": percent(closed, lead.shares),
        "profit": money(gain),
    }
    steps = [block, *(fill.step("for the firm") for fill in (*lead.ahead, *after))]
    return Finding("front_running", opening[-1].event_seq, activity.symbol, summary, metrics, steps)


def _price(fills: list[Fill]) -> int:
    return sum(fill.value for fill in fills) // sum(fill.quantity for fill in fills)
