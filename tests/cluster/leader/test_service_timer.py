"""The leader's timer decides which entries start with the service's command."""

from __future__ import annotations

from random import Random
from types import SimpleNamespace

from replicated_exchange.cluster.codec import unpack
from replicated_exchange.cluster.leader.service_timer import CLIENTS_AWAITED_S, ServiceTimer


class Leader:
    """A service with one deadline and one client in use, and a runtime that has one timer."""

    def __init__(self, due_ns=None):
        self.now_ns, self.due_ns, self.connected, self.sleep_s = 0, due_ns, [], None
        service = SimpleNamespace(
            timer_ns=lambda: self.due_ns,
            timer_command=lambda number, is_new: (1, number, is_new),
            clients_in_use=lambda: ["fix-1"],
        )
        clock, clients = lambda: self.now_ns, lambda: self.connected
        self.timer = ServiceTimer(service, self, clock, Random(1), clients, lambda: None)
        self.timer.begin()

    def time(self):
        return self.now_ns / 1e9

    def call_later(self, delay_s, _):
        self.sleep_s = delay_s
        return SimpleNamespace(cancel=lambda: setattr(self, "sleep_s", None))

    def head(self, has_others=False, is_behind=False):
        frame = self.timer.head(self.now_ns, has_others=has_others, is_behind=is_behind)
        return frame and unpack(frame.commands)[0]


def test_an_idle_leader_sleeps_until_the_deadline_and_draws_a_new_number_each_time():
    leader = Leader()
    assert (leader.sleep_s, leader.head(has_others=True)) == (None, None)
    leader.due_ns = 3_000_000
    leader.timer.arm()
    assert (leader.sleep_s, leader.head(has_others=True)) == (0.003, None)
    leader.now_ns = leader.due_ns
    (_, first, is_new), (_, second, _) = leader.head(), leader.head()
    assert (len(first), is_new) == (16, False)
    assert first != second
    leader.timer.stop()
    assert leader.sleep_s is None


def test_no_command_passes_a_deadline_that_an_entry_in_flight_may_set():
    leader = Leader()
    assert leader.head(has_others=True, is_behind=True)
    assert not leader.head(is_behind=True)


def test_a_new_leader_waits_for_the_clients_and_then_renews_the_deadline_once():
    leader = Leader(due_ns=0)
    assert not leader.head(has_others=True)
    leader.connected.append("fix-1")
    assert [leader.head()[2], leader.head()[2]] == [True, False]


def test_a_client_that_stays_away_holds_the_timer_only_for_a_while():
    leader = Leader(due_ns=0)
    leader.now_ns = round(CLIENTS_AWAITED_S * 1e9)
    assert leader.head()[2] is True
