"""Votes and acknowledgements wait here until the disk has what they promise.

The journal is written and synced one flush at a time, on a thread of its own unless the disk is
fast, so that heartbeats continue while a disk is slow.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from replicated_exchange import native
from replicated_exchange.cluster.codec import decode_raft_message
from replicated_exchange.cluster.fast_path import NO_FAST_PATH
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.runtime import Message, Network, Runtime
from replicated_exchange.cluster.storage.journal import FEW_BYTES, FlushJob, Journal

_DISK_HANGS_S: Final = 1.0
"""A flush that takes longer counts as a disk that hangs."""
_SLOW_S: Final = 0.020
"""After a slower flush, the thread runs one further flush for each millisecond that it took. The
time includes waiting for a core: with a lower limit, a busy machine would keep the thread busy,
and each order would wait for two more changes of threads."""
_THREAD_FLUSHES_MAX: Final = 100
_WAITING_BYTES_MAX: Final = 32 << 20
"""A follower takes no more entries while this much waits for the disk."""

logger = system.logger(__name__)


class DiskGate:
    """The flushes of one journal and the messages that wait for them. `on_durable()` follows each
    flush. `on_error(error)` follows a failed one, after which no message may leave."""

    __slots__ = native.slots_of("DiskGate")

    def __init__(
        self,
        journal: Journal,
        runtime: Runtime,
        network: Network,
        *,
        on_durable: Callable[[], None],
        on_error: Callable[[BaseException], None],
    ) -> None:
        self._journal = journal
        self._time = runtime.time
        self._network = network
        self._on_durable = on_durable
        self._on_error = on_error
        self._started = self._done = 0
        """Numbers of the flushes that have started and ended. At most one runs at a time."""
        self._started_s = 0.0
        self._messages: deque[tuple[int, int, int | None, Message | bytes]] = deque()
        """Ticket, peer, epoch and message. The fast path leaves its acknowledgement as a frame."""
        self.fast_path = NO_FAST_PATH
        self._on_thread = 0
        """Number of fast flushes before the loop runs one itself again."""
        self._is_behind = False
        """Whether the log has warned that the disk does not keep up."""
        self._closed = False
        self._flusher = runtime.flusher(journal, self._flushed)

    def close(self, *, flush: bool) -> None:
        """End the disk thread, after a last flush if `flush` is set."""
        if not self._closed:
            if flush:
                self.flush()
            self._flusher.close()
        self._closed = True

    @property
    def hangs(self) -> bool:
        """Whether the running flush takes too long. Such a node must neither lead nor stand: it
        would commit nothing while its heartbeats continue."""
        return self._started > self._done and self._time() - self._started_s > _DISK_HANGS_S

    def has_room(self) -> bool:
        """Whether more entries may wait for the disk. Logs the first refusal."""
        if self._journal.waiting_bytes < _WAITING_BYTES_MAX:
            return True
        if not self._is_behind:
            self._is_behind = True
            logger.warning(
                "the disk does not keep up: %d MiB of the journal are not yet written. This node "
                "takes no more entries until there is room, and then requests them again",
                self._journal.waiting_bytes >> 20,
            )
        return False

    def stalled(self, late_s: float) -> None:
        """Do not count a stall of the event loop against the running flush."""
        self._started_s += late_s

    @property
    def holds_vote_request(self) -> bool:
        """Whether a request for votes still waits for the disk. A new term would void it."""
        return any(_unpacked(message)["type"] == "request_vote" for *_, message in self._messages)

    @property
    def ticket(self) -> int:
        """Number of the flush that covers everything in the journal now."""
        return self._started + (1 if self._journal.needs_sync() else 0)

    def is_served(self, ticket: int) -> bool:
        """Whether that flush has returned."""
        return ticket <= self._done

    def hold(self, peer_id: int, epoch: int | None, message: Message) -> None:
        """Send a message once everything in the journal now is durable. An acknowledgement has an
        `epoch` and leaves only on that connection. It replaces the previous one if both wait for
        the same flush, because there may be thousands."""
        place = (self.ticket, peer_id, epoch)
        if epoch is not None and self._messages and self._messages[-1][:3] == place:
            self._messages.pop()
        self._messages.append((*place, message))

    def drop_held(self) -> None:
        """O5: forget the messages that wait. They were promises to the former voters."""
        self._messages.clear()

    @property
    def would_block(self) -> bool:
        """Whether `flush(at_once=True)` would hold the loop instead of waking the thread."""
        return not self._on_thread and self._journal.waiting_bytes <= FEW_BYTES

    def flush(self, *, at_once: bool = False) -> None:
        """Start a flush unless one is running. `at_once`: the loop has nothing else to do, so it
        may write a few bytes to a fast disk itself, which is quicker than waking the thread."""
        if self._started == self._done and self._journal.needs_sync():
            job = self._journal.flush_begin()
            if job is not None:
                self._started += 1
                self._started_s = self._time()
                if at_once and not self._on_thread and self._journal.only_writes(job):
                    self._flusher.run(job)
                else:
                    self._flusher.submit(job)

    def _flushed(self, job: FlushJob, error: BaseException | None) -> None:
        if self._closed:
            return
        if error is None and self.fast_path.flushed(job):
            return
        try:
            if error is not None:
                raise error
            self._journal.flush_end(job)
            self._done += 1
            took_s = self._time() - self._started_s
            if took_s > _SLOW_S:
                self._on_thread = min(self._on_thread + round(1_000 * took_s), _THREAD_FLUSHES_MAX)
            elif self._on_thread:
                self._on_thread -= 1
            if self._is_behind and not self._journal.needs_sync():
                self._is_behind = False
                logger.info("the disk has caught up with the journal")
            while self._messages and self.is_served(self._messages[0][0]):
                _, peer_id, epoch, message = self._messages.popleft()
                if epoch is None or self._network.epoch(peer_id) == epoch:
                    self._network.send(peer_id, _unpacked(message))
            self._on_durable()
        except Exception as raised:
            self._on_error(raised)


def _unpacked(message: Message | bytes) -> Message:
    return decode_raft_message(message[4:]) if isinstance(message, bytes) else message
