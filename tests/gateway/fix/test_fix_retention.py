"""Closed files of a FIX store: a start does not read them, a resend does, and they expire."""

from __future__ import annotations

import mmap
import os
import shutil
from pathlib import Path
from random import Random

import pytest
from fix_script import ScriptPlayer
from support.seeds import seeds

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.fix.session_layer import store as store_module
from replicated_exchange.gateway.fix.session_layer.store import (
    Numbering,
    SessionStore,
    StoreError,
    check_store,
)

pytestmark = pytest.mark.usefixtures("abandoned_stores")

DAY_S = 86_400
NUMBERING = Numbering("FIX.4.4", 1_704_187_800)
ORDER = "55=AAPL|38=100|40=2|44=100.00|60=20240102-09:30:00"


class Clock:
    def __init__(self):
        self.now_s = 1_704_187_800

    def __call__(self):
        return self.now_s * 10**9


def frame_of(seq):
    return b"report %d " % seq * 10


def send(store, count):
    for seq in range(store.next_out, store.next_out + count):
        store.append_sent(seq, frame_of(seq), event_seq=seq, answered_seq=0, is_admin=False)
    store.flush()


def aged(path, days, messages=100):
    clock = Clock()
    store = SessionStore(path, clock_ns=clock)
    for _ in range(days):
        send(store, messages)
        clock.now_s += DAY_S
        assert store.tidy(0, 0)
    return store, clock


def kept(store):
    found = [each for each in store.read_sent(1, store.next_out - 1) if not each.is_admin]
    assert all(each.frame == frame_of(each.seq) for each in found)
    return [each.seq for each in found]


def state_of(store):
    names = "next_out received_through answered last_event_seq resets numbering unsent_from"
    return {name: getattr(store, name) for name in names.split()}


def closed_files(path, pattern="*.messages"):
    return sorted(path.with_suffix(".sent").glob(pattern))


def bytes_read_by_a_start(path, monkeypatch):
    """By system calls, and by mapping files."""

    def by_calls():
        text = Path("/proc/self/io").read_text()
        return int(text.split()[1]), len(text)

    mapped, real = [], mmap.mmap

    def counted(file, *arguments, **options):
        mapped.append(os.fstat(file).st_size)
        return real(file, *arguments, **options)

    with monkeypatch.context() as patch:
        patch.setattr(mmap, "mmap", counted)
        before = sum(by_calls())
        SessionStore(path).close()
        return by_calls()[0] - before + sum(mapped)


def test_a_start_reads_as_much_after_thirty_days_as_after_one(tmp_path, monkeypatch):
    read = []
    for days in (1, 30):
        store, _ = aged(tmp_path / f"{days}.store", days)
        store.close()
        read.append(bytes_read_by_a_start(tmp_path / f"{days}.store", monkeypatch))
    assert 0 < read[0] == read[1] < 256


@pytest.mark.parametrize("version", [2, 3])
def test_the_large_file_of_a_release_is_read_once_and_stays_whole(tmp_path, monkeypatch, version):
    path = tmp_path / "s.store"
    with monkeypatch.context() as patch:
        patch.setattr(store_module, "FORMAT_VERSION", version)
        store = SessionStore(path)
        send(store, 5_000)
        store.append_received(77)
        store.close()
    monkeypatch.setattr(store_module, "FILE_BYTES", 100_000)
    assert bytes_read_by_a_start(path, monkeypatch) > 500_000
    assert bytes_read_by_a_start(path, monkeypatch) < 256
    again = SessionStore(path)
    assert state_of(again) == state_of(store)
    assert kept(again) == list(range(1, 5_001))


@pytest.mark.parametrize("seed", seeds(range(5)))
def test_a_store_of_many_files_equals_one_of_a_single_file(tmp_path, monkeypatch, seed):
    chance, paths = Random(seed), (tmp_path / "one.store", tmp_path / "many.store")
    stores = [SessionStore(path) for path in paths]
    for step in range(1, 600):
        draw, number = chance.random(), chance.randrange(1, step + 1)
        for place, store in enumerate(stores):
            monkeypatch.setattr(store_module, "FILE_BYTES", (1 << 30, 1_500)[place])
            seq = store.next_out
            if draw < 0.7:
                answered = store.received_through + number if draw < 0.1 else 0
                store.append_sent(
                    seq, frame_of(seq), event_seq=step, answered_seq=answered, is_admin=draw > 0.6
                )
            elif draw < 0.8:
                store.append_received(store.received_through + number // 4)
            elif draw < 0.85:
                store.append_unsent(number)
            elif draw < 0.9:
                store.append_numbering(NUMBERING._replace(period_s=number))
            elif draw < 0.91:
                store.reset(step, NUMBERING)
            else:
                store.abandon()
                stores[place] = SessionStore(paths[place])
            stores[place].flush()
        one, many = stores
        assert state_of(one) == state_of(many)
        if one.next_out > 1:
            first = chance.randrange(1, one.next_out)
            last = chance.randrange(first, one.next_out)
            assert list(one.read_sent(first, last)) == list(many.read_sent(first, last))
            assert one.read_frames(first, last) == many.read_frames(first, last)
    assert len(closed_files(paths[1])) > 10


def test_a_long_stop_makes_no_file_older(tmp_path, monkeypatch):
    store, _ = aged(tmp_path / "s.store", 10)
    now_s = store._now_s()
    monkeypatch.setattr(system.current(), "long_stops", (now_s * 10**9, ()))
    monkeypatch.setattr(store, "_now_s", lambda: now_s + 1_000 * 86_400)
    while store.tidy(3, store.next_out):
        pass
    assert kept(store) == list(range(601, 1_001))


def test_files_go_after_their_days_unless_the_client_has_not_had_them(tmp_path):
    store, _ = aged(tmp_path / "s.store", 10)
    assert not store.tidy(0, store.next_out)
    while store.tidy(3, 250):
        pass
    assert kept(store) == list(range(201, 1_001))
    while store.tidy(3, store.next_out):
        pass
    assert kept(store) == list(range(601, 1_001))
    assert store.oldest_seq == 601
    assert len(closed_files(tmp_path / "s.store", "*")) == 8


def test_the_files_of_earlier_numbers_are_not_sent_and_go(tmp_path):
    path = tmp_path / "s.store"
    store, _ = aged(path, 3)
    store.reset(0, NUMBERING)
    store.skip_to(150)
    send(store, 1)
    assert kept(store) == [150]
    while store.tidy(0, 0):
        pass
    assert not closed_files(path, "*")
    store.skip_to(151)
    path.unlink()  # the remedy for a damaged store
    assert SessionStore(path).next_out == 1
    assert not closed_files(path, "*")


def test_a_crash_between_the_two_steps_of_closing_loses_nothing(tmp_path, monkeypatch):
    path = tmp_path / "s.store"
    store, _ = aged(path, 1)
    send(store, 50)
    with monkeypatch.context() as patch:
        patch.setattr(store_module, "write_file", lambda *_, **__: 1 / 0)
        with pytest.raises(ZeroDivisionError):
            store.skip_to(store.next_out)
    again = SessionStore(path)
    send(again, 50)
    again.skip_to(again.next_out)
    assert kept(SessionStore(path)) == list(range(1, 201))
    assert len(closed_files(path)) == 2


@pytest.mark.parametrize("size", [0, 120])
def test_a_new_file_that_a_power_failure_has_emptied_does_not_reset_the_numbers(tmp_path, size):
    path = tmp_path / "s.store"
    store, _ = aged(path, 2)
    path.write_bytes(bytes(size))
    again = SessionStore(path)
    assert state_of(again) == state_of(store)
    while again.tidy(0, 0):
        pass
    assert kept(again) == list(range(1, 201))


def test_a_copy_may_have_closed_files_that_are_newer_than_its_store(tmp_path):
    path, copy = tmp_path / "s.store", tmp_path / "copy.store"
    store, _ = aged(path, 2)
    send(store, 10)
    shutil.copy(path, copy)
    for _ in range(2):
        send(store, 100)
        store.skip_to(store.next_out)
    shutil.copytree(path.with_suffix(".sent"), copy.with_suffix(".sent"))
    assert check_store(copy) == 210
    restored = SessionStore(copy)
    restored.skip_to(1_000)
    send(restored, 1)
    assert kept(SessionStore(copy)) == [*range(1, 211), 1_000]


@pytest.mark.parametrize("content", [None, b"", b"\xff" * 800, bytes(800), b"\x1c" + bytes(20)])
def test_an_index_that_is_missing_or_wrong_is_made_again(tmp_path, caplog, content):
    store, _ = aged(tmp_path / "s.store", 3)
    index = closed_files(tmp_path / "s.store", "*.index")[1]
    right = index.read_bytes()
    index.unlink()
    if content is not None:
        index.write_bytes(content)
    assert kept(store) == list(range(1, 301))
    assert index.read_bytes() == right
    assert not caplog.records


def test_a_damaged_message_of_a_closed_file_is_skipped_and_reported(tmp_path, caplog):
    path = tmp_path / "s.store"
    store, _ = aged(path, 3)
    file = closed_files(path)[1]
    assert check_store(path) == 300
    file.write_bytes(file.read_bytes().replace(b"report 150", b"report 999"))
    assert kept(store) == [seq for seq in range(1, 301) if seq != 150]
    assert f"{file}: 1 of the messages 101 to 200 are damaged" in caplog.text
    with pytest.raises(StoreError, match="message 150 is damaged"):
        check_store(path)


def told(player, *lines):
    """MsgType and MsgSeqNum of what CLIENT1 receives, and NewSeqNo of a gap fill."""
    start = len(player.output)
    output = [line for line in player.play(list(lines))[start:] if line.startswith("<-")]
    messages = [dict(each.split("=", 1) for each in line[3:].split("|") if each) for line in output]
    return [" ".join(each[tag] for tag in ("35", "34", "36") if tag in each) for each in messages]


def away_for(player, days):
    player.play(["drop", *[f"sleep {DAY_S}", "advance 0.5"] * days, "kill"])


@pytest.mark.parametrize(
    ("kept_days", "resent"),
    [(0, ["4 1 2", "8 2", "8 3", "4 4 5"]), (9, ["4 1 2", "8 2", "8 3", "4 4 5"]), (2, ["4 1 5"])],
)
def test_a_resend_has_the_kept_reports_and_a_gap_fill_for_the_others(tmp_path, kept_days, resent):
    player = ScriptPlayer(tmp_path)
    orders = [f"-> 35=D|34={seq}|11=a{seq}|54=1|{ORDER}" for seq in (2, 3)]
    player.play([f"set kept_days {kept_days}", "-> 35=A|34=1|98=0|108=30", *orders])
    away_for(player, 5)
    assert told(player, "-> 35=A|34=4|98=0|108=30") == ["A 4"]
    assert told(player, "-> 35=2|34=5|7=1|16=0") == resent


def test_a_fill_waits_for_its_client_beyond_the_retention(tmp_path):
    player = ScriptPlayer(tmp_path)
    logon = "35=A|34=1|98=0|108=30"
    player.play(["set kept_days 1", f"-> {logon}", f"-> 35=D|34=2|11=a|54=1|{ORDER}", "drop"])
    player.play([f"sleep {DAY_S}", "advance 0.5", f"2-> {logon}"])
    player.play([f"2-> 35=D|34=2|11=b|54=2|{ORDER}", "2drop", *[f"sleep {DAY_S}", "advance 1"] * 5])
    assert told(player, "-> 35=A|34=3|98=0|108=30|789=1") == ["A 4", "4 1 3", "8 3", "4 4 5"]


def test_one_gap_fill_answers_for_a_billion_messages_that_are_gone(tmp_path):
    player = ScriptPlayer(tmp_path)
    player.order_entry.sessions["CLIENT1"].store.skip_to(10**9)
    assert told(player, "-> 35=A|34=1|98=0|108=30|789=1") == [f"A {10**9}", f"4 1 {10**9 + 1}"]


@pytest.mark.parametrize(("kept_days", "left"), [(0, 5), (2, 2)])
def test_the_closed_files_of_a_session_that_has_left_expire_too(tmp_path, kept_days, left):
    path = tmp_path / "GONE.store"
    store, clock = aged(path, 5)
    store.close()
    player = ScriptPlayer(tmp_path)
    player.now_ns = clock() + 10**9
    player.play([f"set kept_days {kept_days}", "advance 2"])
    assert len(closed_files(path)) == left
    assert SessionStore(path).next_out == 501
