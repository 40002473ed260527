"""When the time of a process follows its machine's clock."""

from functools import reduce

import pytest

from replicated_exchange.cluster.clocks.guarded_clock import GuardedClock
from replicated_exchange.cluster.clocks.long_stops import DAY_NS, LongStops
from replicated_exchange.embedded.clock import VirtualClock

SECOND = 10**9
HOUR, DAY, YEAR = 3_600 * SECOND, 86_400 * SECOND, 365 * 86_400 * SECOND


class Machine(VirtualClock):
    machine_time_ns = VirtualClock.time_ns

    def __init__(self):
        super().__init__(57 * YEAR)
        self.clock = GuardedClock(self, 1_000)

    def restart_process(self):
        self.clock = GuardedClock(self, 1_000, self.clock.state)

    def ignored_after(self, seconds):
        self.clock.look()
        self.wait(seconds)
        self.clock.look()
        return self.time_ns() - self.clock.time_ns()


@pytest.mark.parametrize(
    ("jump", "minutes"), [(2 * SECOND, 5), (9 * HOUR, 5), (-DAY, 5), (64 * HOUR, 15), (7 * DAY, 35)]
)
def test_a_jump_is_followed_once_it_has_lasted(jump, minutes):
    machine = Machine()
    machine.step(jump)
    assert machine.ignored_after(0) == jump
    assert f"follows it within {minutes} min" in machine.clock.warning
    assert machine.ignored_after(60 * minutes - 1) == jump
    machine.restart_process()
    assert (machine.ignored_after(1), machine.clock.warning) == (0, "")


@pytest.mark.parametrize("jump", [8 * DAY, YEAR, -57 * YEAR])
def test_a_jump_of_weeks_needs_an_operator_also_after_a_restart(jump):
    machine = Machine()
    machine.step(jump)
    assert machine.ignored_after(1e7) == jump
    machine.restart_process()
    assert machine.ignored_after(1e7) == jump
    assert machine.clock.accept() == jump
    assert machine.ignored_after(0) == 0


def test_small_steps_and_a_counted_sleep_are_followed_at_once():
    machine = Machine()
    for step in (SECOND, SECOND, -1_000):
        machine.step(step)
        machine.suspend(30 * DAY)
        assert machine.ignored_after(0) == 0


def test_a_second_jump_does_not_inherit_the_wait_of_the_first():
    machine = Machine()
    machine.step(HOUR)
    machine.ignored_after(299)
    machine.step(YEAR)
    assert machine.ignored_after(1e6) == YEAR + HOUR


def test_a_month_after_a_kill_needs_no_operator():
    machine = Machine()
    machine.step(30 * DAY)
    machine.restart_process()
    assert (machine.ignored_after(299), machine.ignored_after(1)) == (30 * DAY, 0)


def test_the_first_setting_after_a_boot_needs_no_operator():
    machine = Machine()
    machine.wait(20 - machine.monotonic())
    machine.step(YEAR)
    assert (machine.ignored_after(299), machine.ignored_after(1)) == (YEAR, 0)


def test_a_pause_between_two_readings_is_no_jump():
    machine = Machine()
    machine.machine_time_ns = lambda: (machine.wait(9), machine.time_ns(), machine.wait(9))[1]
    assert (machine.ignored_after(0), machine.clock.warning) == (0, "")


def test_the_jump_of_another_machine_changes_nothing():
    machine = Machine()
    machine.clock.hear(machine.time_ns(), YEAR, None)
    assert machine.ignored_after(0) == 0


@pytest.mark.parametrize(
    ("runs", "now", "first"),
    [
        ([1_000], 1_089, 1_059),
        ([1_000], 1_090, 970),
        ([1_000, 5_000], 5_029, 999),
        ([1_000, 5_000], 5_031, 5_001),
        ([1_000, 5_000, 5_010], 9_000, 980),
        ([1_000, 5_000, 1_001], 1_050, 1_020),
        ([], 5_000, 4_970),
    ],
)
def test_a_long_stop_adds_nothing_to_the_age_of_records(runs, now, first):
    stops = reduce(LongStops.at, (day * DAY_NS for day in runs), LongStops())
    assert stops.kept_from_ns(now * DAY_NS, 30 * DAY_NS) == first * DAY_NS
