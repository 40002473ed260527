"""A gateway goes on with what its last process has saved, wherever that was killed, and reads
events again for whatever cannot be used."""

from __future__ import annotations

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st
from ouch_log import USERS, feed, gateway_of, random_log
from ouch_script import OuchScriptPlayer
from ouch_users import stream_of
from support.fake_cluster import FakeCluster

from replicated_exchange.cluster.client import EventBatch
from replicated_exchange.gateway.ouch.order_entry import SAVED_EVERY_EVENTS


def killed(entry):
    """What the operating system does."""
    for session in entry.sessions.values():
        session.close()


def up_to(cluster, entries):
    """The beginning of a log."""
    beginning = FakeCluster(USERS)
    beginning.entries, beginning.events = cluster.entries[:entries], cluster.events
    return beginning


@pytest.mark.slow
@given(st.integers(0, 2**32))
def test_who_is_killed_at_any_time_goes_on_from_there(tmp_path_factory, seed):
    cluster, chance = random_log(seed), random.Random(seed)
    folder = tmp_path_factory.mktemp("ouch")
    whole = gateway_of(tmp_path_factory.mktemp("whole"))
    feed(whole, cluster)
    saved_at = chance.randint(0, len(cluster.entries))
    first = gateway_of(folder)
    feed(first, up_to(cluster, saved_at))
    saved = [user for user in USERS if chance.random() < 0.7]
    for user in saved:
        first.save(first.sessions[user])
    rest = up_to(cluster, chance.randint(saved_at, len(cluster.entries)))
    feed(first, rest, first=first.last_event_seq + 1)
    killed(first)
    second = gateway_of(folder)
    if len(saved) == len(USERS) and saved_at:
        assert second.from_event_seq == cluster.entries[saved_at - 1].last_event_seq + 1
    feed(second, cluster, first=second.from_event_seq)
    for user in USERS:
        assert stream_of(second, user) == stream_of(whole, user)
        assert second.sessions[user].outbound.live_orders == (
            whole.sessions[user].outbound.live_orders
        )
    killed(second)
    killed(whole)


@pytest.mark.parametrize("suffix", [".session", ".messages", ".ends"])
@pytest.mark.parametrize("damage", ["gone", "cut short", "changed"])
def test_what_is_damaged_is_made_of_the_events_again(tmp_path, suffix, damage):
    cluster = random_log(7)
    entry = gateway_of(tmp_path)
    feed(entry, cluster)
    told = {user: stream_of(entry, user) for user in USERS}
    entry.close()
    (path,) = (tmp_path / "sessions").glob(f"{b'OUCH1'.hex()}*{suffix}")
    content = path.read_bytes()
    middle = len(content) // 2
    if damage == "gone":
        path.unlink()
    elif damage == "cut short":
        path.write_bytes(content[:middle])
    else:
        path.write_bytes(content[:middle] + bytes([content[middle] ^ 1]) + content[middle + 1 :])
    again = gateway_of(tmp_path)
    assert again.from_event_seq == 1
    feed(again, cluster)
    assert {user: stream_of(again, user) for user in USERS} == told
    again.close()


def test_a_process_beside_one_that_lives_does_not_touch_its_messages(tmp_path):
    cluster = random_log(8)
    old = gateway_of(tmp_path)
    feed(old, cluster)
    for session in old.sessions.values():
        old.save(session)
    new = gateway_of(tmp_path)
    assert new.from_event_seq == 1
    feed(new, cluster)
    assert stream_of(old, "OUCH1") == stream_of(new, "OUCH1")
    killed(old)
    new.close()
    third = gateway_of(tmp_path)
    assert third.from_event_seq == new.last_event_seq + 1
    third.close()


def test_a_busy_gateway_saves_its_sessions_from_time_to_time(tmp_path):
    """Only one of the two users trades."""
    cluster = random_log(9)
    entry = gateway_of(tmp_path)
    entry.attach(cluster.client("ouch-1", {}, on_batch=entry.on_batch))
    feed(entry, cluster)
    told = stream_of(entry, "OUCH1")
    for seq in (SAVED_EVERY_EVENTS - 1, 2 * SAVED_EVERY_EVENTS):
        entry.on_batch(EventBatch(0, seq, 0, []))
        for _ in USERS:
            entry.on_time()
        saved = {session.event_seq for session in entry.sessions.values()}
        assert saved == {0 if seq < SAVED_EVERY_EVENTS else seq}
    entry.on_batch(EventBatch(0, 5 * SAVED_EVERY_EVENTS, 0, []))
    entry.on_time()
    killed(entry)
    again = gateway_of(tmp_path)
    assert again.from_event_seq == 5 * SAVED_EVERY_EVENTS + 1
    assert stream_of(again, "OUCH1") == told


def test_a_gateway_that_is_killed_on_each_day_keeps_the_messages_of_two_days(tmp_path):
    player = OuchScriptPlayer(tmp_path, ("OUCH1", "OUCH2"))
    day = ["-> login", "-> EnterOrder user_ref_num=1 side=B quantity=1 symbol=AAPL price=99.00"]
    for _ in range(4):
        player.play([*day, "kill", "-> login", "kill", "end of day", "state TRADING"])
    entry, _ = player.gateway()
    assert {session.day for session in entry.sessions.values()} == {5}
    files = [path.name for path in (tmp_path / "1" / "sessions").glob("*.messages")]
    assert len(files) == 2 * len(USERS), "those of today and of the day before are kept"
