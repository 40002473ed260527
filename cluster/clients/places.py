"""Who may be connected to a client port, and who gives way to whom. No I/O, no clock.

Whoever takes all places of a kind keeps nobody out of the others. Those for strangers and tools
always have room for one more: they want an answer and are gone.

| a connection | places | once they are taken |
|---|---|---|
| has not said whose it is | 256 | the oldest of the crowd goes |
| is a tool's, `admin-...` | 32 | the oldest of the crowd goes |
| is another client's | 4 of a name | the oldest goes: the newest has who came back |
| | 512 in all | the client's oldest goes; who has none is refused (*) |

(*) Unless another address has more than half of the places: then its oldest goes.

The crowd are the connections of the certificate with most of them, without TLS of the address with
most. With TLS a name is that of a certificate, `admin-...` the operator's (cluster/tls.py). Without
it anybody may give any name.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Hashable
from typing import Final

from cluster.clients.connection import ClientConnection
from cluster.codec import TOOL_PREFIX
from cluster.connection_slots import ConnectionSlots

STRANGERS_MAX: Final = 256
"""More than may come in two turns of the loop: where everybody connects at once, after a failure of
the network, nobody has to go before he was heard."""
TOOLS_MAX: Final = 32
CLIENTS_MAX: Final = 512
NAMESAKES_MAX: Final = 4

_Room = dict[ClientConnection, None]
"""Connections, oldest first."""


class Places:
    """The places of a port. Who has to go is told why, and has left before this returns."""

    def __init__(self) -> None:
        self._strangers: ConnectionSlots[ClientConnection] = ConnectionSlots(STRANGERS_MAX)
        self._tools: ConnectionSlots[ClientConnection] = ConnectionSlots(TOOLS_MAX)
        self._clients: _Room = {}
        self._by_name: dict[str, _Room] = {}

    def named(self, client_id: str) -> Collection[ClientConnection]:
        """The connections of a client."""
        return self._by_name.get(client_id, ())

    def enter(self, connection: ClientConnection) -> None:
        """There is a connection, and nobody knows whose."""
        displaced = self._strangers.enter(connection, _crowd_of(connection))
        if displaced is not None:
            displaced.give_way(
                "too many unidentified connections, and this was the oldest: try again"
            )

    def introduce(self, connection: ClientConnection, client_id: str) -> bool:
        """A connection says whose it is, perhaps not for the first time. False if there is no place
        for it."""
        self.leave(connection)
        namesakes = self._by_name.get(client_id, {})
        is_full = len(self._clients) >= CLIENTS_MAX
        if client_id.startswith(TOOL_PREFIX):
            displaced = self._tools.enter(connection, _crowd_of(connection))
            if displaced is not None:
                displaced.give_way(
                    "too many tools are connected, and this was the oldest: try again"
                )
        elif len(namesakes) >= NAMESAKES_MAX or (namesakes and is_full):
            next(iter(namesakes)).give_way(
                f"client {client_id!r} has newer connections to this node: check whether another "
                "process uses its name"
            )
        elif is_full and not self._make_room_for(connection):
            connection.give_way(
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
        oldest.give_way(
            f"{host} uses more than half of all connection slots, and another client needs one"
        )
        return True

    def leave(self, connection: ClientConnection) -> None:
        """A connection gives up its place, if it has one."""
        self._strangers.leave(connection)
        self._tools.leave(connection)
        self._clients.pop(connection, None)
        if connection.hello is not None:
            client_id = connection.hello.client_id
            namesakes = self._by_name.get(client_id, {})
            namesakes.pop(connection, None)
            if not namesakes:
                self._by_name.pop(client_id, None)


def _crowd_of(connection: ClientConnection) -> Hashable:
    """What the connections of a crowd have in common."""
    return connection.host if connection.names is None else connection.names
