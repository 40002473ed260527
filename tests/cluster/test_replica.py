"""Duplicate suppression, fencing, numbering and the leader's queue."""

from replica_lab import Log, frame, order

from replicated_exchange import native
from replicated_exchange.cluster.codec import (
    MARK_STATE,
    TOOL_PREFIX,
    ClientFrame,
    decode_batch,
    opening_frame,
)
from replicated_exchange.cluster.leader.sequencer import Sequencer
from replicated_exchange.cluster.replication.replica import CLIENTS_MAX, Replica
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.version import RULES_VERSION


def accepted(batch) -> list[str]:
    return [event[2] for event in batch.events if event[0] == EventKind.ORDER_ACCEPTED]


def opened(incarnation: int) -> ClientFrame:
    return opening_frame("fix-1", incarnation, 1)


def test_a_command_that_is_sent_again_takes_effect_once():
    log = Log()
    log.apply(opened(7))
    assert accepted(log.apply(frame(7, 1, order(1), order(2)))) == ["o1", "o2"]
    assert accepted(log.apply(frame(7, 2, order(2), order(3)))) == ["o3"]
    assert accepted(log.apply(frame(7, 1, order(1), order(2), order(3)))) == []
    assert log.replica.clients["fix-1"].last_number == 3
    assert log.replica.duplicate_commands == 4


def test_a_node_counts_its_own_commands_and_those_that_ran_in_python():
    log = Log()
    log.apply(opened(7))
    log.apply(frame(7, 1, order(1), order(2), order(3)._replace(side=9)))
    log.apply(frame(7, 1, order(1)))  # a duplicate
    assert log.replica.executed_commands == 5
    assert log.replica.python_commands == (3 if native.IS_COMPILED else 5)
    log.replica = Replica.restore(ExchangeService, log.replica.snapshot_parts())
    assert (log.replica.executed_commands, log.replica.python_commands) == (0, 0)
    log.apply(frame(7, 4, (MARK_STATE, "mark")))
    assert (log.replica.executed_commands, log.replica.python_commands) == (1, 1)


def test_commands_of_a_replaced_incarnation_take_no_effect():
    log = Log()
    log.apply(opened(7))
    log.apply(opened(8))
    assert accepted(log.apply(frame(7, 1, order(1)))) == []
    assert accepted(log.apply(frame(8, 1, order(2)))) == ["o2"]


def test_opening_the_same_incarnation_again_keeps_its_numbers():
    log = Log()
    log.apply(opened(7))
    log.apply(frame(7, 1, order(1)))
    log.apply(opened(7))
    assert accepted(log.apply(frame(7, 1, order(1)))) == []


def test_a_frame_behind_a_lost_one_waits_until_both_come_again():
    log = Log()
    log.apply(opened(7))
    assert accepted(log.apply(frame(7, 3, order(3)))) == []
    assert log.replica.last_gaps == ["fix-1"]
    assert accepted(log.apply(frame(7, 1, order(1), order(2), order(3)))) == ["o1", "o2", "o3"]


def test_events_are_numbered_without_gaps_and_time_never_goes_back():
    log = Log()
    first = log.replica.next_event_seq
    log.apply(opened(7))
    one = log.apply(frame(7, 1, order(1)), time_ns=5_000)
    two = log.apply(frame(7, 2, order(2)), time_ns=4_000)
    assert one.first_event_seq == first
    assert two.first_event_seq == first + len(one.events)
    assert two.time_ns == 5_000


def test_a_mark_is_reported_with_the_state_at_its_place_and_changes_nothing():
    log, before = Log(), Log()
    seen = []
    log.replica.on_mark = lambda *mark: seen.append((*mark, log.replica.service.state_hash()))
    for each in (log, before):
        each.apply(opened(7))
    before.apply(frame(7, 1, order(1)))
    marked = log.apply(frame(7, 1, order(1)), frame(7, 2, (MARK_STATE, "m")), frame(7, 3, order(2)))
    at_mark = before.replica.next_event_seq - 1, marked.log_index
    assert seen == [("m", *at_mark, before.replica.service.state_hash())]


def test_client_records_are_bounded_and_the_quietest_goes_first():
    log = Log()
    log.apply(opened(7))
    for number in range(CLIENTS_MAX - 1):
        log.apply(opening_frame(f"c{number}", 1, 1))
    log.apply(frame(7, 1, order(1)))
    log.apply(opening_frame("one more", 1, 1))
    assert "fix-1" in log.replica.clients
    assert "c0" not in log.replica.clients
    assert len(log.replica.clients) == CLIENTS_MAX


def test_tools_are_forgotten_before_any_gateway():
    log = Log()
    log.apply(opened(7))
    for number in range(2 * CLIENTS_MAX):
        log.apply(opening_frame(f"{TOOL_PREFIX}{number}", 1, 1))
    assert "fix-1" in log.replica.clients
    assert len(log.replica.clients) == CLIENTS_MAX


def test_a_client_that_was_forgotten_goes_on_with_its_numbers_once_it_opens_again():
    log = Log()
    log.apply(opening_frame("fix-1", 7, 5))
    assert accepted(log.apply(frame(7, 5, order(5)))) == ["o5"]
    assert accepted(log.apply(frame(7, 5, order(5)))) == []


def test_everything_that_waits_becomes_one_batch_up_to_the_bound():
    sequencer = Sequencer(
        max_batch_bytes=1_000, max_pending_bytes=2_000, rules_version=RULES_VERSION
    )
    frames = [ClientFrame("fix-1", 1, n, bytes(300)) for n in range(1, 8)]
    for each in frames:
        sequencer.add(each)
    assert sequencer.is_full
    batches = []
    while (payload := sequencer.take_batch(9)) is not None:
        batches.append(decode_batch(payload, ExchangeService))
    assert [len(batch.frames) for batch in batches] == [2, 2, 2, 1]
    assert [f.first_number for batch in batches for f in batch.frames] == list(range(1, 8))
    assert sequencer.pending_bytes == 0
    assert sequencer.has_room_again


def test_a_frame_larger_than_the_bound_goes_alone():
    sequencer = Sequencer(
        max_batch_bytes=100, max_pending_bytes=10_000, rules_version=RULES_VERSION
    )
    for size in (500, 10):
        sequencer.add(ClientFrame("fix-1", 1, 1, bytes(size)))
    assert len(decode_batch(sequencer.take_batch(1), ExchangeService).frames) == 1
