"""The drill can fail: its verdict names each fault that is planted in a real exchange or client."""

from __future__ import annotations

import asyncio
import re

import pytest
from drill_lab import new_exchange, running, typed

from replicated_exchange.harness.drill import faults, run
from replicated_exchange.harness.drill.control import LocalControl
from replicated_exchange.harness.drill.observer import ClusterObserver
from replicated_exchange.harness.drill.page import page_of
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.marketdata.receiver import Arbitrator
from replicated_exchange.play.members import Wishes

ANOTHER_STATE = """
import sys
if " node --id 3 " in " ".join(sys.orig_argv):
    from replicated_exchange.oms.entries import EntryRunner

    set_time = EntryRunner.set_time

    def with_another_seed(self, now_ns):
        self.state.random_state |= 0xFFFFFFFF
        set_time(self, now_ns)

    EntryRunner.set_time = with_another_seed
"""


@pytest.fixture(scope="module")
def config(processes, tmp_path_factory):
    with running(new_exchange(tmp_path_factory.mktemp("verdict"))) as config:
        yield config


def drilled(config, names=(), control=None):
    async def drill():
        setup = await run.examine(config, "ZVZZT", Wishes("fix", "CLIENT9", "CLIENT8"))
        return await run.ClusterDrill(setup, print).cause(names, control or LocalControl(config))

    return asyncio.run(drill())


def failed(result):
    return {each.name for each in result.checks if each.problems}


def plant(monkeypatch, exec_type, copies):
    """The taker's tenth report of this type arrives `copies` times. Returns a list that gets it."""
    receive, seen, planted = Ledger.receive, [], []

    def faulty(self, message, received_ns):
        is_of_kind = self.comp_id == "CLIENT8" and message.get(150) == exec_type
        seen.extend([message] * is_of_kind)
        is_planted = is_of_kind and len(seen) == 10
        planted.extend([message] * is_planted)
        for _ in range(copies if is_planted else 1):
            receive(self, message, received_ns)

    monkeypatch.setattr(Ledger, "receive", faulty)
    return planted


def test_an_honest_exchange_passes(config):
    result = drilled(config, ["kill"])
    assert result.verdict() == "PASSED: nothing was lost or doubled in 1 fault"


def test_a_moment_without_a_leader_only_delays_the_fault(config, monkeypatch):
    observer, ask = ClusterObserver(config), run.connected_sessions

    async def without_a_leader_afterwards(*arguments):
        sessions = await ask(*arguments)
        for status in observer.statuses.values():
            status["ready"] = False  # until the next poll
        return sessions

    monkeypatch.setattr(run, "ClusterObserver", lambda _: observer)
    monkeypatch.setattr(run, "connected_sessions", without_a_leader_afterwards)
    assert drilled(config, ["kill"]).verdict() == "PASSED: nothing was lost or doubled in 1 fault"


def test_a_dropped_acknowledgement(config, monkeypatch):
    monkeypatch.setattr(run, "_SETTLE_S", 2.0)
    planted = plant(monkeypatch, "0", copies=0)
    result = drilled(config)
    name = planted[0].get(11)
    assert result.verdict().startswith(f"FAILED: CLIENT8: D {name} was never answered")
    assert failed(result) == {"answers", "store"}


def test_a_dropped_fill(config, monkeypatch):
    planted = plant(monkeypatch, "F", copies=0)
    result = drilled(config)
    [store] = [each for each in result.checks if each.name == "store"]
    number = planted[0].get(527) or planted[0].get(880)
    assert re.match(
        rf"CLIENT8: the fill of .* match {number} was never reported", store.problems[0]
    )
    assert result.verdict().startswith("FAILED: CLIENT8: ")


def test_a_doubled_fill(config, monkeypatch):
    planted = plant(monkeypatch, "F", copies=2)
    result = drilled(config)
    number = planted[0].get(527) or planted[0].get(880)
    assert re.match(rf"FAILED: CLIENT8: the fill .* {number} was reported twice", result.verdict())
    assert failed(result) == {"answers"}


def lose_on_the_feed(monkeypatch, *, also_on_request):
    """Returns a list that gets the number of a message that neither line delivers."""
    take, lost = Arbitrator._take, []

    def faulty(self, first, messages, *, is_answer=False):
        if not lost and messages and self.counters.lines["A"].received > 20:
            lost.append(self.next_sequence_number + 5)
        if lost and first <= lost[0] < first + len(messages) and (also_on_request or not is_answer):
            messages = messages[: lost[0] - first]
        return take(self, first, messages, is_answer=is_answer)

    monkeypatch.setattr(Arbitrator, "_take", faulty)
    return lost


def test_a_gap_in_both_lines_that_is_never_filled(config, monkeypatch):
    monkeypatch.setattr(run, "_SETTLE_S", 2.0)
    lost = lose_on_the_feed(monkeypatch, also_on_request=True)
    result = drilled(config)
    gap = f"a gap in both lines at message {lost[0]:,} was never filled"
    assert result.verdict().startswith(f"FAILED: {gap}")
    assert failed(result) == {"feed"}


def test_a_gap_that_is_filled_passes(config, monkeypatch):
    lose_on_the_feed(monkeypatch, also_on_request=False)
    result = drilled(config)
    assert result.is_passed, result.verdict()
    assert "of them by re-request" in page_of(result)


@pytest.mark.parametrize(
    ("fault", "verdict"),
    [("kill", r"node \d was not killed"), ("gateway", "the FIX gateway was not killed")],
)
def test_a_kill_that_did_not_happen(config, monkeypatch, fault, verdict):
    class Idle(LocalControl):
        async def kill(self, process):
            pass

    monkeypatch.setattr(faults, "EFFECT_S", 3.0)
    result = drilled(config, [fault], Idle(config))
    assert re.match(f"FAILED: {verdict}: the cluster showed no sign of it", result.verdict())
    assert failed(result) == {"faults"}


@pytest.mark.processes
def test_a_node_with_another_state(tmp_path):
    (tmp_path / "sitecustomize.py").write_text(ANOTHER_STATE)
    with running(new_exchange(tmp_path / "x"), python_path=tmp_path) as config:
        done = typed(config, "cluster", "drill", "--fault", "gateway", "--yes")
    assert done.stdout.splitlines()[-1].startswith("FAILED: node 3 has another state: "), done
    assert done.returncode == 1
