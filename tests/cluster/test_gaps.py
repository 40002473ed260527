"""Numbers after a restore or a rescue: who notices the loss, where they jump, and the stores."""

import pytest
from replica_lab import Log, frame, order

from replicated_exchange.cluster.codec import (
    RENUMBER,
    START_SHARD,
    ClientFrame,
    opening_frame,
    pack_commands,
)
from replicated_exchange.cluster.gaps import ORIGIN_NS, SHARD_NUMBERS, Gap, Gaps
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.replication.new_history import (
    SECOND,
    renumbering,
    term_after_rescue,
    term_after_restore,
    term_of_restored_entry,
    unrecorded_loss,
)
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.service import Loss
from replicated_exchange.cluster.storage.event_store import EventStore
from replicated_exchange.cluster.storage.journal import Journal
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.marketdata.message_store import MessageStore, scan
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import decode

S_NS = 10**9
YEAR_NS = 365 * 86_400 * S_NS
NOW_NS = ORIGIN_NS + 2 * YEAR_NS
NOW_S = NOW_NS // S_NS
BATCH, NO_OP = b"\0batch", b"\1"


def test_a_position_is_lost_only_between_the_two_ends_of_a_gap():
    gaps = Gaps([(10, 1001), (1001, 5001)])
    lost = [position for position in range(6000) if gaps.around(position)]
    assert lost == [*range(11, 1000), *range(1002, 5000)]
    after = [gaps.number_after(each) for each in (9, 10, 500, 1000, 1001, 5001)]
    assert after == [10, 1001, 1001, 1001, 5001, 5002]
    before = [gaps.at_or_before(each) for each in (10, 11, 1000, 1001, 5000, 5001)]
    assert before == [10, 10, 10, 1001, 1001, 5001]


def test_the_numbers_before_a_shard_are_skipped_and_are_no_loss():
    base = 3 * SHARD_NUMBERS
    rows = ((0, base + 1), (base + 10, base + 1001))
    new, restored = Gaps(rows[:1]), Gaps(rows)
    assert (new.shard, bool(new), new.around(5), new.rows()) == (3, False, None, rows[:1])
    assert ([*restored], restored.rows(), Gaps(rows[1:]).shard) == ([rows[1]], rows, 0)
    assert [restored.count(after, base + 1002) for after in (0, 5, base, base + 9)] == [12] * 3 + [
        3
    ]
    assert [new.number_after(each) - base for each in (0, 5, base, base + 1)] == [1, 1, 1, 2]
    assert [new.at_or_before(each) for each in (5, base, base + 1)] == [0, 0, base + 1]


@pytest.mark.parametrize("old_term", [3, 900_000, term_of_restored_entry(NOW_S * SECOND) + 77])
def test_only_the_first_leader_after_a_loss_renumbers(old_term, tmp_path):
    journal = Journal(tmp_path, segment_bytes=1 << 14)

    def loss(term, *entries):
        journal.clear()
        for index, (command, of_entry) in enumerate([*entries, (NO_OP, term)], 7):
            journal.add(command, index, of_entry)
        return unrecorded_loss(journal, term)

    assert loss(old_term + 50, (BATCH, old_term)) is None
    base = term_of_restored_entry(old_term + 1)
    for _ in range(50):
        rescued, restored = term_after_rescue(old_term), term_after_restore(base, NOW_S)
        # The first leader has died before its first batch.
        assert loss(rescued + 9, (BATCH, old_term), (NO_OP, rescued + 1)) is Loss.RESCUE
        assert loss(restored + 9, (NO_OP, base), (NO_OP, restored + 1)) is Loss.RESTORE
        assert loss(restored + 1, (BATCH, base)) is Loss.RESTORE
        # Another rescued or restored node joins later, and raises the term.
        later = max(rescued, term_after_rescue(old_term)) + 2
        assert loss(later, (BATCH, old_term), (BATCH, rescued + 1)) is None
        later = term_after_restore(base, NOW_S + 60) + 1
        assert loss(later, (BATCH, base), (BATCH, restored + 1)) is None
        assert loss(term_after_rescue(later) + 1, (BATCH, later)) is Loss.RESCUE
    journal._destroy()


class Life(Log):
    """An exchange, new or restored from the snapshot parts of a backup at a time."""

    def __init__(self, backup=None, now_ns=NOW_NS, shard=0):
        super().__init__(shard)
        self.now_ns, self.seen = now_ns, set()
        if backup is not None:
            self.replica = Replica.restore(ExchangeService, backup)
            self.first = self._apply(ClientFrame("", 0, 0, pack_commands([(RENUMBER, 1)])))

    def _apply(self, *frames):
        batch = self.apply(*frames, time_ns=self.now_ns)
        for seq, event in enumerate(map(decode, batch.events), batch.first_event_seq):
            self.seen.add(("event", seq))
            if event.kind == EventKind.ORDER_EXECUTED:
                self.seen |= {("order", event.order_id), ("match", event.match_number)}
        return batch

    def trade(self, trades):
        self._apply(opening_frame("fix-1", incarnation := self.replica.next_event_seq, 1))
        orders = [order(incarnation + n)._replace(side=1 + n % 2) for n in range(2 * trades)]
        self._apply(frame(incarnation, 1, *orders))
        return self

    def backup(self):
        return list(self.replica.snapshot_parts())


def test_no_two_lives_share_a_number_whichever_backups_are_restored():
    first = Life().trade(2)
    early = first.backup()
    late = first.trade(3).backup()
    lives = [first.trade(5), Life(early, NOW_NS + S_NS).trade(40)]
    of_restored = lives[-1].backup()
    lives[-1].trade(4)
    for seconds, backup in enumerate((early, late, of_restored, early), 2):
        lives.append(Life(backup, NOW_NS + seconds * S_NS).trade(7))
    assert all({what for what, _ in life.seen} == {"event", "order", "match"} for life in lives)
    assert len(set().union(*(life.seen for life in lives))) == sum(len(e.seen) for e in lives)
    twice_restored = lives[4].replica.gaps
    assert len(twice_restored) == 2
    for life in (lives[2], lives[3]):
        assert all(twice_restored.around(seq) for what, seq in life.seen if what == "event")


@pytest.mark.parametrize("now_ns", [5, NOW_NS, NOW_NS + 40 * YEAR_NS, NOW_NS + 200 * YEAR_NS])
def test_numbers_rise_and_fit_their_fields_whatever_the_clock_says(now_ns):
    before = Life(now_ns=1).trade(3)
    after = Life(before.backup(), now_ns).trade(3)
    assert not after.seen & before.seen
    assert max(number for _, number in after.seen) < 2**53
    assert max(number for what, number in after.seen if what == "order") < 2**48 - 2**41
    restored = decode(after.first.events[0])
    assert restored[2:] == (False, before.replica.next_event_seq - 1, 6, 3)


@pytest.mark.parametrize("now_ns", [5, NOW_NS, NOW_NS + 200 * YEAR_NS])
def test_the_numbers_of_a_shard_stay_within_it_through_restores(now_ns):
    first = Life(now_ns=1, shard=3)
    first.apply(ClientFrame("", 0, 0, pack_commands([(START_SHARD, 4)])), time_ns=1)  # too late
    second = Life(first.trade(3).backup(), now_ns).trade(3)
    third = Life(second.backup(), now_ns).trade(3)
    assert {("order", 3 * SHARD_NUMBERS + 1), ("match", 3 * SHARD_NUMBERS + 1)} <= first.seen
    seen = [*first.seen, *second.seen, *third.seen]
    assert len(seen) == len(set(seen))
    assert {number // SHARD_NUMBERS for _, number in seen} == {3}
    assert (third.replica.gaps.shard, len(third.replica.gaps)) == (3, 2)


def test_a_read_passes_over_a_gap_also_after_a_restart(tmp_path):
    def numbers(store, first):
        batches = store.read_from(first)
        return [seq for b in batches for seq, _ in enumerate(b.events, b.first_event_seq)]

    store, far = EventStore(tmp_path), 2**50
    store.append(AppliedBatch(1, 1, 1, 1, [(1, ""), (1, "")]))
    store.skip_to(far)
    store.append(AppliedBatch(2, 2, 2, far, [(1, "")]))
    store.skip_to(far + 2**33)
    store.append(AppliedBatch(3, 3, 3, far + 2**33, [(1, "")]))
    expected = [1, 2, far, far + 2**33]
    assert (numbers(store, 1), numbers(store, 3)) == (expected, expected[2:])
    store.close()
    assert sum(path.stat().st_size for path in tmp_path.iterdir()) < 1_000
    for resume_at, kept in ((far + 2**33 + 1, 4), (far + 1, 3), (3, 2)):
        store = EventStore(tmp_path, resume_at=resume_at)
        assert numbers(store, 1) == expected[:kept]
        store.close()


def test_the_feed_jumps_with_the_events_and_its_store_ends_a_read_at_the_gap(tmp_path):
    jump, feed = Life(Life().backup()).first, ItchFeed()
    feed.next_sequence_number = 3
    assert not feed.messages(jump)
    again = ItchFeed()
    again.restore(feed.snapshot())
    (gap,) = again.gaps
    assert gap == Gap(2, jump.first_event_seq) == (2, again.next_sequence_number)
    store, gaps = MessageStore(tmp_path, "S"), []
    store.append([b"one", b"two"])
    store.skip_to(gap.resumed)
    store.append([b"three"])
    reads = [store.read(first, 9, 999) for first in (1, 3, 4, gap.resumed)]
    assert reads == [[b"one", b"two"], [], [], [b"three"]]
    store.close()
    assert [number for number, _ in scan(tmp_path, gaps.append)] == [1, 2, gap.resumed]
    assert gaps == [gap]


def recorded(life, command):
    return life._apply(ClientFrame("", 0, 0, pack_commands([command])))


@pytest.mark.parametrize("holds", [False, True])
def test_the_entry_of_a_release_starts_no_wait(holds):
    life = Life().trade(1)
    recorded(life, renumbering(Loss.RESTORE) if holds else (RENUMBER, 1))
    assert life.replica.service.state.lost_history.waits == holds


def test_home_keeps_to_its_own_numbers_with_a_clock_that_is_decades_ahead():
    life = Life().trade(1)
    recorded(life, (int(CommandKind.SET_PARTITIONS), 0, 2, False))
    life.now_ns += 40 * 365 * 86_400 * S_NS
    assert 10**14 < recorded(life, renumbering(Loss.RESTORE)).first_event_seq < SHARD_NUMBERS
    assert life.replica.service.state.match_numbers.last < SHARD_NUMBERS
