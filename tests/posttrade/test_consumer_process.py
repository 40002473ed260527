"""The store and surveillance in helper processes, as on a machine with many cores."""

from __future__ import annotations

import asyncio
import json
import logging
import os
import signal
import sqlite3
import sys
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

import pytest
from record_twins import packed
from running_store import SESSIONS, a_lab
from store_lab import ZONE, random_history, state_of, write
from support.store_check import assert_equal_stores
from surveillance_lab import Market, layer

from replicated_exchange import native
from replicated_exchange.cluster.gaps import Gap, Gaps
from replicated_exchange.cluster.machine import cores
from replicated_exchange.cluster.machine.folders import working_in
from replicated_exchange.exchange.records.posttrade_status import post_trade_status
from replicated_exchange.harness.bench.reader import fill
from replicated_exchange.harness.bench.usage import children_of
from replicated_exchange.harness.local import new_local_exchange, wait_for
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.consumer_process import ConsumerProcess, has_cores
from replicated_exchange.posttrade.restore_confirmation import Takeover
from replicated_exchange.posttrade.store.database import WAS_EMPTY
from replicated_exchange.posttrade.store.writer import StoreWriter
from replicated_exchange.posttrade.surveillance.writer import AlertWriter

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has the helpers")


@contextmanager
def in_a_helper(kind, *arguments):
    """The consumer of this process, and the function that calls a method in the helper."""
    process = ConsumerProcess(make := partial(kind, *arguments))
    try:
        yield make(), process.call
    finally:
        process.end()


def helpers_of(pid):
    commands = {child: Path(f"/proc/{child}/cmdline").read_bytes() for child in children_of({pid})}
    return [child for child, command in commands.items() if b"consumer_process" in command]


def has_ended(pid):
    try:
        return ") Z " in Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return True


@pytest.mark.parametrize(
    ("count", "quota", "stated", "is_enough"),
    [
        (3, "max 100000", "", False),
        (4, "max 100000", "", True),
        (64, "200000 100000", "", False),
        (64, "350000 100000", "", True),
        (64, "max 100000", "2", False),
        (2, "max 100000", "8", True),
    ],
)
def test_helpers_need_four_cores(monkeypatch, tmp_path, count, quota, stated, is_enough):
    (file := tmp_path / "cpu.max").write_text(quota)
    monkeypatch.setattr(cores, "_QUOTA", file)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(count)))
    monkeypatch.setenv("PYTHON_CPU_COUNT", stated)
    assert has_cores() == is_enough


def test_the_store_has_the_same_rows_also_after_its_helper_is_killed(in_sqlite):
    log = random_history()[:600]
    location, reference = (in_sqlite()._replace(exchange_id="") for _ in range(2))
    batches = packed(log) if native.IS_COMPILED else log
    with in_a_helper(StoreWriter, location, ZONE) as (writer, call):
        assert call(writer.open) is None
        writer.expect_exchange("first")
        call(writer.write, batches[:300])
        assert writer.facts() == {"first_event_seq": 1}
        (helper,) = helpers_of(os.getpid())
        os.kill(helper, signal.SIGKILL)
        with pytest.raises(Unavailable, match="its helper process has ended"):
            call(writer.write, batches[300:])
        call(writer.close)
        assert call(writer.open) == log[299].position
        call(writer.write, batches[300:])
        with pytest.raises(Unavailable, match="belongs to exchange first"):
            writer.expect_exchange("second")
        call(writer.close)
    assert not helpers_of(os.getpid())
    assert state_of(location).exchange_id == "first"
    with closing(StoreWriter(reference, ZONE)) as writer:
        writer.open()
        writer.expect_exchange("first")
        writer.write(log)
    assert_equal_stores(reference, location)


def test_the_log_and_the_takeover_are_those_of_the_post_trade_process(in_sqlite, caplog):
    log, takeover = random_history()[:200], Takeover(None)
    location, kept = write(in_sqlite(), log), log[99].position.number
    with closing(sqlite3.connect(location.path)) as db, db:
        db.execute("UPDATE store SET carry = ?", (json.dumps({WAS_EMPTY: True}),))
    undone = []
    takeover.note_undone = lambda later, number: undone.append(number)
    with in_a_helper(StoreWriter, location, ZONE, {}, takeover) as (writer, call):
        cursor = call(writer.open)
        takeover.admit(str(location), cursor.number)  # it is exempt, so no node is asked
        writer.gaps = Gaps([Gap(kept, 10**9)])
        call(writer.on_lost_history, cursor, "")
    assert undone == [kept] == [state_of(location).event_seq]
    (record,) = caplog.records
    assert record.levelno == logging.WARNING
    assert f"has discarded its events after {kept}" in record.message


def test_surveillance_reports_its_alerts_and_its_bugs(tmp_path):
    market = Market()
    market.cancel(*layer(market))
    market.wait(30)
    market.trade("ANN", "BOB", 100, 100.00)
    with in_a_helper(AlertWriter, tmp_path / "alerts.db") as (writer, call):
        call(writer.open)
        revision = writer.revision
        call(writer.write, market.batches)
        assert (writer.facts()["open_alerts"], writer.revision) == (1, revision + 1)
        with pytest.raises(TypeError) as raised:
            call(writer.write, [market.batches[-1]._replace(events=[(10**6, (1, ""))])])
        assert "in read_known" in raised.value.__notes__[0]


def test_a_helper_creates_nothing_after_the_data_folder_has_moved(tmp_path):
    (data := tmp_path / "data").mkdir()
    with working_in(data), in_a_helper(AlertWriter, data / "alerts" / "alerts.db") as (one, call):
        call(one.open)
        call(one.close)
        data.rename(tmp_path / "moved")
        with pytest.raises(FileNotFoundError, match="data folder moved"):
            call(one.open)
    assert not data.exists()


@pytest.mark.processes
async def test_the_helpers_end_with_their_process_and_lose_no_event(tmp_path, monkeypatch):
    async def have_started():
        parts = (await post_trade_status(lab.config, 0))["parts"]
        return parts and not any(parts[name]["is_starting"] for name in ("store", "surveillance"))

    async def helpers():
        await wait_for(have_started, "the store and surveillance are open", 30)
        first, second = helpers_of(lab.exchange.pid("posttrade"))
        return first, second

    monkeypatch.setenv("PYTHON_CPU_COUNT", "8")
    async with a_lab(tmp_path, {"surveillance.enabled": "true"}, new=new_local_exchange) as lab:
        trading = asyncio.create_task(fill(lab.config, SESSIONS, 4_000, 10))
        await lab.wait_until(lambda part: part["event_seq"] > 200, "the store has orders")
        for helper in (first := await helpers()):
            os.kill(helper, signal.SIGSTOP)  # so they cannot notice the closed socket
        await lab.exchange.kill("posttrade")
        await wait_for(lambda: all(map(has_ended, first)), "the helpers have ended", 30)
        await lab.exchange.restart("posttrade")
        await trading
        assert (await lab.check())["trades"] > 500
        assert "post-trade: store 0 events behind" in await lab.typed("status")
        await lab.typed(f"backup {tmp_path / 'backup.tar'}")
        await lab.rebuild()
        second = await helpers()
    assert all(map(has_ended, second))
