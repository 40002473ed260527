"""The tree against pymerkle, the compiled hashes against hashlib, and the files of proofs."""

import random
import re
import struct
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from textwrap import dedent

import msgspec
import pytest
from pymerkle import InmemoryTree

from replicated_exchange import native
from replicated_exchange.cluster.codec import pack
from replicated_exchange.cluster.storage.day_files import Block
from replicated_exchange.oms.events import EventKind
from replicated_exchange.posttrade.audit import merkle, proofs
from replicated_exchange.posttrade.audit.leaves import BLANK_FLAGS, Tree, read_leaf, trees_of
from replicated_exchange.posttrade.audit.merkle import (
    Edge,
    Tile,
    TiledTree,
    is_consistent,
    is_included,
    leaf_hash,
)
from replicated_exchange.posttrade.audit.notes import Checkpoint, Invalid, Key, PrivateKey
from replicated_exchange.posttrade.audit.own_tree import block_hashes

TREE = Tree("x", 1, bytes(range(32)))
SIGNERS = [PrivateKey(f"node-{n}.0000000{n}", bytes([n]) * 32) for n in (1, 2, 3)]
KEYS = [each.key for each in SIGNERS]


def tiled(leaves):
    edge = Edge()
    hashes = b"".join(map(leaf_hash, leaves))
    tiles = dict(edge.append(hashes[: 7 * 32]) + edge.append(hashes[7 * 32 :]))
    return TiledTree(len(leaves), (tiles | edge.tiles()).__getitem__)


def signed(tree, size, signers=SIGNERS):
    checkpoint = Checkpoint(TREE.origin, size, tree.root(size))
    for signer in signers:
        checkpoint = signer.sign(checkpoint)
    return checkpoint


@pytest.mark.parametrize("size", [1, 2, 3, 7, 255, 256, 257, 1_000])
def test_roots_and_paths_are_those_of_pymerkle(size):
    leaves = [b"%d" % n for n in range(size)]
    ours, theirs = tiled(leaves), InmemoryTree()
    for leaf in leaves:
        theirs.append_entry(leaf)
    root = theirs.get_root()
    for index in {0, size // 3, size // 2, min(255, size - 1), size - 1}:
        old_root, path = theirs.get_root(index + 1), ours.inclusion_path(index)
        assert ours.root(index + 1) == old_root
        assert sorted([leaf_hash(leaves[index]), *path]) == sorted(
            theirs.prove_inclusion(index + 1).path
        )
        assert is_included(leaves[index], index, path, size, root)
        assert not is_included(leaves[index], index + 1, path, size, root)
        path = ours.consistency_path(index + 1)
        assert is_consistent(index + 1, old_root, path, size, root)
        assert not is_consistent(index + 1, bytes(32), path, size, root)
        assert not is_consistent(index + 1, old_root, [*path, root], size, root)


@pytest.mark.slow
def test_a_tree_of_three_levels_has_the_root_of_the_definition():
    def root(hashes):
        if len(hashes) == 1:
            return hashes[0]
        left = 1 << ((len(hashes) - 1).bit_length() - 1)
        return sha256(b"\1" + root(hashes[:left]) + root(hashes[left:])).digest()

    leaves = [b"%d" % n for n in range(65_536 + 300)]
    tree = tiled(leaves)
    assert tree.root() == root([*map(leaf_hash, leaves)])
    assert is_included(leaves[70], 70, tree.inclusion_path(70), tree.size, tree.root())
    assert is_consistent(
        9_999, tree.root(9_999), tree.consistency_path(9_999), tree.size, tree.root()
    )


def test_tiles_have_the_paths_of_c2sp():
    assert Tile(0, 5).path == "tile/0/005"
    assert Tile(1, 1_234_067, 8).path == "tile/1/x001/x234/067.p/8"


@pytest.fixture(params=["libcrypto", "hashlib"])
def each_sha256(request):
    """Both ways of the core. It calls hashlib exactly if it has not found the library."""
    calls = []

    def counted(message):
        calls.append(message)
        return sha256(message)

    path = merkle.SHA256_MODULE if request.param == "libcrypto" else "no such library"
    has_library = native.core.use_sha256(path, counted)
    calls.clear()
    yield
    native.core.use_sha256(merkle.SHA256_MODULE, sha256)
    assert bool(calls) != has_library
    if path and "/libcrypto.so" in Path("/proc/self/maps").read_text():
        assert has_library == (request.param == "libcrypto")


@pytest.mark.skipif(not native.IS_COMPILED, reason="needs the compiled core")
def test_the_compiled_hashes_of_blocks_and_tiles_are_those_of_python(each_sha256, monkeypatch):
    monkeypatch.setattr(native, "IS_COMPILED", False)
    chance, payload = random.Random(1), b""
    for first, count in (7, 1), (8, 3), (11, 2):
        events = pack([(chance.choice(list(EventKind)), "S", n) for n in range(count)])
        payload += (
            struct.pack("<IQQQQI", 36 + len(events), 1, 1, first << 50, first, count) + events
        )

    def compiled(data, end=13):
        return native.core.block_hashes(TREE.salt_key, 7, end, data, BLANK_FLAGS)

    for end in range(8, 14):
        assert compiled(payload, end) == block_hashes(TREE, Block(7, end, payload))
    compared = 0
    for at in range(len(payload)):
        assert compiled(payload[:at]) is None
        damaged = payload[:at] + bytes([payload[at] ^ 1]) + payload[at + 1 :]
        if (hashes := compiled(damaged)) is not None:
            with suppress(msgspec.ValidationError):  # only Python checks the type of the owner
                assert hashes == block_hashes(TREE, Block(7, 13, damaged))
                compared += 1
    assert compared >= 3 * 24, "log index, term and time may have any value"
    for hashes in (chance.randbytes(32 << height) for height in range(9)):
        assert native.core.tile_root(hashes) == merkle._full_root(hashes)
    assert {native.core.tile_root(bytes(size)) for size in (0, 16, 96, 32 << 9)} == {None}


@pytest.mark.skipif(not native.IS_COMPILED, reason="needs the compiled core")
def test_the_compiled_hashes_are_those_of_hashlib_at_every_length(each_sha256):
    chance, kinds = random.Random(1), [int(kind) for kind in EventKind]
    events = [(1, "S", chance.randbytes(length)) for length in (*range(200), 70_000)]
    record = 2**53, 2**62, pack(events + [(kind, "S", -1, None, (1.5, {})) for kind in kinds])
    hashes = native.core.leaf_hashes(TREE.salt_key, *record, BLANK_FLAGS)
    assert hashes == b"".join(map(leaf_hash, TREE.leaves(*record)))
    for damaged in b"", b"\xdd\xff\xff\xff\xff", record[2][:-1], record[2] + b"\0":
        assert native.core.leaf_hashes(TREE.salt_key, 1, 1, damaged, b"") is None


def test_a_leaf_has_nothing_of_a_secret_and_its_salt_is_its_own():
    trade = (int(EventKind.ORDER_EXECUTED), "S1", 5)
    secret = (int(EventKind.USERS_REPORTED), "web=users", "", 0, (("ann", "hash"),))
    leaves = TREE.leaves(8, 99, pack([trade, secret, (int(EventKind.BOOK_REPORTED), "S1")]))
    assert [*map(read_leaf, leaves)] == [(8, 99, trade), (9, 0, None), (10, 0, None)]
    salt = sha256(TREE.salt_key + (8).to_bytes(8)).digest()[:16]
    assert leaves[0] == salt + (8).to_bytes(8) + (99).to_bytes(8) + b"\x93\x02\xa2S1\x05"
    assert len({leaf[:16] for leaf in leaves}) == 3


def test_each_restore_and_each_start_begins_a_tree():
    def spans(starts, gaps):
        return [(t.first_event, t.last_event, t.salt_key) for t in trees_of("x", starts, gaps)]

    assert spans([], [(5, 100)]) == []
    assert spans([(1, b"a")], [(5, 100)]) == [(1, 5, b"a"), (100, 0, b"a")]
    assert spans([(6, b"a")], [(5, 100)]) == [(100, 0, b"a")]
    assert spans([(200, b"a"), (300, b"b")], [(5, 100)]) == [(200, 299, b"a"), (300, 0, b"b")]


def test_every_changed_removed_or_added_byte_of_a_file_is_found():
    leaves = TREE.leaves(1, 99, pack([(81, "", "A", n, n) for n in range(6)]))
    tree = tiled(leaves)
    old, new = signed(tree, 3), signed(tree, 6)

    def check(content):
        file = proofs.parse(content)
        if isinstance(file, proofs.Inclusion):
            file.check()
        elif isinstance(file, proofs.Consistency):
            file.check(old)
        proofs.checkpoint_in(file).signed_by(KEYS)

    inclusion = proofs.Inclusion(leaves[4], 4, tree.inclusion_path(4), new)
    for file in new, inclusion, proofs.Consistency(3, tree.consistency_path(3), new):
        content = str(file).encode()
        check(content)
        with pytest.raises(Invalid, match="last line does not end with a line feed"):
            check(content[:-1])
        # The signatures of all three files are the same, and slow to check.
        for at in range(len(content) if file is new else content.index("\N{EM DASH}".encode())):
            byte = content[at : at + 1]
            for other in bytes([content[at] ^ 1]), b"", byte + byte:
                with pytest.raises(Invalid):
                    check(content[:at] + other + content[at + 1 :])


def test_the_proof_in_the_manual_is_valid():
    page = (Path(__file__).parents[3] / "docs/reference/archive-formats.md").read_text()
    text, key = re.search(
        r"(    c2sp.*?)\nThis proof is valid for the key `(.*?)`", page, re.S
    ).groups()
    proof = proofs.parse(dedent(text).encode())
    proof.check()
    assert proof.checkpoint.signed_by([Key.parse(key)])
    assert read_leaf(proof.leaf).event[:3] == (EventKind.ORDER_EXECUTED, "CLIENT1", "first")


def test_a_majority_of_the_nodes_must_have_signed_and_each_counts_once():
    tree, second_key = tiled([b"a"]), PrivateKey.new("node-1")
    assert signed(tree, 1, SIGNERS[:2]).signed_by(KEYS) == KEYS[:2]
    assert signed(tree, 1).signed_by(KEYS[2:]) == KEYS[2:]
    assert signed(tree, 1, [second_key, *SIGNERS[1:]]).signed_by(KEYS) == KEYS[1:]
    for signers, needed in ([SIGNERS[0]] * 2, 0), ([SIGNERS[0], second_key], 0), (SIGNERS[:2], 3):
        with pytest.raises(Invalid, match=r"(1 has|[02-9] have) signed and"):
            signed(tree, 1, signers).signed_by([*KEYS, second_key.key], needed)


def test_keys_are_read_back_and_a_private_one_is_not_taken_for_public():
    assert Key.parse(str(KEYS[0])) == PrivateKey.parse(SIGNERS[0].text()).key == KEYS[0]
    for wrong in SIGNERS[0].text().strip(), str(KEYS[0]).replace("node-1", "node-2"), "node-1":
        with pytest.raises(Invalid):
            Key.parse(wrong)
