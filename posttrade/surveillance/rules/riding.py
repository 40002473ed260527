"""A party opens a position, others move the price, and it closes the position with a gain.

That is ordinary trading, unless the same other party follows it again and again, or a few parties
alone make a steep move.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from replicated_exchange.posttrade.surveillance.alerts import (
    MOVES_THE_PRICE,
    Finding,
    money,
    percent,
)
from replicated_exchange.posttrade.surveillance.facts import Activity, Fill, Instrument
from replicated_exchange.posttrade.surveillance.parameters import SECOND_NS, FrontRunning, Ramping
from replicated_exchange.posttrade.surveillance.rules.habits import Hint

_MOVER_STEPS: Final = 3


class _Mover(NamedTuple):
    """Another party, and the net shares that it has taken in the direction of a ride."""

    shares: int
    activity: Activity
    fills: list[Fill]


class Ride(NamedTuple):
    """`gain` is that of one share, and `volume` everybody's since the last opening trade."""

    instrument: Instrument
    activity: Activity
    opening: list[Fill]
    closing: list[Fill]
    shares: int
    price: int
    gain: int
    volume: int


def ride_of(activity: Activity, executed: int, instrument: Instrument, bps: int) -> Ride | None:
    """The party's last run of trades on one side, if the `executed` shares of its latest trade have
    just closed half of it with a gain of `bps`."""
    fills = activity.fills
    is_buy, start, end = not fills[-1].is_buy, len(fills), len(fills)
    shares = value = closed = closed_value = 0
    for fill in reversed(fills):
        if fill.is_buy == is_buy:
            shares += fill.quantity
            value += fill.value
        elif shares:
            break
        else:
            closed += fill.quantity
            closed_value += fill.value
            end -= 1
        start -= 1
    if not 2 * (closed - executed) < shares <= 2 * closed:
        return None
    price, last = value // shares, fills[end - 1]
    gain = (closed_value // closed - price) * (1 if is_buy else -1)
    if 10_000 * gain < bps * price:
        return None
    volume = instrument.continuous_volume + executed - last.volume_before - last.quantity
    return Ride(instrument, activity, fills[start:end], fills[end:], shares, price, gain, volume)


def ahead_of_a_block(ride: Ride, rule: FrontRunning) -> tuple[str, Hint] | None:
    """Return the other party too. A trader who has seen the first slices of a block uses no secret,
    so that party must not have traded the same way shortly before."""
    least = max(rule.block_shares, ride.volume // 2)
    if (
        10_000 * ride.gain < rule.gain_bps * ride.price
        or 100 * ride.shares < rule.size_percent * least
        or ride.volume < least
        or not (movers := _movers(ride)[:1])
    ):
        return None
    (shares, other, taken), first, last = movers[0], ride.opening[0], ride.opening[-1]
    window_ns = rule.slices_s * SECOND_NS
    if (
        shares < least
        or 100 * ride.shares < rule.size_percent * shares
        or taken[0].time_ns > last.time_ns + window_ns
        or any(
            fill.is_buy == first.is_buy and 0 <= first.time_ns - fill.time_ns <= window_ns
            for fill in other.fills
        )
    ):
        return None
    return other.party, Hint(_described("front_running", ride, movers))


def pump(ride: Ride, rule: Ramping) -> Finding | None:
    """The party has been much of the market while it built its position, and a few others are
    nearly all of it during the move."""
    first, last = ride.opening[0], ride.opening[-1]
    meanwhile = last.volume_before + last.quantity - first.volume_before
    if (
        10_000 * ride.gain < rule.pump_bps * ride.price
        or len(ride.opening) < rule.orders
        or 100 * ride.shares < rule.volume_percent * meanwhile
    ):
        return None
    movers = _movers(ride)[: rule.pump_party_count]
    if 100 * sum(each.shares for each in movers) < rule.pump_percent * ride.volume:
        return None
    return _described("ramping", ride, movers)


def _movers(ride: Ride) -> list[_Mover]:
    """The largest first. This reads every party of the instrument, so the rules call it last."""
    movers, last = [], ride.opening[-1]
    for other in ride.instrument.activities.values():
        if other is ride.activity or not other.fills or other.fills[-1].event_seq < last.event_seq:
            continue
        taken = [fill for fill in other.fills if fill.is_taker and fill.event_seq > last.event_seq]
        if (net := sum(fill.bought for fill in taken) * (1 if last.is_buy else -1)) > 0:
            movers.append(_Mover(net, other, taken))
    return sorted(movers, key=lambda each: -each.shares)


def _described(rule: str, ride: Ride, movers: list[_Mover]) -> Finding:
    opened, closed = ("bought", "sold") if ride.opening[0].is_buy else ("sold", "bought")
    moved, shares = sum(each.shares for each in movers), sum(f.quantity for f in ride.closing)
    gain_bps = round(10_000 * ride.gain / ride.price, 1)
    names = ", ".join(each.activity.party for each in movers)
    summary = (
        f"{opened} {ride.shares:,} shares before {names} {opened} {moved:,}, and {closed} "
        f"{shares:,} with a gain of {gain_bps:g} bps"
    )
    metrics: dict[str, int | float | str] = {
        "own_shares": ride.shares,
        "moving_shares": moved,
        "volume_percent": percent(moved, ride.volume),
        "gain_bps": gain_bps,
        "profit": money(ride.gain * min(shares, ride.shares)),
    }
    steps = [fill.step() for fill in (*ride.opening, *ride.closing)]
    steps += (fill.step(MOVES_THE_PRICE) for each in movers for fill in each.fills[:_MOVER_STEPS])
    return Finding(rule, ride.closing[-1].event_seq, ride.activity.symbol, summary, metrics, steps)
