"""Parts in a folder, without processes: their limits, their upload, reading and verifying."""

from __future__ import annotations

import dataclasses
import random
import shutil
from datetime import UTC
from zoneinfo import ZoneInfo

import pytest
from archive_lab import invoke
from archive_writer import EVENT, HOUR_NS, KEPT_UNTIL_S, MIDNIGHT_NS, Writer, record

from replicated_exchange.cluster.codec import Position, Refusal, pack
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.reader import Extent, ReadBatch
from replicated_exchange.cluster.storage.event_store import Record
from replicated_exchange.exchange.records.posttrade_status import post_trade_lines
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind, Occasion
from replicated_exchange.posttrade.archive import archiver as archiving
from replicated_exchange.posttrade.archive.draft import Draft, completed, upload
from replicated_exchange.posttrade.archive.reading import Archive
from replicated_exchange.posttrade.archive.source import check_archive
from replicated_exchange.posttrade.archive.storage import Conflict, Folder
from replicated_exchange.posttrade.archive.verify import Verifier
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.same_history import check_store

ACTED = (
    int(EventKind.OPERATOR_ACTED),
    "",
    "alice",
    "why",
    (CommandKind.SET_TRADING_STATE, "AAPL", 1, ""),
)


@pytest.fixture
def writer(tmp_path):
    made = Writer(tmp_path)
    for day in range(3):
        made.add(10 * day + 1, 10 * day + 10, day)
    return made


def problems(writer, now_s=0, head=""):
    verifier = Verifier(Archive(writer.storage))
    for part in verifier.check_chain(now_s, head):
        verifier.check_segment(part)
    return verifier.findings.problems


def numbers(writer, after=None, gaps=None):
    position = None if after is None else Position(number=after)
    batches = Archive(writer.storage).batches(position, [EVENT[0]], gaps)
    return [number for batch in batches for number, _ in batch.events]


CLOSING = (int(EventKind.STATEMENT_ENDED), "", int(Occasion.CLOSING), 20300101, 1, 0)
GAP = Record(0, 0, 0, 1000, 0, pack(()))


@pytest.mark.parametrize(
    ("limits", "records", "taken"),
    [
        ({}, [record(1), record(2, 23), record(3, 24)], 2),
        (
            {"calendar": Calendar(ZoneInfo("America/New_York"))},
            [record(1), record(2, 4), record(3, 5)],
            2,
        ),
        ({"longest_s": 7200}, [record(1), record(2, 1), record(3, 2)], 2),
        ({"most_bytes": 1}, [record(1), record(2, index=1), record(3)], 2),
        ({"until_index": 2}, [record(1), record(2), record(3)], 2),
        ({}, [record(1, events=(CLOSING,)), record(2)], 1),
        ({}, [record(1), GAP, record(1000)], 1),
    ],
)
def test_a_part_ends_with_a_whole_log_entry(tmp_path, limits, records, taken):
    limits = {"calendar": Calendar(UTC), "most_bytes": 1 << 20, "longest_s": 86_400} | limits
    draft = Draft(tmp_path / "draft", **limits)
    assert (draft.add_events(records), draft.last) == (False, records[taken - 1])
    draft.close()


def test_verify_finds_a_changed_byte_in_any_file_and_any_missing_file(writer):
    assert problems(writer) == []
    chance, paths = random.Random(1), sorted(writer.root.rglob("*.*"))
    assert len(paths) == 12
    for path in paths:
        content = path.read_bytes()
        path.chmod(0o600)
        for at in (0, len(content) - 1, *chance.sample(range(len(content)), 4)):
            path.write_bytes(content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :])
            assert any(path.name in each for each in problems(writer)), (path, at)
        path.unlink()
        assert any(path.name in each for each in problems(writer)), path
        path.write_bytes(content)


def remove_part(writer, number):
    for path in list(writer.root.rglob(f"{number:08d}*")):
        path.unlink()


def test_verify_finds_a_day_that_is_gone_without_a_trace(writer):
    head = writer.last.sha256
    remove_part(writer, 2)
    assert problems(writer) == [
        "manifests/00000002.json is missing, after 2030-01-01 and before 2030-01-03 or on that day"
    ]
    assert invoke("archive", "verify", writer.root)[0] == 1
    remove_part(writer, 3)
    assert "no manifest has" in problems(writer, head=head)[0]


def test_the_oldest_day_may_go_only_after_its_term(writer):
    remove_part(writer, 1)
    assert "00000001.json is missing" in problems(writer, KEPT_UNTIL_S - 1)[0]
    assert problems(writer, KEPT_UNTIL_S + 1) == []


def test_verify_finds_a_manifest_that_was_written_again(writer):
    part = dataclasses.replace(Archive(writer.storage).segment(2), exchange_id="forged")
    files = {
        "manifests/00000002.json": part.encode(),
        "checksums/00000002.sha256": part.checksums(),
    }
    for name, content in files.items():
        (writer.root / name).unlink()
        (writer.root / name).write_bytes(content)
    assert problems(writer) == [
        "manifests/00000002.json was changed: the next manifest records a different checksum for it"
    ]


@pytest.mark.parametrize("stored_before_the_kill", range(4))
def test_a_killed_upload_continues_and_writes_nothing_twice(writer, stored_before_the_kill):
    class Killed(Folder):
        left = stored_before_the_kill

        def add(self, *arguments):
            if not self.left:
                raise InterruptedError
            self.left -= 1
            return super().add(*arguments)

    with pytest.raises(InterruptedError):
        upload(writer.drafts, writer.draft(31, 40, 3), Killed(writer.root))
    before = {path: path.stat().st_ino for path in writer.root.rglob("*.*")}
    assert len(before) == 12 + stored_before_the_kill
    upload(writer.drafts, completed(writer.drafts), writer.storage)
    assert {path: path.stat().st_ino for path in before} == before
    assert (len(list(writer.root.rglob("*.*"))), problems(writer)) == (16, [])


def test_a_second_writer_overwrites_nothing(writer):
    before = writer.last
    writer.add(31, 40, 3)
    writer.last = before
    with pytest.raises(Conflict):
        writer.add(31, 35, 3)
    assert numbers(writer, 30) == [*range(31, 41)]


def test_a_reader_passes_over_what_restores_have_lost(writer):
    assert numbers(writer, 7) == [*range(8, 31)]
    assert numbers(writer, gaps=Gaps([(15, 1000)])) == [*range(1, 16)]
    writer.add(1000, 1002, 3, after=15, gaps=((15, 1000),))
    assert numbers(writer, 13) == [14, 15, 1000, 1001, 1002]
    with pytest.raises(ClientRefused) as refused:
        numbers(writer, 16)
    assert refused.value.code is Refusal.OTHER_HISTORY
    writer.add(2000, 2000, 4, after=2, gaps=((2, 2000),))
    assert (numbers(writer), problems(writer)) == ([1, 2, 2000], [])


def test_a_reader_never_skips_a_hole(writer):
    writer.add(41, 42, 3, after=30)
    with pytest.raises(ClientRefused) as refused:
        numbers(writer, 25)
    assert refused.value.code is Refusal.NOT_KEPT
    assert numbers(writer) == [41, 42]
    assert "events 31 to 40 were deleted" in problems(writer)[0]


def test_the_audit_list_has_more_than_the_nodes_remember(tmp_path):
    writer, refusal = Writer(tmp_path), (int(EventKind.COMMAND_REFUSED), "", "no")
    writer.add(1, 4, 0, events=(ACTED, refusal))
    writer.add(5, 1104, 1, events=(ACTED,))
    listed = ("audit", "list", "--archive", writer.root)
    outcomes = [row["outcome"] for row in invoke(*listed, "--all")[1]]
    assert outcomes == ["refused"] * 2 + ["carried out"] * 1100
    assert len(invoke(*listed, "--to", "2030-01-01T12:00Z")[1]) == 2
    assert len(invoke(*listed, "--last", 1101)[1]) == 1101


@pytest.mark.parametrize(
    ("words", "code", "sentence"),
    [
        (("--time", "2029-12-31 23:59"), 1, "is not in the archive"),
        (("--time", "2030-01-04 00:00"), 1, "is not in the archive"),
        (("--time", "noon"), 2, "is not a time"),
        (("--at", 31), 1, "has no event 31"),
        (("--at", 5), 1, "cannot be replayed"),
        (("--at", 5, "--time", "09:30"), 2, "choose"),
    ],
)
def test_replay_refuses_a_moment_that_the_archive_lacks(writer, words, code, sentence):
    found_code, text = invoke("replay", writer.root, *words)
    assert (found_code, sentence in text) == (code, True), text


def test_a_folder_without_an_archive_is_not_intact(writer):
    shutil.rmtree(writer.root)
    assert invoke("archive", "verify", writer.root)[0] == 2
    (writer.root / "days").mkdir(parents=True)
    assert invoke("archive", "verify", writer.root)[0] == 1


@pytest.mark.parametrize("during_upload", [False, True])
def test_a_part_waits_while_the_folder_is_unmounted(writer, tmp_path, monkeypatch, during_upload):
    settings = archiving.ArchiverSettings(tmp_path, UTC, 1 << 20, 3600, 1)
    archiver = archiving.Archiver(settings, lambda: Archive(writer.storage), None)
    archive, away = archiver._open(), tmp_path / "away"

    def unmount():
        writer.root.rename(away)
        writer.root.mkdir()

    writer.draft(31, 40, 3)
    with monkeypatch.context() as patch:
        if during_upload:
            patch.setattr(archiving, "upload", lambda *given: unmount() or upload(*given))
        else:
            unmount()
        for attempt in lambda: archiver._upload(archive), archiver._open:
            with pytest.raises(Unavailable, match="lacks segment 3"):
                attempt()
    assert during_upload or not list(writer.root.iterdir())
    assert archiver.facts()["event_seq"] == 30
    shutil.rmtree(writer.root)
    away.rename(writer.root)
    assert archiver._open().numbers() == [1, 2, 3, 4]
    assert problems(writer) == []


@dataclasses.dataclass
class Nodes:
    """Their events up to `last` all have one time."""

    last: int
    hour: int
    lost: tuple = ()
    cluster_id: str = "ours"

    async def gaps(self):
        return Gaps(self.lost)

    async def extent(self):
        return Extent(1, Position(number=self.last))

    async def batches(self, after, until):
        yield ReadBatch(1, MIDNIGHT_NS + self.hour * HOUR_NS, [(until.number, EVENT)], until, 0)


async def test_readers_refuse_the_records_of_another_history(writer):
    parts, restored = Archive(writer.storage).segments(), Nodes(2_000, 48, ((25, 1_000),))
    end = parts[-1].last_event, parts[-1].last_time_ns
    await check_store(Nodes(40, 48), "the store", *end)
    for nodes in Nodes(40, 48), restored:
        await check_archive(nodes, "it", parts)
    for reset in Nodes(29, 48), Nodes(40, 49):
        with pytest.raises(Unavailable, match="events that the nodes never had"):
            await check_archive(reset, "it", parts)
        with pytest.raises(Unavailable, match="never had"):
            await check_store(reset, "the store", *end)
    with pytest.raises(Unavailable, match="of exchange ours, not of other"):
        await check_archive(Nodes(40, 48, cluster_id="other"), "it", parts)
    with pytest.raises(Unavailable, match="a restore or a rescue has lost"):
        await check_store(restored, "the store", *end)


@pytest.mark.parametrize(
    ("day", "said"),
    [("today", "has no day 2"), ("yesterday", "has no day 2"), ("1.1.", "not a date")],
)
def test_a_day_may_be_a_word(tmp_path, day, said):
    (tmp_path / "manifests").mkdir()
    assert said in invoke("archive", "list", tmp_path, "--day", day)[1]


def test_status_shows_what_is_in_no_part_and_no_distance_of_a_part_that_waits():
    archive = {"problem": "", "event_seq": 264, "behind": 0, "drafted": 250}
    store = {"problem": "refused", "event_seq": 542, "behind": 0}
    assert post_trade_lines({"reachable": True, "parts": {"archive": archive, "store": store}}) == [
        "post-trade: archive 0 events behind (250 not yet archived), store waits after event 542",
        "WARNING: store waits: refused",
    ]
