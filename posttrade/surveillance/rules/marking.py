"""Marking the close: a party pushes the last price in the direction from which it gains."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from replicated_exchange.posttrade.surveillance.alerts import Finding, Step, money, percent
from replicated_exchange.posttrade.surveillance.facts import Activity, Instrument, bought_by, usual
from replicated_exchange.posttrade.surveillance.parameters import (
    MILLISECOND_NS,
    SECOND_NS,
    MarkingTheClose,
)
from replicated_exchange.posttrade.surveillance.rules.habits import Hint


class _Push(NamedTuple):
    """A party's trades from some moment until the close. `shares` are those that it has taken in
    the direction of `sign`, of everybody's `volume`. `paid` is the furthest price of these orders,
    from `start_price` on. `position` is the party's before them."""

    steps: list[Step]
    sign: int
    orders: int
    shares: int
    volume: int
    usual: int
    start_price: int
    paid: int
    position: int
    stake: int
    lasted_ms: int
    is_late: bool = True


def finding_of(
    activity: Activity, instrument: Instrument, position: int, close: int, rule: MarkingTheClose
) -> Finding | Hint | None:
    """Several late orders count with a small move, and also if the closing auction undoes it.
    Trades that have set the close count whatever their number, if the move is large. Without a
    stake here they are a hint, because the stake may be a derivative or a fund's value.
    Orders that move the auction too late for an answer need neither a stake nor a repetition."""
    pushes = [
        push
        for push in _pushes(activity, instrument, position, rule)
        if _is_unusual(push, instrument, rule)
    ]
    bounce = rule.bounce_percent * usual(instrument.bounces) // 100
    setting = [p for p in pushes if _sets_the_close(p, close, rule.jump_bps, bounce, rule)]
    crossing = _push_in_auction(activity, instrument, position, close)
    if crossing and _sets_the_close(crossing, close, rule.auction_bps, bounce, rule):
        setting.append(crossing)
    for push in (*(push for push in pushes if _leans_on_the_close(push, close, rule)), *setting):
        if 100 * push.stake >= rule.stake_percent * push.shares:
            return _described(activity, push, close, " in its favor")
    if crossing in setting and (found := _at_the_last_moment(activity, setting[-1], close, rule)):
        return found
    late = next((push for push in setting if push.is_late), None)
    return late and Hint(_described(activity, late, close, ""), size=late.sign)


def is_one_way(hints: list[Hint]) -> bool:
    return len({each.size for each in hints}) == 1


def _pushes(
    activity: Activity, instrument: Instrument, position: int, rule: MarkingTheClose
) -> Iterator[_Push]:
    """A push may take two seconds or many minutes, so each of the party's late executions is tried
    as its start, the earliest first. The window ends with the instrument's last trade.

    The party's stake is its position before the push, less its purchases in the closing auction. A
    higher close makes those dearer, so an index fund that buys there has no stake in it.
    """
    window_ns, in_auction = rule.window_s * SECOND_NS, bought_by(activity.closing)
    since_ns = instrument.stopped_ns - max(rule.last_s, rule.window_s) * SECOND_NS
    late = [fill for fill in activity.fills if fill.time_ns >= since_ns]
    for at, first in enumerate(late):
        if not (first.is_taker and first.price_before):
            continue
        sign, fills = (1 if first.is_buy else -1), late[at:]
        taken = [fill for fill in fills if fill.is_taker]
        pushes = [fill for fill in taken if fill.is_buy == first.is_buy]
        before = position - in_auction - sum(fill.bought for fill in fills)
        earlier = activity.taken - sum(fill.quantity for fill in taken)
        span_ns = max(window_ns, fills[-1].time_ns - first.time_ns)
        yield _Push(
            [fill.step() for fill in fills] + ([activity.closing] if activity.closing else []),
            sign,
            orders=len(pushes),
            shares=sign * sum(fill.bought for fill in taken),
            volume=instrument.continuous_volume - first.volume_before,
            usual=instrument.per_window(earlier, first.time_ns, span_ns),
            start_price=first.price_before,
            paid=max(sign * (fill.price - first.price_before) for fill in pushes),
            position=before,
            stake=sign * (before - in_auction),
            lasted_ms=(instrument.stopped_ns - first.time_ns) // MILLISECOND_NS,
            is_late=first.time_ns >= (instrument.traded_ns or instrument.stopped_ns) - window_ns,
        )


def _push_in_auction(
    activity: Activity, instrument: Instrument, position: int, close: int
) -> _Push | None:
    step, start = activity.closing, instrument.call_price
    if not (step and step.quantity and start):
        return None
    sign, before = (1 if step.side == "buy" else -1), position - bought_by(step)
    sizes = step.quantity, instrument.closing_volume, 0
    return _Push([step], sign, 1, *sizes, start, sign * (close - start), before, sign * before, 0)


def _is_unusual(push: _Push, instrument: Instrument, rule: MarkingTheClose) -> bool:
    """A party that works an order all day also takes shares at its end."""
    return (
        10_000 * push.shares >= rule.day_bps * instrument.volume
        and 100 * push.shares >= rule.pace_percent * push.usual
    )


def _leans_on_the_close(push: _Push, close: int, rule: MarkingTheClose) -> bool:
    move = max(push.sign * (close - push.start_price), push.paid)
    return (
        push.is_late
        and push.orders >= rule.orders
        and 100 * push.shares > rule.volume_percent * push.volume
        and 10_000 * move >= rule.move_bps * push.start_price
    )


def _at_the_last_moment(
    activity: Activity, push: _Push, close: int, rule: MarkingTheClose
) -> Finding | None:
    shares, order = push.sign * activity.late_bought, activity.late_order
    if order is None or 100 * shares <= rule.jump_volume_percent * push.volume:
        return None
    found = _described(activity, push, close, f" on its orders of the last {rule.late_s} s")
    metrics = found.metrics | {"late_shares": shares}
    return found._replace(metrics=metrics, steps=[order, *found.steps])


def _sets_the_close(push: _Push, close: int, bps: int, bounce: int, rule: MarkingTheClose) -> bool:
    """In a wide spread every other trade moves the price far, so the move must exceed `bounce`."""
    move = min(push.sign * (close - push.start_price), push.paid)
    return (
        100 * push.shares > rule.jump_volume_percent * push.volume
        and 10_000 * move >= bps * push.start_price
        and move > bounce
    )


def _described(activity: Activity, push: _Push, close: int, favor: str) -> Finding:
    at_close, is_buy = push.sign * (close - push.start_price), push.sign > 0
    move = max(at_close, push.paid)
    move_bps, share = round(10_000 * move / push.start_price, 1), percent(push.shares, push.volume)
    is_auction = push.steps[0] is activity.closing
    when = "closing auction" if is_auction else f"last {push.lasted_ms / 1_000:.1f} s"
    summary = (
        f"{'bought' if is_buy else 'sold'} {share:g}% of the volume of the {when}, and the "
        f"{'close' if move == at_close else 'price'} {'rose' if is_buy else 'fell'} by "
        f"{move_bps:g} bps{favor}"
    )
    metrics: dict[str, int | float | str] = {
        "shares": push.shares,
        "usual_shares": push.usual,
        "volume_percent": share,
        "last_ms": push.lasted_ms,
        "move_bps": move_bps,
        "close_bps": round(10_000 * at_close / push.start_price, 1),
        "position_before": push.position,
        "bought_in_auction": bought_by(activity.closing),
        "gain_of_stake": money(push.stake * at_close),
    }
    anchor = push.steps[0].event_seq
    return Finding("marking_the_close", anchor, activity.symbol, summary, metrics, push.steps)
