"""`exchange recovery rescue`: what is copied, how the copy votes, and what is refused."""

from __future__ import annotations

import dataclasses
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner
from rescue_lab import COMMITTED, DISK, ENTRIES, STORY, TERM, node_folder

from replicated_exchange.cluster.replication.new_history import TERM_STEP
from replicated_exchange.cluster.snapshots.install import MARKER
from replicated_exchange.cluster.snapshots.node_storage import NodeFolders, NodeStorage
from replicated_exchange.cluster.storage.journal import Journal
from replicated_exchange.cluster.storage.marker import FILE_NAME, counts_as_voter, read_marker
from replicated_exchange.cluster.tools.rescue import (
    RescueError,
    check_target,
    inspect,
    make_member,
    stopped,
)
from replicated_exchange.cluster.tools.verify import verify
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.gateway.fix.session_layer.store import ProgressFile, SessionStore


@pytest.fixture
def survivor(tmp_path: Path) -> Path:
    return node_folder(tmp_path / "data" / "node-1", 1, snapshot_after=30)


def rescue(folder: Path, node_id: int, target: Path) -> int:
    with stopped(folder):
        return make_member(ExchangeService, inspect(ExchangeService, folder), node_id, target)


def contents_of(folder: Path) -> dict[Path, bytes]:
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*.*")}


def test_the_copy_is_another_voter_with_the_same_log_and_state(survivor: Path) -> None:
    before = contents_of(survivor)
    target = survivor.with_name("node-2")
    rescue(survivor, 2, target)
    assert contents_of(survivor) == before
    assert read_marker(DISK, target / "wal", 2)
    storage = NodeStorage(
        ExchangeService, DISK, NodeFolders(target, {}), node_id=2, segment_bytes=1 << 14
    )
    assert storage.journal[:] == STORY.entries[1 : ENTRIES + 1]
    assert storage.base_index == 30
    storage.close()
    assert inspect(ExchangeService, target).state_hash == STORY.hashes[ENTRIES]
    assert (target / "events" / "notes").exists()
    assert not target.with_name("node-2.partial").exists()
    assert verify(ExchangeService, [survivor, target]).ok


def test_the_copy_has_no_vote_left_in_any_term_of_the_destroyed(survivor: Path) -> None:
    terms = set()
    for node_id in (2, 3):
        target = survivor.with_name(f"node-{node_id}")
        term = rescue(survivor, node_id, target)
        journal = Journal(target / "wal")
        assert (journal.getCurrentTerm(), journal.getVotedForNodeId()) == (term, str(node_id))
        journal._destroy()
        assert TERM + TERM_STEP <= term < TERM + 2 * TERM_STEP
        terms.add(term)
    assert len(terms) == 2, "two rescues never write two histories in one term"


def test_it_says_what_the_survivor_holds_and_how_much_of_it_is_certain(survivor: Path) -> None:
    found = inspect(ExchangeService, survivor)
    assert (found.last_index, found.last_term, found.term) == (ENTRIES, 1, TERM)
    assert found.event_seq == STORY.next_event_seqs[ENTRIES] - 1
    assert found.state_hash == STORY.hashes[ENTRIES]
    assert found.committed_index == COMMITTED
    assert found.committed_event_seq == STORY.next_event_seqs[COMMITTED] - 1
    assert found.may_vote
    (survivor / "wal" / FILE_NAME).unlink()
    assert inspect(ExchangeService, survivor) == dataclasses.replace(found, may_vote=False)


def test_a_copy_of_the_survivor_is_as_good_and_is_called_a_copy(survivor: Path) -> None:
    copy = survivor.with_name("brought-here")
    shutil.copytree(survivor, copy)
    found = inspect(ExchangeService, copy)
    assert (found.may_vote, found.is_copy) == (True, True)
    assert found.state_hash == inspect(ExchangeService, survivor).state_hash
    for node_id, name in ((1, "node-1.again"), (2, "node-2")):
        target = survivor.with_name(name)
        rescue(copy, node_id, target)
        assert counts_as_voter(read_marker(DISK, target / "wal", node_id))


def damage_segment(folder: Path) -> str:
    path = min(folder.glob("wal/*.seg"))
    content = bytearray(path.read_bytes())
    content[len(content) // 3] ^= 1
    path.write_bytes(content)
    return "Use the folder of another surviving node"


def damage_snapshot(folder: Path) -> str:
    (path,) = folder.glob("snapshots/*.snapshot")
    content = bytearray(path.read_bytes())
    content[-50] ^= 1
    path.write_bytes(content)
    return "sha256"


def wait_to_be_installed(folder: Path) -> str:
    (folder / "incoming" / MARKER).write_bytes(b"")
    return "start this node alone, stop it again"


def lose_the_journal(folder: Path) -> str:
    for path in folder.glob("wal/*.seg"):
        path.unlink()
    return "there is no journal here"


@pytest.mark.parametrize(
    "spoil", [damage_segment, damage_snapshot, wait_to_be_installed, lose_the_journal]
)
def test_a_folder_that_is_not_sound_is_not_copied(survivor: Path, spoil) -> None:
    sentence = spoil(survivor)
    target = survivor.with_name("node-2")
    with pytest.raises(RescueError, match=sentence):
        rescue(survivor, 2, target)
    assert not target.exists()


def test_a_folder_in_use_and_one_that_is_none_are_refused(survivor: Path) -> None:
    with stopped(survivor), pytest.raises(RescueError, match="is running; stop it first"):
        rescue(survivor, 2, survivor.with_name("node-2"))
    with pytest.raises(RescueError, match="not a node's folder"):
        rescue(survivor / "wal", 2, survivor.with_name("node-2"))


@pytest.mark.parametrize("name", ["node-2", "node-2.partial"])
def test_nothing_is_ever_overwritten(survivor: Path, name: str) -> None:
    survivor.with_name(name).mkdir()
    with pytest.raises(RescueError, match=r"overwritten|interrupted"):
        check_target(survivor.with_name("node-2"))
    with pytest.raises(RescueError, match=r"overwritten|interrupted"):
        rescue(survivor, 2, survivor.with_name("node-2"))


def test_what_was_left_by_a_failure_does_not_look_like_a_node(
    survivor: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr("replicated_exchange.cluster.storage.marker.write_marker", fail)
    with pytest.raises(RescueError, match=r"node-2 was not made: .*No space left"):
        rescue(survivor, 2, survivor.with_name("node-2"))
    assert [path.name for path in survivor.parent.iterdir()] == ["node-1"]


# --- the verb -------------------------------------------------------------------------------------


def gateway(data: Path, *, progress: int, reported: int) -> None:
    """The stores of a FIX gateway that has passed these events."""
    folder = data / "gateway-fix"
    folder.mkdir()
    file = ProgressFile(folder / "progress")
    file.write(progress)
    file.close()
    store = SessionStore(folder / "CLIENT1.store")
    store.append_sent(1, b"report", event_seq=reported, answered_seq=0, is_admin=False)
    store.close()


@pytest.mark.parametrize(
    ("passed", "sentence"),
    [
        (STORY.next_event_seqs[COMMITTED] - 1, "Keep its folder"),
        (STORY.next_event_seqs[ENTRIES] - 1, "may differ: keep its folder with"),
        (
            STORY.next_event_seqs[ENTRIES] + 6,
            "7 events that may have been reported to clients are LOST",
        ),
    ],
)
def test_the_verb_says_what_the_gateway_knows_and_asks(
    survivor: Path, monkeypatch: pytest.MonkeyPatch, passed: int, sentence: str
) -> None:
    monkeypatch.chdir(survivor.parents[1])
    gateway(survivor.parent, progress=passed - 1, reported=passed)
    declined = CliRunner().invoke(cli, ["rescue", "data/node-1", "--as", "2"], input="n\n")
    assert sentence in declined.output
    assert isinstance(declined.exception, ExitWith)
    assert str(declined.exception) == "nothing was created"
    assert not survivor.with_name("node-2").exists()
    made = CliRunner().invoke(cli, ["rescue", "data/node-1", "--as", "2"], input="y\n")
    assert made.exit_code == 0
    assert read_marker(DISK, survivor.with_name("node-2") / "wal", 2)


def test_the_verb_knows_which_nodes_there_are(survivor: Path) -> None:
    result = CliRunner().invoke(cli, ["rescue", str(survivor), "--as", "4"])
    assert result.exit_code == 2
    assert "the nodes are 1, 2, 3" in result.output
