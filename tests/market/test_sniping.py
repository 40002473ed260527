"""A fast trader earns less from stale quotes under a delay that outlasts the makers' latency."""

from __future__ import annotations

import pytest

from replicated_exchange.market.sniping import RULES, run
from replicated_exchange.oms.version import CURRENT_RULES

pytestmark = pytest.mark.slow


def test_a_sniper_earns_less_with_the_delay():
    without, delayed = (run(RULES[name], seed=1, minutes=10) for name in ("none", "delay of 3 ms"))
    assert delayed.attempts > 20
    assert delayed.profit < without.profit
    assert 4 * delayed.from_makers < without.from_makers


@pytest.mark.parametrize("method", ["trap", "withdrawal"])
def test_neither_way_around_the_delay_gains_anything_from_the_makers(method):
    tried = run(RULES["delay of 3 ms"], seed=1, minutes=5, method=method)
    assert tried.attempts > 20
    assert tried.from_makers <= 0


@pytest.mark.parametrize("method", ["trap", "withdrawal"])
def test_each_way_would_gain_if_only_arriving_orders_waited(method, monkeypatch):
    monkeypatch.setattr(CURRENT_RULES, "delays_every_taker", False)
    assert run(RULES["delay of 3 ms"], seed=1, minutes=5, method=method).from_makers > 0
