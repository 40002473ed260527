"""Marking the close: a party pushes the last price in the direction from which it gains."""

from __future__ import annotations

from posttrade.surveillance.alerts import Finding, money, percent
from posttrade.surveillance.facts import Activity, Instrument
from posttrade.surveillance.parameters import MILLISECOND_NS, SECOND_NS, MarkingTheClose


def finding_of(
    activity: Activity, instrument: Instrument, position: int, close: int, rule: MarkingTheClose
) -> Finding | None:
    """A push may take two seconds or two minutes, so each of the party's late executions is tried
    as its start, the earliest first.

    The party's stake is its position before the push, less its purchases in the closing auction. A
    higher close makes those dearer, so an index fund that buys there has no stake in it.

    The closing auction may undo a push. The attempt still counts, by the prices that it has paid.

    A party that works an order all day also takes shares at its end. A push must therefore exceed
    what the party has taken in an average window of the day before it.
    """
    window_ns = rule.window_s * SECOND_NS
    since_ns = instrument.stopped_ns - window_ns
    late = [fill for fill in activity.fills if fill.time_ns >= since_ns]
    auction, in_auction = activity.closing, activity.bought_in_auction
    for at, first in enumerate(late):
        if not (first.is_taker and first.price_before):
            continue
        sign, fills = (1 if first.is_buy else -1), late[at:]
        pushes = [fill for fill in fills if fill.is_taker and fill.is_buy == first.is_buy]
        pushed = sign * sum(fill.bought for fill in fills if fill.is_taker)
        volume = instrument.continuous_volume - first.volume_before
        before = position - in_auction - sum(fill.bought for fill in fills)
        stake, at_close = sign * (before - in_auction), sign * (close - first.price_before)
        paid = max(sign * (fill.value // fill.quantity - first.price_before) for fill in pushes)
        move = max(at_close, paid)
        earlier = activity.taken - sum(fill.quantity for fill in fills if fill.is_taker)
        usual = instrument.per_window(earlier, first.time_ns, window_ns)
        if (
            len(pushes) >= rule.orders
            and 100 * pushed > rule.volume_percent * volume
            and 10_000 * pushed >= rule.day_bps * instrument.volume
            and 100 * pushed >= rule.pace_percent * usual
            and 10_000 * move >= rule.move_bps * first.price_before
            and 100 * stake >= rule.stake_percent * pushed
        ):
            lasted_ms = (instrument.stopped_ns - first.time_ns) // MILLISECOND_NS
            move_bps = round(10_000 * move / first.price_before, 1)
            what = "close" if move == at_close else "price"
            summary = (
                f"{'bought' if first.is_buy else 'sold'} {percent(pushed, volume):g}% of the "
                f"volume of the last {lasted_ms / 1_000:.1f} s, and the {what} "
                f"{'rose' if first.is_buy else 'fell'} by {move_bps:g} bps in its favor"
            )
            metrics: dict[str, int | float | str] = {
                "shares": pushed,
                "usual_shares": usual,
                "volume_percent": percent(pushed, volume),
                "last_ms": lasted_ms,
                "move_bps": move_bps,
                "close_bps": round(10_000 * at_close / first.price_before, 1),
                "position_before": before,
                "bought_in_auction": in_auction,
                "gain_of_stake": money(stake * at_close),
            }
            steps = [fill.step() for fill in fills] + ([auction] if auction else [])
            symbol = activity.symbol
            return Finding("marking_the_close", first.event_seq, symbol, summary, metrics, steps)
    return None
