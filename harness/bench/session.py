"""One client of a load: its socket, its requests and a recording of its answers."""

from __future__ import annotations

import socket
import ssl
import time
from array import array
from pathlib import Path
from typing import Final

from cluster.settings import Address
from cluster.tls import node_name
from harness.bench.flow import Flow
from harness.bench.frames import FixFrames, Frames, OuchFrames
from harness.bench.recording import Recording
from harness.bench.scan import FixScanner, OuchScanner, Scanner

LOGIN_TIMEOUT_S: Final = 10.0
SERVER_NAME: Final = node_name(1)
"""Every exchange with TLS has this certificate, and it is valid for a server."""
_READ_BYTES: Final = 1 << 18
_UNSENT_BYTES_MAX: Final = 1 << 20
"""Bounds the client's memory when the exchange does not read."""


class LoadError(Exception):
    """A session could not start, or the exchange ended it."""


class LoadSession:
    """Sends the requests of a flow on demand and records every received byte.

    The driver sets `sent_ns[n]`, the time.perf_counter_ns at which request n was sent or due.
    """

    def __init__(
        self, name: str, flow: Flow, frames: Frames, scanner: Scanner, recording: Recording
    ) -> None:
        self.name = name
        self.flow = flow
        self.sent = 0
        self.answered = 0
        """As counted by the scan."""
        self.sent_ns = array("q")
        self.recording = recording
        self._frames = frames
        self._scanner = scanner
        self._unsent = b""
        self._socket: socket.socket | None = None
        self._written_ns = 0

    # ---- life ----

    def connect(self, address: Address, tls: ssl.SSLContext | None = None) -> None:
        """Connect and log on. With `tls` the gateway shows the certificate of SERVER_NAME. Raises
        LoadError, OSError."""
        self._socket = socket.create_connection(address, timeout=LOGIN_TIMEOUT_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls is not None:
            self._socket = tls.wrap_socket(self._socket, server_hostname=SERVER_NAME)
        self._socket.sendall(self._scanner.login())
        while not self._scanner.logged_on:
            self.receive()
        self._socket.setblocking(False)

    def fileno(self) -> int:
        """For select()."""
        assert self._socket is not None, "connect() comes first"
        return self._socket.fileno()

    def close(self) -> None:
        """Close the connection and release the files."""
        if self._socket is not None:
            self._socket.close()
        self._frames.close()
        self.recording.close()

    # ---- in ----

    def receive(self) -> int:
        """Read available data; returns how many requests it answers. Raises LoadError if the
        exchange has closed the connection."""
        assert self._socket is not None, "connect() comes first"
        try:
            data = self._socket.recv(_READ_BYTES)
            # With TLS that is one record; select() does not see further buffered ones.
            while isinstance(self._socket, ssl.SSLSocket) and self._socket.pending():
                data += self._socket.recv(_READ_BYTES)
        except (BlockingIOError, ssl.SSLWantReadError):
            return 0
        except OSError as error:
            raise LoadError(f"{self.name}: {error}") from error
        if not data:
            raise LoadError(f"{self.name}: the exchange has ended the connection")
        self.recording.add(data)
        count = self._scanner.feed(data)
        self.answered += count
        return count

    # ---- out ----

    @property
    def left(self) -> int:
        """The number of requests not yet sent."""
        return self._frames.count - self.sent

    @property
    def wants_to_write(self) -> bool:
        """Whether the socket did not take all that was sent."""
        return bool(self._unsent)

    @property
    def may_send(self) -> bool:
        """False while too much waits for the socket."""
        return len(self._unsent) < _UNSENT_BYTES_MAX

    def send(self, count: int) -> int:
        """Send the next requests, up to `count` of them; returns how many."""
        count = min(count, self.left)
        if count:
            self._write(self._frames.take(self.sent, count))
            self.sent += count
        return count

    def ask_whether_that_is_all(self) -> None:
        """`has_heard_all` becomes true after everything that the requests so far have caused."""
        self._write(self._scanner.question(self.sent))

    @property
    def has_heard_all(self) -> bool:
        """Whether the latest question was answered."""
        return self._scanner.settled

    def stay_alive(self, now_ns: int, idle_ns: int) -> None:
        """Send a heartbeat after `idle_ns` of silence."""
        if now_ns - self._written_ns > idle_ns and self._scanner.heartbeat:
            self._write(self._scanner.heartbeat)

    def flush(self) -> None:
        """Write unsent data when the socket is writable."""
        unsent, self._unsent = self._unsent, b""
        self._write(unsent)

    def _write(self, data: bytes) -> None:
        assert self._socket is not None, "connect() comes first"
        self._written_ns = time.perf_counter_ns()
        if self._unsent:
            self._unsent += data
            return
        try:
            taken = self._socket.send(data)
        except (BlockingIOError, ssl.SSLWantWriteError):
            taken = 0
        except OSError as error:
            raise LoadError(f"{self.name}: {error}") from error
        if taken < len(data):
            self._unsent = data[taken:]


def make_session(entry: str, name: str, flow: Flow, folder: Path, count: int) -> LoadSession:
    """A client over "fix" or "ouch" with `count` requests. `folder` takes the files. Raises
    OSError."""
    recording = Recording(folder)
    if entry == "ouch":
        return LoadSession(name, flow, OuchFrames(flow, count), OuchScanner(name), recording)
    frames = FixFrames(flow, name, count, folder)
    return LoadSession(name, flow, frames, FixScanner(name), recording)
