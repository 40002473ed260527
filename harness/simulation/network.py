"""Simulated connections between nodes: they delay, stall, break and (if asked) reorder.

A connection is what TCP gives: messages of one direction arrive in order, and when it breaks a
suffix of them is lost. One that is held delivers nothing for a while, then everything. With
`unruly` set, messages are also dropped, doubled and reordered, which TCP would not do: the guard
rules must hold even then.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from itertools import combinations, permutations
from typing import Any

from replicated_exchange.cluster.codec import decode_raft_message, frame, pack
from replicated_exchange.cluster.fast_path import NO_FAST_PATH
from replicated_exchange.cluster.members.identity import Introductions, PeerMismatch, PeerRemoved
from replicated_exchange.cluster.network.transport import PeerLink
from replicated_exchange.cluster.replication.clock import MESSAGES as CLOCK_MESSAGES
from replicated_exchange.cluster.settings import Address
from replicated_exchange.harness.simulation.world import Life, Violation, World

SILENCE_S = 1.0
"""A connection that is silent for this long is closed (cluster/network/transport.py)."""


@dataclass(slots=True)
class Faults:
    """The link faults of a run; drawn per seed.

    `unruly` is the share of messages that are dropped, doubled or overtaken; of the kinds named
    `dropped` and `doubled` a half are. A double comes up to `echo_s` after the message.
    """

    delay_s: float = 0.0003
    jitter_s: float = 0.0005
    unruly: float = 0.0
    dropped: str = ""
    doubled: str = ""
    echo_s: float = 0.02

    def end(self) -> None:
        """From now on the links behave like TCP."""
        self.unruly = 0.0
        self.dropped = self.doubled = ""


@dataclass
class SimulatedNetwork:
    """One node's end: implements cluster.runtime.Network. `on_send` sees what the node sends."""

    fabric: Fabric
    node_id: int
    life: Life
    members: Introductions
    on_send: Callable[[int, dict[str, Any]], None]
    on_message: Callable[[int, int, dict[str, Any]], None]
    on_connected: Callable[[int, int], None]
    on_disconnected: Callable[[int, int], None]

    def __post_init__(self) -> None:
        self.epochs: dict[int, int] = {}
        self.by_peer: dict[int, PeerLink] = {}
        self.fast_path = NO_FAST_PATH
        self.refusals: dict[int, str] = {}
        self.peers: Collection[int] | None = None
        """The nodes that it knows, once the membership has changed."""

    def follow(self, addresses: dict[int, Address]) -> None:
        self.peers = addresses.keys()

    async def start(self) -> None:
        self.fabric.join(self)

    async def close(self) -> None:
        self.fabric.leave(self.node_id)

    @property
    def connected(self) -> list[int]:
        return sorted(self.epochs)

    def epoch(self, peer_id: int) -> int | None:
        return self.epochs.get(peer_id)

    def backlog(self, peer_id: int) -> int:
        return self.fabric.held_bytes(self.node_id, peer_id)

    def send(self, peer_id: int, message: dict[str, Any]) -> None:
        self.on_send(peer_id, message)
        self.fabric.send(self, peer_id, message)

    # Called by the fabric, each within the node's life.

    def opened(self, peer_id: int, epoch: int) -> None:
        """The connection stands at this end, unless it broke before this end knew of it."""
        if (
            self.fabric.epoch_of(self.node_id, peer_id) != epoch
            or self.epochs.get(peer_id) == epoch
        ):
            return
        if peer_id in self.epochs:
            self.closed(peer_id, self.epochs[peer_id])
        self.epochs[peer_id] = epoch
        self.by_peer[peer_id] = PeerLink(epoch, _PeerTransport(self, peer_id))
        self.on_connected(peer_id, epoch)

    def closed(self, peer_id: int, epoch: int) -> None:
        """The connection is gone at this end."""
        if self.epochs.get(peer_id) == epoch:
            del self.epochs[peer_id], self.by_peer[peer_id]
            self.on_disconnected(peer_id, epoch)

    def arrived(self, peer_id: int, epoch: int, body: bytes) -> None:
        """A message, if its connection still stands."""
        if self.fabric.keeps_first_messages:
            self.opened(peer_id, epoch)
        is_current = self.epochs.get(peer_id) == epoch
        if is_current and not self.fast_path.peer_frame(peer_id, epoch, body):
            self.on_message(peer_id, epoch, decode_raft_message(body))


class _PeerTransport(asyncio.Transport):
    """Takes the frames of the fast path, which must have the bytes that Python would write."""

    def __init__(self, end: SimulatedNetwork, peer_id: int) -> None:
        super().__init__()
        self._end, self._peer_id = end, peer_id

    def get_write_buffer_size(self) -> int:
        return self._end.backlog(self._peer_id)

    def write(self, data: bytes | bytearray | memoryview) -> None:
        message = decode_raft_message(bytes(data[4:]))
        if frame(message) != data:
            raise Violation(f"node {self._end.node_id} packs {message} as {data!r}")
        self._end.send(self._peer_id, message)


@dataclass(slots=True)
class _Way:
    """One direction of the connection between two nodes."""

    sender: int
    receiver: int
    epoch: int = 0
    """0 once the connection is broken. The next connection has new ways."""
    last_arrival_s: float = 0.0
    lossy: bool = False
    """Something was lost here: nothing later may arrive on this connection."""
    held: list[bytes] | None = None
    """Messages that wait for the end of a hold; None when there is none."""
    held_clocks: list[bytes] = field(default_factory=list)
    """The same for clock messages."""


class Fabric:
    """All links of a run."""

    def __init__(self, world: World, members: tuple[int, ...], faults: Faults) -> None:
        self.faults = faults
        self._world = world
        self._members = members
        self._ends: dict[int, SimulatedNetwork] = {}
        self._ways = {(a, b): _Way(a, b) for a, b in permutations(members, 2)}
        self._epoch = 0
        self.blocked: dict[tuple[int, int], None] = {}
        """Directions (sender, receiver) in which nothing passes."""
        self.keeps_first_messages = False
        """Whether a message arrives although its receiver has not yet noticed the connection, as
        with TCP. The rules of two sites rely on the first message."""
        self.muted: dict[int, str] = {}
        """By sender: a kind of message that is lost, and nothing else."""
        self.strangers: dict[int, bool] = {}
        """Nodes with another exchange's folder, and whether that folder has an id. No node may
        accept them."""
        self.has_one_history = False
        """Whether all folders are those of one exchange. No node may then refuse another's log."""
        self.echoed: dict[int, str] = {}
        """By sender: a kind of message that arrives twice."""

    # --- connections ---

    def join(self, end: SimulatedNetwork) -> None:
        self._ends[end.node_id] = end
        for peer in self._members:
            if peer != end.node_id:
                self._dial(end.node_id, peer)

    def leave(self, node_id: int) -> None:
        """A process ended: its kernel resets the connections."""
        if self._ends.pop(node_id, None) is None:
            return
        for peer in self._members:
            if peer != node_id:
                self.break_link(node_id, peer, self._world.rng.uniform(0.0001, 0.002))

    def epoch_of(self, a: int, b: int) -> int:
        """Epoch of the connection that stands, 0 when there is none."""
        return self._ways[a, b].epoch

    def known_epochs(self, node_id: int) -> dict[int, int]:
        """For each other node that is up: the epoch of the connection to `node_id` that it
        believes to stand."""
        return {
            end.node_id: end.epochs[node_id] for end in self._ends.values() if node_id in end.epochs
        }

    def _dial(self, a: int, b: int) -> None:
        self._world.after(self._world.rng.uniform(0.001, 0.06), self._connect, a, b)

    def _is_blocked(self, a: int, b: int) -> bool:
        return (a, b) in self.blocked or (b, a) in self.blocked

    def _connect(self, a: int, b: int) -> None:
        if self.epoch_of(a, b) or a not in self._ends or b not in self._ends:
            return
        if self._is_blocked(a, b) or not self._introduce(self._ends[a], self._ends[b]):
            self._dial(a, b)
            return
        if a in self.strangers or b in self.strangers:
            raise Violation(f"nodes {a} and {b} meet; one has the folder of another exchange")
        self._epoch += 1
        self._world.count("connections")
        for node, peer in ((a, b), (b, a)):
            self._ways[node, peer] = _Way(node, peer, self._epoch)
            end = self._ends[node]
            delay_s = self._world.rng.uniform(0.0, self.faults.jitter_s)
            self._world.after(delay_s, end.opened, peer, self._epoch, life=end.life)

    def _introduce(self, one: SimulatedNetwork, other: SimulatedNetwork) -> bool:
        """Whether both nodes accept each other (cluster/network/transport.py)."""
        try:
            for end, peer in ((one, other), (other, one)):
                theirs = peer.members.introduction(end.node_id)
                is_known = end.peers is None or peer.node_id in end.peers
                if not end.members.is_new_node(peer.node_id, theirs) and not is_known:
                    raise PeerMismatch(f"node {peer.node_id} is not a member")
                end.members.check(peer.node_id, theirs)
        except PeerRemoved as removal:
            peer.life.run(peer.members.on_removed, str(removal))
            return False
        except PeerMismatch as stranger:
            if self.has_one_history and "a different log entry" in str(stranger):
                raise Violation(f"node {end.node_id} refuses {peer.node_id}: {stranger}") from None
            self._world.count("peers refused")
            self._world.note("nodes %d and %d: %s", one.node_id, other.node_id, stranger)
            return False
        return True

    def break_link(self, a: int, b: int, delay_s: float = 0.0) -> None:
        """Reset the connection: both ends notice, and messages in transit are lost."""
        epoch = self.epoch_of(a, b)
        if not epoch:
            return
        for node, peer in ((a, b), (b, a)):
            self._ways[node, peer].epoch = 0
            end = self._ends.get(node)
            if end is not None:
                late_s = delay_s + self._world.rng.uniform(0.0, self.faults.jitter_s)
                self._world.after(late_s, end.closed, peer, epoch, life=end.life)
        self._dial(a, b)

    # --- what links do to messages ---

    def block(self, sender: int, receiver: int) -> None:
        """Nothing passes in one direction from now on; after a second of it, both ends give up."""
        self.blocked[sender, receiver] = None
        epoch = self.epoch_of(sender, receiver)

        def give_up() -> None:
            if (sender, receiver) in self.blocked and self.epoch_of(sender, receiver) == epoch:
                self.break_link(sender, receiver)

        self._world.after(SILENCE_S, give_up)

    def hold(self, sender: int, receiver: int) -> None:
        """Let everything that is sent in one direction from now on wait until `release`."""
        way = self._ways[sender, receiver]
        if way.held is not None or not way.epoch:
            return
        way.held = []

        def give_up() -> None:
            if self._ways[sender, receiver] is way and way.held is not None:
                self.break_link(sender, receiver)

        self._world.after(SILENCE_S, give_up)

    def release(self, sender: int, receiver: int) -> None:
        """Deliver the held messages in order, unless the connection broke meanwhile."""
        way = self._ways[sender, receiver]
        held, way.held = way.held, None
        for body in way.held_clocks:
            self._send_clock(way, body)
        way.held_clocks.clear()
        for body in held or ():
            self._forward(way, body)

    def held_bytes(self, sender: int, receiver: int) -> int:
        """How much waits for the end of a hold."""
        return sum(map(len, self._ways[sender, receiver].held or ()))

    def pass_again(self, node_id: int) -> None:
        """Everything from and to a node passes again."""
        for a, b in list(self.blocked):
            if node_id in (a, b):
                del self.blocked[a, b]
        self._reset_what_lost()

    def heal(self) -> None:
        """Everything passes again."""
        self.blocked.clear()
        self._reset_what_lost()

    def _reset_what_lost(self) -> None:
        """Connections that lost something are reset, as TCP's would be after a while."""
        for a, b in combinations(self._members, 2):
            if self._is_blocked(a, b):
                continue
            if self._ways[a, b].lossy or self._ways[b, a].lossy:
                self.break_link(a, b)
            elif not self.epoch_of(a, b):
                self._dial(a, b)
            self.release(a, b)
            self.release(b, a)

    def send(self, end: SimulatedNetwork, receiver: int, message: dict[str, Any]) -> None:
        """Put a message on its way."""
        sender = end.node_id
        way = self._ways[sender, receiver]
        if not way.epoch or end.epochs.get(receiver) != way.epoch:
            return
        kind, body = message["type"], pack(message)
        # The source of a snapshot is a random number that does not come from the seed.
        self._world.record(sender, pack(message | {"source": 0}) if "source" in message else body)
        if kind in CLOCK_MESSAGES:
            self._send_clock(way, body)
        elif way.lossy or (sender, receiver) in self.blocked:
            way.lossy = True
        elif self.muted.get(sender) == kind:
            pass
        elif way.held is not None:
            way.held.append(body)
        else:
            if self.echoed.get(sender) == kind:
                self._forward(way, body)
            if not (self.faults.unruly and self._is_unruly(way, kind, body)):
                self._forward(way, body)

    def _send_clock(self, way: _Way, body: bytes) -> None:
        """Clock messages take the shortest time and draw no random numbers, so they do not change
        the rest of the run. No later message overtakes them."""
        if way.lossy or (way.sender, way.receiver) in self.blocked:
            return
        if way.held is not None:
            way.held_clocks.append(body)
        else:
            self._world.after(self.faults.delay_s, self._arrive_clock, way, way.epoch, body)

    def _arrive_clock(self, way: _Way, epoch: int, body: bytes) -> None:
        """A message sent at once waits until the other end knows of the connection."""
        end = self._ends.get(way.receiver)
        stands = self.epoch_of(way.sender, way.receiver) == epoch
        if end is not None and stands and end.epochs.get(way.sender) != epoch:
            self._world.after(self.faults.delay_s, self._arrive_clock, way, epoch, body)
        else:
            self._arrive(way, epoch, body)

    def _forward(self, way: _Way, body: bytes) -> None:
        """Deliver a message after those before it."""
        now_s = self._world.time()
        arrival_s = now_s + self.faults.delay_s + self._world.rng.random() * self.faults.jitter_s
        way.last_arrival_s = max(arrival_s, way.last_arrival_s)
        self._world.after(way.last_arrival_s - now_s, self._arrive, way, way.epoch, body)

    def _is_unruly(self, way: _Way, kind: str, body: bytes) -> bool:
        """Drop, double or reorder a message; return False if it also takes its ordinary way."""
        rng, faults = self._world.rng, self.faults
        drawn = rng.random()
        if kind == faults.dropped and drawn < 0.5:
            drawn = 0.0
        elif kind == faults.doubled and drawn < 0.5:
            drawn = 0.5 * faults.unruly
        elif drawn >= faults.unruly:
            return False
        self._world.count("unruly messages")
        if drawn < faults.unruly / 3:
            return True
        late_s = faults.delay_s + faults.echo_s * rng.random()
        self._world.after(late_s, self._arrive, way, way.epoch, body)
        return drawn >= 2 * faults.unruly / 3

    def _arrive(self, way: _Way, epoch: int, body: bytes) -> None:
        end = self._ends.get(way.receiver)
        if end is not None and self._ways[way.sender, way.receiver].epoch == epoch:
            end.life.run(end.arrived, way.sender, epoch, body)
