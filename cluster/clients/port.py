"""The port that gateways, market data and tools connect to: commands in, events and answers out.

Only the leader accepts commands and streams events. Every node answers queries. This module tracks
connections, their limits and their subscriptions; connection.py handles one connection.

With TLS a client gives the name in its certificate (cluster/tls.py), or no name.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Collection, Hashable, Sequence
from typing import Any, Final

from cluster.access import Names
from cluster.clients.connection import ClientConnection
from cluster.clients.host import Events, Host
from cluster.clients.submission import reader_of
from cluster.clients.turns import Turns
from cluster.codec import TOOL_PREFIX, FrameKind
from cluster.connection_slots import ConnectionSlots
from cluster.failures import report_failure
from cluster.interface import AppliedBatch
from cluster.runtime import Runtime
from cluster.service import Event
from cluster.settings import Address, TlsSettings
from cluster.tls import Listener, PeerRefused, is_client, node_name, server_context
from native.events import PackedEvents

UNIDENTIFIED_MAX: Final = 256
"""More than can arrive in two turns of the loop, so that when all clients reconnect after a network
failure, none is displaced before its HELLO is read."""
TOOLS_MAX: Final = 32
CLIENTS_MAX: Final = 512
SAME_NAME_MAX: Final = 4
_SILENCE_S: Final = 10.0
_LEAVING_MAX: Final = 64

_Connections = dict[ClientConnection, None]
"""Connections, oldest first."""

logger = logging.getLogger(__name__)


def sort_by_owner(
    events: Sequence[Event],
    first_event_seq: int,
    lists_of: Callable[[str], Sequence[list[Any]]],
) -> None:
    """Append each event, after its number, to the lists of the clients subscribed to its owner.
    `lists_of(owner)` is called once per owner."""
    if type(events) is PackedEvents:
        events.sort_by_owner(first_event_seq, lists_of)
        return
    known: dict[str, Sequence[list[Any]]] = {}
    for event_seq, event in enumerate(events, first_event_seq):
        lists = known.get(event[1])
        if lists is None:
            known[event[1]] = lists = lists_of(event[1])
        for flat in lists:
            flat.append(event_seq)
            flat.append(event)


class ClientSlots:
    """Connection limits of a client port. No I/O, no clock.

    Each kind has its own slots, so exhausting one kind does not block the others. Unidentified and
    tool connections are short-lived, so a new one is always accepted. A displaced connection is
    sent the reason and has left before the method returns.

    | connection | slots | at the limit |
    |---|---|---|
    | unidentified | 256 | the oldest of the largest origin is closed |
    | tool, `admin-...` | 32 | the oldest of the largest origin is closed |
    | other client | 4 per name | the oldest is closed, since the newest is the reconnect |
    | | 512 in all | the client's oldest is closed; a client with none is refused (*) |

    (*) Unless another address has more than half of the slots: then its oldest is closed.

    An origin is a certificate or, without TLS, an address. With TLS a name must match the
    certificate, and `admin-...` requires an operator's (cluster/tls.py). Without TLS any name is
    accepted.
    """

    def __init__(self) -> None:
        self._unidentified: ConnectionSlots[ClientConnection] = ConnectionSlots(UNIDENTIFIED_MAX)
        self._tools: ConnectionSlots[ClientConnection] = ConnectionSlots(TOOLS_MAX)
        self._clients: _Connections = {}
        self._by_name: dict[str, _Connections] = {}

    def named(self, client_id: str) -> Collection[ClientConnection]:
        """The connections of a client."""
        return self._by_name.get(client_id, ())

    def enter(self, connection: ClientConnection) -> None:
        """Add an unidentified connection."""
        displaced = self._unidentified.enter(connection, _origin_of(connection))
        if displaced is not None:
            displaced.refuse_temporarily(
                "too many unidentified connections, and this was the oldest: try again"
            )

    def introduce(self, connection: ClientConnection, client_id: str) -> bool:
        """Move a connection to the slots of its client name; may be repeated. Returns False if no
        slot is free."""
        self.leave(connection)
        same_name = self._by_name.get(client_id, {})
        is_full = len(self._clients) >= CLIENTS_MAX
        if client_id.startswith(TOOL_PREFIX):
            displaced = self._tools.enter(connection, _origin_of(connection))
            if displaced is not None:
                displaced.refuse_temporarily(
                    "too many tools are connected, and this was the oldest: try again"
                )
        elif len(same_name) >= SAME_NAME_MAX or (same_name and is_full):
            next(iter(same_name)).refuse_temporarily(
                f"client {client_id!r} has newer connections to this node: check whether another "
                "process uses its name"
            )
        elif is_full and not self._make_room_for(connection):
            connection.refuse_temporarily(
                f"other clients use all {CLIENTS_MAX} connection slots: disconnect some of them"
            )
            return False
        if connection not in self._tools:
            self._clients[connection] = None
        self._by_name.setdefault(client_id, {})[connection] = None
        return True

    def _make_room_for(self, newcomer: ClientConnection) -> bool:
        """Free a slot of an address that has more than half of them; False if none has."""
        ((host, count),) = Counter(each.host for each in self._clients).most_common(1)
        if count <= CLIENTS_MAX // 2 or host == newcomer.host:
            return False
        oldest = next(each for each in self._clients if each.host == host)
        oldest.refuse_temporarily(
            f"{host} uses more than half of all connection slots, and another client needs one"
        )
        return True

    def leave(self, connection: ClientConnection) -> None:
        """Free the slot of a connection, if it has one."""
        self._unidentified.leave(connection)
        self._tools.leave(connection)
        self._clients.pop(connection, None)
        if connection.hello is not None:
            client_id = connection.hello.client_id
            same_name = self._by_name.get(client_id, {})
            same_name.pop(connection, None)
            if not same_name:
                self._by_name.pop(client_id, None)


def _origin_of(connection: ClientConnection) -> Hashable:
    """Return the connection's certificate names or, without TLS, its address."""
    return connection.host if connection.names is None else connection.names


class ClientPort:
    """All client connections of one node."""

    def __init__(
        self,
        host: Host,
        events: Events,
        answer: Callable[[str, Any], Any],
        bind: Address,
        runtime: Runtime,
        tls: TlsSettings | None = None,
    ) -> None:
        """`answer(sink, request)` answers a query or raises ValueError with the reason. Raises
        TlsError."""
        self.host = host
        self.runtime = runtime
        self.events = events
        self.answer = answer
        self.read_commands = reader_of(type(host.service))
        self.turns = Turns(runtime)
        self.has_roles = tls is not None and tls.has_roles
        """Whether roles restrict each name's permissions."""
        self._bind = bind
        self._listener = Listener(
            "client port", self.connection, None if tls is None else server_context(tls)
        )
        self._connections: dict[ClientConnection, None] = {}
        self._leaving: dict[ClientConnection, None] = {}
        """Closing connections whose clients may not be reading."""
        self._slots = ClientSlots()
        self._by_owner: dict[str, list[ClientConnection]] = {}
        self._all_events_subscribers: list[ClientConnection] = []
        self._reading = True
        self._refusals = 0
        self._last_refusal = ""
        self._watch_task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Listen. Raises OSError if the port is in use."""
        await self._listener.start(self._bind)
        loop = asyncio.get_running_loop()
        self._watch_task = loop.create_task(self._watch(), name="watch clients")
        self._watch_task.add_done_callback(report_failure)

    def connection(self, names: Names | None = None) -> asyncio.Protocol:
        """Return the protocol for a new connection with these certificate names. Raises PeerRefused
        if they are neither a member's nor a client's."""
        if names is not None and not is_client(names):
            members = [node_name(node_id) for node_id in self.host.settings.client_addresses]
            if names.isdisjoint(members):
                found = ", ".join(sorted(names))
                raise PeerRefused(
                    f"the certificate of {found} is neither a member's nor a client's"
                )
        return ClientConnection(self, names)

    async def close(self) -> None:
        """Abort every connection."""
        if self._watch_task is not None:
            self._watch_task.cancel()
        self._listener.close()
        for connection in self.connections:
            connection.abort()

    @property
    def connections(self) -> list[ClientConnection]:
        """All open connections."""
        return [*self._connections, *self._leaving]

    @property
    def clients(self) -> list[str]:
        """Names of the clients that the leader currently serves."""
        return [c.hello.client_id for c in self._connections if c.hello and c.welcomed]

    @property
    def is_reading(self) -> bool:
        """False under back pressure."""
        return self._reading

    # --- called by the node ---

    def became_ready(self) -> None:
        """Announce to all clients that this node is now the leader."""
        for connection in self._connections:
            connection.write((FrameKind.NOT_LEADER, self.host.node_id))

    def lost_leadership(self) -> None:
        """Notify all clients at once, so that none waits for an answer from this node."""
        self._by_owner.clear()
        self._all_events_subscribers.clear()
        for connection in self._connections:
            if connection.hello is not None:
                connection.stop_serving()
                connection.write((FrameKind.NOT_LEADER, self.leader_elsewhere))
        self.resume_reading()

    @property
    def leader_elsewhere(self) -> int | None:
        """The leader to redirect clients to. Never this node: its own id is the announcement of
        became_ready()."""
        leader_id = self.host.leader_id
        return None if leader_id == self.host.node_id else leader_id

    def publish(self, batch: AppliedBatch, client_ids: list[str]) -> None:
        """Send the events of an applied log entry to their subscribers. `client_ids` had commands
        in the entry or opened their incarnation; they get an answer even without events."""
        concerned: dict[ClientConnection, list[Any]] = {}
        named: list[ClientConnection] = []
        for client_id in client_ids:
            for connection in self._slots.named(client_id):
                if connection.welcomed:
                    concerned[connection] = []
                named.append(connection)
        if self._by_owner:
            sort_by_owner(
                batch.events,
                batch.first_event_seq,
                lambda owner: [
                    concerned.setdefault(each, []) for each in self._by_owner.get(owner, ())
                ],
            )
        if self._all_events_subscribers:
            everything: list[Any] = []
            sort_by_owner(batch.events, batch.first_event_seq, lambda owner: (everything,))
            for connection in self._all_events_subscribers:
                concerned[connection] = everything
        for connection, flat in concerned.items():
            connection.send_live(batch, flat)
        for connection in named:
            connection.welcome_if_open()

    def access_changed(self) -> None:
        """Close the connections that a change of roles no longer allows."""
        if self.has_roles:
            for connection in list(self._connections):
                connection.check_access()

    def cut(self, client_id: str) -> None:
        """Abort the connections of a client, some of whose commands were lost in transit."""
        for connection in list(self._slots.named(client_id)):
            logger.warning("client port: commands of %s are missing: connection closed", client_id)
            connection.abort()

    def stop_reading(self) -> None:
        """Back pressure: the queue for the log is full."""
        if self._reading:
            self._reading = False
            for connection in self._connections:
                connection.read_when_due()

    def resume_reading(self) -> None:
        """End the back pressure."""
        if not self._reading:
            self._reading = True
            for connection in self._connections:
                connection.read_when_due()

    # --- called by the connections ---

    def joined(self, connection: ClientConnection) -> None:
        """Register a new connection."""
        self._connections[connection] = None
        self._slots.enter(connection)

    def introduced(self, connection: ClientConnection, client_id: str) -> bool:
        """Register a connection's client name. Returns False if the connection was refused."""
        return self._slots.introduce(connection, client_id)

    def note_refusal(self, reason: str) -> None:
        """Count a temporary refusal. Refusals are logged together, once per second."""
        self._refusals += 1
        self._last_refusal = reason

    def leaving(self, connection: ClientConnection) -> None:
        """Track a closing connection until its client has read the rest. Beyond _LEAVING_MAX of
        them, the oldest is aborted."""
        self.left(connection)
        self._leaving[connection] = None
        if len(self._leaving) > _LEAVING_MAX:
            oldest = next(iter(self._leaving))
            del self._leaving[oldest]
            oldest.abort()

    def left(self, connection: ClientConnection) -> None:
        """A connection ended."""
        self._connections.pop(connection, None)
        self._leaving.pop(connection, None)
        self._slots.leave(connection)
        self.unsubscribe(connection)
        if connection.welcomed and connection.hello is not None:
            self.host.client_left(connection.hello.client_id)

    def subscribe(self, connection: ClientConnection) -> None:
        """Start sending live events to a connection."""
        assert connection.hello is not None
        if connection.hello.owners is None:
            self._all_events_subscribers.append(connection)
        else:
            for owner in dict.fromkeys(connection.hello.owners):
                self._by_owner.setdefault(owner, []).append(connection)

    def unsubscribe(self, connection: ClientConnection) -> None:
        """Stop sending live events to a connection."""
        if connection in self._all_events_subscribers:
            self._all_events_subscribers.remove(connection)
        if connection.hello is not None:
            for owner in connection.hello.owners or ():
                listeners = self._by_owner.get(owner, [])
                if connection in listeners:
                    listeners.remove(connection)
                if not listeners:
                    self._by_owner.pop(owner, None)

    async def _watch(self) -> None:
        """Once per second: log refusals, send positions and abort silent connections."""
        while True:
            await asyncio.sleep(1)
            if self._refusals:
                text = "client port: %d connections were refused or displaced; last reason: %s"
                logger.warning(text, self._refusals, self._last_refusal)
                self._refusals = 0
            for connection in self.connections:
                connection.send_position()
                if self._reading and self.runtime.time() - connection.last_received_s > _SILENCE_S:
                    connection.abort()
