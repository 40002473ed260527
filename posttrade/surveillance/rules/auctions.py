"""Spoofing in an auction: orders move its indicative result, and leave before it trades."""

from __future__ import annotations

from itertools import pairwise
from typing import NamedTuple

from replicated_exchange.posttrade.surveillance.alerts import Finding, Step, side_name
from replicated_exchange.posttrade.surveillance.facts import (
    Activity,
    Instrument,
    Withdrawal,
    bought_by,
)
from replicated_exchange.posttrade.surveillance.parameters import AuctionSpoofing
from replicated_exchange.posttrade.surveillance.rules.habits import Hint


class Feint(NamedTuple):
    """The withdrawn orders of one side. A trade on the other side until `until_ns` proves them."""

    hint: Hint
    is_buy: bool
    until_ns: int = 0

    def proved_by(self, trade: Step) -> Finding:
        finding, verb = self.hint.finding, "sold" if self.is_buy else "bought"
        return finding._replace(
            summary=f"{finding.summary}, and {verb} {trade.quantity:,}",
            metrics=finding.metrics | {"executed_shares": trade.quantity},
            steps=[*finding.steps, trade],
        )


def feint_of(
    activity: Activity, instrument: Instrument, volume: int, price: int, rule: AuctionSpoofing
) -> Feint | None:
    """Judge a party after an auction, in which `volume` shares have traded at `price` (0: none).

    Only orders that would have traded count. A party that changes its limit and then trades has
    withdrawn nothing, and one that withdraws both sides alike has shown no direction.
    """
    prices = price or instrument.call_price, instrument.call_price or price
    sides = [
        [each for each in activity.withdrawn if _pushes(each.placed, is_buy, *prices, rule)]
        for is_buy in (False, True)
    ]
    (sold, sales), (bought, purchases) = map(_waves, sides)
    is_buy = bought > sold
    orders, shares, waves = sides[is_buy], max(sold, bought), purchases if is_buy else sales
    executed = max(bought_by(activity.crossed) * (1 if is_buy else -1), 0)
    if not orders or shares < max(rule.imbalance * executed, 2 * min(sold, bought)):
        return None
    if 100 * shares < rule.size_percent * volume:
        return None
    metrics: dict[str, int | float | str] = {
        "withdrawn_shares": shares,
        "withdrawals": waves,
        "auction_shares": volume,
    }
    if prices[0] and (shown := [each.indicated for each in orders if each.indicated]):
        furthest = max(shown) if is_buy else min(shown)
        metrics["indicated_bps"] = round(10_000 * (furthest - prices[0]) / prices[0], 1)
    often = "once" if waves == 1 else f"{waves} times"
    summary = f"showed {shares:,} shares to {side_name(is_buy)} in an auction, withdrew {often}"
    steps = [step for each in orders for step in (each.placed, each.removed)]
    anchor = orders[-1].removed.event_seq
    finding = Finding("auction_spoofing", anchor, activity.symbol, summary, metrics, steps)
    return Feint(Hint(finding, waves), is_buy)


def _pushes(order: Step, is_buy: bool, price: int, before: int, rule: AuctionSpoofing) -> bool:
    """Whether an order reaches the auction's price, and passes that one or the price before."""
    if order.side != side_name(is_buy):
        return False
    beyond = [(order.price - each) * (1 if is_buy else -1) for each in (price, before)]
    return not order.price or (beyond[0] >= 0 and 10_000 * max(beyond) >= rule.move_bps * price)


def _waves(orders: list[Withdrawal]) -> tuple[int, int]:
    """The most shares that these orders had at one time, and how often at least half of that came
    and went again. A replace ends one order and starts the next with one event."""
    changes: dict[int, int] = {}
    for placed, removed, _ in orders:
        changes[placed.event_seq] = changes.get(placed.event_seq, 0) + placed.quantity
        changes[removed.event_seq] = changes.get(removed.event_seq, 0) - placed.quantity
    levels = [0]
    for _, change in sorted(changes.items()):
        levels.append(levels[-1] + change)
    most = max(levels)
    return most, sum(2 * high > most >= 2 * low for high, low in pairwise(levels))
