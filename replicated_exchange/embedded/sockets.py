"""Sockets in virtual time must not depend on the kernel's timers, which keep the real time."""

from __future__ import annotations

import contextlib
import fcntl
import select
import socket
import termios
from collections.abc import Iterator
from typing import Any, Final

_NOTHING: Final = bytes(4)
_SECOND_ATTEMPT_MS: Final = 200
_PONG_HEAD: Final = b"\x8a\x80"
_PONG_BYTES: Final = 6
"""The head, and the four bytes of the mask (RFC 6455)."""
_FIRST_READ_BYTES: Final = 448
"""Most messages fit into a small object of Python. asyncio asks for 256 KiB, which malloc may map
and unmap at each read."""


def without_pacing(link: socket.socket) -> None:
    """Call it before a socket connects or accepts. BBR, the default of some machines, spreads the
    packets of a connection over time."""
    if hasattr(socket, "TCP_CONGESTION"):
        with contextlib.suppress(OSError):  # it is no TCP socket
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"reno")


def finish_connecting(link: socket.socket) -> None:
    """Block until the kernel has accepted or refused a connection within this machine. It does so
    at once, unless an earlier connection between the same ports is in TIME_WAIT. Then a timer makes
    the second attempt."""
    poller = select.poll()
    poller.register(link, select.POLLOUT)
    poller.poll(_SECOND_ATTEMPT_MS)


@contextlib.contextmanager
def _borrowed(descriptor: int) -> Iterator[socket.socket]:
    link = socket.socket(fileno=descriptor)
    try:
        yield link
    finally:
        link.detach()


def is_datagram(descriptor: int) -> bool:
    """Whether a descriptor is that of an open UDP socket."""
    with contextlib.suppress(OSError), _borrowed(descriptor) as link:
        return link.type == socket.SOCK_DGRAM
    return False


def has_only_pong(descriptor: int) -> bool:
    """Whether the unread bytes of a socket are a client's answer to an empty WebSocket ping."""
    with contextlib.suppress(OSError), _borrowed(descriptor) as link:
        unread = link.recv(_PONG_BYTES + 1, socket.MSG_PEEK | socket.MSG_DONTWAIT)
        return len(unread) == _PONG_BYTES and unread.startswith(_PONG_HEAD)
    return False


class WholeReads(socket.socket):
    """TCP holds back a burst of writes until its first ones are acknowledged. A timer may do that,
    or else the first read. So a read here continues with the bytes that it has released."""

    __slots__ = ()

    def _has_more(self) -> bool:
        return fcntl.ioctl(self.fileno(), termios.FIONREAD, _NOTHING) != _NOTHING

    def recv(self, size: int, flags: int = 0, /) -> bytes:
        data = super().recv(size if flags else min(size, _FIRST_READ_BYTES), flags)
        while not flags and len(data) < size and self._has_more():
            data += super().recv(size - len(data))
        return data

    def recv_into(self, buffer: Any, nbytes: int = 0, flags: int = 0) -> int:
        count = super().recv_into(buffer, nbytes, flags)
        while not (nbytes or flags) and count < len(buffer) and self._has_more():
            count += super().recv_into(memoryview(buffer)[count:])
        return count
