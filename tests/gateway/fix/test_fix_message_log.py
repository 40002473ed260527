"""The log of what crosses a FIX gateway's connections."""

import errno
import os
import shutil
import stat

import pytest
from fix_script import ScriptPlayer
from hypothesis import given
from hypothesis import strategies as st

from replicated_exchange.gateway.fix.message_log import files, recording
from replicated_exchange.gateway.fix.message_log.files import (
    HEADER,
    FolderReader,
    files_in,
    refused_folder,
    session_folder,
)
from replicated_exchange.gateway.fix.message_log.recording import MessageLog
from replicated_exchange.protocols.fix import NS_PER_SECOND, FixDecoder, FixEncoder

LOGON = "-> 35=A|34=1|98=0|108=30"
TICK = "advance 0.1"
NOW_NS = 1_800_000_000 * NS_PER_SECOND
DAY_NS = 86_400 * NS_PER_SECOND


def order(seq, more=""):
    return f"-> 35=D|34={seq}|11=o{seq}|55=AAPL|54=1|38=1|40=2|44=100|60=20240102-09:30:00{more}"


def frame(msg_type, body="", seq=1):
    encoder = FixEncoder("FIX.4.4", "CLIENT1", "EXCH")
    return encoder.encode(msg_type, body.replace("|", "\x01"), seq, "20240102-09:30:00")


def of_session(folder, name="CLIENT1"):
    return FolderReader(session_folder(folder, name)).poll()


def of_refused(folder, name=None):
    return FolderReader(refused_folder(folder), name).poll()


def summary(entries):
    """The direction and MsgType of each message, and the first word of each note."""

    def short(entry):
        messages = FixDecoder().feed(entry.frame)
        return f"{entry.direction} {messages[0].msg_type if messages else 'garbled'}"

    return [each.note.split()[0] if each.note else short(each) for each in entries]


def on_disk(folder):
    return b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file())


def logged_on(log, name="CLIENT1"):
    connection = log.open("127.0.0.1:5", NOW_NS)
    connection.received(frame("A"), NOW_NS)
    connection.logged_on(name, NOW_NS)
    return connection


@pytest.mark.usefixtures("both_ways")
def test_it_has_both_directions_through_a_resend_a_reset_and_a_kill(tmp_path):
    player = ScriptPlayer(tmp_path)
    player.play([LOGON, order(2), order(3), order(4), order(5, "|10=000"), "-> 35=2|34=5|7=1|16=2"])
    player.play(["drop", TICK, "kill", f"{LOGON}|141=Y", "-> 35=5|34=2", TICK])
    entries = of_session(tmp_path)
    assert summary(entries) == [
        *("connected", "in A", "out A", *["in D", "out 8"] * 3, "in garbled", "garbled"),
        *("in 2", "out 4", "out 8", "disconnected"),
        *("connected", "in A", "out A", "in 5", "out 5", "disconnected"),
    ]
    assert entries[7].frame == player.message("1", order(4)[3:] + "|52=20240102-09:30:00.000")
    assert b"\x0143=Y\x01" in entries[13].frame
    assert entries[-1].note.endswith(": the client logged out")
    assert entries[0].time_ns == entries[8].time_ns < entries[-1].time_ns
    assert of_refused(tmp_path) == []


@pytest.mark.parametrize(
    ("sent", "name", "reason"),
    [
        (f"{LOGON}|554=right|56=ISLD", "CLIENT1", "set TargetCompID=EXCH"),
        (f"{LOGON}|554=right|49=BANZAI", "BANZAI", "'BANZAI' is not a session"),
        (f"{LOGON}|554=wrong", "CLIENT1", "do not match this CompID"),
        (f"{LOGON}|554=right|789=7", "CLIENT1", "(789) 7 is not between"),
        (f"{LOGON}|554=right|8=FIX.4.3", "CLIENT1", "'FIX.4.3' is not supported"),
        (f"{LOGON}|554=right|10=000", "CLIENT1", "no Logon within the time limit"),
        (order(1), "CLIENT1", "the first message is not a Logon"),
    ],
)
def test_a_refused_logon_is_kept_apart_with_its_reason(tmp_path, sent, name, reason):
    ScriptPlayer(tmp_path).play(["set password right", sent, "advance 11"])
    entries = of_refused(tmp_path, name)
    assert entries[1].direction == "in"
    assert entries[-1].note.startswith("refused")
    assert reason in entries[-1].note
    assert of_refused(tmp_path, "CLIENT2") == of_session(tmp_path) == []


@pytest.mark.usefixtures("both_ways")
@pytest.mark.parametrize(
    "lines",
    [
        [f"{LOGON}|553=me|554=hunter2"],
        [f"{LOGON}|554=hunter2|56=ISLD"],
        [f"{LOGON}|554=hunter2|10=000"],
        [f"{LOGON}|554=hunter2|9=20"],
        [f"{LOGON}|554=hunter2\xe4"],
        [f"{LOGON}|554=a\x01hunter2"],
        [f"{LOGON}|554 =hunter2"],
        [f"{LOGON}|56=EXCH554=hunter2"],
        [f"{LOGON}|20554=hunter2"],
        [f"{LOGON}|8=FIX.4.2|95=12|96=a\x0149=hunter2"],
        [f"{LOGON}|8=FIXT.1.1|1137=9|925=hunter2|1401=7|1402=hunter2|1403=7|1404=hunter2"],
        ["raw 8=FIX.4.4^9=5^35=A^554=hunter2^10=000^"],
        ["raw GET /?key=hunter2 HTTP/1.1"],
        ["raw 8=FIX.4.4|9=50|35=A|55", "raw 4=hun", "raw ter2|10=000|"],
        [LOGON, "-> 35=A|34=2|98=0|108=30|554=hunter2\xe4"],
        [LOGON, "-> 35=BE|34=2|923=1|924=3|553=me|554=hunter2|925=hunter2"],
        [LOGON, order(2), order(3), order(4, "|554=hunter2"), order(5, "|554=hunter2")],
        [LOGON, "raw 8=FIX.4.4|9=50|35=0|55", TICK, "raw 4=hunter2|10=000|"],
    ],
    ids=range(18),
)
def test_no_password_reaches_the_disk_or_the_log(tmp_path, caplog, lines):
    caplog.set_level("INFO")
    ScriptPlayer(tmp_path).play([*lines, "advance 11", "stop"])
    entries = of_session(tmp_path) + of_refused(tmp_path)
    logged = b"".join(each.frame for each in entries)
    assert b"*******" in logged
    assert b"ter2" not in on_disk(tmp_path) + logged
    assert "ter2" not in "".join(each.note for each in entries)
    assert "ter2" not in caplog.text


def test_a_masked_logon_is_intact_and_does_not_depend_on_its_password(tmp_path):
    log = MessageLog(tmp_path, 0)
    connection = logged_on(log)
    for password in ("abc", "xyz"):
        connection.received(frame("A", f"98=0|553=me|554={password}|"), NOW_NS)
    connection.received(frame("D", "11=a|5554=kept|58=kept|"), NOW_NS)
    log.close(NOW_NS)
    assert [each.frame for each in of_session(tmp_path)[2:]] == [
        *[frame("A", "98=0|553=me|554=***|")] * 2,
        frame("D", "11=a|5554=kept|58=kept|"),
    ]


@given(st.lists(st.integers(0, 300), max_size=8))
def test_the_entries_do_not_depend_on_how_the_bytes_arrive(tmp_path_factory, cuts):
    folder = tmp_path_factory.mktemp("log")
    log, ends = MessageLog(folder, 0), sorted(cuts)
    connection = logged_on(log)
    data = frame("0") + frame("A", "554=secret|") + frame("D", "11=a|")
    for start, end in zip([0, *ends], [*ends, len(data)], strict=True):
        connection.received(data[start:end], NOW_NS)
    log.close(NOW_NS)
    expected = [frame("0"), frame("A", "554=******|"), frame("D", "11=a|")]
    assert [each.frame for each in of_session(folder)[2:]] == expected


def test_an_endless_message_is_cut_and_the_next_one_is_logged(tmp_path):
    log = MessageLog(tmp_path, 0)
    connection = logged_on(log)
    for piece in (b"8=FIX.4.4\x019=9\x0135=0\x01554=", *[b"q" * 50_000] * 9, b"q\x0110=000\x01"):
        connection.received(piece, NOW_NS)
        assert len(connection.unfinished) <= 64 << 10
    connection.received(frame("0"), NOW_NS)
    log.close(NOW_NS)
    assert summary(of_session(tmp_path)[2:]) == ["in garbled", "in 0"]
    assert b"qq" not in of_session(tmp_path)[2].frame


def test_each_log_has_a_bound_and_strangers_displace_no_session(tmp_path):
    log, large = MessageLog(tmp_path, 0), frame("B", f"58={'x' * 8_000}|")
    quiet, busy = logged_on(log), logged_on(log, "CLIENT2")
    quiet.sent(frame("0"), NOW_NS)
    for number in range(20):
        for _ in range(140):
            stranger = log.open("127.0.0.1:6", NOW_NS)
            stranger.sent(large, NOW_NS)
            stranger.ended("unknown", NOW_NS)
            stranger.lost(NOW_NS)
            busy.sent(large, NOW_NS)
        log.on_time(NOW_NS + 3 * number * NS_PER_SECOND)
    for folder in (refused_folder(tmp_path), session_folder(tmp_path, "CLIENT2")):
        entries = FolderReader(folder).poll()
        size = sum(len(each.frame) for each in entries)
        assert recording.KEPT_BYTES // 2 < size <= recording.KEPT_BYTES
        assert "bytes are not in this log" in entries[-1].note
    assert summary(of_session(tmp_path)) == ["connected", "in A", "out 0"]


def test_a_lasting_flood_is_logged_at_a_bounded_rate_beside_a_whole_session(tmp_path):
    log, large = MessageLog(tmp_path, 0), frame("B", f"58={'x' * 8_000}|")
    calm, busy = logged_on(log), logged_on(log, "CLIENT2")
    for tick in range(50):
        for connection in (*[calm] * 6, *[busy] * 40):
            connection.sent(large, NOW_NS)
        log.on_time(NOW_NS + tick * NS_PER_SECOND // 10)
    busy.ended("the reason", NOW_NS)
    log.close(NOW_NS + 5 * NS_PER_SECOND)
    assert [each.frame for each in of_session(tmp_path)[2:]] == [large] * 300
    entries = of_session(tmp_path, "CLIENT2")
    size = sum(len(each.frame) for each in entries)
    assert 0 < size - 5 * recording.BYTES_PER_S < 2 * recording.PENDING_BYTES
    assert entries[-1].note.endswith("the reason")


@pytest.mark.usefixtures("both_ways")
def test_a_burst_is_skipped_with_a_note_and_is_traded(tmp_path, monkeypatch):
    monkeypatch.setattr(recording, "PENDING_BYTES", 1_000)
    player = ScriptPlayer(tmp_path)
    said = player.play([LOGON, *map(order, range(2, 12)), TICK, order(12), TICK])
    assert sum("|150=0|" in line for line in said) == 11
    *_, note, request, report = of_session(tmp_path)
    assert "bytes are not in this log: they were too many at once" in note.note
    assert summary([request, report]) == ["in D", "out 8"]


@pytest.mark.parametrize("fault", ["file in the way", "little room", "write fails"])
def test_trading_continues_while_the_log_cannot_be_written(tmp_path, monkeypatch, caplog, fault):
    def fail(descriptor, mode):
        os.write(descriptor, HEADER[:5])
        os.close(descriptor)
        raise OSError(errno.EIO, "Input/output error")

    player = ScriptPlayer(tmp_path)
    with monkeypatch.context() as patch:
        if fault == "file in the way":
            (tmp_path / "messages").touch()
        elif fault == "little room":
            usage = shutil.disk_usage(tmp_path)._replace(free=1 << 20)
            patch.setattr(recording.shutil, "disk_usage", lambda _: usage)
        else:
            patch.setattr(recording, "open", fail, raising=False)
        said = player.play([LOGON, TICK, order(2), TICK])
    assert "|150=0|" in said[-2]
    assert caplog.text.count("messages are not logged") == 1
    if fault == "file in the way":
        (tmp_path / "messages").unlink()
    player.play([order(3), TICK])
    note, *messages = of_session(tmp_path)
    assert "the disk was full or has failed" in note.note
    assert summary(messages) == ["in D", "out 8"]
    assert len(files_in(session_folder(tmp_path, "CLIENT1"))) == 1


def test_a_python_without_zstd_writes_plain_blocks(tmp_path, monkeypatch):
    for has_zstd in (True, False):
        monkeypatch.setattr(files, "_HAS_ZSTD", has_zstd)
        log = MessageLog(tmp_path, 0)
        logged_on(log)
        log.close(NOW_NS)
    note, *entries = of_session(tmp_path)
    assert "compression.zstd" in note.note
    assert summary(entries) == ["connected", "in A"]
    monkeypatch.undo()
    assert summary(of_session(tmp_path)) == ["connected", "in A"] * 2


def test_only_the_owner_reads_it_and_a_probe_leaves_nothing(tmp_path):
    log = MessageLog(tmp_path, 0)
    log.open("127.0.0.1:6", NOW_NS).lost(NOW_NS)
    logged_on(log, "../A")
    log.close(NOW_NS)
    assert [stat.S_IMODE(each.stat().st_mode) for each in sorted(tmp_path.rglob("*"))] == [
        *(0o700, 0o700, 0o600)
    ]
    assert summary(of_session(tmp_path, "../A")) == ["connected", "in A"]


@pytest.mark.parametrize(("kept_days", "left"), [(0, 4), (2, 1)])
def test_kept_days_also_apply_to_a_session_that_is_gone(tmp_path, kept_days, left):
    log = MessageLog(tmp_path, 0)
    connection = logged_on(log)
    for day in (0, 2):
        connection.sent(frame("0"), NOW_NS + day * DAY_NS)
        log.on_time(NOW_NS + day * DAY_NS)
    MessageLog(tmp_path, kept_days).on_time(NOW_NS + 3 * DAY_NS)
    assert len(of_session(tmp_path)) == left


@pytest.mark.parametrize(
    ("damage", "notes"),
    [
        (lambda data: data[:-3], []),
        (lambda data: data[:-3] + b"???", ["is damaged"]),
        (lambda data: data.replace(b"log 1", b"log 2"), ["a later release"]),
    ],
)
def test_a_reader_continues_behind_a_torn_or_damaged_file(tmp_path, damage, notes):
    for is_first in (True, False):
        log = MessageLog(tmp_path, 0)
        connection = logged_on(log)
        log.on_time(NOW_NS)
        if is_first:
            (file,) = files_in(session_folder(tmp_path, "CLIENT1"))
            file.path.write_bytes(damage(file.path.read_bytes()))
    reader = FolderReader(session_folder(tmp_path, "CLIENT1"))
    *said, connected, logon = reader.poll()
    assert all(text in each.note for text, each in zip(notes, said, strict=True))
    assert summary([connected, logon]) == ["connected", "in A"]
    assert reader.poll() == []
    connection.sent(frame("0"), NOW_NS)
    log.on_time(NOW_NS)
    assert summary(reader.poll()) == ["out 0"]
