"""Who makes room at a port that is full."""

import random
from collections import Counter

from replicated_exchange.cluster.server.connection_slots import ConnectionSlots


def test_a_host_with_too_many_connections_closes_its_oldest():
    slots: ConnectionSlots[str] = ConnectionSlots(10, 2)
    assert [slots.enter(name, "a") for name in ("a1", "a2")] == [None, None]
    assert slots.enter("b1", "b") is None
    assert slots.enter("a3", "a") == "a1"
    slots.leave("a2")
    assert slots.enter("a4", "a") is None
    assert list(slots) == ["b1", "a3", "a4"]


def test_at_a_full_port_the_host_with_most_connections_makes_room():
    slots: ConnectionSlots[str] = ConnectionSlots(4)
    for name in ("b1", "a1", "a2", "a3"):
        slots.enter(name, name[0])
    assert slots.enter("c1", "c") == "a1"
    assert slots.enter("a4", "a") == "a2"
    assert list(slots) == ["b1", "a3", "c1", "a4"]


def test_no_host_has_more_than_its_share_and_no_newcomer_is_refused():
    chance = random.Random(1)
    slots: ConnectionSlots[int] = ConnectionSlots(20, 6)
    host_of: dict[int, str] = {}
    for number in range(5_000):
        if host_of and chance.random() < 0.3:
            gone = chance.choice(list(host_of))
            slots.leave(gone)
            del host_of[gone]
        host_of[number] = f"host {int(chance.expovariate(0.3))}"
        displaced = slots.enter(number, host_of[number])
        if displaced is not None:
            del host_of[displaced]
        assert number in slots
        assert set(slots) == set(host_of)
        assert len(slots) <= 20
        assert max(Counter(host_of.values()).values()) <= 6
