"""The node's side of its HTTP port.

A separate process serves the pages (cluster/node/pages.py). It requests the node's progress for
each page, at most twenty times a second. The node's condition precedes the answer if the last one
is a second old. Connections, requests and text cost the node's event loop nothing.

The node opens the port and hands it to that process. The two share a socket; when it closes, for
whatever reason, the process ends.
"""

from __future__ import annotations

import asyncio
import errno
import socket
import sys
from collections.abc import Callable, Sequence
from typing import Any, Final, Protocol

from replicated_exchange.cluster.codec import pack
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.monitoring.status import Condition, Progress
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.cluster.settings import Address

QUESTION: Final = b"?"
"""Everything else that the process sends is a line for the log."""
PROGRESS: Final = b"P"
CONDITION: Final = b"C"
"""Each message of the node starts with one of these."""
CONDITION_S: Final = 1.0
"""How old the condition in a page may be."""
LINE_BYTES_MAX: Final = 400
ANSWER_BYTES_MAX: Final = 256 << 10
_PEERS: Final = Progress._fields.index("peers_connected")
_TIMED: Final = 10
"""One answer in this many is timed: reading the thread's clock costs a tenth of an answer."""
_PORT_FREE_S: Final = 1.0
"""The process of a node that was killed ends a moment after the node."""
_RETRY_S: Final = 0.02
_AGAIN_S: Final = 1.0
_AGAIN_MAX_S: Final = 60.0
"""A process that ended is restarted after a delay, which doubles up to this limit whenever it ends
again without a request."""

logger = system.logger(__name__)
_of_facts = LimitedLog(logger)


class Watched(Protocol):
    """The node, as far as HTTP needs it."""

    def progress(self) -> tuple[Any, ...]:
        """The values of a Progress, for each request."""

    def condition(self) -> Condition:
        """At most once a second."""


class NodeHttp:
    """Opens the port and answers the process that serves it."""

    def __init__(self, node: Watched, bind: Address, names: Sequence[str] = ()) -> None:
        """`names` are host names under which requests are answered."""
        self.answers = 0
        """How often the process has asked."""
        self.used_s = 0.0
        """Approximate CPU time that the answers cost the event loop."""
        self._node = node
        self._bind = bind
        self._names = names
        self._peers: Sequence[int] = []
        self._port: socket.socket | None = None
        self._process: system.Helper | None = None
        self._socket: socket.socket | None = None
        self._again_s = _AGAIN_S
        self._restart: asyncio.TimerHandle | None = None
        self._condition_due_s = 0.0

    async def start(self) -> None:
        """Listen. Raises OSError when the port is taken."""
        self._port = await _listen(self._bind)
        self._start_process()

    def close(self) -> None:
        """End the process, and with it every connection."""
        if self._restart is not None:
            self._restart.cancel()
        self._hang_up()
        if self._process is not None:
            self._process.kill()
            self._process.wait()
        if self._port is not None:
            self._port.close()

    def _start_process(self) -> None:
        assert self._port is not None, "start() comes first"
        if self._process is not None:
            self._process.wait()  # it was killed some time ago
        self._socket, theirs = _message_pair()
        self._socket.setblocking(False)
        port = self._port.fileno()
        with theirs:
            self._process = system.start_helper(
                "replicated_exchange.cluster.node.pages",
                theirs,
                str(port),
                *self._names,
                shared=[port],
            )
        asyncio.get_running_loop().add_reader(self._socket, self._on_readable, self._socket)
        self.tell_condition()

    def _on_readable(self, theirs: socket.socket) -> None:
        is_timed = self.answers % _TIMED == 0
        begun_s = system.thread_time() if is_timed else 0.0
        try:
            data = theirs.recv(LINE_BYTES_MAX)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if data == QUESTION:
            self._again_s = _AGAIN_S
            self.answers += 1
            if system.monotonic() >= self._condition_due_s:
                self.tell_condition()
                begun_s = system.thread_time()  # the condition has counted its own time
            self._tell(PROGRESS, self._progress)
            if is_timed:
                ended_s = system.thread_time()
                clock_s = system.thread_time() - ended_s
                self.used_s += _TIMED * (ended_s - begun_s - clock_s)
        elif data:
            logger.warning("HTTP: %s", data.decode("utf-8", "replace"))
        else:
            self._ended()

    def _progress(self) -> tuple[Any, ...]:
        """A page that shows a new peer also shows its lag and the warnings about it."""
        progress = self._node.progress()
        if progress[_PEERS] != self._peers:
            self._peers = progress[_PEERS]
            self.tell_condition()
        return progress

    def tell_condition(self) -> None:
        """Send the condition now."""
        if self._socket is None:
            return
        begun_s = system.thread_time()
        self._condition_due_s = system.monotonic() + CONDITION_S
        self._tell(CONDITION, self._node.condition)
        self.used_s += system.thread_time() - begun_s

    def _tell(self, kind: bytes, collect: Callable[[], tuple[Any, ...]]) -> None:
        assert self._socket is not None, "the HTTP process is not running"
        try:
            self._socket.send(kind + pack(collect()))
        except BlockingIOError:
            pass  # it is stopped, and gets the next one
        except Exception as error:  # a bug in a read changes nothing, and stops no node
            _of_facts.warning("cannot collect the status for the HTTP pages", exc_info=error)

    def _ended(self) -> None:
        """The process was ended by an operator, by the kernel for lack of memory, or by a bug."""
        assert self._process is not None, "somebody has spoken"
        self._hang_up()
        self._process.kill()
        text = "the process that serves HTTP, pid %d, has ended; another one starts in %.0f s"
        logger.warning(text, self._process.pid, self._again_s)
        self._restart = asyncio.get_running_loop().call_later(self._again_s, self._start_process)
        self._again_s = min(2 * self._again_s, _AGAIN_MAX_S)

    def _hang_up(self) -> None:
        if self._socket is not None:
            asyncio.get_running_loop().remove_reader(self._socket)
            self._socket.close()
            self._socket = None


def _message_pair() -> tuple[socket.socket, socket.socket]:
    """Two connected sockets that keep the bounds of messages."""
    if sys.platform == "linux":
        pair = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    else:
        # Datagrams do not report the other side's end, which an embedded node does not need. On
        # macOS, the buffers bound their size, by default at 2 KiB.
        pair = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
        pair[0].setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, ANSWER_BYTES_MAX)
        pair[1].setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2 * ANSWER_BYTES_MAX)
    return pair


async def _listen(bind: Address) -> socket.socket:
    """A socket that listens there. Raises OSError when the port is taken."""
    loop = asyncio.get_running_loop()
    found = await loop.getaddrinfo(*bind, family=socket.AF_INET, type=socket.SOCK_STREAM)
    give_up_s = loop.time() + _PORT_FREE_S
    while True:
        try:
            return socket.create_server(found[0][4][:2])
        except OSError as error:
            if error.errno != errno.EADDRINUSE or loop.time() > give_up_s:
                raise
        await asyncio.tasks.sleep(_RETRY_S)
