"""MoldUDP64 re-requests over UDP: server and client.

An answer is one ordinary downstream packet in one datagram; the client requests the rest again.
Malformed requests, other sessions and unpublished numbers get no answer.

A restore or a rescue leaves a gap in the numbers (cluster/gaps.py). A request for the first number
of a gap gets a heartbeat with the number after it, where the receiver continues. A request for a
later number of the gap comes from a receiver that has lost messages in its books. It gets End of
Session, with the number of the first lost message.

A 20-byte request with a forged source can draw a 1,400-byte answer. So the server limits the
answers per second of each source host and the total bytes per second, and can restrict sources to
the members' networks. An answer from the files costs far more than one from memory, so these
together get a tenth of the process's time.
"""

from __future__ import annotations

import asyncio
import socket
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from ipaddress import ip_address

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address
from replicated_exchange.marketdata.message_store import MessageStore
from replicated_exchange.marketdata.settings import ServerSettings, each_of
from replicated_exchange.protocols import moldudp64
from replicated_exchange.protocols.moldudp64 import (
    DataPacket,
    EndOfSession,
    Heartbeat,
    MoldUDP64Error,
)

BUCKETS = 4_096
"""Token buckets shared by all source hosts."""
BYTES_BURST_S = 0.25
"""Allows the burst of requests from a member that is starting."""
REQUESTS_PER_TURN = 64
"""Requests answered before yielding to the loop."""
BUSY_SHARE = 0.1
"""Maximum share of the time spent on answers from the files."""
BURST_S = 0.05
"""Time that such answers may take in one burst after an idle period."""
LARGEST_REQUEST = 64
"""Bytes read of a datagram; a request has 20, and a longer one is malformed."""


@dataclass(slots=True)
class ReRequestCounters:
    """Requests by outcome."""

    answered: int = 0
    malformed: int = 0
    other_session: int = 0
    not_published: int = 0
    rate_limited: int = 0
    not_allowed: int = 0  # from outside the allowed networks
    dropped: int = 0  # the kernel did not take the answer
    messages: int = 0  # sent in answers


class TokenBucket:
    """A budget that grows by `per_second`, up to `burst`. The caller spends from `left`."""

    def __init__(self, per_second: float, burst: float) -> None:
        self.left = self._burst = burst
        self._per_second = per_second
        self._counted_s = 0.0

    def refill(self, now_s: float) -> float:
        """Bring `left` up to date and return it."""
        self.left = min(self._burst, self.left + (now_s - self._counted_s) * self._per_second)
        self._counted_s = now_s
        return self.left


class RateLimiter:
    """Token buckets of source hosts: `per_second` requests on average, as many again in a burst.

    Sources can be forged, so their number is unbounded. They share a fixed number of buckets by a
    hash that differs per process: no flood of sources evicts a bucket, and an attacker cannot
    choose whose bucket to drain.
    """

    def __init__(self, per_second: int, buckets: int = BUCKETS) -> None:
        self._buckets = [TokenBucket(per_second, per_second) for _ in range(buckets)]

    def allow(self, host: str, now_s: float) -> bool:
        """True when this request is within the rate; counts it."""
        bucket = self._buckets[hash(host) % len(self._buckets)]
        if allowed := bucket.refill(now_s) >= 1:
            bucket.left -= 1
        return allowed


class ReRequestServer:
    """Answers from a MessageStore on a UDP socket.

    Nothing is queued: an answer that the kernel does not accept at once is dropped and counted.
    """

    def __init__(
        self,
        session: str,
        store: MessageStore,
        settings: ServerSettings,
        on_older: Callable[[int], None] = lambda _: None,
        gaps: Gaps | None = None,
        catch_up: Callable[[], None] = lambda: None,
    ) -> None:
        """`on_older` is called with the number of a requested message older than the store.
        `catch_up` is called before the answer to a request for newer ones."""
        self.counters = ReRequestCounters()
        self._session = session
        self._session_field = moldudp64.session_field(session)
        self._store = store
        self._on_older = on_older
        self._catch_up = catch_up
        self._gaps = Gaps() if gaps is None else gaps
        self._max_payload = settings.max_payload
        self._limiter = RateLimiter(settings.rerequests_per_s)
        bytes_per_s = settings.rerequest_bytes_per_s
        self._bytes = TokenBucket(bytes_per_s, bytes_per_s * BYTES_BURST_S)
        self._file_time = TokenBucket(BUSY_SHARE, BURST_S)
        self._networks = settings.rerequest_networks
        self._socket: socket.socket | None = None

    def start(self, bind: Address) -> None:
        """Listen on the running event loop. Raises OSError if the address is in use."""
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        try:
            self._socket.setblocking(False)
            self._socket.bind(bind)
        except OSError as error:
            self.close()
            raise OSError(error.errno, f"{error.strerror}: UDP {bind}") from error
        asyncio.get_running_loop().add_reader(self._socket, self._on_readable, self._socket)

    def close(self) -> None:
        """Stop listening. Idempotent."""
        if self._socket is not None:
            asyncio.get_running_loop().remove_reader(self._socket)
            self._socket.close()
            self._socket = None

    @property
    def address(self) -> Address:
        """The listening address, with the actual port if `start` was given 0."""
        assert self._socket is not None, "address before start"
        return Address(*self._socket.getsockname())

    def _on_readable(self, server_socket: socket.socket) -> None:
        for _ in range(REQUESTS_PER_TURN):
            try:
                data, source = server_socket.recvfrom(LARGEST_REQUEST)
            except OSError:  # nothing left, or an ICMP error from a requester
                return
            answer = self.answer(data, source[0], system.monotonic())
            if answer is None:
                continue
            try:
                server_socket.sendto(answer, source)
            except OSError:
                self.counters.dropped += 1

    def answer(self, data: bytes, host: str, now_s: float) -> bytes | None:
        """The datagram that answers a request from `host`, if it gets one."""
        counters = self.counters
        try:
            request = moldudp64.decode_request(data)
        except MoldUDP64Error:
            counters.malformed += 1
            return None
        if request.session != self._session:
            counters.other_session += 1
            return None
        if self._networks and not any(ip_address(host) in each for each in self._networks):
            counters.not_allowed += 1
            return None
        if self._bytes.refill(now_s) <= 0 or not self._limiter.allow(host, now_s):
            counters.rate_limited += 1
            return None
        first, count = request.sequence_number, request.message_count
        if first + count > self._store.next_sequence_number:
            self._catch_up()
        if (notice := self._notice_of_gap(first)) is not None:
            self._bytes.left -= len(notice)
            counters.answered += 1
            return notice
        if self._store.is_in_memory(first):
            messages = self._store.read(first, count, self._max_payload)
        elif self._file_time.refill(now_s) >= 0:
            begun_s = system.monotonic()
            messages = self._store.read(first, count, self._max_payload)
            # The debt is capped, so that a hung disk is not charged in full.
            took_s = system.monotonic() - begun_s
            self._file_time.left = max(-BURST_S, self._file_time.left - took_s)
        else:
            counters.rate_limited += 1
            return None
        if not messages:
            if first < self._store.first_sequence_number:
                self._on_older(first)
            counters.not_published += 1
            return None
        answer = moldudp64.encode_data(self._session_field, first, messages, self._max_payload)[0]
        self._bytes.left -= len(answer)  # the last datagram may exceed the budget
        counters.answered += 1
        counters.messages += moldudp64.message_count(answer)
        return answer

    def _notice_of_gap(self, first: int) -> bytes | None:
        if (gap := self._gaps.around(first - 1)) is not None:
            return moldudp64.encode_end_of_session(self._session_field, gap.kept + 1)
        if (resumed := self._gaps.number_after(first - 1)) != first:
            return moldudp64.encode_heartbeat(self._session_field, resumed)
        return None


class ReRequestClient(asyncio.DatagramProtocol):
    """Sends re-requests and delivers the answers as (first number, messages).

    `request` has the signature that FeedReceiver expects. An answer may be partial or lost, also
    to an unreachable port; the caller must repeat the request. A repetition goes to the next
    server, if there are several.
    """

    def __init__(
        self,
        session: str,
        on_messages: Callable[[int, list[bytes]], None],
        on_notice: Callable[[Heartbeat | EndOfSession], None] = lambda _: None,
    ) -> None:
        """`on_notice` gets the answers to requests in a gap."""
        self._on_notice = on_notice
        self._session = session
        self._session_field = moldudp64.session_field(session)
        self._on_messages = on_messages
        self._transports: deque[asyncio.DatagramTransport] = deque()

    async def start(self, server: Address | Sequence[Address]) -> None:
        """Open a socket towards each server; datagrams from elsewhere are dropped by the kernel.
        Raises OSError if none can be opened. The name of a lost machine may have no address."""
        loop, errors = asyncio.get_running_loop(), []
        for address in each_of(server):
            try:
                opened, _ = await loop.create_datagram_endpoint(lambda: self, remote_addr=address)
                self._transports.append(opened)
            except OSError as error:
                errors.append(error)
        if not self._transports:
            raise errors[0]

    def close(self) -> None:
        for transport in self._transports:
            transport.close()

    def request(self, first: int, count: int, attempt: int = 1) -> None:
        """Ask for `count` messages from `first` on."""
        assert self._transports, "request before start"
        if attempt > 1:
            self._transports.rotate(-1)
        count = min(count, moldudp64.MAX_MESSAGES)
        self._transports[0].sendto(moldudp64.encode_request(self._session_field, first, count))

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        """Deliver an answer; ignore anything else."""
        try:
            packet = moldudp64.decode_downstream(data)
        except MoldUDP64Error:
            return
        if packet.session != self._session:
            return
        if isinstance(packet, DataPacket):
            self._on_messages(packet.sequence_number, packet.messages)
        else:
            self._on_notice(packet)
