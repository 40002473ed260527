"""Large writes and deletions reach the disk in steps, from a writer or from a thread behind it."""

from __future__ import annotations

import errno
import fcntl
import mmap
import os
import shutil
import sys
import threading
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest
from support.disk_thread import wait_for_disk_jobs

from replicated_exchange.cluster.machine import disk_steps, system, write_behind
from replicated_exchange.cluster.machine.disk_steps import STEP_BYTES as STEP
from replicated_exchange.cluster.machine.disk_steps import SYNC_BYTES
from replicated_exchange.cluster.machine.forks import in_child
from replicated_exchange.cluster.machine.write_behind import JOBS_MAX, ROUNDS_PER_SWEEP
from replicated_exchange.cluster.snapshots.store import SnapshotStore
from replicated_exchange.cluster.storage.copying import copy_file
from replicated_exchange.cluster.storage.day_files import COMMAND_FILES, DayFiles
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.gateway.fix.session_layer.store import Numbering, SessionStore
from replicated_exchange.gateway.ouch.stream import MessageStream
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.marketdata.tools.tape import CaptureWriter

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has the calls")

CONTENT = os.urandom(5 * STEP + 100)
PAGE = mmap.PAGESIZE
CUTS = ["folder", *(("cut", steps * STEP) for steps in (5, 4, 3, 2, 1, 0))]


@pytest.fixture
def calls(monkeypatch):
    """The calls that reach the disk. The test takes the rounds of the thread itself."""
    found, ftruncate, thread = [], os.ftruncate, threading.current_thread()

    def send(descriptor, offset, size, flags):
        if threading.current_thread() is thread:
            found.append(({2: "start", 7: "wait"}[flags], offset, size))
        return 0

    def cut(descriptor, size):
        found.append(("cut", size))
        ftruncate(descriptor, size)

    with monkeypatch.context() as patch:
        patch.setattr(disk_steps, "_sync_file_range", lambda: send)
        patch.setattr(os, "ftruncate", cut)
        patch.setattr(system, "sync_data", lambda _: found.append("sync"))
        patch.setattr(system, "sync_path", lambda _: found.append("folder"))
        patch.setattr(system, "start_thread", Mock())
        patch.setattr(write_behind, "_worker", write_behind._Worker())
        yield found
        while write_behind._worker.jobs:
            take_rounds()


@pytest.fixture
def large(tmp_path, monkeypatch):
    monkeypatch.setattr(disk_steps, "_SCARCE_BYTES", 1)
    (tmp_path / "large").write_bytes(CONTENT)
    return tmp_path / "large"


def take_rounds(count=1):
    for number in range(1, count + 1):
        write_behind._worker.take_round(number, len(write_behind._worker.jobs))


def append(file, offset, size):
    file.write_at(offset, bytes(size))
    file.write_behind(offset, size)


# --- a writer that may wait ---

STEPS = [*(("wait", n * STEP, STEP) for n in range(3)), "sync", ("wait", SYNC_BYTES, STEP)]


@pytest.mark.parametrize("piece", [1_000, STEP, len(CONTENT)])
def test_the_steps_do_not_depend_on_the_size_of_the_writes(tmp_path, calls, piece):
    with disk_steps.open_file(tmp_path / "file") as file:
        for offset in range(0, len(CONTENT), piece):
            file.write(CONTENT[offset : offset + piece])
    assert (calls, (tmp_path / "file").read_bytes()) == (STEPS, CONTENT)


def test_a_continued_file_takes_the_next_steps(large, calls):
    with disk_steps.open_file(large, "a") as file:
        assert file.tell() == len(CONTENT)
        file.write(bytes(STEP))
    assert (calls, large.read_bytes()) == ([("wait", 5 * STEP, STEP)], CONTENT + bytes(STEP))


def test_an_output_takes_the_steps_unless_it_is_a_device_or_a_pipe(tmp_path, large, calls):
    for path in (tmp_path / "new", large, Path(os.devnull)):
        with disk_steps.open_output(path) as file:
            file.write(CONTENT[1:])
    assert (calls, large.read_bytes()) == (STEPS * 2, CONTENT[1:])
    os.mkfifo(pipe := tmp_path / "pipe")
    with open(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK), "rb") as reader:
        with disk_steps.open_output(pipe) as file:
            file.write(b"line")
        assert reader.read() == b"line"


def test_copies_and_snapshots_take_the_steps_and_are_then_synced(tmp_path, large, calls):
    snapshots = SnapshotStore(RealDisk(), tmp_path)
    calls.clear()
    copy_file(RealDisk(), large, tmp_path / "copy")
    snapshots.write_draft(1, [CONTENT[:9], CONTENT[9:]])
    assert calls == [*STEPS, "sync"] * 2
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [CONTENT] * 3


def test_a_failed_step_fails_all_later_writes(tmp_path, monkeypatch):
    monkeypatch.setattr(disk_steps, "write_back", Mock(side_effect=[OSError(errno.EIO, "failed")]))
    with disk_steps.SteppedFile(tmp_path / "file", "w") as file:
        for data in (CONTENT, b"x"):
            with pytest.raises(OSError, match="failed"):
                file.write(data)


def test_a_system_without_the_call_writes_all_the_same(tmp_path, large, monkeypatch):
    monkeypatch.setattr(disk_steps, "_sync_file_range", lambda: lambda *_: errno.ENOSYS)
    assert disk_steps.copy(large, tmp_path / "copy").read_bytes() == CONTENT


def test_an_embedded_exchange_takes_no_steps(tmp_path, large, calls, monkeypatch):
    monkeypatch.setattr(system, "owns_process", lambda: False)
    write_behind.remove(disk_steps.copy(large, tmp_path / "copy"))
    with closing(RealDisk().create(tmp_path / "file")) as file:
        append(file, 0, SYNC_BYTES)
    assert (calls, system.start_thread.called) == ([], False)


# --- an event loop ---


def test_the_thread_sends_each_whole_page_once_and_the_rest_after_the_close(tmp_path, calls):
    with closing(RealDisk().create(tmp_path / "file")) as file:
        append(file, 0, STEP + PAGE + 1)
        assert calls == []
        take_rounds(2 * ROUNDS_PER_SWEEP)
        assert calls == [("start", 0, STEP), ("start", STEP, PAGE)]
        append(file, STEP + PAGE + 1, STEP - 9)
    take_rounds()
    assert calls[2:] == [("start", STEP + PAGE, STEP)]


def test_the_rests_of_many_files_are_spread_over_the_rounds(tmp_path, calls):
    with ExitStack() as stack:
        for number in range(2 * ROUNDS_PER_SWEEP):
            append(stack.enter_context(closing(RealDisk().create(tmp_path / f"{number}"))), 0, PAGE)
        for rounds in range(1, ROUNDS_PER_SWEEP + 1):
            take_rounds(rounds)
            assert calls == [("start", 0, PAGE)] * 2 * rounds


def test_the_thread_rests_while_no_file_grows(tmp_path, calls):
    with closing(RealDisk().create(tmp_path / "file")) as file:
        append(file, 0, 1)
        take_rounds(ROUNDS_PER_SWEEP + 1)
        assert write_behind._worker.is_quiet
        append(file, 1, STEP)
        take_rounds(ROUNDS_PER_SWEEP)
        assert not write_behind._worker.is_quiet


def send_reports(store, count):
    for _ in range(count):
        store.append_sent(store.next_out, bytes(1_024), event_seq=0, answered_seq=0, is_admin=False)
    store.flush()


def test_each_file_of_a_fix_store_is_followed_and_a_replaced_one_is_freed(large, calls):
    with closing(SessionStore(large.with_name("A.store"))) as store:
        for next_file in (partial(store.skip_to, 2_000), partial(store.reset, 0, Numbering())):
            calls.clear()
            send_reports(store, 1_300)
            take_rounds()
            assert sum(size for _, _, size in calls) == store.size // PAGE * PAGE
            calls.clear()
            next_file()
            assert calls == []
        take_rounds()
        assert calls == CUTS


def test_day_files_and_ouch_streams_are_followed(tmp_path, calls):
    with (
        closing(DayFiles(COMMAND_FILES, tmp_path, resume_at=1, disk=RealDisk())) as files,
        closing(MessageStream(tmp_path / "stream")) as stream,
    ):
        calls.clear()
        files.append(1, 1, bytes(STEP))
        for _ in range(STEP // 1_024):
            stream.add(bytes(1_024))
        stream.flush()
        take_rounds()
        assert calls == [("start", 0, STEP)] * 2


def test_a_capture_of_the_tape_is_followed_until_it_is_closed(tmp_path, calls):
    with CaptureWriter(tmp_path / "day.itch") as capture:
        capture.write([bytes(1_024)] * (STEP // 1_024))
        capture.flush()
        take_rounds()
    assert (calls, len(write_behind._worker.files)) == ([("start", 0, STEP)], 0)


def test_waiting_jobs_are_few_and_keep_no_lock(large, calls):
    for _ in range(JOBS_MAX + 9):
        with large.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            write_behind.send_rest(file.fileno(), len(CONTENT) - STEP)
    write_behind.remove(large)
    assert (len(write_behind._worker.jobs), large.exists()) == (JOBS_MAX, False)
    assert in_child(lambda: len(write_behind._worker.jobs)) == 0


@pytest.mark.slow
def test_a_disk_that_blocks_holds_up_only_the_thread(tmp_path, large, monkeypatch):
    is_asked, is_free = threading.Event(), threading.Event()

    def block(*_):
        assert threading.current_thread().name == "write-behind"
        is_asked.set()
        is_free.wait(scaled(20))

    monkeypatch.setattr(disk_steps, "start_write_back", block)
    before = len(os.listdir("/dev/fd"))
    with closing(RealDisk().create(tmp_path / "file")) as file:
        append(file, 0, STEP)
        assert is_asked.wait(scaled(10))
        append(file, STEP, STEP)
    RealDisk().remove(large)
    assert len(write_behind._worker.jobs) == 2
    is_free.set()
    wait_for_disk_jobs()
    assert len(os.listdir("/dev/fd")) <= before


# --- deletions ---


def test_a_large_file_shrinks_in_steps_once_its_removal_is_durable(tmp_path, large, calls):
    (tmp_path / "small").write_bytes(bytes(SYNC_BYTES))
    disk_steps.remove_folder(tmp_path)
    assert (calls, tmp_path.exists()) == (CUTS, False)


def test_an_event_loop_only_removes_the_name(large, calls):
    RealDisk().remove(large)
    assert (calls, large.exists()) == ([], False)
    take_rounds()
    assert calls == CUTS
    write_behind.remove(large, missing_ok=True)
    with pytest.raises(FileNotFoundError):
        write_behind.remove(large)


def test_a_reader_of_a_removed_file_gets_all_of_it(large):
    with large.open("rb") as reader:
        disk_steps.remove(large)
        assert reader.read() == CONTENT


@pytest.mark.parametrize("link", [os.link, os.symlink])
def test_a_file_with_another_name_stays_whole(tmp_path, large, link):
    link(large, tmp_path / "other")
    disk_steps.remove(tmp_path / "other")
    assert large.read_bytes() == CONTENT


def test_a_file_does_not_shrink_if_its_name_may_come_back(large, calls):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(system, "sync_path", Mock(side_effect=OSError(errno.EIO, "failed")))
        disk_steps.remove(large)
    assert (calls, large.exists()) == ([], False)


def test_scarce_space_is_freed_at_once(large, calls, monkeypatch):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: Mock(free=0))
    write_behind.remove(large)
    assert (len(write_behind._worker.jobs), large.exists()) == (0, False)
