"""A node's signer: it hashes the node's event files, and holds the node's key.

It is a process of its own with a low priority, which starts and ends with the node
(signing_node.py). It answers one request at a time.

    python -m replicated_exchange.posttrade.audit.signer       its stdin is the socket of the node
"""

from __future__ import annotations

from replicated_exchange.cluster.machine import priority

if __name__ == "__main__":  # before the imports, during which its node catches up or votes
    priority.give_way_as_helper()

import fcntl
import os
import signal
import socket
import sys
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Final, TypeAlias

from replicated_exchange.cluster.codec import pack, unpack
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.access import EDGE_QUERY
from replicated_exchange.cluster.server.small_files import PRIVATE, is_missing_or_empty, write_file
from replicated_exchange.cluster.server.tls import TlsError, client_context
from replicated_exchange.cluster.settings import Address, TlsSettings
from replicated_exchange.cluster.storage.day_files import DayFileError
from replicated_exchange.posttrade.audit.leaves import Tree
from replicated_exchange.posttrade.audit.merkle import TILE_WIDTH, Edge, Tile, edge_tiles
from replicated_exchange.posttrade.audit.notes import PrivateKey
from replicated_exchange.posttrade.audit.own_tree import Contradicted, Lacking, OwnTree
from replicated_exchange.posttrade.audit.questions import (
    Answer,
    NodeClient,
    State,
    reasons,
    results,
)
from replicated_exchange.posttrade.audit.signer_link import (
    LENGTH_BYTES,
    Progress,
    Situation,
    framed,
)

SLICE_S: Final = 2.0
"""The longest time that one request hashes, so that other requests get their turn."""
_PEERS_PATIENCE_S: Final = 3.0

AskPeers: TypeAlias = Callable[[tuple[int | str, ...]], dict[int, Answer]]


class _Waits(Exception):
    """The request can succeed later."""


class Signer:
    """Carries out the requests of questions.py, and two of the node: `hash` adds the new events to
    the newest tree, and `grow` brings all trees up to date and signs them."""

    def __init__(self, node_id: int, folder: Path, events: Path, ask_peers: AskPeers) -> None:
        self._node_id, self._folder, self._events = node_id, folder, events
        self._ask_peers = ask_peers
        self._own: dict[str, OwnTree] = {}
        self._lacking: set[str] = set()
        self._nobody_has: set[str] = set()

    def handle(self, situation: Situation, request: tuple[Any, ...]) -> tuple[Answer, Progress]:
        try:
            answer = Answer(State.DONE, self._carry_out(situation, request))
        except _Waits as why:
            answer = Answer(State.WAITS, str(why))
        except Lacking as why:
            answer = Answer(State.LACKS, str(why))
        except (Contradicted, DayFileError, TlsError, OSError) as error:
            self._own.clear()
            answer = Answer(State.FAILED, str(error))
        signed, hashed, needs_tree = 0, 0, False
        for tree in situation.trees[-1:]:
            needs_tree = tree.name in self._nobody_has
            if own := self._own.get(tree.name):
                signed = own.signed_size and tree.first_event + own.signed_size - 1
                hashed = own.size and tree.first_event + own.size - 1
        return answer, Progress(signed, tuple(self._lacking), needs_tree, hashed)

    def _carry_out(self, situation: Situation, request: tuple[Any, ...]) -> Any:
        match request:
            case ("key",):
                return str(self._key().key)
            case ("hash",):
                return self._hash_newest(situation)
            case ("grow", bool(ends_day)):
                return self._grow_all(situation, ends_day)
            case ("sign", name, size):
                return str(self._grown(situation, name, size, may_ask_peers=True).sign(size))
            case ("tile", name, *numbers):
                return self._grown(situation, name, Tile(*numbers).leaves).tile(Tile(*numbers))
            case ("edge", name, size):
                return self._grown(situation, name, size).edge_at(size)
            case ("leaf", name, event_seq):
                tree = _named(situation, name)
                _check_size(situation, tree, event_seq - tree.first_event + 1)
                return self._open(situation, tree).leaf(event_seq)
        raise AssertionError(f"the node has passed on {request!r}")

    def _key(self) -> PrivateKey:
        path = self._folder / "key"
        if is_missing_or_empty(path):
            write_file(path, PrivateKey.new(f"node-{self._node_id}").text().encode(), PRIVATE)
        try:
            return PrivateKey.parse(path.read_text())
        except ValueError as error:
            raise OSError(
                f"{path} is damaged. Restore it from a copy, or run `exchange recovery set-aside "
                f"{path}` and publish the node's new key"
            ) from error

    def _open(self, situation: Situation, tree: Tree) -> OwnTree:
        folder = self._folder / "trees" / tree.name
        own = self._own.get(tree.name)
        # Only a tree that ends at its checkpoint can be cut back.
        has_ended = own and tree.last_event and own.size > own.signed_size
        if own is None or has_ended or (own.signed_size and not folder.exists()):
            own = self._own[tree.name] = OwnTree(tree, folder, self._events, self._key())
        own.oldest_event = situation.oldest_event
        if tree.last_event and own.size > tree.size_through(tree.last_event):
            own.cut_back(tree.size_through(tree.last_event))
        return own

    def _hash_newest(self, situation: Situation) -> None:
        tree = situation.trees[-1]
        own, present = self._open(situation, tree), tree.size_through(situation.last_event)
        if own.size < present:
            own.grow(present, SLICE_S)

    def _grow_all(self, situation: Situation, ends_day: bool) -> None:
        """The newest tree goes first. An older one that the node lacks is no problem."""
        for tree in reversed(situation.trees):
            size = tree.size_through(situation.last_event)
            if size and not tree.last_event:
                own = self._grown(situation, tree.name, size, may_ask_peers=True)
                if ends_day:
                    own.sign(size)
            elif tree.last_event >= situation.oldest_event and self._open(situation, tree).can_grow:
                self._grown(situation, tree.name, size)

    def _grown(
        self, situation: Situation, name: str, size: int, *, may_ask_peers: bool = False
    ) -> OwnTree:
        """The tree with a checkpoint of at least `size` leaves."""
        tree = _named(situation, name)
        present = _check_size(situation, tree, size)
        own = self._open(situation, tree)
        if own.size > present:  # the node has restarted, and is applying its log again
            raise _Waits(f"its last event is {situation.last_event}")
        if own.size >= size:
            if own.signed_size < size:
                own.checkpoint()
            return own
        if not own.can_grow:
            self._lacking.add(name)
            if not may_ask_peers:
                raise Lacking(f"its oldest event is {situation.oldest_event}")
            own.continue_from(self._edge_of_peers(tree, situation.oldest_event, present))
        self._lacking.discard(name)
        self._nobody_has.discard(name)
        own.grow(present, SLICE_S)
        own.checkpoint()
        if own.size < size:
            raise _Waits(f"it has hashed the events up to {tree.first_event + own.size - 1}")
        return own

    def _edge_of_peers(self, tree: Tree, oldest_event: int, present: int) -> Edge:
        """The hashes of the events before a tile that this node has: its first, or else its last.
        All peers that have them must agree, and they must be a majority or the only ones."""
        first = -(-(oldest_event - tree.first_event) // TILE_WIDTH) * TILE_WIDTH
        last = (present - 1) // TILE_WIDTH * TILE_WIDTH
        lacks = f"it lacks the events before {oldest_event}"
        if first > last:
            raise Lacking(f"{lacks}, and can sign from event {tree.first_event + first} on")
        for size in dict.fromkeys((first, last)):
            answers = self._ask_peers((EDGE_QUERY, tree.name, size))
            edges = [tuple(each) for each in results(answers).values()]
            if len(set(edges)) > 1:
                raise _Waits(f"{lacks}, and the other nodes disagree about them")
            is_final = all(each.state in (State.DONE, State.LACKS) for each in answers.values())
            if edges and (is_final or 2 * len(edges) > len(answers) + 1):
                return Edge(size, dict(zip(edge_tiles(size), edges[0], strict=True)).__getitem__)
            if not is_final:
                raise _Waits(f"{lacks}, and waits for their hashes ({'; '.join(reasons(answers))})")
        self._nobody_has.add(tree.name)
        raise Lacking(f"{lacks}, and no other node has their hashes")


def _named(situation: Situation, name: str) -> Tree:
    for tree in situation.trees:
        if tree.name == name:
            return tree
    raise _Waits(f"it does not know the tree {name}")


def _check_size(situation: Situation, tree: Tree, size: int) -> int:
    """Return the number of the tree's events that the node has applied, which is `size` or more."""
    present = tree.size_through(situation.last_event)
    if size < 1 or (tree.last_event and size > tree.size_through(tree.last_event)):
        raise Lacking(f"the tree {tree.name} has no event {tree.first_event + size - 1}")
    if size > present:
        raise _Waits(f"its last event is {situation.last_event}")
    return present


def _main() -> None:
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)  # this process ends with the node
    serve(socket.socket(fileno=os.dup(sys.stdin.fileno())))
    os._exit(0)  # Python's clean-up would take a processor from the election of the next leader


def serve(node: socket.socket) -> None:
    """Answer the node until it ends."""
    with suppress(ConnectionError), ExitStack() as at_end:
        _answer(node, at_end)


def _answer(node: socket.socket, at_end: ExitStack) -> None:
    def read(size: int) -> bytes:
        data = b""
        while len(data) < size:
            if not (more := system.receive(node, size - len(data))):
                raise ConnectionError
            data += more
        return data

    def receive() -> Any:
        return unpack(read(int.from_bytes(read(LENGTH_BYTES))))

    node_id, folder, events, peers, tls_files = receive()

    def ask_peers(request: tuple[int | str, ...]) -> dict[int, Answer]:
        tls = None
        if tls_files:
            certificate, key, authority = map(Path, tls_files)
            tls = client_context(TlsSettings(certificate, key, authority))
        client = NodeClient({peer: Address(*address) for peer, address in peers}, tls)
        return client.ask(client.node_ids, request, _PEERS_PATIENCE_S)

    try:
        Path(folder).mkdir(mode=0o700, exist_ok=True)
        # The signer of a killed node finishes its request first.
        at_end.callback(os.close, lock := os.open(folder, os.O_RDONLY))
        fcntl.flock(lock, fcntl.LOCK_EX)
        signer = Signer(node_id, Path(folder), Path(events), ask_peers)
        while True:
            (trees, *extent), request = receive()
            situation = Situation([Tree(*each) for each in trees], *extent)
            node.sendall(framed(pack(signer.handle(situation, request))))
    except ConnectionError:
        return
    except OSError as error:
        receive()
        node.sendall(framed(pack((Answer(State.FAILED, str(error)), Progress()))))


if __name__ == "__main__":
    _main()
