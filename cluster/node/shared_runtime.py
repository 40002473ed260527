"""The runtime of a node that shares its process with other services, and so cannot fork."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from concurrent.futures import Future
from typing import Any, TypeVar

from replicated_exchange.cluster.codec import pack, unpack
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.forks import ChildFailed, Done
from replicated_exchange.cluster.runtime import Flusher, LiveRuntime
from replicated_exchange.cluster.storage.journal import FlushDone, FlushJob, Journal, try_flush

T = TypeVar("T")


class SharedRuntime(LiveRuntime):
    """All work beside the loop runs on the threads of cluster/machine/system.py."""

    def flusher(self, journal: Journal, done: FlushDone) -> Flusher:
        return _PooledFlusher(journal, done)

    def fork(
        self,
        purpose: str,
        read: Callable[[], Iterable[T]],
        work: Callable[[Iterable[T]], Any],
        done: Done,
    ) -> None:
        """Read the state at once, because there is no copy of the memory."""
        values = list(read())

        def as_child() -> Any:
            try:
                return unpack(pack(work(values)))
            except Exception as error:
                raise ChildFailed(str(error) or type(error).__name__) from error

        self.background(as_child, done)


class _PooledFlusher:
    def __init__(self, journal: Journal, done: FlushDone) -> None:
        self._journal, self._done = journal, done
        self._thread = system.executor(1, "journal")
        self._on_loop = asyncio.get_running_loop().call_soon_threadsafe

    def submit(self, job: FlushJob) -> None:
        def ended(flush: Future[Exception | None]) -> None:
            if not flush.cancelled():
                self._on_loop(self._done, job, flush.result())

        self._thread.submit(try_flush, self._journal, job).add_done_callback(ended)

    def run(self, job: FlushJob) -> None:
        self._done(job, try_flush(self._journal, job))

    def close(self) -> None:
        self._thread.shutdown()
