"""Quote stuffing: one party sends, in one second, far more messages than the instrument gets."""

from __future__ import annotations

from itertools import islice
from math import isqrt

from replicated_exchange.posttrade.surveillance.alerts import Finding, percent
from replicated_exchange.posttrade.surveillance.facts import PULLED_KEPT, Activity, Instrument
from replicated_exchange.posttrade.surveillance.parameters import QuoteStuffing


def _baseline(instrument: Instrument, rule: QuoteStuffing) -> tuple[float, float, int] | None:
    """The mean and the deviation of the seconds with messages, and the limit that follows."""
    seconds, total, squares = map(sum, zip(*instrument.rates, strict=True))
    if seconds < rule.baseline_s:
        return None
    spread = isqrt(seconds * squares - total * total)
    limit = max((total + rule.deviations * spread) // seconds, rule.messages - 1)
    return total / seconds, spread / seconds, limit


def end_second(instrument: Instrument, is_stuffed: bool, rule: QuoteStuffing) -> None:
    """Add the second to the baseline. A burst counts with `rule.messages` or twice the mean, so it
    cannot hide the next one, and the baseline still follows a market that gets busier."""
    count, instrument.messages = instrument.messages, 0
    known = _baseline(instrument, rule) if count >= rule.messages else None
    if known and (is_stuffed or count > known[2]):
        count = max(rule.messages, int(2 * known[0]))
    today = instrument.rates[-1]
    today[0] += 1
    today[1] += count
    today[2] += count * count


def end_day(instrument: Instrument, rule: QuoteStuffing) -> None:
    if instrument.rates[-1][0]:
        instrument.rates = [*instrument.rates[-rule.days :], [0, 0, 0]]


def finding_of(activity: Activity, instrument: Instrument, rule: QuoteStuffing) -> Finding | None:
    """Judge the party's latest second. The evidence is a sample: its last orders.

    A maker that follows a fast market sends as many messages as a small burst has, but its orders
    stay long enough to trade. The limit is therefore lower for orders that are gone at once.
    """
    known, messages = _baseline(instrument, rule), activity.messages
    if known is None or 100 * activity.executions > rule.executed_percent * messages:
        return None
    (mean, deviation, limit), fleeting = known, min(activity.fleeting, messages)
    if 100 * fleeting >= rule.fleeting_percent * messages:
        limit = min(limit, max(int(rule.fleeting_multiple * mean), rule.messages - 1))
    if messages <= limit:
        return None
    orders = (*activity.pulled, *islice(reversed(activity.resting.values()), PULLED_KEPT))
    steps = [s for order in orders for s in order.steps() if s.event_seq >= activity.first_seq]
    steps += [activity.burst] if activity.burst else []
    summary = f"sent {messages:,} messages in one second, where all together send {mean:,.0f}"
    metrics: dict[str, int | float | str] = {
        "messages": messages,
        "fleeting_percent": percent(fleeting, messages),
        "executions": activity.executions,
        "mean": round(mean, 1),
        "deviation": round(deviation, 1),
        "limit": limit,
    }
    return Finding("quote_stuffing", activity.first_seq, activity.symbol, summary, metrics, steps)
