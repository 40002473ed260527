"""A replica that was restored from its parts goes on like one that was never stopped."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from random_log import OPENING, REFERENCE_DATA, SYMBOLS, RandomLog

from replicated_exchange.cluster.codec import (
    GRANT,
    IDENTIFY,
    OPERATE,
    ClientFrame,
    encode_batch,
    pack,
    pack_commands,
    unpack,
)
from replicated_exchange.cluster.members.identity import Identity
from replicated_exchange.cluster.replication import replica as replica_module
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.oms.events import EventKind, OperatorActed
from replicated_exchange.oms.state import sessions
from replicated_exchange.oms.state.snapshots import snapshot
from replicated_exchange.oms.state.snapshots.invariants import check_invariants
from replicated_exchange.oms.version import RULES_VERSION


@pytest.fixture(autouse=True)
def small_bounds(monkeypatch: pytest.MonkeyPatch) -> None:
    """Bounds are met and parts are many."""
    monkeypatch.setattr(sessions, "CLOSED_ORDERS_KEPT", 5)
    monkeypatch.setattr(snapshot, "ROWS_PER_PART", 9)
    monkeypatch.setattr(replica_module, "CLIENTS_MAX", 2)


def restored(replica: Replica) -> Replica:
    """What comes out of a file: every part packed and unpacked on its own."""
    return Replica.restore(
        ExchangeService,
        (unpack(blob) for blob in [pack(part) for part in replica.snapshot_parts()]),
    )


def everything(replica: Replica) -> list[bytes]:
    return [pack(part) for part in replica.snapshot_parts()]


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(seed=st.integers(0, 2**32), entries=st.integers(0, 60), cut=st.floats(0, 1))
def test_a_replica_restored_anywhere_goes_on_like_one_that_was_never_stopped(seed, entries, cut):
    original = Replica(ExchangeService())
    payloads = list(RandomLog(seed).payloads(entries))
    place = int(cut * len(payloads))
    for index, payload in enumerate(payloads[:place], start=1):
        original.apply(index, 1, payload)
    copy = restored(original)
    check_invariants(copy.service.state)
    assert everything(copy) == everything(original)
    for index, payload in enumerate(payloads[place:], start=place + 1):
        assert copy.apply(index, 1, payload) == original.apply(index, 1, payload)
        assert copy.last_client_ids == original.last_client_ids
        assert copy.last_gaps == original.last_gaps
        assert list(copy.clients.items()) == list(original.clients.items())
    assert copy.service.state_hash() == original.service.state_hash()
    assert everything(copy) == everything(original)


def test_random_logs_meet_what_a_snapshot_must_carry():
    """The test above proves nothing about what it never meets."""
    replica = Replica(ExchangeService())
    state = replica.service.state
    gaps = replaced = partly_filled = 0
    for index, payload in enumerate(RandomLog(1).payloads(400), start=1):
        replica.apply(index, 1, payload)
        gaps += len(replica.last_gaps)
        for session in state.sessions.values():
            orders = session.open_orders.values()
            replaced += any(o.order_id != o.order_reference_number for o in orders)
            partly_filled += any(order.cum_qty for order in orders)
    assert min(replica.duplicate_commands, replica.fenced_frames, gaps) > 10
    assert replica.applied_commands > 500
    assert state.match_numbers.last > 50
    assert len(replica.clients) == 2
    assert all(len(session.closed_orders) == 5 for session in state.sessions.values())
    assert min(replaced, partly_filled) > 50


@pytest.mark.parametrize("version", [0, 4, "1", None])
def test_parts_of_another_version_are_refused_in_words(version):
    (_, *rest), *parts = Replica(ExchangeService()).snapshot_parts()
    with pytest.raises(ValueError, match=f"has version {version}; this program reads 3"):
        Replica.restore(ExchangeService, [(version, *rest), *parts])


@pytest.mark.parametrize(
    "first",
    [(), 7, (1, (), (), ()), (1, ((1, 2),), (), (1,) * 5), (1, 2), (2, (), (), (1,) * 5, (), ())],
)
def test_a_first_part_that_makes_no_sense_is_refused_in_words(first):
    _, *parts = Replica(ExchangeService()).snapshot_parts()
    with pytest.raises(ValueError, match="the replica cannot be restored"):
        Replica.restore(ExchangeService, [first, *parts])


def test_a_snapshot_of_the_first_version_names_no_exchange():
    (_, clients, marks, counters, *_), *parts = Replica(ExchangeService()).snapshot_parts()
    assert (
        Replica.restore(ExchangeService, [(1, clients, marks, counters), *parts]).identity
        == Identity()
    )


def test_a_replica_keeps_the_first_identity_that_the_log_gives_it():
    replica = Replica(ExchangeService())
    for cluster_id, members in (("first", (1, 2, 3)), ("second", (4, 5, 6))):
        identify = pack_commands([(IDENTIFY, cluster_id, members)])
        replica.apply(1, 1, encode_batch(1, [ClientFrame("", 0, 0, identify)], RULES_VERSION))
    assert replica.identity == ("first", (1, 2, 3))
    assert (
        Replica.restore(ExchangeService, list(replica.snapshot_parts())).identity
        == replica.identity
    )


def operate(replica, index, operator, reason, command, *certificate):
    given = pack_commands([(OPERATE, operator, reason, command, *certificate)])
    frame = ClientFrame("", 0, 0, given)
    return replica.apply(index, 1, encode_batch(index * 10**9, [frame], RULES_VERSION)).events


def test_a_replica_remembers_who_did_what_and_why(monkeypatch):
    monkeypatch.setattr(replica_module, "ACTIONS_MAX", 2)
    replica = Replica(ExchangeService())
    replica.apply(
        1,
        1,
        encode_batch(1, [ClientFrame("", 0, 0, pack_commands([REFERENCE_DATA]))], RULES_VERSION),
    )
    acted, *others = operate(replica, 2, "alice", "", OPENING)
    assert acted == (EventKind.OPERATOR_ACTED, "", "alice", "", tuple(OPENING))
    assert [event[0] for event in others].count(EventKind.TRADING_ACTION) == len(SYMBOLS)
    halt = OPENING._replace(symbol="AAPL", trading_state=1)
    acted, *_ = operate(replica, 3, "bob", "news", halt, "operations")
    assert OperatorActed(*acted).certificate == "operations"
    grant = (GRANT, "carol", "reader", ("S1",))
    acted, granted = operate(replica, 4, "alice", "new colleague", grant)
    assert granted == (EventKind.ROLE_GRANTED, "", *grant[1:])
    assert replica.grants["carol"] == ("reader", ("S1",))
    assert acted[4] == (*grant[:3], 1)  # a role may have 10,000 sessions

    latest = [
        (3 * 10**9, "bob", "news", tuple(halt), "operations"),
        (4 * 10**9, "alice", "new colleague", (*grant[:3], 1), ""),
    ]
    assert [action[:5] for action in replica.actions] == latest
    parts = [unpack(pack(part)) for part in replica.snapshot_parts()]
    assert Replica.restore(ExchangeService, parts).actions == replica.actions
    assert list(Replica.restore(ExchangeService, parts).snapshot_parts()) == parts


def test_actions_in_a_snapshot_of_the_second_version_have_no_certificate():
    (_, *fields, _), *parts = Replica(ExchangeService()).snapshot_parts()
    action = (10**9, "alice", "why", tuple(OPENING))
    replica = Replica.restore(ExchangeService, [(2, *fields, (action,)), *parts])
    assert list(replica.actions) == [(*action, "", ())]


def test_nothing_at_all_is_refused_in_words():
    with pytest.raises(ValueError, match="the replica cannot be restored"):
        Replica.restore(ExchangeService, [])
    with pytest.raises(ValueError, match="the snapshot ends too early"):
        Replica.restore(ExchangeService, list(Replica(ExchangeService()).snapshot_parts())[:1])
