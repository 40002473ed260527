"""Whom a member refuses, and with which words."""

import re

import pytest
from members import ShortLog, introduction, member

from replicated_exchange.cluster.members.identity import (
    Identity,
    Introduction,
    PeerMismatch,
    check_identity,
    new_cluster_id,
    read_introduction,
)
from replicated_exchange.oms.version import RULES_VERSION

COMMON = [(b"begin", 0), (b"open", 1)]


def test_members_of_one_cluster_meet():
    log = ShortLog([*COMMON, (b"a tail of an old leader", 1)], commit_index=2)
    longer = ShortLog([*COMMON, (b"of the new one", 2)], commit_index=3)
    for one, other in ((log, longer), (longer, log), (log, ShortLog())):
        member("prod", log=one).check(2, introduction(cluster_id="prod", log=other))


def test_a_member_that_knows_no_id_yet_is_let_in():
    member("prod").check(2, introduction(cluster_id=""))
    member("").check(2, introduction(cluster_id="prod"))


@pytest.mark.parametrize(
    ("options", "sentence"),
    [
        ({"cluster_id": "test"}, "belongs to exchange test, this node to exchange prod"),
        (
            {"members": (1, 2, 3, 4, 5)},
            "its members are nodes 1, 2, 3, 4, 5, this node's are nodes 1, 2, 3",
        ),
        (
            {"log": ShortLog([(b"begin", 0), (b"of another exchange", 1)], commit_index=2)},
            "a different log entry 2 than this node",
        ),
        (
            {"log": ShortLog([(b"begin", 0), (b"of another exchange", 9)], commit_index=2)},
            "term 9 there, term 1 here",
        ),
    ],
)
def test_who_does_not_belong_to_the_cluster_is_told_why(options, sentence):
    ours = member("prod", log=ShortLog(COMMON, commit_index=2))
    with pytest.raises(PeerMismatch, match=sentence):
        ours.check(2, introduction(**options))
    assert 2 not in ours.met


def test_a_program_with_other_rules_is_refused():
    other = introduction()._replace(rules=RULES_VERSION + 1)
    with pytest.raises(PeerMismatch, match="run the same release on all nodes"):
        member().check(2, other)


def test_an_acknowledgement_that_a_disk_has_forgotten_is_noticed():
    """The leader remembers entry 2 of a node; its disk comes back without it, or with another
    entry 2 of a later term, which took the place of the old one."""
    leader = member(log=ShortLog(COMMON, commit_index=2))
    leader.remember(3, (1, 2))
    leader.remember(3, (1, 1))  # said later, true earlier
    for entries, has_forgotten in ((COMMON[:1], True), (COMMON, False), ([(b"new", 2)], False)):
        returned = member(log=ShortLog(entries))
        returned.check(1, leader.introduction(3))
        assert returned.has_forgotten(1) is has_forgotten


def test_an_introduction_is_read_as_it_was_said_and_nonsense_is_refused():
    said = introduction(cluster_id="prod", log=ShortLog(COMMON, commit_index=1))
    assert read_introduction(tuple(said)) == said
    nonsense = (
        None,
        (),
        tuple(said)[:6],
        tuple(said._replace(members=("1",))),
        tuple(said._replace(last=(1, 2))),
        tuple(said._replace(committed=(1, None, 0))),
    )
    for value in nonsense:
        with pytest.raises(PeerMismatch):
            read_introduction(value)


def test_a_folder_is_for_its_own_exchange_and_members():
    known = Identity("prod", (1, 2, 3))
    fitting = (known, Identity("", (1, 2, 3)), Identity("prod", ()), Identity())
    for configured in fitting:
        assert check_identity(known, configured, "data/node-1") is None
        assert check_identity(Identity(), configured, "data/node-1") is None
    wrong = check_identity(known, Identity("test", (1, 2, 3)), "data/node-1")
    assert re.search("data/node-1 belongs to exchange prod, .* exchange test", str(wrong))
    fewer = check_identity(known, Identity("prod", (1, 2, 3, 4, 5)), "data/node-1")
    assert "nodes 1, 2, 3, and exchange.toml names nodes 1, 2, 3, 4, 5" in str(fewer)


def test_no_two_exchanges_have_one_id():
    assert len({new_cluster_id() for _ in range(100)}) == 100
    assert isinstance(introduction(), Introduction)
