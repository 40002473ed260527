"""Arranged trades: an order shows briefly inside the spread, and a matching order takes it whole.

Traders often take exactly what they see. So such trades count only between parties that do little
else, and only if a party repeats them within a small circle.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.posttrade.surveillance.alerts import Finding
from replicated_exchange.posttrade.surveillance.facts import Activity, Placed, usual
from replicated_exchange.posttrade.surveillance.parameters import (
    MILLISECOND_NS,
    SECOND_NS,
    WashTrades,
)
from replicated_exchange.posttrade.surveillance.rules.habits import Hint
from replicated_exchange.posttrade.surveillance.rules.pairs import Pair, Washes

_WHOLE_PERCENT: Final = 90
_COUNTERPARTIES_MAX: Final = 2


def is_match(shares: int, largest: int, age_ns: int, sizes: list[int], rule: WashTrades) -> bool:
    return (
        100 * shares >= _WHOLE_PERCENT * largest
        and age_ns <= rule.arranged_s * SECOND_NS
        and 100 * shares >= rule.usual_percent * usual(sizes) > 0
    )


def is_suspect(today: Washes, maker: Activity, taker: Activity, rule: WashTrades) -> bool:
    """Shares that return at one price are judged as round trips."""
    return not (today.count or today.is_reported) and all(
        100 * each.matched >= rule.matched_percent * (each.made + each.taken)
        for each in (maker, taker)
    )


def hint_of(pair: Pair, order: Placed, counterparty: Activity, sizes: list[int]) -> Hint:
    """The hint's `size` identifies the counterparty, and its `total` is the trade's shares."""
    trade = pair.trades[-1]
    rested_ms = (trade.time_ns - order.time_ns) // MILLISECOND_NS
    summary = (
        f"an order of {trade.quantity:,} shares rested inside the spread for "
        f"{rested_ms / 1_000:.1f} s, and a matching order took it"
    )
    metrics: dict[str, int | float | str] = {
        "shares": trade.quantity,
        "usual_shares": usual(sizes),
        "lifetime_ms": rested_ms,
    }
    steps = [*order.steps(), *trade.steps()]
    finding = Finding("wash_trades", trade.event_seq, counterparty.symbol, summary, metrics, steps)
    return Hint(finding, size=counterparty.since_seq, total=trade.quantity)


def is_circle(volume: int, rule: WashTrades, hints: list[Hint]) -> bool:
    """After the opening even a busy party has done little else, so the shares must be material."""
    return (
        len({each.size for each in hints}) <= _COUNTERPARTIES_MAX
        and 100 * sum(each.total for each in hints) > rule.volume_percent * volume
    )


def named(finding: Finding) -> Finding:
    """Two accounts whose shares return at another price pass money. Their anchor is the resting
    order, because the last trade may belong to another alert about losses."""
    trades = [step for step in finding.steps if step.what == "executed"]
    own = [step for step in trades if step.account == trades[0].account]
    bought, sold = ({s.price for s in own if s.side == side} for side in ("buy", "sell"))
    if len({step.account for step in trades}) > 2 or not (bought and sold) or bought & sold:
        return finding
    anchor = max(step.event_seq for step in finding.steps if step.what == "placed")
    return finding._replace(rule="one_sided_losses", anchor=anchor)
