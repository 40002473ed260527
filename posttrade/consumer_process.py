"""Runs the methods of one consumer in a helper process, which has a GIL of its own.

The reader, the cursor, the status and the metrics stay in the post-trade process. It keeps an
instance of the consumer that it never opens, and each call carries the consumer's `shared`
attributes there and back. During a call, the helper's log and its questions to the Takeover go to
the post-trade process too. So the helper has no port and no configuration, and is idle between
calls.
"""

from __future__ import annotations

import contextlib
import ctypes
import gc
import logging
import os
import pickle
import signal
import socket
import sys
import traceback
from collections.abc import Callable
from enum import Enum, auto
from functools import partial
from io import BytesIO
from pathlib import Path
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.machine import folders, system
from replicated_exchange.cluster.machine.cores import usable_cores
from replicated_exchange.cluster.machine.garbage import CONSUMERS_YOUNG_OBJECTS, keep_buffers
from replicated_exchange.posttrade.consumer import Consumer, Unavailable
from replicated_exchange.posttrade.restore_confirmation import Takeover

CORES_MIN: Final = 4
"""With fewer, the nodes and the gateways leave no core for a helper."""
_LENGTH_BYTES: Final = 8
_PR_SET_PDEATHSIG: Final = 1


def has_cores() -> bool:
    """Whether helpers would gain anything. Only Linux kills them with their parent."""
    return sys.platform == "linux" and system.owns_process() and usable_cores() >= CORES_MIN


class _Greeting(NamedTuple):
    parent_pid: int
    cores: set[int]
    log_level: int
    data_folders: list[tuple[Path, int]]
    make: Callable[[], Consumer]


class _Subject(Enum):
    """Of a message from the helper."""

    LOG = auto()
    TAKEOVER = auto()
    DONE = auto()


class _Outcome(NamedTuple):
    result: Any = None
    error: Exception | None = None

    @classmethod
    def of(cls, call: Callable[[], Any]) -> _Outcome:
        try:
            return cls(call())
        except Exception as error:
            trace = "".join(traceback.format_exception(error))
            try:
                copy = pickle.loads(pickle.dumps(error))  # noqa: S301  its own bytes
            except Exception:
                copy = RuntimeError(repr(error))
            copy.add_note(trace)  # a pickle has no traceback
            return cls(error=copy)

    def unwrap(self) -> Any:
        if self.error is not None:
            raise self.error
        return self.result


class _Link:
    """Pickles between two processes of one program. Raises OSError after the other has ended."""

    def __init__(self, own_end: socket.socket) -> None:
        self._socket = own_end
        self.takeover: Takeover | None = None
        """The one that has been sent. The other process gets a stand-in for it."""

    def send(self, *message: Any) -> None:
        pickler = pickle.Pickler(file := BytesIO(), pickle.HIGHEST_PROTOCOL)
        pickler.dispatch_table = {Takeover: self._keep}
        pickler.dump(message)
        self._socket.sendall(file.tell().to_bytes(_LENGTH_BYTES))
        self._socket.sendall(file.getbuffer())

    def _keep(self, takeover: Takeover) -> tuple[Any, ...]:
        self.takeover = takeover
        return _ParentsTakeover, ()

    def receive(self) -> Any:
        size = int.from_bytes(self._read(_LENGTH_BYTES))
        return pickle.loads(self._read(size))  # noqa: S301  no other program has the socket

    def _read(self, size: int) -> bytearray:
        rest = memoryview(data := bytearray(size))
        while rest:
            if not (count := self._socket.recv_into(rest)):
                raise ConnectionResetError
            rest = rest[count:]
        return data

    def close(self) -> None:
        self._socket.close()


# --- in the post-trade process ---


class ConsumerProcess:
    """`make` must be picklable. Call it from one thread that lasts until `end`, because the kernel
    kills the helper when the thread that has started it ends."""

    def __init__(self, make: Callable[[], Consumer]) -> None:
        self._make = make
        self._running: tuple[system.Helper, _Link] | None = None

    def call(self, method: Any, *arguments: Any) -> Any:
        """Call the same method as `method` of the helper's consumer. This starts a helper if none
        runs. Raises what the method raises, and Unavailable if the helper ends."""
        consumer: Consumer = method.__self__
        if self._running is None and method.__name__ == "close":
            return None
        try:
            link = self._running[1] if self._running else self._start()
            link.send(method.__name__, arguments, _shared_of(consumer))
            outcome, changed = self._answer(link)
        except OSError as error:
            cause = "has ended" if isinstance(error, ConnectionError) else f"has failed ({error})"
            self.end()
            raise Unavailable(
                f"its helper process {cause}, and is started again. If that repeats, check "
                "whether the machine lacks memory"
            ) from error
        vars(consumer).update(changed)
        return outcome.unwrap()

    def _start(self) -> _Link:
        ours, theirs = socket.socketpair()
        link, data_folders = _Link(ours), folders.data_folders()
        with theirs:
            helper = system.start_helper(__name__, theirs, shared=[fd for _, fd in data_folders])
        self._running = helper, link
        level, cores = logging.getLogger().getEffectiveLevel(), os.sched_getaffinity(0)
        link.send(_Greeting(os.getpid(), cores, level, data_folders, self._make))
        return link

    def _answer(self, link: _Link) -> tuple[_Outcome, dict[str, object]]:
        """Serve the helper until its method has returned."""
        while True:
            match link.receive():
                case _Subject.LOG, fields:
                    record = logging.makeLogRecord(fields)
                    logging.getLogger(record.name).handle(record)
                case _Subject.TAKEOVER, name, arguments:
                    link.send(_Outcome.of(partial(getattr(link.takeover, name), *arguments)))
                case _Subject.DONE, outcome, changed:
                    return outcome, changed

    def end(self) -> None:
        running, self._running = self._running, None
        if running is not None:
            helper, link = running
            link.close()
            helper.kill()
            helper.wait()


def _shared_of(consumer: Consumer) -> dict[str, object]:
    return {name: getattr(consumer, name) for name in ("reached_ns", *consumer.shared)}


# --- in the helper ---

_parent: _Link


class _ParentsTakeover:
    """Stands for the Takeover, which all consumers and the status share."""

    def __getattr__(self, name: str) -> Callable[..., Any]:
        if name.startswith("_"):
            raise AttributeError(name)
        return partial(self._call, name)

    def _call(self, name: str, *arguments: Any) -> Any:
        _parent.send(_Subject.TAKEOVER, name, arguments)
        (outcome,) = _parent.receive()
        return outcome.unwrap()


class _ParentsLog(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        text = {"msg": self.format(record), "args": (), "exc_info": None, "exc_text": None}
        _parent.send(_Subject.LOG, vars(record) | text)


def serve(own_end: socket.socket) -> None:
    """Run the calls of the post-trade process until it ends."""
    global _parent  # noqa: PLW0603  the stand-in of the Takeover is made by pickle
    _parent = _Link(own_end)
    with contextlib.suppress(ConnectionError):
        (greeting,) = _parent.receive()
        # A write must not outlast a killed process, whose successor may already be running.
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        if os.getppid() != greeting.parent_pid:
            return
        os.sched_setaffinity(0, greeting.cores)  # other helpers leave the cores of their parent
        logging.basicConfig(
            level=greeting.log_level, format="%(message)s", handlers=[_ParentsLog()]
        )
        folders.inherit(greeting.data_folders)
        consumer = greeting.make()
        keep_buffers()
        gc.freeze()
        gc.set_threshold(CONSUMERS_YOUNG_OBJECTS)
        while True:
            name, arguments, shared = _parent.receive()
            vars(consumer).update(shared)
            outcome = _Outcome.of(partial(getattr(consumer, name), *arguments))
            now = _shared_of(consumer)
            changed = {key: value for key, value in now.items() if value is not shared[key]}
            _parent.send(_Subject.DONE, outcome, changed)


if __name__ == "__main__":
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGQUIT, signal.SIGHUP, signal.SIGUSR1):
        signal.signal(number, signal.SIG_IGN)  # the post-trade process still closes the consumer
    # Pickles name the classes of this module, so they must not be those of `__main__`.
    from replicated_exchange.posttrade import consumer_process

    consumer_process.serve(socket.socket(fileno=os.dup(sys.stdin.fileno())))
