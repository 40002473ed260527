"""The table of files, and backup, verify, restore, rescue and reset on a stopped exchange.

The folders are those of release d73f73d. tests/harness/whole/test_restored_views.py runs every
process of this program, and fails for a file that has no kind.
"""

from __future__ import annotations

import dataclasses
import errno
import json
import marshal
import re
import shutil
import sqlite3
import subprocess
import sys
import tarfile
import time
import tracemalloc
from contextlib import closing
from pathlib import Path
from random import Random
from typing import NamedTuple

import pytest
from click.testing import CliRunner
from release_lab import on_free_ports, unpacked
from support.damaged_files import flip_at, ruin

from replicated_exchange.cluster.storage.copying import describe_file
from replicated_exchange.cluster.storage.segment import JournalError
from replicated_exchange.exchange.backups import containers, contents
from replicated_exchange.exchange.backups.containers import as_folder, new_archive
from replicated_exchange.exchange.backups.encryption import encrypting, make_keys, read_keys
from replicated_exchange.exchange.backups.manifest import BackupError, read_manifest
from replicated_exchange.exchange.backups.process_folders import folders_ahead
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.command_line.data_files_page import reference_page
from replicated_exchange.exchange.data_files import (
    KINDS,
    Format,
    Rescue,
    kind_of,
    unknown_files,
)
from replicated_exchange.gateway.ouch.client_session import SavedSession
from replicated_exchange.gateway.ouch.saved_state import SESSION_FORMAT
from replicated_exchange.gateway.ouch.stream import MessageStream
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.marketdata.candles.store import CandleStore, file_name
from replicated_exchange.marketdata.trades import Break, Trade, packed

JOURNAL = "gateway-web-1/events.db"
CANDLES = "marketdata/candles-8B7ZIQB51Y.sqlite3"


class Answer(NamedTuple):
    is_ok: bool
    text: str


def typed(*words):
    """Both outputs of a verb, and the sentence with which it ends."""
    result = CliRunner().invoke(cli, list(map(str, words)), standalone_mode=False)
    error = result.exception
    assert error is None or type(error).__name__ in ("ExitWith", "UsageError"), result.exc_info
    return Answer(error is None and not result.return_value, f"{result.output}{error or ''}")


@pytest.fixture
def data(tmp_path, monkeypatch):
    """The data folder of a killed exchange, whose exchange.toml is in the working directory."""
    folder = unpacked("d73f73d-killed", tmp_path)
    monkeypatch.chdir(folder)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    return on_free_ports(folder / "exchange.toml").data_dir


@pytest.fixture
def backup(tmp_path):
    """A backup of the same exchange."""
    return unpacked("d73f73d-backup", tmp_path)


def files_in(folder):
    found = (path for path in folder.rglob("*") if path.is_file())
    return {str(path.relative_to(folder)): path.read_bytes() for path in found}


def execute(path, *statements):
    with closing(sqlite3.connect(path)) as connection, connection:
        return [connection.execute(text).fetchall() for text in statements][-1]


def accept_changes(backup):
    """Make the manifest fit the files, as if the backup had copied them like this."""
    manifest = read_manifest(backup)
    names = (name for name in manifest.files if (backup / name).exists())
    files = {name: describe_file(backup / name) for name in names}
    (backup / "manifest.json").write_bytes(dataclasses.replace(manifest, files=files).encode())


def remove_nodes_and_gateways(data):
    for folder in (*data.glob("node-*"), *data.glob("gateway-*")):
        shutil.rmtree(folder)


# --- the table ------------------------------------------------------------------------------------


def test_the_manual_shows_the_table():
    page = (Path(__file__).parents[2] / "docs/reference/data-files.md").read_text()
    assert page == reference_page(), "run make reference"


def test_verify_can_open_every_format():
    opened = {*contents._FILES, *contents._DATABASES, Format.OF_NODE, Format.UNCHECKED}
    assert opened == {kind.format for kind in KINDS}


@pytest.mark.slow
@pytest.mark.parametrize("archive", ["4fe7170-killed", "d73f73d-killed"])
def test_the_files_of_each_release_have_a_kind(archive, tmp_path):
    assert list(unknown_files(unpacked(archive, tmp_path) / "data")) == []


@pytest.mark.slow
def test_a_backup_and_verify_name_unknown_files(data):
    strangers = [data / name for name in ("gateway-fix/notes", "node-2/wal/x.bak", "reports")]
    for path in strangers[:2]:
        path.write_text("?")
    (data / "reports" / "monday").mkdir(parents=True)
    answer = typed("backup", "part", "--no-node")
    verified = typed("verify", data)
    assert answer.is_ok
    for path in strangers:
        assert (
            f"{path}: no process of the exchange writes this file, so it is NOT in" in answer.text
        )
        assert f"{path}: no process of the exchange writes this" in verified.text
    assert "gateway-fix/notes" not in read_manifest(Path("part")).files


@pytest.mark.slow
def test_a_reset_sets_everything_aside_but_logs_and_unknown_files(data):
    (data / "log").mkdir()
    (data / "log" / "node-1.log").write_text("a line")
    (data / "notes").write_text("mine")
    before = files_in(data)
    assert "no terminal: add --yes" in CliRunner().invoke(cli, ["reset"], input="").stderr
    assert "nothing was moved" in str(CliRunner().invoke(cli, ["reset"], input="n\n").exception)
    assert files_in(data) == before
    aside = Path(json.loads(typed("reset", "--yes", "--json").text)["to"])
    assert sorted(path.name for path in data.iterdir()) == ["aside", "log", "notes"]
    assert files_in(aside) | {"log/node-1.log": b"a line", "notes": b"mine"} == before
    assert "has no data" in typed("reset", "--yes").text


@pytest.mark.slow
def test_a_rescue_copies_by_the_table_and_names_folders_that_are_ahead(data):
    for name in ("snapshots/00000000000000000005.damaged", "events/notes"):
        (data / "node-1" / name).write_text("?")
    shutil.rmtree(data / "node-2")
    assert typed("rescue", data / "node-1", "--as", "2", "--yes").is_ok
    kinds = {name: kind_of(f"node-1/{name}") for name in files_in(data / "node-1")}
    wanted = {name for name, kind in kinds.items() if kind and kind.rescue is not Rescue.NOT_COPIED}
    assert wanted <= files_in(data / "node-2").keys()
    assert not (kinds.keys() - wanted) & files_in(data / "node-2").keys()
    assert {"gateway-drop-copy", "gateway-fix", "gateway-web-1"} <= folders_ahead(data, 10).keys()
    assert not list(folders_ahead(data, 10**6))


# --- verify ---------------------------------------------------------------------------------------


@pytest.mark.slow
def test_verify_changes_nothing(data, backup):
    def stored():
        """The shared memory of SQLite holds no data."""
        kept = {name: each for name, each in files_in(data).items() if not name.endswith("-shm")}
        return kept, files_in(backup)

    before = stored()
    answer = typed("verify", data, backup)
    assert answer.is_ok, answer.text
    assert f"{data / 'marketdata'}: intact, up to feed message" in answer.text
    assert f"{backup / 'gateway-web-1'}: intact, up to event" in answer.text
    assert stored() == before


def lose_a_row_of_an_index(path):
    """Every page is well formed, so SQLite's quick check passes."""
    execute(path, "CREATE INDEX by_time ON events (time_ns) WHERE sequence > 100")
    text = "UPDATE sqlite_master SET sql = replace(sql, '> 100', '> 1') WHERE name = 'by_time'"
    execute(path, "PRAGMA writable_schema = ON", text)
    assert execute(path, "PRAGMA quick_check") == [("ok",)]


def empty(path):
    for each in path.parent.glob(f"{path.name}-*"):
        each.unlink()
    path.write_bytes(b"")


DAMAGE = {
    "a page of the journal": (JOURNAL, lambda path: ruin(path, "events")),
    "an index of the journal": (JOURNAL, lose_a_row_of_an_index),
    "a page of the candles": (CANDLES, lambda path: ruin(path, "trades")),
    "an empty journal": (JOURNAL, empty),
    "empty candles": (CANDLES, empty),
    "a price": (CANDLES, lambda path: execute(path, "UPDATE candles SET high = 1")),
    "a position": (CANDLES, lambda path: execute(path, "UPDATE position SET next_number = 2")),
    "a FIX message": ("gateway-fix/CLIENT1.store", lambda path: flip_at(path, 5_000)),
    "a FIX position": ("gateway-drop-copy/progress", lambda path: flip_at(path, 0)),
    "an id": ("gateway-ouch-1/exchange-id", lambda path: flip_at(path, -1)),
    "a key": ("web-logins.key", lambda path: path.write_text("abc")),
    "a vote": ("node-3/wal/voter", lambda path: flip_at(path, -1)),
    "events": ("node-1/events/events-00000000000000000001.evt", lambda path: flip_at(path, 200)),
    "messages": ("node-2/itch/itch-00000000000000000001.messages", lambda path: flip_at(path, 200)),
}


@pytest.mark.slow
@pytest.mark.parametrize("what", DAMAGE)
def test_verify_finds_damage_in_a_data_folder(data, what):
    name, damage = DAMAGE[what]
    damage(data / name)
    for folder in {data, data / Path(name).parts[0]} - {data / name}:
        answer = typed("verify", folder)
        [problem] = [line for line in answer.text.splitlines() if line.startswith("PROBLEM")]
        assert str(data / name) in problem
        assert not answer.is_ok


@pytest.mark.parametrize("name", ["41.session", "41-2.messages", "41-1.ends", "positions"])
def test_verify_reads_ouch_sessions_as_far_as_they_are_saved(name, tmp_path):
    gateway, streams = tmp_path / "gateway-ouch-1", []
    (folder := gateway / "sessions").mkdir(parents=True)
    for day in (2, 1):
        with closing(MessageStream(folder / f"41-{day}.messages")) as stream:
            stream.add(b"a saved message")
            stream.flush()
            streams.append(stream.save())
            stream.add(b"a later one")
            stream.flush()
    saved = SavedSession("FIRST", 77, 2, stream=streams[0], previous_stream=streams[1])
    SESSION_FORMAT.write(folder / "41.session", marshal.dumps(tuple(saved)))
    SESSION_FORMAT.write(folder / "positions", marshal.dumps({"A": (77, 80)}))
    flip_at(folder / "41-2.messages", -1)
    assert f"{gateway}: intact, up to event 80" in typed("verify", gateway).text
    flip_at(folder / name, 5)
    answer = typed("verify", gateway)
    assert not answer.is_ok
    assert "damaged. The gateway rebuilds it" in answer.text


@pytest.mark.parametrize("what", ["a page of the journal", "an index of the journal"])
def test_a_torn_journal_fails_verify_and_does_not_prevent_a_restore(data, backup, what):
    DAMAGE[what][1](backup / JOURNAL)
    accept_changes(backup)
    assert f"PROBLEM {backup / JOURNAL}: damaged" in typed("verify", backup).text
    remove_nodes_and_gateways(data)
    restored = typed("restore", backup, "--yes")
    assert restored.is_ok
    assert f"{JOURNAL} is left out: damaged" in restored.text
    assert [path.name for path in (data / "gateway-web-1").iterdir()] == ["exchange-id"]


def test_a_journal_that_is_ahead_of_its_backup_fails_verify(data, backup):
    execute(backup / JOURNAL, "UPDATE facts SET value = 99999 WHERE name = 'last_seq'")
    accept_changes(backup)
    assert "has event 99999, but the backup ends with event" in typed("verify", backup).text


@pytest.mark.parametrize(
    "what",
    ["an index of the journal", "a page of the candles", "an empty journal", "empty candles"],
)
def test_a_backup_leaves_a_damaged_database_out_and_fails(data, what):
    name, damage = DAMAGE[what]
    damage(data / name)
    answer = typed("backup", "part", "--no-node")
    assert not answer.is_ok
    assert f"{data / name} is NOT in the backup" in answer.text
    assert {JOURNAL, CANDLES} - read_manifest(Path("part")).files.keys() == {name}
    verified = typed("verify", "part")
    assert (verified.is_ok, f"{name}: is NOT in this backup" in verified.text) == (False, True)
    shutil.rmtree(data)
    data.mkdir()
    assert not typed("backup", "outer", "--no-node", "--include", "part").is_ok
    assert list(read_manifest(Path("outer")).left_out) == [name]


def test_a_restore_names_the_database_that_its_backup_lacks(data, backup):
    manifest = read_manifest(backup)
    files = {name: file for name, file in manifest.files.items() if JOURNAL not in name}
    manifest = dataclasses.replace(manifest, files=files, left_out={JOURNAL: "damaged"})
    (backup / "manifest.json").write_bytes(manifest.encode())
    remove_nodes_and_gateways(data)
    for words, is_ok in ((["--process", "gateway-web-1"], False), ([], True)):
        answer = typed("restore", backup, *words, "--yes")
        assert answer.is_ok is is_ok
        assert f"{JOURNAL} is NOT in this backup (damaged)" in answer.text


@pytest.mark.slow
def test_verify_refuses_unfinished_work_and_names_files_outside_the_manifest(data, backup):
    (backup / "gateway-fix/CLIENT77.store").write_text("hi")
    answer = typed("verify", backup)
    assert answer.is_ok
    assert answer.text.count("not in the manifest") == 1
    assert "CLIENT77.store: not in the manifest" in answer.text
    shutil.copytree(backup / "gateway-drop-copy", "k.partial/gateway-drop-copy")
    (data / "restore.partial").mkdir()
    for folder in ("k.partial", data / "restore.partial", data):
        answer = typed("verify", folder)
        assert (answer.is_ok, ".partial: unfinished" in answer.text) == (False, True)


def test_a_process_warns_of_an_empty_database(data, caplog):
    CandleStore(data / "new.sqlite3").close()
    assert not caplog.text
    empty(data / CANDLES)
    CandleStore(data / CANDLES).close()
    assert f"{data / CANDLES} is empty" in caplog.text


@pytest.mark.parametrize("words", [[], ["--process", "gateway-fix"]])
def test_a_restore_on_a_full_disk_names_the_room_that_it_needs(data, backup, words, monkeypatch):
    def fails(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    def journal_fails(*_):
        raise JournalError("start this node again") from OSError(errno.ENOSPC, "No space")

    monkeypatch.setattr("replicated_exchange.exchange.backups.restore.become_voter", journal_fails)
    monkeypatch.setattr("replicated_exchange.exchange.backups.process_folders.copy_file", fails)
    remove_nodes_and_gateways(data)
    answer = typed("restore", backup, *words, "--yes")
    assert "not created: the disk is full. The restore needs about" in answer.text
    assert not answer.is_ok


# --- restore --------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("session", ["8B7ZIQB51Y", "NEXTFEED01"])
def test_a_restore_in_place_cuts_back_the_candles_that_a_backup_lacks(data, backup, session):
    last, rows = read_manifest(backup).feed_message, "SELECT * FROM candles"
    before = execute(data / CANDLES, rows)
    with closing(CandleStore(data / CANDLES)) as store:
        sold = store.last_trade("AAPL")
        lost = Trade(last + 5, sold.time_ns + 1, 109_0000, 7, 9_999)
        store.add({"AAPL": packed([lost])}, [Break(last + 6, "AAPL", sold.match_number)], last + 7)
    assert execute(data / CANDLES, rows) != before
    remove_nodes_and_gateways(data)
    settings = Path("exchange.toml")
    settings.write_text(settings.read_text().replace('"8B7ZIQB51Y"', f'"{session}"'))
    answer = typed("restore", backup, "--yes")
    assert "moved marketdata, web-logins.key, operations-logins.key to" in answer.text
    restored = data / "marketdata" / file_name(session)
    assert list(restored.parent.iterdir()) == [restored]
    assert execute(restored, rows) == before
    assert execute(restored, "SELECT next_number FROM position") == [(last + 1,)]
    assert typed("verify", data).is_ok


@pytest.mark.parametrize("only", [(), ("--process", "marketdata-2")])
def test_a_restore_cuts_back_the_candles_of_a_second_process(data, backup, only):
    last, second = read_manifest(backup).feed_message, data / CANDLES.replace("/", "-2/")
    with closing(CandleStore(data / CANDLES)) as store:
        store.add({"AAPL": packed([Trade(last + 5, 1, 109_0000, 7, 9_999)])}, [], last + 7)
    shutil.copytree(data / "marketdata", second.parent)
    remove_nodes_and_gateways(data)
    settings = Path("exchange.toml")
    text = re.sub(r"(?m)^(glimpse|rerequest|marketdata_http) = .*", "", settings.read_text())
    lists = "".join(
        f'\n{key} = ["127.0.0.1:{port}", "127.0.0.2:{port}"]'
        for key, port in (("glimpse", 5201), ("rerequest", 5101), ("marketdata_http", 8081))
    )
    settings.write_text(text.replace("\n[addresses]", f"\n[addresses]{lists}"))
    answer = typed("restore", backup, *only, "--yes")
    assert answer.is_ok, answer.text
    assert execute(second, "SELECT next_number FROM position") == [(last + 1,)]


def test_wrong_parts_and_processes_are_refused(data, backup):
    assert typed("backup", "part", "--no-node").is_ok
    Path("empty").mkdir()
    for words, sentence in (
        (("restore", "part"), "a partial backup. Restore the backup that has included it"),
        (("restore", backup, "--process", "node-1"), "not in this backup, which has gateway-"),
        (("restore", backup, "--process", "gateway-fix"), "already exists and is not overwritten"),
        (("backup", "b", "--no-node", "--include", backup), "a whole backup"),
        (("backup", "b", "--no-node", "--include", "empty"), "neither a partial backup nor"),
        (("backup", "b", "--no-node", "--include", "part"), "takes one folder of each process"),
    ):
        answer = typed(*words)
        assert (answer.is_ok, sentence in answer.text) == (False, True), answer.text
    settings = Path("exchange.toml")
    ours = read_manifest(backup).exchange_id
    settings.write_text(settings.read_text().replace(f'"{ours}"', '"another"'))
    assert f"belongs to exchange {ours}, not to another" in typed("backup", "b", "--no-node").text
    assert not list(Path().glob("b*"))


# --- encryption -----------------------------------------------------------------------------------


@pytest.fixture
def key(tmp_path):
    make_keys(tmp_path / "key")
    return tmp_path / "key"


@pytest.fixture
def encrypted(backup, key, tmp_path):
    with new_archive(tmp_path / "backup.age", read_keys(key), tmp_path) as archive:
        for name in files_in(backup):
            archive.copy(backup / name, name)
    return tmp_path / "backup.age"


def test_an_encrypted_backup_shows_nothing_and_leaves_nothing(data, key, tmp_path):
    before = set(tmp_path.rglob("*"))
    assert typed("backup", "part.age", "--no-node", "--encrypt", "--key", f"{key}.pub").is_ok
    assert typed("verify", "part.age", "--key", key).is_ok
    assert set(tmp_path.rglob("*")) - before == {data.parent / "part.age"}
    content = Path("part.age").read_bytes()
    assert content.startswith(b"age-encryption.org/v1\n")
    assert not [each for each in (b"CLIENT1", b"SQLite", b"manifest", b"8=FIX") if each in content]
    assert [path.stat().st_mode & 0o777 for path in (key, Path("part.age"))] == [0o600] * 2


def test_wrong_keys_are_refused_with_a_sentence(data, encrypted, key):
    assert typed("backup-key", "other").is_ok
    secret = key.read_text().split()[-1]
    Path("broken").write_text(secret[:-1])
    for words, sentence in (
        (("verify", encrypted), "is encrypted. Name its secret key with --key FILE"),
        (("verify", encrypted, "--key", "other"), "was not encrypted for the key in other"),
        (("restore", encrypted, "--key", "other"), "was not encrypted for the key in other"),
        (("verify", encrypted, "--key", f"{key}.pub"), "contains only public keys"),
        (("verify", encrypted, "--key", secret), "takes the name of a file, not a key"),
        (("verify", encrypted, "--key", "broken"), "line 1 is neither"),
        (("verify", "exchange.toml"), "neither a folder nor an encrypted backup"),
        (("backup", "b", "--encrypt"), "--encrypt needs --key FILE"),
        (("backup", "b", "--key", key), "--encrypt is missing"),
        (("backup-key", key), "already exists and is not overwritten"),
    ):
        answer = typed(*words)
        assert (answer.is_ok, sentence in answer.text) == (False, True), answer.text
        assert secret[:-1] not in answer.text


@pytest.mark.slow
def test_changed_and_missing_bytes_are_refused_and_the_whole_is_restored(data, encrypted, key):
    remove_nodes_and_gateways(data)
    whole, before, piece = encrypted.read_bytes(), files_in(data), 65_536 + 16
    start = whole.index(b"\n", whole.index(b"\n--- ") + 1) + 17
    changed = [
        whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1 :]
        for at in (30, 99, 300, len(whole) - 1)
    ]
    cut = [whole[:end] for end in (25, start, start + piece, len(whole) // 2, len(whole) - 1)]
    for content in (*changed, *cut, whole + b"x", whole[:start] + whole[start + piece :]):
        encrypted.write_bytes(content)
        answer = typed("restore", encrypted, "--key", key, "--yes")
        assert not answer.is_ok
        assert "was changed or truncated" in answer.text or "header is damaged" in answer.text
        assert files_in(data) == before
    assert not typed("verify", encrypted, "--key", key).is_ok
    encrypted.write_bytes(whole)
    assert typed("restore", encrypted, "--key", key, "--yes").is_ok
    assert typed("verify", data).is_ok
    assert not list(data.glob("*.partial"))


@pytest.mark.parametrize(("name", "kind"), [("../out", tarfile.REGTYPE), ("in", tarfile.SYMTYPE)])
def test_an_archive_can_only_have_plain_files_inside(name, kind, key, tmp_path):
    member, path = tarfile.TarInfo(name), tmp_path / "odd.age"
    member.type, member.linkname = kind, "elsewhere"
    with (
        path.open("wb") as file,
        encrypting(file.write, read_keys(key)) as plain,
        tarfile.open(fileobj=plain, mode="w|") as archive,
    ):
        archive.addfile(member)
    with (
        pytest.raises(BackupError, match="not a plain file"),
        as_folder(path, read_keys(key), tmp_path),
    ):
        pass
    assert not (tmp_path / "out").exists()


@pytest.mark.slow
def test_a_large_file_passes_in_bounded_memory(key, tmp_path):
    (tmp_path / "large").write_bytes(Random(1).randbytes(1 << 20) * 24)
    keys = read_keys(key)
    tracemalloc.start()
    try:
        with new_archive(tmp_path / "large.age", keys, tmp_path) as archive:
            written = archive.copy(tmp_path / "large", "large")
        with as_folder(tmp_path / "large.age", keys, tmp_path) as folder:
            assert describe_file(folder / "large") == written
        assert tracemalloc.get_traced_memory()[1] < 8 << 20
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("missing", [1, 300_000])
def test_a_full_disk_fails_an_encrypted_backup_even_at_its_last_bytes(
    missing, backup, encrypted, key, tmp_path, monkeypatch
):
    room = encrypted.stat().st_size - missing - 1_000  # the header has a random length
    write = containers._Appender.write

    def write_until_full(self, data):
        if self._size + len(data) > room:
            raise OSError(28, "No space left on device")
        write(self, data)

    def back_up():
        with new_archive(tmp_path / "full.age", read_keys(key), tmp_path) as archive:
            for name in files_in(backup):
                archive.copy(backup / name, name)

    monkeypatch.setattr(containers._Appender, "write", write_until_full)
    with pytest.raises(OSError, match="No space"):
        back_up()
    assert not list(tmp_path.glob("full*"))


def test_plaintext_is_removed_when_its_command_is_killed(tmp_path):
    program = (
        "import os, pathlib\n"
        "from replicated_exchange.exchange.backups.scratch import scratch_folder\n"
        f"with scratch_folder(pathlib.Path({str(tmp_path)!r})) as folder:\n"
        "    (folder / 'plain').write_text('orders')\n"
        "    print(folder, flush=True)\n    os.kill(os.getpid(), 9)"
    )
    killed = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=False
    )
    assert (killed.returncode, Path(killed.stdout.strip()).parent) == (-9, tmp_path)
    deadline_s = time.monotonic() + scaled(10)
    while list(tmp_path.iterdir()):
        assert time.monotonic() < deadline_s
        time.sleep(0.01)
