"""The search of `exchange dev bench sustained`, on machines whose limits the tests know."""

from __future__ import annotations

from collections import defaultdict

import pytest

from replicated_exchange.harness.bench.machine_use import machine_use, use_between
from replicated_exchange.harness.bench.sustained import headline, run_sustained


class Machine:
    """It answers in a microsecond for each request per second. `changes` go into its first runs."""

    def __init__(self, briefly, lastingly, *changes):
        self.briefly, self.lastingly, self.changes = briefly, lastingly, list(changes)
        self.loads = []

    async def __call__(self, load):
        self.loads.append(load)
        kept_up = load.rate <= (self.lastingly if load.snapshot else self.briefly)
        behind = [] if kept_up else ["store does not keep up"]
        run = defaultdict(int, rate=load.rate, kept_up=kept_up, behind=behind, problems=behind)
        run |= {"ack_us": dict.fromkeys(("p50", "p99", "max"), load.rate), "stolen_share": 0.01}
        return run | (self.changes.pop(0) if self.changes else {})


@pytest.mark.parametrize("start", [100, 10_000, 16_000, 900_000])
async def test_only_a_run_through_two_checkpoints_and_a_snapshot_confirms_a_rate(start):
    machine = Machine(21_000, 17_000)
    facts = await run_sustained(start, measure=machine)
    long = [load for load in machine.loads if load.snapshot and load.seconds > 120]
    assert [load.rate for load in long] == [20_000, 18_000, 16_000, 8_000]
    assert all(load.whole and load.checkpoint_s is None for load in machine.loads)
    assert len(machine.loads) <= 16
    assert not facts["problems"]
    assert headline(facts)[:2] == [
        ["sustained rate", "16,000 requests/s"],
        ["acknowledged at 8,000 requests/s", "p50 8.0 ms, p99 8.0 ms, max 8.0 ms"],
    ]


async def test_a_run_from_which_the_host_took_time_is_repeated():
    machine = Machine(10_000, 10_000, {"stolen_share": 0.06, "kept_up": False})
    facts = await run_sustained(10_000, measure=machine)
    assert (facts["orders_per_s"], facts["discarded_runs"]) == (10_000, 1)


async def test_a_host_that_is_always_busy_shows_in_the_result():
    machine = Machine(10_000, 10_000, *[{"stolen_share": 0.2}] * 100)
    facts = await run_sustained(10_000, measure=machine)
    assert (facts["stolen_share"], facts["discarded_runs"]) == (0.2, 8)


async def test_a_lost_request_ends_the_search_without_a_rate():
    facts = await run_sustained(10_000, measure=Machine(10_000, 10_000, {}, {}, {"lost": 1}))
    assert (facts["orders_per_s"], facts["problems"]) == (None, ["at 10,000 requests/s: 1 lost"])


async def test_an_exchange_that_never_keeps_up_has_no_rate():
    facts = await run_sustained(10_000, measure=Machine(0, 0))
    assert facts["problems"] == ["the exchange does not sustain 100 requests/s"]


def test_the_recordings_of_the_clients_do_not_count_as_writes_of_the_exchange(tmp_path):
    def use(times, written_kib, own_bytes):
        (tmp_path / "stat").write_text(f"cpu  {times}\ncpu0 {times}\n")
        (tmp_path / "vmstat").write_text(f"pgpgin 7\npgpgout {written_kib}\n")
        return machine_use(own_bytes, tmp_path)

    before = use("10 0 10 10 0 0 0 10 0 0", 1, 0)
    after = use("60 5 30 25 2 0 0 18 40 0", 101, 2_400)
    assert use_between(before, after, 100) == {
        "stolen_share": 0.08,
        "written_bytes_per_order": 1_000,
    }
