"""When the leader grants a name to a process that claims it."""

import pytest

from replicated_exchange.cluster.client_port.claims import Claims
from replicated_exchange.cluster.codec import (
    Claim,
    CodecError,
    FrameKind,
    decode_client_frame,
    pack,
)


class Process:
    def __init__(self):
        self.last_received_s, self.is_talking = 100.0, True
        self.stands_by = self.has_name = False

    def stand_by(self):
        self.stands_by = True

    def open_incarnation(self):
        self.has_name = True


class Leader:
    """Also its own runtime and timer. It has led for `led_s` seconds."""

    def __init__(self, led_s=10.0):
        self.now_s, self.is_reading = 100.0, True
        self.holders, self._processes, self._tick = [], [], None
        self.claims = Claims(self, lambda name: self.holders, lambda: self.is_reading)
        self.claims.restart()
        self.now_s += led_s

    def time(self):
        return self.now_s

    def call_later(self, delay_s, callback):
        self._tick = callback
        return self

    def cancel(self):
        self._tick = None

    def holder(self):
        self.holders.append(process := Process())
        self._processes.append(process)
        return process

    def claimant(self, claim=Claim.IF_FREE, *, was_held=True):
        self._processes.append(process := Process())
        self.claims.add(process, "fix-1", claim, was_held=was_held)
        return process

    def wait(self, seconds):
        for _ in range(round(10 * seconds)):
            self.now_s += 0.1
            for process in self._processes:
                if process.is_talking:
                    process.last_received_s = self.now_s
            tick, self._tick = self._tick, None
            if tick is not None:
                tick()

    def grants_after(self, seconds, process):
        self.wait(seconds - 0.1)
        was_early = process.has_name
        self.wait(0.1)
        return process.has_name and not was_early


def test_a_name_stays_with_a_holder_that_talks():
    leader = Leader()
    leader.holder()
    spare = leader.claimant()
    leader.wait(60)
    assert (spare.stands_by, spare.has_name) == (True, False)
    assert leader.claims.names_with_spare == ["fix-1"]
    leader.claims.remove(spare)
    assert leader.claims.names_with_spare == []


def test_a_silent_holder_loses_its_name_after_two_seconds():
    leader = Leader()
    leader.holder().is_talking = False
    assert leader.grants_after(2, leader.claimant())


def test_a_holder_that_has_left_loses_its_name_at_once_also_to_a_spare_that_has_just_come():
    leader = Leader()
    leader.holder()
    spare = leader.claimant(Claim.DEFERS)
    leader.holders.clear()
    assert leader.grants_after(0.4, spare)


def test_a_new_leader_waits_two_seconds_for_the_holder():
    leader = Leader(led_s=0)
    assert leader.grants_after(2, leader.claimant())


def test_a_name_that_nobody_has_had_is_granted_at_once():
    assert Leader(led_s=0).claimant(was_held=False).has_name


def test_a_leader_blames_no_holder_for_its_own_pause_or_back_pressure():
    leader = Leader()
    leader.holder().is_talking = False
    spare = leader.claimant()
    leader.now_s += 30
    leader.is_reading = False
    leader.wait(30)
    leader.is_reading = True
    assert leader.grants_after(2, spare)


def test_the_spare_leaves_a_free_name_to_the_first_process_and_only_one_gets_it():
    leader = Leader()
    spare = leader.claimant(Claim.DEFERS)
    leader.wait(1.5)
    first = leader.claimant()
    assert (first.has_name, spare.has_name) == (True, False)
    assert leader.grants_after(2, spare)  # the first has never become the holder


def test_a_frozen_claimant_is_passed_over():
    leader = Leader()
    leader.holder().is_talking = False
    frozen, awake = leader.claimant(), leader.claimant()
    frozen.is_talking = False
    assert leader.grants_after(2, awake)
    assert not frozen.has_name


@pytest.mark.parametrize("claim", [4, -1, True, "1", None, (1,)])
def test_an_unknown_claim_is_refused(claim):
    with pytest.raises(CodecError, match="a claim is a number from 0 to 3"):
        decode_client_frame(pack((FrameKind.HELLO, 1, "fix-1", 7, 1, (), 0, "", claim)))
