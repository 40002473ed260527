"""Answers to queries that grow with the state. They are built and packed in short steps, with
pauses, so that orders pass in between."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Generator, Hashable
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.cluster.codec import Packed, array_head, pack
from replicated_exchange.cluster.runtime import Runtime

Steps: TypeAlias = Generator[None, None, Any]
"""Yields after each step, and returns the answer or raises ValueError."""

SLICE_S: Final = 0.0005
"""An order needs several turns of the loop, and waits for at most one slice in each."""
_REST_S: Final = 0.002
"""The pause after a slice. It leaves the CPU to the threads and nodes that orders wait for."""
WAITING_MAX: Final = 16
"""Unanswered long queries of one connection."""
_ROWS_PACKED_TOGETHER: Final = 500


class _Query(NamedTuple):
    asker: Hashable
    steps: Steps
    reply: Callable[[bool, Any], None]


class LongAnswers:
    """The long queries of all connections of a port. They run one after the other, so only one
    answer takes memory."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._waiting: deque[_Query] = deque()
        self._counts: Counter[Hashable] = Counter()
        self._is_scheduled = False

    def add(self, asker: Hashable, steps: Steps, reply: Callable[[bool, Any], None]) -> None:
        """Call `reply(True, answer)` or `reply(False, reason)`; at once if one slice suffices and
        no other query waits."""
        if self._counts[asker] >= WAITING_MAX:
            reply(False, f"{WAITING_MAX} long queries are unanswered: wait for their answers first")
            return
        self._counts[asker] += 1
        self._waiting.append(_Query(asker, _packed(steps), reply))
        if not self._is_scheduled:
            self._run()

    def drop(self, asker: Hashable) -> None:
        """Forget the queries of a connection that has ended."""
        if self._counts.pop(asker, 0):
            self._waiting = deque(each for each in self._waiting if each.asker is not asker)

    def _run(self) -> None:
        self._is_scheduled = True
        end_s = self._runtime.time() + SLICE_S
        while self._waiting and self._runtime.time() < end_s:
            try:
                next(self._waiting[0].steps)
            except StopIteration as end:
                self._finish(True, end.value)
            except ValueError as error:
                self._finish(False, str(error))
        self._is_scheduled = bool(self._waiting)
        if self._waiting:
            self._runtime.call_later(_REST_S, self._run)

    def _finish(self, is_answered: bool, value: Any) -> None:
        query = self._waiting.popleft()
        self._counts[query.asker] -= 1
        query.reply(is_answered, value)


def _packed(steps: Steps) -> Steps:
    return (yield from _with_packed_rows((yield from steps), depth=2))


def _with_packed_rows(value: Any, depth: int) -> Steps:
    """The same value, with its long arrays packed already. They are at most `depth` levels down."""
    if isinstance(value, list | tuple) and len(value) > _ROWS_PACKED_TOGETHER:
        packed = bytearray(b"\xdd" + len(value).to_bytes(4))
        for first in range(0, len(value), _ROWS_PACKED_TOGETHER):
            rows = value[first : first + _ROWS_PACKED_TOGETHER]
            packed += memoryview(pack(rows))[len(array_head(len(rows))) :]
            yield
        return Packed(packed)
    if not depth or not isinstance(value, dict | tuple):
        return value
    fields = []
    for each in value.values() if isinstance(value, dict) else value:
        fields.append((yield from _with_packed_rows(each, depth - 1)))
    return dict(zip(value, fields, strict=True)) if isinstance(value, dict) else fields
