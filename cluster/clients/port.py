"""The port that gateways, market data and tools connect to: commands in, events and answers out.

Only the leader takes commands and streams events. Every node answers queries. This file knows who
is connected and who wants which events; one connection is cluster/clients/connection.py.

With TLS a client gives the name that its certificate carries (cluster/tls.py), or no name at all.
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
"""More than may come in two turns of the loop: where everybody connects at once, after a failure of
the network, nobody has to go before he was heard."""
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
    """Append each event, behind its number, to the lists of the clients that have asked for its
    owner. `lists_of(owner)` is called once for each owner."""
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
        """There is a connection, and nobody knows whose."""
        displaced = self._unidentified.enter(connection, _origin_of(connection))
        if displaced is not None:
            displaced.refuse_temporarily(
                "too many unidentified connections, and this was the oldest: try again"
            )

    def introduce(self, connection: ClientConnection, client_id: str) -> bool:
        """A connection says whose it is, perhaps not for the first time. False if there is no place
        for it."""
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
        """Take a place from an address that has more than half of them; False if none has."""
        ((host, count),) = Counter(each.host for each in self._clients).most_common(1)
        if count <= CLIENTS_MAX // 2 or host == newcomer.host:
            return False
        oldest = next(each for each in self._clients if each.host == host)
        oldest.refuse_temporarily(
            f"{host} uses more than half of all connection slots, and another client needs one"
        )
        return True

    def leave(self, connection: ClientConnection) -> None:
        """A connection gives up its place, if it has one."""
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
    """What the connections of a crowd have in common."""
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
        """`answer(sink, request)` answers queries, or raises ValueError with a sentence. Raises
        TlsError."""
        self.host = host
        self.runtime = runtime
        self.events = events
        self.answer = answer
        self.read_commands = reader_of(type(host.service))
        self.turns = Turns(runtime)
        self.has_roles = tls is not None and tls.has_roles
        """Whether each name has a role, and may do what belongs to it."""
        self._bind = bind
        self._listener = Listener(
            "client port", self.connection, None if tls is None else server_context(tls)
        )
        self._connections: dict[ClientConnection, None] = {}
        self._leaving: dict[ClientConnection, None] = {}
        """Those that have been told to go, and perhaps do not read it."""
        self._slots = ClientSlots()
        self._by_owner: dict[str, list[ClientConnection]] = {}
        self._all_events_subscribers: list[ClientConnection] = []
        self._reading = True
        self._refusals = 0
        self._last_refusal = ""
        self._watch_task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Listen. Raises OSError when the port is taken."""
        await self._listener.start(self._bind)
        loop = asyncio.get_running_loop()
        self._watch_task = loop.create_task(self._watch(), name="watch clients")
        self._watch_task.add_done_callback(report_failure)

    def connection(self, names: Names | None = None) -> asyncio.Protocol:
        """The protocol of a new connection, whose certificate has these names. Raises PeerRefused
        when they are neither a member's nor a client's."""
        if names is not None and not is_client(names):
            members = [node_name(node_id) for node_id in self.host.settings.client_addresses]
            if names.isdisjoint(members):
                found = ", ".join(sorted(names))
                raise PeerRefused(
                    f"the certificate of {found} is neither a member's nor a client's"
                )
        return ClientConnection(self, names)

    async def close(self) -> None:
        """Cut every connection."""
        if self._watch_task is not None:
            self._watch_task.cancel()
        self._listener.close()
        for connection in self.connections:
            connection.abort()

    @property
    def connections(self) -> list[ClientConnection]:
        """All that are open."""
        return [*self._connections, *self._leaving]

    @property
    def clients(self) -> list[str]:
        """Names of the clients that the leader serves at the moment."""
        return [c.hello.client_id for c in self._connections if c.hello and c.welcomed]

    @property
    def is_reading(self) -> bool:
        """False under back pressure."""
        return self._reading

    # --- called by the node ---

    def became_ready(self) -> None:
        """This node leads now: invite everybody."""
        for connection in self._connections:
            connection.write((FrameKind.NOT_LEADER, self.host.node_id))

    def lost_leadership(self) -> None:
        """Tell everybody at once, so that nobody waits for an answer that will not come."""
        self._by_owner.clear()
        self._all_events_subscribers.clear()
        for connection in self._connections:
            if connection.hello is not None:
                connection.stop_serving()
                connection.write((FrameKind.NOT_LEADER, self.leader_elsewhere))
        self.resume_reading()

    @property
    def leader_elsewhere(self) -> int | None:
        """Whom to send clients to. Not to ourselves: that is what became_ready() says."""
        leader_id = self.host.leader_id
        return None if leader_id == self.host.node_id else leader_id

    def publish(self, batch: AppliedBatch, client_ids: list[str]) -> None:
        """Events of one log entry, to those whom they concern; called after each apply.
        `client_ids` had commands in the entry, or opened their incarnation: they get an answer even
        if nothing happened."""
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
        """Somebody was given another role, or none: connections that it does not allow any more
        end."""
        if self.has_roles:
            for connection in list(self._connections):
                connection.check_access()

    def cut(self, client_id: str) -> None:
        """End the connections of a client: something of it was lost on the way."""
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
        """There is room again."""
        if not self._reading:
            self._reading = True
            for connection in self._connections:
                connection.read_when_due()

    # --- called by the connections ---

    def joined(self, connection: ClientConnection) -> None:
        """There is a new connection."""
        self._connections[connection] = None
        self._slots.enter(connection)

    def introduced(self, connection: ClientConnection, client_id: str) -> bool:
        """A connection says whose it is. False if it has been turned away."""
        return self._slots.introduce(connection, client_id)

    def note_refusal(self, reason: str) -> None:
        """A connection gives way. The log has a line a second for all of them."""
        self._refusals += 1
        self._last_refusal = reason

    def leaving(self, connection: ClientConnection) -> None:
        """A connection ends once its client has read what was written. Of many that do not the
        oldest is cut off."""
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
        """Live events from now on."""
        assert connection.hello is not None
        if connection.hello.owners is None:
            self._all_events_subscribers.append(connection)
        else:
            for owner in dict.fromkeys(connection.hello.owners):
                self._by_owner.setdefault(owner, []).append(connection)

    def unsubscribe(self, connection: ClientConnection) -> None:
        """No live events any more."""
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
        """Cut off connections that are silent: their other end is gone."""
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
