"""When a disk counts as nearly full, and which nodes the leader puts into the log."""

from __future__ import annotations

import pytest

from replicated_exchange.cluster.retention.disk_space import ABSENCE_S, Reserve, ShortNodes

MIB = 1 << 20


def verdicts(reserve, *free_mib, snapshot_mib=0):
    found = []
    for each in free_mib:
        reserve.judge(each * MIB, snapshot_mib * MIB)
        found.append(reserve.is_short)
    return found


@pytest.mark.parametrize(
    ("segment_mib", "snapshot_mib", "low", "enough"),
    [(64, 0, 256, 384), (64, 100, 356, 534), (1, 0, 16, 24)],
)
def test_a_shortage_starts_below_the_reserve_and_ends_at_half_as_much_again(
    segment_mib, snapshot_mib, low, enough
):
    free = (low, low - 1, low, enough - 1, enough, low)
    found = verdicts(Reserve(4, segment_mib * MIB), *free, snapshot_mib=snapshot_mib)
    assert found == [False, True, True, True, False, False]


def test_without_a_reserve_no_disk_is_short():
    assert verdicts(Reserve(0, 64 * MIB), 1, 0, snapshot_mib=100) == [False, False]


def test_the_list_follows_the_reports():
    nodes = ShortNodes()
    assert nodes.wanted((), {3: True, 2: False, 1: True}, 0.0) == (1, 3)
    assert nodes.wanted((1, 3), {3: True, 2: False, 1: False}, 0.1) == (3,)


def test_a_node_that_has_gone_leaves_the_list_after_a_while():
    nodes, others = ShortNodes(), {1: False, 2: False}
    assert nodes.wanted((3,), others, 100.0) == (3,)
    assert nodes.wanted((3,), others | {3: True}, 104.0) == (3,)
    assert nodes.wanted((3,), others, 106.0) == (3,), "its report has restarted the time"
    assert nodes.wanted((3,), others, 106.0 + ABSENCE_S) == ()
