"""A gateway with many sessions divides their timers among the ticks of a second."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from fix_random import RandomClient, frame
from fix_twins import Side
from support.fake_cluster import START_NS

from replicated_exchange.gateway.fix import turns
from replicated_exchange.gateway.outage import TICKS_PER_S
from replicated_exchange.protocols.fix import NS_PER_SECOND


@pytest.mark.parametrize(("count", "least"), [(0, 0), (1, 10), (200, 10), (201, 5), (5_000, 1)])
def test_each_session_has_a_turn_in_each_second(count, least):
    chosen, seen = turns.Turns(), Counter()
    for session in range(count):
        chosen.add(session)
    for _ in range(TICKS_PER_S):
        chosen.tick()
        seen.update(list(chosen.present))
    assert seen == dict.fromkeys(range(count), least)


@pytest.mark.parametrize(("heartbeat_s", "most_late_ticks"), [(1, 0), (19, 0), (20, 2)])
def test_only_a_long_interval_lets_a_heartbeat_wait_for_its_turn(
    tmp_path, monkeypatch, heartbeat_s, most_late_ticks
):
    monkeypatch.setattr(turns, "SESSIONS_PER_TICK", 1)
    side, late = Side(tmp_path, {}, 0), {}
    names = list(side.gateways[0].sessions)
    for number, name in enumerate(names, 1):
        client = RandomClient(Random(1), number, "FIX.4.4")
        side.connect(name)
        side.send(name, [frame(client.message("A", [(98, 0), (108, heartbeat_s)], 1, START_NS))])
    side.run()
    for tick in range(1, (heartbeat_s + 1) * TICKS_PER_S):
        side.advance(NS_PER_SECOND // TICKS_PER_S, 1)
        for name in names:
            if b"\x0135=0\x01" in side.written[name]:
                late.setdefault(name, tick - heartbeat_s * TICKS_PER_S)
    side.close()
    assert late.keys() == set(names)
    assert (min(late.values()), max(late.values())) == (0, most_late_ticks)
