"""A gateway times the periods in which it has no leader."""

from __future__ import annotations

from dataclasses import make_dataclass

from replicated_exchange.gateway.metrics import GatewayMetrics


def test_a_period_lasts_from_the_loss_of_a_leader_to_the_next_one():
    metrics = GatewayMetrics("exchange_fix", lambda: True)
    metrics.register(make_dataclass("Counters", [])(), {})
    changes = [(False, 0), (True, 9), (False, 10), (False, 10.1), (True, 10.125), (False, 20)]
    for has_leader, now_s in [*changes, (True, 22), (True, 30), (False, 40)]:
        metrics.observe_leader(has_leader, now_s)

    def value(suffix, **labels):
        name = f"exchange_gateway_leaderless_seconds_{suffix}"
        return metrics.registry.get_sample_value(name, labels)

    assert (value("count"), value("sum")) == (2, 2.125)
    assert [value("bucket", le=edge) for edge in ("0.1", "0.25", "1.0", "2.5")] == [0, 1, 1, 2]
