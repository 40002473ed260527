"""Ramping: a party walks the price in one direction, and then trades more in the other one."""

from __future__ import annotations

from operator import attrgetter
from typing import Final

from replicated_exchange.posttrade.surveillance.alerts import Finding, money
from replicated_exchange.posttrade.surveillance.facts import Activity, Fill
from replicated_exchange.posttrade.surveillance.parameters import MILLISECOND_NS, SECOND_NS, Ramping

_PRICE_BEFORE: Final = attrgetter("price_before")


def finding_of(activity: Activity, fill: Fill, rule: Ramping) -> Finding | None:
    """Judge the party's latest execution as the end of a ramp. Each earlier one on the other
    side, at a price far enough back, is tried as its start, the earliest first.

    A trader who buys into a rise and sells the same shares has speculated. One who sells far more
    than it has bought gains from the rise elsewhere, and the purchases were the means."""
    fills, is_buy = activity.fills, fill.is_buy
    sign, since_ns = (-1 if is_buy else 1), fill.time_ns - rule.window_s * SECOND_NS
    furthest = sign * fill.price - fill.price * rule.move_bps // 20_000
    if sign * (max if is_buy else min)(map(_PRICE_BEFORE, fills)) > furthest:
        return None
    starts, surplus, share = [], 0, rule.unloaded_percent
    for each in reversed(fills):
        if each.is_buy == is_buy:
            surplus += 100 * each.quantity
        else:
            surplus -= share * each.quantity
            if surplus >= 0 and sign * each.price_before <= furthest:
                starts.append(each)
    if not starts:
        return None
    walked = sum([each.push for each in fills[fills.index(starts[-1]) :] if each.is_buy != is_buy])
    if 10_000 * walked < rule.move_bps * min(map(_PRICE_BEFORE, starts)):
        return None  # the usual case, which spares a look at each start
    for first in reversed(starts):
        at = fills.index(first)
        before = fills[at - 1] if at and fills[at - 1].time_ns >= since_ns else None
        is_start = first.time_ns >= since_ns and first.price_before
        if is_start and (found := _finding_of(activity.symbol, before, fills[at:], rule)):
            return found
    return None


def _finding_of(
    symbol: str, before: Fill | None, fills: list[Fill], rule: Ramping
) -> Finding | None:
    """A ramp starts with a run of purchases, or after a large one. It is no part of a run."""
    first = fills[0]
    sign, start = (1 if first.is_buy else -1), first.price_before
    exits = [fill for fill in fills if fill.is_buy != first.is_buy]
    unloaded = sum(fill.quantity for fill in exits)
    pushed = sum(fill.quantity for fill in fills) - unloaded
    if before and before.is_buy == first.is_buy and 2 * before.quantity <= pushed:
        return None
    pushes = [fill for fill in fills if fill.is_buy == first.is_buy and fill.push]
    # A jump is no walk: it may be the gap of the night, or that of a swept book.
    *small, largest = sorted([0, *(fill.push for fill in pushes)])
    if len(pushes) < rule.orders or largest > 2 * sum(small):
        return None
    peak = max(pushes, key=lambda fill: sign * fill.price)
    move = min(sign * (peak.price - start), sum(fill.push for fill in pushes))
    walk = fills[: fills.index(peak) + 1]
    along = [fill.quantity for fill in walk if fill.is_buy == first.is_buy]
    others = peak.volume_before + peak.quantity - first.volume_before
    others -= sum(fill.quantity for fill in walk)
    gain = sign * sum(fill.value - fill.quantity * start for fill in exits)
    if (
        10_000 * move < rule.move_bps * start
        or 100 * sum(along) < rule.volume_percent * (sum(along) + others)
        or 2 * gain < move * unloaded
    ):
        return None
    move_bps = round(10_000 * move / start, 1)
    summary = (
        f"{'raised' if first.is_buy else 'lowered'} the price by {move_bps:g} bps with "
        f"{pushed:,} shares in {len(pushes)} orders, and {'sold' if first.is_buy else 'bought'} "
        f"{unloaded:,} there"
    )
    metrics: dict[str, int | float | str] = {
        "orders": len(pushes),
        "shares": pushed,
        "move_bps": move_bps,
        "unloaded_shares": unloaded,
        "lasted_ms": (fills[-1].time_ns - first.time_ns) // MILLISECOND_NS,
        "gain_over_last_price": money(gain),
    }
    steps = [fill.step() for fill in fills]
    return Finding("ramping", peak.event_seq, symbol, summary, metrics, steps)
