"""A backup takes each part from a node that has all of it, or says what it lacks."""

import pytest
from support.damaged_files import flip_at
from support.embedded import new_embedded_exchange, started

from replicated_exchange.cluster.storage.damage import Damage, note_damage
from replicated_exchange.cluster.storage.day_files import SEGMENT_BYTES, DayFiles
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.exchange.backups import make, node_copies
from replicated_exchange.exchange.backups.manifest import read_manifest
from replicated_exchange.exchange.backups.node_copies import EVENT_PART, Node, NodeCopies

NODES = "node-1", "node-2", "node-3"
DISK = RealDisk()
embedded = pytest.mark.embedded


@pytest.fixture
def notes(monkeypatch):
    """The notes of backups. The nodes do not get them, so they repair nothing meanwhile."""
    left = set()
    monkeypatch.setattr(
        node_copies, "note_damage", lambda _, folder, damage: left.add((folder.name, damage.part))
    )
    return left


@embedded
@pytest.mark.parametrize("options", [(), ("--encrypt", "--key")])
async def test_each_part_comes_from_a_node_that_has_it(tmp_path, notes, options):
    async with started(exchange := new_embedded_exchange(tmp_path / "x"), *NODES):
        key = []
        if options:
            pytest.importorskip("pyrage")
            await exchange.verb("config", "backup-key", *(key := [tmp_path / "key"]))
        await exchange.verb("cluster", "snapshot")
        first = (await exchange.verb("backup", tmp_path / "before"))["node_id"]
        second, third = (name for name in NODES if name != f"node-{first}")
        damaged = {(f"node-{first}", "events"), (second, "events"), (third, "itch")}
        for name, part in damaged:
            flip_at(min((exchange.config.data_dir / name / part).iterdir()), 50)
        facts = await exchange.verb("backup", tmp_path / "b", *options, *key)
    assert (facts["damaged"], facts["left_out"]) == ([], {})
    assert notes
    assert notes <= damaged
    with_key = ["--key", *key] * bool(key)
    assert "no problem found" in await exchange.output("verify", tmp_path / "b", *with_key)
    await exchange.verb("restore", tmp_path / "b", "--replace", "--yes", *with_key)
    async with started(exchange, *NODES):
        assert (await exchange.verb("records", "events", "range"))["first"] == 1


@embedded
@pytest.mark.parametrize(("part", "items"), [("events", "events"), ("itch", "feed messages")])
async def test_without_a_whole_copy_it_says_what_it_lacks(tmp_path, notes, part, items):
    backup, lack = tmp_path / "b", f"the backup lacks the {items} before number"
    async with started(exchange := new_embedded_exchange(tmp_path / "x"), *NODES):
        await exchange.verb("cluster", "snapshot")
        for name in NODES:
            flip_at(min((exchange.config.data_dir / name / part).iterdir()), 50)
        assert lack in await exchange.refusal("backup", backup)
    assert notes == {(name, part) for name in NODES}
    assert list(read_manifest(backup).left_out) == [f"node/{part}"]
    verified = await exchange.command("recovery", "verify", str(backup))
    assert (verified.returncode, f"is INCOMPLETE: {lack}" in verified.stdout) == (1, True)
    restored = await exchange.command("restore", str(backup), "--replace", "--yes")
    assert (restored.returncode, lack in restored.stderr) == (0, True)


@embedded
async def test_a_damaged_snapshot_is_taken_from_another_node(tmp_path, notes, monkeypatch):
    take, spoiled = make._take_snapshot, []

    async def take_and_spoil(config, node):
        index = await take(config, node)
        if not spoiled:
            spoiled.append(node)
            flip_at(max(config.data_dir.glob(f"node-{node}/snapshots/*.snapshot")), 200)
        return index

    monkeypatch.setattr(make, "_take_snapshot", take_and_spoil)
    async with started(exchange := new_embedded_exchange(tmp_path / "x"), *NODES):
        assert (await exchange.verb("backup", tmp_path / "b"))["node_id"] not in spoiled
    assert notes == {(f"node-{spoiled[0]}", "snapshots")}
    assert "no problem found" in await exchange.output("verify", tmp_path / "b")


@embedded
async def test_the_node_repairs_what_a_backup_of_it_alone_has_found(tmp_path):
    async with started(exchange := new_embedded_exchange(tmp_path / "x"), *NODES):
        await exchange.verb("cluster", "snapshot")
        folder = exchange.config.data_dir / "node-1"
        flip_at(min((folder / "events").iterdir()), 50)
        refusal = await exchange.refusal("backup", tmp_path / "b", "--node", 1)
        assert ("DAMAGED" in refusal, "lacks the events" in refusal) == (True, True)
        await exchange.until(lambda: not (folder / "damage-events").exists(), "it is repaired")
        facts = await exchange.verb("backup", tmp_path / "c", "--node", 1)
    assert (facts["damaged"], facts["unknown"]) == ([], [])
    assert [*folder.glob("damaged/*")]
    assert not [*tmp_path.glob("c/**/damaged")]


def node_with(tmp_path, number, first, *, leads=False, note=""):
    """A node with one file for each event from `first` to 5."""
    folder = tmp_path / f"node-{number}"
    files = DayFiles(EVENT_PART.files, folder / "events", resume_at=1, disk=DISK, segment_bytes=1)
    files.begin_at(first)
    for event in range(first, 6):
        files.append(event, 1, b"an event")
    files.close()
    if note:
        note_damage(DISK, folder, Damage(note, "a bit has changed"))
    return Node(number, folder, {"applied_index": 9, "ready": leads})


def events_of(*nodes, kept_bytes=16 * SEGMENT_BYTES):
    found = NodeCopies(nodes, kept_bytes).best(EVENT_PART, 6, lambda _: True)
    return found.node.id, found.first, bool(found.problem)


def test_a_whole_leader_goes_before_a_follower_that_has_lost_events_or_has_a_note(tmp_path):
    leader = node_with(tmp_path, 1, 1, leads=True)
    assert events_of(leader, node_with(tmp_path, 2, 1)) == (2, 1, False)
    assert events_of(leader, node_with(tmp_path, 3, 4)) == (1, 1, False)
    assert events_of(leader, node_with(tmp_path, 4, 1, note="journal")) == (1, 1, False)


def test_the_retention_makes_no_backup_incomplete(tmp_path):
    leader, follower = node_with(tmp_path, 1, 2, leads=True), node_with(tmp_path, 2, 3)
    assert events_of(leader, follower, kept_bytes=SEGMENT_BYTES) == (2, 3, False)
    assert events_of(follower) == (2, 3, False)


def test_a_note_shows_that_the_first_events_were_not_deleted_by_the_retention(tmp_path):
    assert events_of(node_with(tmp_path, 1, 3, note="events")) == (1, 3, True)
    assert events_of(node_with(tmp_path, 2, 1, note="events")) == (2, 1, False), "it is repaired"


def test_the_longest_intact_end_is_taken_and_each_node_gets_its_note(tmp_path):
    nodes = node_with(tmp_path, 1, 1), node_with(tmp_path, 2, 1)
    flip_at(nodes[0].folder / "events" / EVENT_PART.files.name(4), 50)
    (nodes[1].folder / "events" / EVENT_PART.files.name(3)).unlink()
    copies = NodeCopies(nodes, SEGMENT_BYTES)
    found = copies.best(EVENT_PART, 6, lambda _: True)
    assert (found.node.id, found.first, len(found.files)) == (2, 4, 2)
    assert len(list(copies.leave_notes())) == 2
    assert all((node.folder / "damage-events").exists() for node in nodes)
