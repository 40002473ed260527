"""The feed's lines to a list of unicast receivers, for networks without multicast.

A receiver has one address. Line A goes to its port, and line B to the next port.

Each receiver has sockets of its own. The kernel holds the datagrams for a dead host while it asks
for the Ethernet address, and charges them to the socket; in a shared buffer they would displace the
datagrams of the other receivers.

Names are looked up in threads, repeatedly, so a receiver may appear late or move. Until its name
has an address, its datagrams are dropped; it requests them like any other loss.
"""

from __future__ import annotations

import asyncio
import errno
import socket
from collections import Counter, deque
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from ipaddress import IPv4Address
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.network.resolver import Resolver
from replicated_exchange.cluster.server.lasting import LastingWarning
from replicated_exchange.cluster.settings import Address
from replicated_exchange.marketdata.feed_status import ReceiverStatus
from replicated_exchange.marketdata.settings import unicast_lines

LOOK_UP_EVERY_S: Final = 2.0
NO_ADDRESS: Final = "no_address"
"""The reason under which datagrams are counted while a receiver has no address or no route."""
_SEND_BUFFER_BYTES: Final = 1 << 20
_NO_ROUTE: Final = ("ENETUNREACH", "EINVAL", "EADDRNOTAVAIL")
"""The errors of a socket whose own address has left the machine."""

log = system.logger(__name__)


class _Receiver:
    """The sockets and counts of one receiver."""

    def __init__(self, address: Address) -> None:
        self.address = address
        self.host: str | None = None
        """The IPv4 address that the sockets send to."""
        self.sent = 0
        self.dropped: Counter[str] = Counter()
        self._sockets: list[socket.socket] = []
        self._unrouted = 0

    def move_to(self, host: str) -> None:
        """Send to this IPv4 address from now on. Raises OSError, for example without a route."""
        with ExitStack() as opened:
            sockets = []
            for line in unicast_lines(Address(host, self.address.port)):
                each = opened.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
                each.setblocking(False)
                each.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _SEND_BUFFER_BYTES)
                each.connect(line)  # saves a route look-up per datagram, and reports a closed port
                sockets.append(each)
            opened.pop_all()
        self.close()
        self.host, self._sockets = host, sockets

    def recover(self) -> None:
        before, self._unrouted = self._unrouted, sum(self.dropped[each] for each in _NO_ROUTE)
        if self._unrouted != before and self.host is not None:
            with suppress(OSError):  # there is no route yet
                self.move_to(self.host)

    def send(self, datagram: bytes, line: int) -> None:
        if not self._sockets:
            self.dropped[NO_ADDRESS] += 1
            return
        try:
            try:
                self._sockets[line].send(datagram)
            except ConnectionRefusedError:
                # The refusal concerns an earlier datagram. The receiver may be back by now.
                self.sent -= 1
                self.dropped["ECONNREFUSED"] += 1
                self._sockets[line].send(datagram)
        except OSError as error:
            self.dropped[errno.errorcode.get(error.errno or 0, "unknown")] += 1
        else:
            self.sent += 1

    def close(self) -> None:
        while self._sockets:
            self._sockets.pop().close()


class UnicastSender:
    """Sends each datagram to every receiver without blocking; a failure is only counted."""

    def __init__(self, receivers: Sequence[Address]) -> None:
        self._receivers = [_Receiver(address) for address in receivers]
        self._in_turn = deque(self._receivers)
        self._resolver = Resolver()
        self._tasks: list[asyncio.Task[None]] = []

    def start(self) -> None:
        """Start to look up the names. A receiver with an IPv4 address is ready at once."""
        for receiver in self._receivers:
            with suppress(ValueError, OSError):
                receiver.move_to(str(IPv4Address(receiver.address.host)))
            if receiver.host is None:
                self._tasks.append(asyncio.create_task(self._follow(receiver)))

    def send(self, datagram: bytes, line: int) -> None:
        """Send on line 0 (A) or 1 (B). The order rotates, so that no receiver is always first."""
        self._in_turn.rotate()
        for receiver in self._in_turn:
            receiver.send(datagram, line)

    def recover(self) -> None:
        """Replace the sockets that have had no route since the last call. A connected socket keeps
        its source address, and an interface that is made again may have another."""
        for receiver in self._receivers:
            receiver.recover()

    def status(self) -> list[ReceiverStatus]:
        """Each receiver with its current IPv4 address, and its datagrams."""
        return [
            {
                "receiver": str(each.address),
                "host": each.host,
                "datagrams": each.sent,
                "dropped": dict(each.dropped),
            }
            for each in self._receivers
        ]

    def close(self) -> None:
        """Stop the look-ups and close the sockets."""
        for task in self._tasks:
            task.cancel()
        for receiver in self._receivers:
            receiver.close()

    async def _follow(self, receiver: _Receiver) -> None:
        """Keep the sockets at an address of the name. The last one stays if the name has none."""
        name, warning = receiver.address, LastingWarning(log)
        while True:
            try:
                hosts = [h for h in await self._resolver.addresses(name.host) if ":" not in h]
                if not hosts:
                    raise OSError("the name has no IPv4 address")
                if receiver.host not in hosts:
                    receiver.move_to(hosts[0])
                    log.info("feed receiver %s is at %s", name, receiver.host)
                warning.end()
            except OSError as error:
                warning.note(f"feed receiver {name} cannot be reached yet: {error}")
            await asyncio.tasks.sleep(LOOK_UP_EVERY_S)
