"""Connections between the nodes: one TCP connection per pair, msgpack frames, bounded queues.

The member with the higher id dials. Both sides introduce themselves first: a hello, a hello in
return, a welcome. A peer that is not a member, belongs to another cluster or has other settings
gets the reason and is disconnected (cluster/members/identity.py). So is a second process with the
id of a connected one. Each connection has an epoch, chosen by the dialling side, that distinguishes
its answers from those of older connections. A connection that is silent for a second is closed and
dialled again, because TCP would notice a cut network only after minutes.

With TLS the certificate identifies a member; a hello in another name is refused.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

from replicated_exchange import native
from replicated_exchange.cluster.clocks.routine import heartbeat_pause, heartbeat_timers
from replicated_exchange.cluster.clocks.ticks import until_tick_s
from replicated_exchange.cluster.codec import MAX_FRAME_BYTES as MAX_PEER_FRAME_BYTES
from replicated_exchange.cluster.codec import (
    CodecError,
    FrameReader,
    decode_raft_message,
    frame,
    safe_repr,
    unpack,
)
from replicated_exchange.cluster.fast_path import NO_FAST_PATH
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.timings import PEER_STALL_FACTOR
from replicated_exchange.cluster.members.access import Names
from replicated_exchange.cluster.members.identity import (
    Introductions,
    PeerMismatch,
    PeerRemoved,
    read_introduction,
)
from replicated_exchange.cluster.network.resolver import Resolver
from replicated_exchange.cluster.network.tcp import TcpConnection
from replicated_exchange.cluster.server.connection_slots import ConnectionSlots
from replicated_exchange.cluster.server.lasting import StallLevel
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.cluster.server.tasks import Tasks
from replicated_exchange.cluster.server.tls import (
    Listener,
    PeerRefused,
    PeerWarnings,
    client_context,
    dial_options,
    is_node_name,
    node_name,
    server_context,
)
from replicated_exchange.cluster.settings import Address, TlsSettings

_VERSION: Final = 2
_SEND_QUEUE_BYTES_MAX: Final = 256 << 20
_HELLO_BYTES_MAX: Final = 1024
_REASON_LENGTH_MAX: Final = 600
_HELLO_TIMEOUT_S: Final = 2.0
_PING_EVERY_S: Final = 0.25
_DOUBT_EVERY_S: Final = 0.1
"""The interval while a peer has been silent for half of its time."""
_SILENCE_S: Final = 1.0
_STALL_S: Final = 0.1
"""A shorter stall of this loop cannot explain a peer's silence."""
_ASK_EVERY_S: Final = 2.0
_PROBE: Final = -1
"""The epoch in a hello that only asks whether its sender has been removed."""
_UNKNOWN_CONNECTIONS_MAX: Final = 64
_PING: Final = frame({"type": "ping"})
_PING_BODY: Final = _PING[4:]
_WELCOME: Final = {"type": "welcome"}
IGNORE_S_MAX: Final = 60
"""A drill that has crashed cannot leave nodes cut off for longer."""

logger = system.logger(__name__)
_of_strangers = LimitedLog(logger)


class PeerNetwork:
    """The connections of one node to all its peers. Every callback runs on the event loop, and
    never inside a call of `send`."""

    def __init__(
        self,
        node_id: int,
        addresses: dict[int, Address],
        bind: Address,
        *,
        on_message: Callable[[int, int, dict[str, Any]], None],
        on_connected: Callable[[int, int], None],
        on_disconnected: Callable[[int, int], None],
        first_epoch: int,
        members: Introductions,
        tls: TlsSettings | None = None,
    ) -> None:
        """The callbacks get (peer_id, epoch[, message]). `first_epoch` is another one in each
        process of a node. Raises TlsError."""
        self.node_id = node_id
        self.on_message = on_message
        self.on_connected = on_connected
        self.on_disconnected = on_disconnected
        self._addresses = addresses
        self._bind = bind
        self._members = members
        self._peers = tuple(peer for peer in sorted(addresses) if peer != node_id)
        self._links: dict[int, _Link] = {}
        self.by_peer: Mapping[int, PeerLink] = self._links
        self.fast_path = NO_FAST_PATH
        self._has_lost_link = asyncio.Event()
        self._unknown: ConnectionSlots[_Link] = ConnectionSlots(_UNKNOWN_CONNECTIONS_MAX)
        """Connections from outside that have not introduced themselves."""
        self._dialled: dict[int, _Link] = {}
        """Outgoing connections that have not been answered yet."""
        self._epoch = self._process = first_epoch
        self.listener = Listener(
            "raft port", self._accept, None if tls is None else server_context(tls)
        )
        self._context = None if tls is None else client_context(tls)
        self._resolver = Resolver()
        self._warnings = PeerWarnings()
        self._stall_level = StallLevel()
        self._tasks = Tasks()
        self._dialling: set[int] = set()
        self._ignored: Collection[int] = ()
        self._ignored_until: asyncio.TimerHandle | None = None
        self._last_sent: tuple[object, bytes] = None, b""
        """A message and its frame: an entry goes to every follower."""

    async def start(self) -> None:
        """Listen, and dial the peers with a lower id until closed. Raises OSError when the port is
        taken."""
        await self.listener.start(self._bind)
        self._tasks.spawn(self._watch(), "watch peers")
        self._tasks.spawn(self._ask_if_removed(), "ask peers")
        self._dial_new_peers()

    def follow(self, addresses: dict[int, Address]) -> None:
        """Take the nodes of a new membership. A removed node keeps its connection, on which it
        gets the entry that makes it stop."""
        self._addresses = addresses
        self._peers = tuple(peer for peer in sorted(addresses) if peer != self.node_id)
        if self._tasks.has_started:
            self._dial_new_peers()

    def _dial_new_peers(self) -> None:
        for peer in self._peers:
            if peer < self.node_id and peer not in self._dialling:
                self._dialling.add(peer)
                self._tasks.spawn(self._dial(peer), f"dial node {peer}")

    async def close(self) -> None:
        """Cut every connection."""
        await self._tasks.close()
        if self._ignored_until is not None:
            self._ignored_until.cancel()
        self.listener.close()
        for link in [*self._links.values(), *self._unknown, *self._dialled.values()]:
            link.abort()

    @property
    def connected(self) -> list[int]:
        """Ids of the peers that are connected, ascending."""
        return sorted(self._links)

    def epoch(self, peer_id: int) -> int | None:
        """Epoch of the connection to a peer, None while there is none."""
        link = self._links.get(peer_id)
        return None if link is None else link.epoch

    def backlog(self, peer_id: int) -> int:
        """Bytes that wait to be sent to a peer."""
        link = self._links.get(peer_id)
        if link is None or link.transport is None:
            return 0
        return link.transport.get_write_buffer_size()

    def send(self, peer_id: int, message: dict[str, Any]) -> None:
        """Send if connected; Raft repeats what is lost. A peer that does not read is cut off.
        The caller must not change a message that it has sent."""
        link = self._links.get(peer_id)
        if link is None or link.transport is None:
            return
        if link.transport.get_write_buffer_size() > _SEND_QUEUE_BYTES_MAX:
            logger.warning("node %d does not read: connection closed", peer_id)
            link.abort()
            return
        link.sent = True
        if message is not self._last_sent[0]:
            self._last_sent = message, frame(message)
        link.transport.write(self._last_sent[1])

    def ignore(self, peer_ids: Collection[int], seconds: int) -> None:
        """Read nothing from these peers for a time, as if the network had lost their packets. They
        still get this node's messages. Each call ends the previous one."""
        if self._ignored_until is not None:
            self._ignored_until.cancel()
        if peer_ids:
            names = ", ".join(map(str, peer_ids))
            logger.warning("drill: this node ignores nodes %s for up to %d s", names, seconds)
            self._ignored_until = asyncio.get_running_loop().call_later(seconds, self.ignore, (), 0)
        elif self._ignored:
            logger.info("drill: this node hears all nodes again")
        for peer_id, link in self._links.items():
            if link.transport is None or link.transport.is_closing():
                continue
            if peer_id in peer_ids:
                link.transport.pause_reading()
            elif peer_id in self._ignored:
                link.transport.resume_reading()
        self._ignored = peer_ids

    def ignores(self, peer_id: int) -> bool:
        """Whether `ignore` applies to a peer now."""
        return peer_id in self._ignored

    def _accept(self, names: Names | None) -> _Link:
        """The protocol of a connection that a peer made. Raises PeerRefused."""
        # The hello shows whether a node that is unknown here is new or removed.
        if names is not None and not any(map(is_node_name, names - {node_name(self.node_id)})):
            raise PeerRefused(
                f"the certificate of {', '.join(sorted(names))} does not belong to a peer"
            )
        return _Link(self, None, 0, names)

    async def _dial(self, peer_id: int) -> None:
        pause_s = 0.02
        while peer_id in self._peers:
            if peer_id not in self._links and peer_id not in self._dialled:
                if await self._introduced_to(peer_id):
                    self._warnings.end(peer_id)
                    pause_s = 0.02
                else:
                    pause_s = min(pause_s * 1.5, 0.25)
            while peer_id in self._links:
                self._has_lost_link.clear()
                await self._has_lost_link.wait()
            await asyncio.tasks.sleep(pause_s)
        self._dialling.discard(peer_id)

    async def _ask_if_removed(self) -> None:
        """No peer dials a node that was removed while it was down. So a node asks the peers that
        should have dialled it. A node of a new exchange cannot have been removed."""
        while True:
            await heartbeat_pause(_ASK_EVERY_S)
            for peer_id in self._peers:
                is_missing = peer_id > self.node_id and peer_id not in self._links
                if is_missing and peer_id in self._addresses and self._members.cluster_id:
                    await self._probe(peer_id)

    async def _probe(self, peer_id: int) -> None:
        link = _Link(self, peer_id, _PROBE, None)
        options = dial_options(self._context, peer_id)
        with contextlib.suppress(OSError, TimeoutError):
            async with asyncio.timeout(_SILENCE_S):
                await self._resolver.connect(lambda: link, self._addresses[peer_id], **options)
                await link.settled.wait()
        link.abort()

    async def _introduced_to(self, peer_id: int) -> bool:
        """Dial once; True when both sides know each other."""
        self._epoch += 1
        link = _Link(self, peer_id, self._epoch, None)
        try:
            async with asyncio.timeout(_SILENCE_S):
                await self._resolver.connect(
                    lambda: link,
                    self._addresses[peer_id],
                    **dial_options(self._context, peer_id),
                )
                # With TLS 1.3 the peer checks this node's certificate after the handshake has ended
                # here.
                await link.settled.wait()
        except (OSError, TimeoutError) as error:
            self._warnings.about(peer_id, error)
            link.abort()
            # uvloop drops a connection that is made at the moment of the timeout, and does not
            # notify its protocol.
            link.connection_lost(None)
        else:
            if link.peer_id is None:
                self._warnings.about(peer_id, link.lost_by)
        return link.peer_id is not None

    async def _watch(self) -> None:
        """Ping idle connections and close silent ones."""
        loop = heartbeat_timers(asyncio.get_running_loop())
        patient_until_s = 0.0
        while True:
            now_s = loop.time()
            heard_s = min((link.last_received_s for link in self._links.values()), default=now_s)
            is_in_doubt = now_s - heard_s > _SILENCE_S / 2
            pause_s = _DOUBT_EVERY_S if is_in_doubt else until_tick_s(now_s, _PING_EVERY_S)
            expected_s = now_s + pause_s
            await heartbeat_pause(pause_s)
            now_s = loop.time()
            # A stall of this loop is not silence of the peers, and its cause, a long log entry, may
            # stall them for longer. The usual lateness of timers is not a stall.
            late_s = max(0.0, now_s - expected_s)
            if late_s > _STALL_S:
                patient_until_s = max(patient_until_s, now_s + PEER_STALL_FACTOR * late_s)
            for link in list(self._links.values()):
                link.last_received_s += late_s
                if now_s - link.last_received_s > _SILENCE_S and now_s > patient_until_s:
                    text = "node %s is silent: connection closed"
                    logger.log(self._stall_level(), text, link.peer_id)
                    link.abort()
                elif not link.sent and link.transport is not None:
                    link.transport.write(_PING)
                link.sent = False
            for link in [*self._unknown, *self._dialled.values()]:
                if now_s - link.last_received_s > _HELLO_TIMEOUT_S:
                    link.abort()

    # --- called by the links ---

    def hello(self, to: int, epoch: int) -> bytes:
        """Return the first frame of a connection."""
        return frame(
            {
                "type": "hello",
                "version": _VERSION,
                "from": self.node_id,
                "to": to,
                "epoch": epoch,
                "process": self._process,
                "about": self._members.introduction(to),
            }
        )

    def check_hello(self, value: Mapping[str, object], names: Names | None) -> tuple[int, int, int]:
        """Return (peer id, epoch, process) of a hello. Raises CodecError for a peer that gets no
        answer, and PeerMismatch for a node that gets the reason for its refusal."""
        peer_id, to, epoch = value.get("from"), value.get("to"), value.get("epoch")
        if type(peer_id) is not int or type(to) is not int or type(epoch) is not int:
            raise CodecError("the hello names no nodes")
        if names is not None and node_name(peer_id) not in names:
            found = ", ".join(sorted(names))
            raise CodecError(f"it claims to be node {peer_id}, its certificate names {found}")
        if value.get("version") != _VERSION:
            raise PeerMismatch(
                f"its raft protocol has version {safe_repr(value.get('version'))}, this node's has "
                f"{_VERSION}: run the same release on all nodes"
            )
        if to != self.node_id:
            raise PeerMismatch(f"the hello is for node {to}, this is node {self.node_id}")
        about = value.get("about")
        is_new = about is not None and self._members.is_new_node(peer_id, read_introduction(about))
        if not is_new and peer_id not in self._peers:
            raise PeerMismatch(
                f"node {peer_id} is not a member; members are {list(self._addresses)}"
            )
        if epoch == _PROBE:
            return peer_id, epoch, 0
        self._members.check(peer_id, read_introduction(about))
        there = self._links.get(peer_id)
        process = value.get("process")
        if there is not None and there.process != process:
            raise PeerMismatch(
                f"another process is node {peer_id}, and connected from {there.host}: stop "
                "one of the two. A copy of a folder must not run beside the original"
            )
        return peer_id, epoch, process if type(process) is int else 0

    def refused(self, peer_id: int, why: Exception) -> None:
        """Log a refusal between a node and this one, once for each reason. Lines about non-members
        are rate-limited."""
        if peer_id in self._peers:
            self._warnings.about(peer_id, why)
        else:
            _of_strangers.warning("raft port: node %d is refused: %s", peer_id, why)

    def removed(self, why: str) -> None:
        """A peer has answered that this node is no longer a member."""
        self._members.on_removed(why)

    @property
    def refusals(self) -> dict[int, str]:
        """Why there is no connection, by peer, where a reason is known."""
        known = self._warnings.known(self._links)
        return {peer: why for peer, why in known.items() if peer in self._peers}

    def opened(self, link: _Link) -> None:
        """Register a connection whose peer has not introduced itself yet."""
        if link.dials is not None:
            self._dialled[link.dials] = link
            return
        displaced = self._unknown.enter(link, link.host)
        if displaced is not None:
            displaced.abort()

    def introduced(self, link: _Link, peer_id: int) -> None:
        """Both sides know each other: from here on Raft messages flow."""
        self._forget(link)
        old = self._links.get(peer_id)
        if old is not None:
            old.abort()
            self.closed(old)
        self._links[peer_id] = link
        self._warnings.end(peer_id)
        self.on_connected(peer_id, link.epoch)

    def _forget(self, link: _Link) -> None:
        """Remove a link that is now introduced or closed."""
        self._unknown.leave(link)
        if link.dials is not None and self._dialled.get(link.dials) is link:
            del self._dialled[link.dials]

    def closed(self, link: _Link) -> None:
        """A connection ended."""
        self._forget(link)
        if link.peer_id is not None and self._links.get(link.peer_id) is link:
            del self._links[link.peer_id]
            self._has_lost_link.set()
            self.on_disconnected(link.peer_id, link.epoch)


class PeerLink(TcpConnection):
    """A connection to a peer, as far as a sender needs it."""

    __slots__ = native.slots_of("PeerLink", has_dict=True)

    def __init__(self, epoch: int, transport: asyncio.Transport | None = None) -> None:
        self.epoch, self.transport = epoch, transport
        self.sent = False
        """Whether a message has left since the last look for idle connections."""


class _Link(PeerLink):
    """One connection. `dials` is the peer that this node dialled, None for an incoming connection.
    `names` are those in the certificate of an incoming peer, None without TLS. It is `settled` once
    the peer is known or the connection is lost."""

    __slots__ = native.slots_of("_Link", has_dict=True)

    def __init__(
        self, network: PeerNetwork, dials: int | None, epoch: int, names: Names | None
    ) -> None:
        super().__init__(epoch)
        self.peer_id: int | None = None
        self.process = 0
        self._greeted: int | None = None
        """The peer that has dialled and whose welcome is outstanding."""
        self.settled = asyncio.Event()
        self.lost_by: Exception | None = None
        self.last_received_s = 0.0
        self._network = network
        self.dials = dials
        self._names = names
        self._reader = FrameReader(_HELLO_BYTES_MAX)
        self._time = heartbeat_timers(asyncio.get_running_loop()).time

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self.last_received_s = self._time()
        self._network.opened(self)
        if self.dials is not None and self.transport is not None:
            self.transport.write(self._network.hello(self.dials, self.epoch))

    def data_received(self, data: bytes) -> None:
        fast_path = self._network.fast_path
        if not (data := fast_path.peer_data(self, data)):
            return
        self.last_received_s = self._time()
        try:
            for body in self._reader.feed(data):
                if self.peer_id is None:
                    self._introduce(body)
                elif body == _PING_BODY:
                    continue
                elif not fast_path.peer_frame(self.peer_id, self.epoch, body):
                    self._network.on_message(self.peer_id, self.epoch, decode_raft_message(body))
        except CodecError as error:
            if self.peer_id is None:
                _of_strangers.warning("raft port: an unknown peer was disconnected: %s", error)
            else:
                logger.warning("raft port: node %d was disconnected: %s", self.peer_id, error)
            self.abort()

    def _introduce(self, body: bytes) -> None:
        """Process a frame of the introduction."""
        value = unpack(body)
        kind = value.get("type") if type(value) is dict else None
        if kind == "refused" and (self.dials or self._greeted) is not None:
            why = str(value.get("why"))[:_REASON_LENGTH_MAX]
            if value.get("is_removed") is True:
                self._network.removed(why)
            self._refused(why)
        elif kind == "welcome" and self._greeted is not None:
            self._settle(self._greeted)
        elif self.epoch == _PROBE:
            self.abort()
        elif kind == "hello" and self._greeted is None:
            self._meet(value)
        else:
            raise CodecError("the first frame is not a hello")

    def _meet(self, hello: dict[str, Any]) -> None:
        assert self.transport is not None
        try:
            peer_id, epoch, self.process = self._network.check_hello(hello, self._names)
        except PeerMismatch as stranger:
            is_removed = isinstance(stranger, PeerRemoved)
            if is_removed or hello["epoch"] != _PROBE:
                self._network.refused(hello["from"], PeerRefused(str(stranger)))
            why = f"node {self._network.node_id} refuses it: {stranger}"
            removal = {"is_removed": True} if is_removed else {}
            self.transport.write(frame({"type": "refused", "why": why} | removal))
            self.lost_by = PeerRefused(str(stranger))
            self.transport.close()
            return
        if epoch == _PROBE or self._network.ignores(peer_id):
            self.transport.close()
            return
        if self.dials is None:
            self.epoch, self._greeted = epoch, peer_id
            self.transport.write(self._network.hello(peer_id, epoch))
            return
        if (peer_id, epoch) != (self.dials, self.epoch):
            raise CodecError(f"dialled node {self.dials}, node {peer_id} answered")
        self.transport.write(frame(_WELCOME))
        self._settle(peer_id)

    def _refused(self, why: str) -> None:
        """Handle a refusal by the peer."""
        peer_id = self.dials or self._greeted
        assert peer_id is not None
        self.lost_by = PeerRefused(why)
        if self.epoch != _PROBE:
            self._network.refused(peer_id, self.lost_by)
        self.abort()

    def _settle(self, peer_id: int) -> None:
        if self._network.ignores(peer_id):  # the drill has started during the introduction
            self.abort()
            return
        self.peer_id = peer_id
        self.settled.set()
        self._reader.allow(MAX_PEER_FRAME_BYTES)
        self._network.introduced(self, peer_id)

    def connection_lost(self, exc: Exception | None) -> None:
        self.transport = None
        self.lost_by = self.lost_by or exc
        self.settled.set()
        self._network.closed(self)
