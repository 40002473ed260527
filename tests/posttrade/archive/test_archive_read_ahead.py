"""The archive drafts the next events while it completes a segment."""

from __future__ import annotations

import asyncio
import errno
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC
from functools import partial
from types import SimpleNamespace

import pytest
from archive_lab import archive_lab

from replicated_exchange.cluster.codec import LogFacts, Standing, pack
from replicated_exchange.cluster.retention.client import ArchiveClient, NodeFailure
from replicated_exchange.cluster.storage.event_store import Record
from replicated_exchange.exchange.data_files import unknown_files
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.events import EventKind
from replicated_exchange.posttrade.archive import read_ahead
from replicated_exchange.posttrade.archive.archiver import Archiver
from replicated_exchange.posttrade.archive.draft import Draft
from replicated_exchange.posttrade.consumer import Unavailable

FACTS = LogFacts("prod", 1, Standing.FOLLOWS, 1, 1, 9, ())
RESTORED = FACTS._replace(gaps=((7, 100),))
RECORDS = [Record(n, 1, n, n, 1, pack([(int(EventKind.BOOK_ADDED), "")])) for n in range(1, 10)]


@pytest.mark.parametrize(
    ("answers", "then", "most_bytes", "events"),
    [
        ([(FACTS, RECORDS[4:6]), (FACTS, RECORDS[6:])], (FACTS, 4), 999, 5),
        ([(FACTS, RECORDS[4:6])], (FACTS, 4), 1, 1),
        ([(FACTS, RECORDS[4:6]), (RESTORED, RECORDS[6:])], (FACTS, 4), 999, 0),
        ([(FACTS, RECORDS[4:])], (RESTORED, 4), 999, 0),
        ([(FACTS, RECORDS[4:])], (FACTS, 3), 999, 0),
        ([(FACTS, RECORDS[5:])], (FACTS, 4), 999, 0),
    ],
)
async def test_only_events_that_continue_the_archive_are_taken(
    tmp_path, monkeypatch, answers, then, most_bytes, events
):
    async def records(*_):
        return left.pop(0) if left else (FACTS, [])

    monkeypatch.setattr(read_ahead, "BUSY_POLL_S", 0.001)
    left, folder = list(answers), tmp_path / "draft"
    with ThreadPoolExecutor(1) as thread:
        new_draft = partial(Draft, folder, Calendar(UTC), most_bytes, 999)
        ahead = read_ahead.ReadAhead(new_draft, thread, FACTS, 4)
        async with ahead.reading(SimpleNamespace(records=records), 1):
            await wait_for(lambda: not left, "it has read", 10, 0.001)
        if draft := ahead.take(*then):
            draft.close()
        ahead.close()
    assert (draft.events if draft else 0, folder.exists()) == (events, events > 0)


@pytest.mark.embedded
async def test_the_archive_keeps_up_beside_slow_segments_and_loses_nothing(tmp_path, monkeypatch):
    seal, gather, add, drafted = Archiver._seal, Archiver._gather, Draft.add_events, []
    state = SimpleNamespace(is_held=False, waits=False, fault="")

    async def slow_seal(*arguments):
        state.waits = True
        while state.is_held:
            await asyncio.tasks.sleep(0.05)
        state.waits = False
        if state.fault == "seal":
            state.fault = ""
            raise Unavailable("the signers are away")
        await seal(*arguments)

    def add_events(draft, records):
        drafted.extend(each.first_event_seq for each in records)
        if state.waits and state.fault == "disk":
            state.fault = ""
            draft.write("events", b"half of a frame")
            raise OSError(errno.ENOSPC, "full")
        return add(draft, records)

    async def failing_gather(archiver, draft, *more, **named):
        if draft.events and state.fault == "node":
            state.fault = ""
            raise NodeFailure("it has stopped")
        return await gather(archiver, draft, *more, **named)

    async def has_drafted(event_seq):
        return (await lab.part_status("archive"))["drafted_event_seq"] >= event_seq

    monkeypatch.setattr(Archiver, "_seal", slow_seal)
    monkeypatch.setattr(Archiver, "_gather", failing_gather)
    monkeypatch.setattr(Draft, "add_events", add_events)
    changes = {"archive.folder": '"archive"', "store.enabled": "false"}
    async with archive_lab(tmp_path, changes) as lab:
        await lab.start()
        for fault in ("", "", "", "node", "seal", "disk", "kill"):
            await lab.trade(3)
            state.is_held, state.waits, parts = True, False, len(lab.archive.numbers())
            await lab.attempt("archive", "flush", "--timeout", 1)
            await wait_for(lambda: state.waits, "a segment is due", 30)
            await lab.trade(3)
            await wait_for(partial(has_drafted, (await lab.events())[-1][0]), "it keeps up", 30)
            assert len(lab.archive.numbers()) == parts
            assert list(unknown_files(lab.config.data_dir)) == []
            files_of_events = [*lab.config.data_dir.glob("posttrade/archive/draft*/0.tmp")]
            assert (len(files_of_events), state.fault) == (2, "")
            if fault == "kill":
                await lab.local.kill("posttrade")
                await lab.start("posttrade")
            elif fault:
                state.fault = fault
                await lab.trade(3)
                await wait_for(lambda: state.fault != "disk", "the disk is full", 30)
            else:
                assert len(drafted) == len(set(drafted)), "no event is read twice"
            state.is_held = False
            await wait_for(lambda n=parts: len(lab.archive.numbers()) > n, "it is stored", 30)
        events = await lab.events()
        await lab.flush()
        batches = lab.archive.batches(None, {event[0] for _, _, event in events})
        assert [(n, one.time_ns, event) for one in batches for n, event in one.events] == events
        await lab.verb("archive", "verify")
        assert not list(lab.config.data_dir.glob("posttrade/archive/draft-*/*"))


@pytest.mark.embedded
async def test_a_node_that_fails_to_answer_does_not_cost_the_draft(tmp_path, monkeypatch):
    records, asked, failures = ArchiveClient.records, [], []

    async def failing_records(nodes, node_id, first):
        asked.append(first)
        if failures:
            raise failures.pop()
        return await records(nodes, node_id, first)

    monkeypatch.setattr(ArchiveClient, "records", failing_records)
    async with archive_lab(tmp_path, {"archive.folder": '"archive"'}) as lab:
        await lab.start()
        await lab.trade(3)
        await wait_for(lambda: asked and asked[-1] > 1, "the draft has events", 30)
        failures.append(NodeFailure("it is busy"))
        await wait_for(lambda: not failures, "the node has failed", 30)
        await lab.trade(3)
        await asyncio.sleep(2)
        assert asked == sorted(asked)
