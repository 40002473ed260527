"""What nodes sign after losses, restores and changed files, and what the archive then proves."""

import asyncio
import os
from unittest.mock import Mock

import pytest
from signer_lab import SignerLab
from support.embedded import embedded_exchange

from replicated_exchange import native
from replicated_exchange.posttrade.audit import own_tree, signer, signing_node
from replicated_exchange.posttrade.audit.archive_check import check_segments
from replicated_exchange.posttrade.audit.leaves import read_leaf
from replicated_exchange.posttrade.audit.notes import Invalid, PrivateKey
from replicated_exchange.posttrade.audit.prover import Prover
from replicated_exchange.posttrade.audit.questions import Answer, State
from replicated_exchange.posttrade.consumer import Unavailable


@pytest.fixture
def lab(tmp_path, monkeypatch):
    monkeypatch.setattr(own_tree, "write_file", lambda path, content: path.write_bytes(content))
    lab = SignerLab(tmp_path)
    yield lab
    for store in lab.stores.values():
        store.close()


def proved(lab, event_seq, prover=None):
    """The number of nodes that have signed the proof of an event."""
    proof = (prover or lab.prover()).inclusion(event_seq)
    assert read_leaf(proof.leaf) == (event_seq, *lab.events[event_seq])
    return len(proof.checkpoint.signed_by(lab.keys, 1))


def test_nodes_with_different_files_and_restarts_sign_one_tree(lab):
    checkpoints = []
    for step, count in enumerate((1, 254, 1, 1, 700)):
        lab.add(count)
        lab.restart(1 + step % 3)
        checkpoints.append(lab.prover().checkpoint())
    assert [proved(lab, n) for n in (1, 256, 257, 600, 957)] == [3] * 5
    for old in checkpoints:
        assert len(lab.prover().consistency(old).checkpoint.signed_by(lab.keys)) == 3
    with pytest.raises(Unavailable, match="the last event is 957"):
        lab.prover().inclusion(958)


def test_a_backlog_is_hashed_in_slices(lab, monkeypatch):
    monkeypatch.setattr(signer, "SLICE_S", -1)
    lab.add(400)
    signed = []
    while lab.handle(1, "grow", False).state == State.WAITS:
        signed.append(lab.progress[1].signed_event)
    assert len(signed) > 3
    assert signed == sorted(set(signed))
    assert lab.handle(1, "sign", lab.trees[0].name, 400).state == State.DONE


def test_steps_sign_nothing_and_give_the_tree_of_the_other_nodes(lab):
    lab.add(300)
    old = lab.prover().checkpoint()
    for count in 1, 300, 0, 77, 500:
        lab.add(count)
        for node in 1, 2:
            assert lab.handle(node, "hash").state == State.DONE
        assert (lab.progress[1].signed_event, lab.progress[1].hashed_event) == (300, lab.last)
    lab.restart(2)
    assert proved(lab, 700) == 3
    assert lab.progress[1].signed_event == lab.last
    lab.oldest = dict.fromkeys(lab.node_ids, 1_100)
    lab.restart(1)
    lab.down = {3}
    assert len(lab.prover().consistency(old).checkpoint.signed_by(lab.keys)) == 2


def test_a_step_reads_only_the_new_block_and_a_checkpoint_after_it_none(lab, monkeypatch):
    for _ in range(50):
        lab.add(1)
        lab.handle(3, "hash")
    for module, name in (os, "pread"), (own_tree, "write_file"), (own_tree, "records_in"):
        monkeypatch.setattr(module, name, Mock(wraps=getattr(module, name)))
    for _ in range(20):
        lab.add(1)
    lab.handle(3, "hash")
    assert (os.pread.call_count, own_tree.write_file.call_count) == (4, 0)
    assert own_tree.records_in.called != native.IS_COMPILED
    lab.handle(3, "grow", False)
    assert (os.pread.call_count, lab.progress[3].signed_event) == (4, 70)


@pytest.mark.parametrize("signed", [0, 100, 700])
def test_a_tree_may_end_before_the_events_that_a_node_has_hashed(lab, signed):
    lab.add(signed)
    lab.handle(1, "grow", False)
    lab.add(1_000 - signed)
    lab.handle(1, "hash")
    lab.starts.append((601, bytes(32)))
    assert (proved(lab, 600), proved(lab, 601)) == (3, 3)


@pytest.mark.slow
@pytest.mark.embedded
async def test_nodes_hash_between_checkpoints_unless_few_events_wait(tmp_path, monkeypatch):
    async with embedded_exchange(tmp_path / "x", {"audit.checkpoint_s": "20"}) as exchange:

        async def after(seconds):
            await asyncio.sleep(seconds)
            keys = "event_seq", "hashed_event_seq", "signed_event_seq"
            (same,) = {tuple(map(each.get, keys)) for each in (await exchange.statuses()).values()}
            return same

        last, hashed, signed = await after(3)
        assert (hashed, signed) == (0, 0)
        monkeypatch.setattr(signing_node, "STEP_EVENTS_MIN", last)
        assert await after(4) == (last, last, 0)
        assert await after(16) == (last, last, last)


def test_a_majority_suffices_and_a_minority_does_not(lab):
    lab.add(10)
    lab.down = {1}
    assert proved(lab, 5) == 2
    lab.down = {1, 2}
    with pytest.raises(
        Unavailable, match="fewer than a majority of the nodes have signed: node 1: no answer"
    ):
        lab.prover().checkpoint()


def test_a_published_checkpoint_can_be_continued_after_its_events_are_deleted(lab):
    lab.add(300)
    old = lab.prover().checkpoint()
    lab.add(900)
    lab.prover().checkpoint()
    lab.oldest = dict.fromkeys(lab.node_ids, 1_000)
    assert lab.prover().consistency(old).checkpoint.size == 1_200
    with pytest.raises(Unavailable, match="its oldest event is 1000"):
        lab.prover().inclusion(300)


def test_a_node_without_the_oldest_events_takes_their_hashes_from_both_peers(lab):
    lab.add(1_000)
    lab.prover().checkpoint()
    lab.oldest[3], lab.down = 300, {1}
    lab.lose_trees(3)
    assert lab.handle(3, "grow", False).state == State.WAITS
    lab.down = set()
    assert proved(lab, 900) == 3
    lab.restart(3)
    assert lab.handle(3, "sign", lab.trees[0].name, 512) == (
        State.LACKS,
        "it has hashed the events only from event 513 on",
    )


def test_if_no_node_has_those_hashes_another_tree_is_needed(lab):
    lab.add(1_000)
    lab.oldest = dict.fromkeys(lab.node_ids, 300)
    assert lab.handle(1, "grow", False).state == State.LACKS
    assert lab.progress[1].needs_tree
    lab.starts.append((300, bytes(32)))
    assert proved(lab, 300) == 3
    assert not lab.progress[1].needs_tree


@pytest.mark.parametrize("what", ["tile", "checkpoint", "events"])
def test_a_node_does_not_sign_against_its_own_checkpoint(lab, what):
    lab.add(600)
    lab.prover().checkpoint()
    (folder,) = (lab.folder / "audit-1" / "trees").iterdir()
    if what == "events":
        lab.last, lab.stores = 0, {1: lab.stores[1]}
        lab.restart(1)
        lab.add(600)
    else:
        path = folder / ("tile/1/000.p/2" if what == "tile" else what)
        path.write_bytes(path.read_bytes()[::-1])
        lab.restart(1)
    state, sentence = lab.handle(1, "sign", lab.trees[0].name, 100)
    assert (state, "so this node does not sign" in sentence) == (State.FAILED, True)


@pytest.mark.parametrize("kept", [100, 512, 700])
def test_a_restore_ends_the_tree_and_forks_nothing(lab, kept):
    lab.add(90)
    before = lab.prover().checkpoint()
    lab.add(900)
    lost = lab.prover().checkpoint()
    lab.restore(kept, 10**12)
    lab.add(5)
    assert (proved(lab, kept), proved(lab, 10**12)) == (3, 3)
    assert lab.prover().checkpoint().origin != lost.origin
    assert lab.prover().consistency(before).checkpoint.size == kept
    with pytest.raises(Invalid, match=f"only up to {kept}: a restore or a rescue has lost"):
        lab.prover().consistency(lost)
    with pytest.raises(Unavailable, match="has lost or skipped it"):
        lab.prover().inclusion(kept + 1)


# --- the archive ----------------------------------------------------------------------------------


def three_parts(lab):
    lab.add(1_100)
    return [lab.archive(last) for last in (300, 310, 1_100)]


def test_the_archive_alone_proves_each_of_its_events(lab):
    three_parts(lab)
    lab.restore(1_000, 10**12)
    lab.add(3)
    lab.archive()
    offline = Prover(None, lambda: lab.parts)
    assert {proved(lab, n, offline) for n in (1, 256, 300, 301, 310, 513, 1_100, 10**12)} == {3}
    lab.oldest = dict.fromkeys(lab.node_ids, 900)
    assert proved(lab, 5) == 3
    for event_seq, is_lost in (1_000, False), (1_001, True):
        prover = lab.prover()
        prover.inclusion(event_seq)
        assert ("has lost it" in " ".join(prover.remarks)) == is_lost
    assert check_segments(lab.parts, lab.keys) == (4, [], [])
    assert check_segments(lab.parts[1:3], lab.keys) == (2, [], [])


def test_the_keys_of_later_nodes_do_not_raise_the_majority(lab):
    three_parts(lab)
    later = [PrivateKey.new(f"node-{n}").key for n in range(4, 9)]
    keys = [*lab.keys, *later]
    assert check_segments(lab.parts, keys, 0, [lab.keys, later]) == (3, [], [])
    assert len(check_segments(lab.parts, keys, 0, [[key] for key in keys]).problems) == 3
    assert len(check_segments(lab.parts, keys, 4, [lab.keys, later]).problems) == 3
    assert len(check_segments(lab.parts, later, 0, [later]).problems) == 3


def test_an_archive_may_start_after_events_were_deleted(lab):
    lab.add(1_000)
    lab.prover().checkpoint()
    lab.oldest = dict.fromkeys(lab.node_ids, 300)
    lab.archive(900)
    assert check_segments(lab.parts, lab.keys) == (1, [], ["part 1"])
    assert proved(lab, 513, Prover(None, lambda: lab.parts)) == 3


def test_no_part_is_sealed_without_the_key_of_one_of_its_signers(lab, monkeypatch):
    lab.add(10)
    keys, _ = lab.nodes.keys()
    monkeypatch.setattr(lab.nodes, "keys", lambda: ({1: keys[1], 2: keys[2]}, []))
    with pytest.raises(Invalid, match="2 have signed and 3 must"):
        lab.archive()
    lab.down = {3}
    lab.archive()
    assert check_segments(lab.parts, []) == (1, [], [])


def change_event(files, events):
    events[5] = (*events[5][:2], (81, "", "A", 1, 1))


def change_time(files, events):
    events[5] = (events[5][0], 1, events[5][2])


def change_event_and_drop_checkpoint(files, events):
    change_event(files, events)
    files.clear()


def drop_event_and_checkpoint(files, events):
    del events[0]
    files.clear()


def change_tile(files, events):
    name = next(name for name in files if "/tile/1/" in name)
    files[name] = bytes(len(files[name]))


@pytest.mark.parametrize("place", [0, 1])
@pytest.mark.parametrize(
    "rewrite",
    [
        *(change_event, change_time, change_tile),
        *(change_event_and_drop_checkpoint, drop_event_and_checkpoint),
        lambda files, events: events.pop(),
        lambda files, events: events.pop(3),
    ],
)
def test_a_rewritten_part_is_found(lab, rewrite, place):
    rewrite(*three_parts(lab)[place])
    assert check_segments(lab.parts, lab.keys).problems


def test_an_archive_that_was_signed_again_is_found_with_the_true_keys(lab):
    three_parts(lab)
    assert check_segments(lab.parts, []) == (3, [], [])
    others = [PrivateKey.new(f"node-{node}").key for node in lab.node_ids]
    holding, problems, _ = check_segments(lab.parts, others)
    assert (holding, len(problems)) == (0, 3)


@pytest.mark.parametrize(
    ("needs_s", "waited_s"), [((0, 0, 0), 0), ((999, 0, 0), 1), ((30, 30, 30), 33)]
)
def test_a_leaf_waits_for_a_busy_signer_only_if_all_are_busy(tmp_path, needs_s, waited_s):
    lab, waits = SignerLab(tmp_path), []
    lab.add(10)
    leaf, ask = lab.nodes.leaf(lab.trees[0], 5), lab.ask

    def slowly(nodes, request, patience_s):
        (node,) = nodes
        waits.append(min(needs_s[node - 1], patience_s))
        is_busy = needs_s[node - 1] > patience_s
        return {node: Answer(State.WAITS, "busy")} if is_busy else ask(nodes, request)

    lab.ask = slowly
    assert lab.nodes.leaf(lab.trees[0], 5) == leaf
    assert sum(waits) == waited_s
