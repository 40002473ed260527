"""A fast trader earns less from stale quotes under a delay that outlasts the makers' latency."""

from __future__ import annotations

from replicated_exchange.market.sniping import RULES, run


def test_a_sniper_earns_less_with_the_delay():
    without, delayed = (run(RULES[name], seed=1, minutes=10) for name in ("none", "delay of 3 ms"))
    assert delayed.attempts > 20
    assert delayed.profit < without.profit
    assert 4 * delayed.from_makers < without.from_makers
