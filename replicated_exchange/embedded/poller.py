"""The selector of an embedded loop. It decides when a socket's bytes arrive, and when virtual time
moves: as soon as no socket is ready, to the next timer."""

from __future__ import annotations

import contextlib
import itertools
import math
import select
import selectors
import socket
import sys
from collections.abc import Callable
from typing import Any, Final, TypeAlias

from replicated_exchange.cluster.machine import system
from replicated_exchange.embedded.clock import VirtualClock

_KERNEL_S: Final = 0.002
"""How long the kernel may take to move bytes between two sockets of this process. Linux does so
within the call that sends, unless a buffer is full."""
_HELD_S: Final = 0.001

Ready: TypeAlias = list[tuple[selectors.SelectorKey, int]]


if sys.platform == "linux":
    _Selector = selectors.EpollSelector
else:
    _Selector = selectors.PollSelector


class Poller(_Selector):
    """It reports sockets in the order of their registration, so a run repeats."""

    def __init__(self, clock: VirtualClock | None) -> None:
        super().__init__()
        self._clock = clock
        self._inner: Any = self
        self.delay_s: Callable[[selectors.SelectorKey], float] | None = None
        """Returns how long the bytes wait that a socket has just received."""
        self.is_paused: Callable[[selectors.SelectorKey], bool] | None = None
        self.is_lost: Callable[[], bool] | None = None
        """Whether the next datagram of a socket is dropped."""
        self.awaits_outside: Callable[[], bool] = lambda: False
        """Whether a thread or a process is at work, for which virtual time keeps the real pace."""
        self._due_s: dict[int, float] = {}
        self._holds_some = False
        self._numbers = itertools.count()
        self._places: dict[int, int] = {}
        self._writers: set[int] = set()

    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        key = super().register(fileobj, events, data)
        self._places[key.fd] = next(self._numbers)
        if events & selectors.EVENT_WRITE:
            self._writers.add(key.fd)
        return key

    def unregister(self, fileobj: Any) -> selectors.SelectorKey:
        key = super().unregister(fileobj)
        self._due_s.pop(key.fd, None)
        self._writers.discard(key.fd)
        return key

    def select(self, timeout: float | None = None) -> Ready:
        clock = self._clock
        if clock is None and self.delay_s is None and self.is_paused is None and not self.is_lost:
            return super().select(timeout)
        if clock is not None:
            clock.turn()
        if (ready := self._poll(0)) or timeout == 0:
            return ready
        wait_s = math.inf if timeout is None else timeout
        now_s = self._now_s()
        for due_s in self._due_s.values():
            if due_s > now_s:  # bytes that are overdue wait for a paused host
                wait_s = min(wait_s, due_s - now_s)
        if clock is None or wait_s == math.inf or self.awaits_outside():
            begun_s = system.real.monotonic()
            ready = self._wait(wait_s)
            if clock is not None:
                clock.wait(min(wait_s, system.real.monotonic() - begun_s))
        elif not (self._kernel_is_busy() and (ready := self._wait(min(wait_s, _KERNEL_S)))):
            clock.wait(wait_s)
        return ready

    def _kernel_is_busy(self) -> bool:
        return sys.platform != "linux" or bool(self._writers)

    def _now_s(self) -> float:
        return system.real.monotonic() if self._clock is None else self._clock.monotonic()

    def _wait(self, wait_s: float) -> Ready:
        if self._holds_some:  # the kernel would return at once
            system.real.sleep(min(wait_s, _HELD_S))
            wait_s = 0
        return self._poll(None if wait_s == math.inf else wait_s)

    def _poll(self, timeout_s: float | None) -> Ready:
        found = ready = self._ready_now() if timeout_s == 0 else super().select(timeout_s)
        if not (found or self._due_s):
            self._holds_some = False
            return found
        if len(ready) > 1:
            ready.sort(key=lambda each: self._places[each[0].fd])
        if (is_paused := self.is_paused) is not None:
            ready = [each for each in ready if not is_paused(each[0])]
        if self.delay_s is not None:
            ready = [(key, due) for key, events in ready if (due := self._due(key, events))]
        elif self._due_s:
            self._due_s.clear()
        self._holds_some = len(ready) < len(found)
        if self.is_lost is not None:
            for key, _ in ready:
                _drop_datagrams(key.fileobj, self.is_lost)
        return ready

    def _ready_now(self) -> Ready:
        """The base class's select(0), without the steps that only a wait needs."""
        keys, ready = self._inner._fd_to_key, []
        for descriptor, flags in self._inner._selector.poll(0):
            if (key := keys.get(descriptor)) is not None:
                reads = selectors.EVENT_READ if flags & ~select.POLLOUT else 0
                writes = selectors.EVENT_WRITE if flags & ~select.POLLIN else 0
                ready.append((key, (reads | writes) & key.events))
        return ready

    def _due(self, key: selectors.SelectorKey, events: int) -> int:
        if events & selectors.EVENT_READ and self.delay_s is not None:
            now_s = self._now_s()
            if key.fd not in self._due_s:
                self._due_s[key.fd] = now_s + self.delay_s(key)
            if self._due_s[key.fd] > now_s:
                return events & ~selectors.EVENT_READ
            del self._due_s[key.fd]
        return events

    def forget_delays(self) -> None:
        """Ask `delay_s` again for all bytes that wait."""
        self._due_s.clear()

    def modify(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        key = super().modify(fileobj, events, data)
        (self._writers.add if events & selectors.EVENT_WRITE else self._writers.discard)(key.fd)
        if not events & selectors.EVENT_READ:
            self._due_s.pop(key.fd, None)
        return key


def _drop_datagrams(link: object, is_lost: Callable[[], bool]) -> None:
    if isinstance(link, socket.socket) and link.type == socket.SOCK_DGRAM:
        with contextlib.suppress(BlockingIOError):
            while link.recv(1, socket.MSG_PEEK) and is_lost():
                link.recv(1)
