"""Nodes that have nothing to do wake less often, and notice a failure as early as busy ones."""

import asyncio
import signal
from collections import Counter

import pytest
from local_cluster import NODES, EmbeddedCluster, Load

from replicated_exchange.cluster.consensus.member import Consensus
from replicated_exchange.cluster.machine import system

pytestmark = pytest.mark.embedded


@pytest.fixture
def members(monkeypatch):
    """The consensus of each node, and how often its timer and its peers have called it."""
    found, calls = {}, Counter()

    def counted(name):
        original = getattr(Consensus, name)

        def call(self, *arguments):
            found[self._settings.node_id] = self
            calls[name] += 1
            original(self, *arguments)

        monkeypatch.setattr(Consensus, name, call)

    counted("_beat")
    counted("_received")
    return found, calls


async def test_idle_nodes_make_a_third_of_the_calls_and_keep_their_leader(tmp_path, members):
    found, calls = members
    cluster = EmbeddedCluster(tmp_path)
    await asyncio.sleep(3)
    terms = {each.term for each in found.values()}
    calls.clear()
    await asyncio.sleep(2)
    assert 0 < calls["_beat"] <= 2 * 300 / 3
    assert 0 < calls["_received"] <= 2 * 400 / 3
    load = Load(cluster)
    await load.start()
    await load.new_order_is_answered()
    calls.clear()
    await asyncio.sleep(0.2)
    assert calls["_beat"] >= 0.2 * 200
    await load.finish()
    assert {each.term for each in found.values()} == terms
    cluster.close()


@pytest.mark.parametrize(("fault", "limit_s"), [(signal.SIGKILL, 0.03), (signal.SIGSTOP, 0.125)])
async def test_an_idle_leader_is_replaced_within_the_timeout(tmp_path, members, fault, limit_s):
    found, _ = members
    cluster = EmbeddedCluster(tmp_path)
    for phase_s in (0.0, 0.011, 0.022):
        await asyncio.sleep(2 + phase_s)
        (leader,) = (node for node in NODES if found[node].is_ready)
        begun_s = system.monotonic()
        cluster.send_signal(leader, fault)
        while not any(found[node].is_ready for node in NODES if node != leader):
            assert system.monotonic() - begun_s < limit_s
            await asyncio.sleep(0.001)
        if fault is signal.SIGKILL:
            cluster.start(leader)
        else:
            cluster.send_signal(leader, signal.SIGCONT)
    cluster.close()


async def test_an_idle_leader_without_answers_steps_down_in_time(tmp_path, members):
    found, _ = members
    cluster = EmbeddedCluster(tmp_path)
    await asyncio.sleep(3)
    followers = [node for node in NODES if not found[node].is_leader]
    for node in followers:
        cluster.send_signal(node, signal.SIGSTOP)
    await asyncio.sleep(0.215)
    assert not any(each.is_leader for each in found.values())
    for node in followers:
        cluster.send_signal(node, signal.SIGCONT)
    cluster.close()
