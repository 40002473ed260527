"""The files of the access log keep their retention and their size, also on a bad disk."""

from __future__ import annotations

import errno
import gzip
import os
import threading
from collections import deque
from random import Random

import msgspec
import pytest

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.data_files import Backup, kind_of
from replicated_exchange.gateway.http import access_files, access_log
from replicated_exchange.gateway.http.access_files import (
    OTHERS,
    USERS,
    AccessLogSettings,
    Series,
    moment,
    read,
)
from replicated_exchange.gateway.http.access_log import AccessLog, Line
from replicated_exchange.gateway.http.counters import Counters
from replicated_exchange.gateway.http.proxy import Proxy
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for

DAY_NS = 86_400 * 10**9
NOON_NS = 20_000 * DAY_NS + DAY_NS // 2
SMALL = AccessLogSettings(enabled=True, kept_days=2, max_bytes=100_000)


def line(time_ns, user="ann"):
    return Line(1, moment(time_ns), "web", "call", user)


def write(series, *times_ns, user="ann"):
    series.write(deque(msgspec.json.encode(line(each, user)) for each in times_ns), times_ns[-1])


def found(data, start="", end="9999"):
    return [*read(data, start, end, pytest.fail)]


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "access" / "web"


def test_a_line_is_kept_for_its_days_also_by_a_process_without_calls(tmp_path, folder, caplog):
    caplog.set_level("INFO")
    series, midnight_ns = Series(folder, USERS, SMALL), NOON_NS + DAY_NS // 2
    write(series, NOON_NS, midnight_ns - 1, midnight_ns)
    assert len(found(tmp_path, moment(midnight_ns - 1), moment(midnight_ns))) == 1
    for path in folder.iterdir():
        assert kind_of(path.relative_to(tmp_path)).backup is Backup.LEFT_OUT
    left = []
    for later_ns in (2 * DAY_NS - 1, 2 * DAY_NS, 3 * DAY_NS):
        series.tidy(midnight_ns + later_ns)
        left.append(len(found(tmp_path)))
    assert (left, series.removed_early) == ([3, 1, 0], [])
    assert caplog.text.count("the access log is kept from") == 2


def test_a_long_stop_makes_no_line_older(tmp_path, folder, monkeypatch):
    series, start_ns = Series(folder, USERS, SMALL), NOON_NS + 1_000 * DAY_NS
    write(series, NOON_NS)
    monkeypatch.setattr(system.current(), "long_stops", (start_ns, ((NOON_NS, start_ns),)))
    for days, left in (0, 1), (1, 1), (3, 0):
        series.tidy(start_ns + days * DAY_NS)
        assert len(found(tmp_path)) == left


def test_a_flood_of_strangers_pushes_out_only_its_own_series_and_keeps_the_size(tmp_path, folder):
    users, others, chance = Series(folder, USERS, SMALL), Series(folder, OTHERS, SMALL), Random(1)
    write(users, NOON_NS)
    for _ in range(40):  # all within one millisecond
        write(others, *[NOON_NS + 10**9] * 3, user=chance.randbytes(500).hex())
        assert sum(each.stat().st_size for each in folder.glob("others*")) <= 20_000
    assert others.removed_early
    assert found(tmp_path)[0]["user"] == "ann"


def test_a_restart_after_a_crash_repeats_no_line_and_damage_is_reported(tmp_path, folder):
    write(Series(folder, USERS, SMALL), NOON_NS, NOON_NS)
    (first,) = folder.iterdir()
    first.with_suffix(".jsonl.gz").write_bytes(gzip.compress(first.read_bytes()))
    first.write_bytes(first.read_bytes() + b'{"v":1,"ti')
    assert len(found(tmp_path)) == 2
    write(Series(folder, USERS, SMALL), NOON_NS, NOON_NS, user="bob")
    (second,) = folder.glob("*.jsonl")
    second.write_bytes(second.read_bytes().replace(b"bob", b"eve", 1))
    damage = []
    assert [each["user"] for each in read(tmp_path, "", "9", damage.append)] == ["ann"] * 2 + [
        "bob"
    ]
    assert ["checksum is wrong in 1 of" in each for each in damage] == [True, True]


@pytest.mark.parametrize("fault", ["full", "hung"])
async def test_a_bad_disk_stops_nothing_and_each_lost_line_is_counted(
    tmp_path, folder, monkeypatch, fault
):
    is_mended, was_tried, real_write = threading.Event(), threading.Event(), os.write

    def bad_write(descriptor, data):
        if bytes(data[:5]) == b'{"v":' and not is_mended.is_set():
            was_tried.set()
            if fault == "full":
                real_write(descriptor, data[:9])
                raise OSError(errno.ENOSPC, "No space left on device")
            is_mended.wait(scaled(30))
        return real_write(descriptor, data)

    def has_failed():
        return was_tried.is_set() if fault == "hung" else counters.access_write_errors

    monkeypatch.setattr(access_files.os, "write", bad_write)
    for name, value in {"QUEUED_LINES_MAX": 5, "WRITE_AFTER_S": 0, "_RETRY_S": 0.01}.items():
        monkeypatch.setattr(access_log, name, value)
    counters = Counters()
    log = AccessLog(folder, SMALL, Proxy(), counters)
    log.start()
    for _ in range(8):
        log._put(OTHERS, line(system.time_ns(), None))
        await wait_for(has_failed, "the disk has failed", 30, poll_s=0.005)
    log._put(USERS, line(system.time_ns()))
    assert counters.access_lines_lost == 3
    assert "access log" in log.problem
    is_mended.set()
    await log.close()
    lines = [(each["user"], each.get("count")) for each in found(tmp_path)]
    assert sorted(lines, key=str) == [("ann", None), (None, 3), *[(None, None)] * 5]
