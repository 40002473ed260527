"""Sessions of trading days, and where a gateway without saved sessions starts to read."""

from __future__ import annotations

import pytest
from ouch_script import OuchScriptPlayer
from ouch_users import stream_of
from support.fake_cluster import FakeReader, at_once

from replicated_exchange.gateway import days
from replicated_exchange.gateway.ouch.trading_days import session_of_day
from replicated_exchange.oms.events import EventKind, SystemEventCode

USERS = ("OUCH1", "OUCH2")
ORDER = "-> EnterOrder user_ref_num=1 side=B quantity=1 symbol=AAPL price=99.00"
NEXT_DAY = ["end of day", "state TRADING"]


@pytest.mark.parametrize(
    ("first", "day", "session"),
    [
        ("EXCH000001", 1, "EXCH000001"),
        ("EXCH000001", 12, "EXCH000012"),
        ("A9", 2, "A0"),
        ("0000000999", 2, "0000001000"),
    ],
)
def test_sessions_count_up(first, day, session):
    assert session_of_day(first, day) == session


def on_day(tmp_path, day):
    """OUCH1 has entered an order on each day. Returns the player, and the start of each day."""
    player = OuchScriptPlayer(tmp_path, USERS)
    player.play(["-> login", ORDER, *[*NEXT_DAY, "-> login", ORDER] * (day - 1), "-> logout"])
    start = (EventKind.SYSTEM_EVENT, "", SystemEventCode.START_OF_SYSTEM_HOURS)
    found = [seq for seq, event in enumerate(player.cluster.events, 1) if event == start]
    return player, dict(enumerate([1, *found[1:]], 1))


@pytest.mark.parametrize("day", [1, 2, 3, 5])
def test_the_starts_of_two_days_are_found_as_far_as_they_are_kept(tmp_path, monkeypatch, day):
    monkeypatch.setattr(days, "_FIRST_STEP_EVENTS", 3)
    player, starts = on_day(tmp_path, day)
    reader = FakeReader(player.cluster, days.DAY_EVENTS["kinds"])
    for first in range(1, len(player.cluster.events) + 2):
        player.cluster.first_kept = first
        today = at_once(days.find_today(reader, (*USERS, "NOBODY")))
        assert (today.day, today.holders) == (day, {"OUCH1": ""})
        kept = {number: seq for number, seq in starts.items() if number >= day - 1 and seq >= first}
        assert at_once(days.find_day_starts(reader, today)) == kept


def test_a_new_gateway_needs_only_the_previous_day_and_today(tmp_path):
    player, starts = on_day(tmp_path, 4)
    player.cluster.first_kept = starts[3]
    (old, _), (new, client) = player.gateway("1"), player.gateway("2")
    assert client.from_event_seq == starts[3]
    for user in USERS:
        assert new.sessions[user].day == 4
        for is_of_today in (True, False):
            assert stream_of(new, user, is_of_today) == stream_of(old, user, is_of_today) != b""


def test_without_the_start_of_the_previous_day_only_today_is_served(tmp_path):
    player, starts = on_day(tmp_path, 4)
    player.cluster.first_kept = starts[3] + 1
    (old, _), (new, _) = player.gateway("1"), player.gateway("2")
    assert stream_of(new, "OUCH1") == stream_of(old, "OUCH1")
    assert new.sessions["OUCH1"].previous_stream is None


@pytest.mark.parametrize("day", [1, 3])
def test_a_user_whose_messages_are_lost_waits_for_the_next_day_and_others_trade(tmp_path, day):
    player, _ = on_day(tmp_path, day)
    player.cluster.first_kept = len(player.cluster.events)
    new, _ = player.gateway("2")
    assert [session.is_partial for session in new.sessions.values()] == [True, False]
    player.play(["-> login", ORDER.replace("num=1", "num=2")])
    new.on_time()
    assert stream_of(new, "OUCH1") == b""
    player.play(["kill 2"])
    new, _ = player.gateway("2")
    assert new.sessions["OUCH1"].is_partial
    player.play([*NEXT_DAY, "-> login", ORDER])
    old, _ = player.gateway("1")
    assert stream_of(new, "OUCH1") == stream_of(old, "OUCH1") != b""
    assert (new.sessions["OUCH1"].day, new.sessions["OUCH1"].previous_stream) == (day + 1, None)
