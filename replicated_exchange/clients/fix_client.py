"""A complete FIX 4.4 client for the demo, the benchmarks and the tests.

The session of the gateway, from the other end: it numbers and keeps what it sent, answers
ResendRequest(2), asks for what it missed, and after a lost connection comes back with the numbers
going on. A message submitted while the connection is down gets its number at once; the acceptor
sees the gap at the next Logon(A) and asks for it. Everything runs on one event loop; `on_message`
must not block.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from replicated_exchange.clients.tasks import cancel, wait_until_set
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.waits import wait_at_most
from replicated_exchange.cluster.settings import Address
from replicated_exchange.gateway.fix.connection import Connection
from replicated_exchange.gateway.fix.inbox import Inbox
from replicated_exchange.gateway.fix.session_layer.session import (
    Ended,
    FixSession,
    LoggedOn,
    Received,
    Role,
    Traffic,
)
from replicated_exchange.gateway.fix.session_layer.store import StoredMessage
from replicated_exchange.protocols.fix import (
    MAX_MESSAGE_BYTES,
    FixMessage,
    encode_body,
    format_utc_timestamp,
)

BEGIN_STRING = "FIX.4.4"
TARGET_COMP_ID = "EXCH"
RECONNECT_DELAY_S = 0.05
TURNS_PER_HEARTBEAT = 20
"""Timer checks per heartbeat interval."""

Fields = list[tuple[int, object]]
MessageCallback = Callable[[FixMessage, int], None]
"""(message, receive time from system.monotonic_ns)."""


class FixClientError(Exception):
    """The session has failed: its Logon was refused, or its numbers no longer match."""


class SentMessages:
    """The sent messages of a client, in memory: all, or at least the latest `kept`."""

    def __init__(self, kept: int | None = None) -> None:
        self.next_out = 1
        self._kept = kept
        self._messages: list[StoredMessage] = []

    @property
    def oldest_seq(self) -> int:
        return self.next_out - len(self._messages)

    def append_sent(
        self, seq: int, frame: bytes, *, event_seq: int, answered_seq: int, is_admin: bool
    ) -> None:
        self._messages.append(StoredMessage(seq, is_admin, frame))
        self.next_out = seq + 1
        if self._kept is not None and len(self._messages) > 2 * self._kept:
            del self._messages[: self._kept]

    def read_sent(self, first_seq: int, last_seq: int) -> Iterator[StoredMessage]:
        """The messages first_seq .. last_seq. A resend fills the gap of those that are not kept."""
        oldest = self.oldest_seq
        for seq in range(first_seq, min(last_seq + 1, self.next_out)):
            yield self._messages[seq - oldest] if seq >= oldest else StoredMessage(seq, True, b"")

    def read_frames(self, first_seq: int, last_seq: int) -> bytes:
        """The same messages, one behind the other."""
        return b"".join([message.frame for message in self.read_sent(first_seq, last_seq)])

    def restart(self, next_out: int = 1) -> None:
        """Continue with this number. Earlier messages are unknown, so a resend fills that
        gap."""
        self._messages = []
        self.next_out = next_out


class FixClient:
    """One session with the acceptor at `address`.

    `on_message` gets every application message and every Reject(3), in order and once.
    `disconnects`, `traffic`, `reconnect` and the numbers are public.
    """

    max_message_bytes = MAX_MESSAGE_BYTES
    write_buffer_bytes = 1 << 20

    def __init__(
        self,
        address: Address,
        comp_id: str,
        on_message: MessageCallback,
        *,
        heartbeat_s: int = 10,
        username: str = "",
        password: str = "",
        reset_numbers: bool = False,
        reconnect: bool = True,
        tls: ssl.SSLContext | None = None,
        server_hostname: str | None = None,
        target_comp_id: str = TARGET_COMP_ID,
        messages_kept: int | None = None,
        spare: Address | None = None,
    ) -> None:
        """With `tls` the gateway's certificate must carry `server_hostname`; None: its host.
        `messages_kept` bounds the messages that can be resent. With `spare` the client tries the
        two addresses in turn, and waits at each for one heartbeat interval at most."""
        self.address, self._spare = address, spare
        self.comp_id = comp_id
        self.clock_ns = system.client_time_ns
        self.traffic = Traffic()
        self.disconnects = 0
        self.connect_timeout_s: float | None = None if spare is None else heartbeat_s
        """Without it, an attempt to reach a host that is gone lasts as long as TCP tries."""
        self.last_logout_text = ""
        self._on_message = on_message
        self._heartbeat_s = heartbeat_s
        self._credentials = [(553, username)] * bool(username) + [(554, password)] * bool(password)
        self._reset_numbers = reset_numbers
        self.reconnect = reconnect
        self._tls: dict[str, Any] = {"ssl": tls, "server_hostname": server_hostname}
        self._sent = SentMessages(messages_kept)
        self._session = FixSession(
            Role.INITIATOR, comp_id, target_comp_id, self._sent, self.traffic
        )
        self._connection: Connection | None = None
        self._logged_on = asyncio.Event()
        self._closed = asyncio.Event()
        self._failure: FixClientError | None = None
        self._runner: asyncio.Task[None] | None = None
        self._stopping = False

    # ---- what the owner calls

    @property
    def next_in(self) -> int:
        """The MsgSeqNum that the acceptor's next message has. Set both numbers before start() to
        continue with those of an earlier process."""
        return self._session.next_in

    @next_in.setter
    def next_in(self, seq: int) -> None:
        self._session.next_in = seq

    @property
    def next_out(self) -> int:
        """The MsgSeqNum of the next message sent."""
        return self._session.next_out

    @next_out.setter
    def next_out(self, seq: int) -> None:
        self._sent.restart(seq)

    @property
    def is_logged_on(self) -> bool:
        """True between the acceptor's Logon(A) and the end of the connection."""
        return self._logged_on.is_set()

    async def start(self, timeout_s: float = 30.0) -> None:
        """Connect and log on; returns when the acceptor has answered. Raises FixClientError when
        it refuses, TimeoutError when it stays silent."""
        self._stopping = False
        self._runner = asyncio.create_task(self._run(), name=f"fix-client-{self.comp_id}")
        await self.wait_logged_on(timeout_s)

    async def wait_logged_on(self, timeout_s: float = 30.0) -> None:
        """Return when the session is logged on. Raises as `start`."""
        assert self._runner is not None, "start() first"
        if not await wait_until_set(self._logged_on, self._runner, timeout_s):
            raise TimeoutError(f"{self.comp_id}: no Logon from {self.address} in {timeout_s} s")

    def send(self, msg_type: str, fields: Iterable[tuple[int, object]]) -> int:
        """Send an application message; returns its MsgSeqNum. Works while disconnected, too."""
        now_ns = self.clock_ns()
        seq = self._session.send(msg_type, encode_body(fields), format_utc_timestamp(now_ns))
        if self._connection is not None:
            self._connection.flush(now_ns)
        return seq

    def send_all(self, messages: Iterable[tuple[str, str]], sending_time: str) -> None:
        """Send application messages, given as (MsgType, encoded body), with one write."""
        for msg_type, body in messages:
            self._session.send(msg_type, body, sending_time)
        if self._connection is not None:
            self._connection.flush(self.clock_ns())

    def drop_connection(self) -> None:
        """Break the connection without a Logout; the client reconnects."""
        if self._connection is not None:
            self._connection.abort()

    async def stop(self, timeout_s: float = 2.0) -> None:
        """Log out, wait for the answer, and end."""
        self._stopping = True
        if self._connection is not None and self.is_logged_on:
            now_ns = self.clock_ns()
            self._session.ask_for_logout(now_ns)
            self._connection.flush(now_ns)
            await wait_at_most(self._closed, timeout_s)
        self.drop_connection()
        await cancel(self._runner)

    # ---- connection

    async def _run(self) -> None:
        loop, first = asyncio.get_running_loop(), self.address
        while not self._stopping:
            self._closed.clear()
            try:
                async with asyncio.timeout(self.connect_timeout_s):
                    _, connection = await loop.create_connection(
                        lambda: Connection(self), *self.address, **self._tls
                    )
            except OSError:
                if not self.reconnect and self._spare in (None, first):  # none is left to try
                    raise
            else:
                try:
                    await self._keep_alive(connection)
                finally:
                    connection.abort()
                if not self.reconnect:
                    return
            if self._spare is not None:
                self.address, self._spare = self._spare, self.address
            await asyncio.tasks.sleep(RECONNECT_DELAY_S)

    async def _keep_alive(self, connection: Connection) -> None:
        logon_due_s = system.monotonic() + self._heartbeat_s
        while not self._closed.is_set():
            await wait_at_most(self._closed, min(1.0, self._heartbeat_s / TURNS_PER_HEARTBEAT))
            now_ns = self.clock_ns()
            is_late = self._spare and not self.is_logged_on and system.monotonic() > logon_due_s
            if self._session.on_time(now_ns) is not None or is_late:
                connection.abort()
            connection.flush(now_ns)
        if self._failure is not None:
            failure, self._failure = self._failure, None
            raise failure

    def call_soon(self, callback: Callable[[], None]) -> None:
        """Run a callback in the next turn of the loop."""
        asyncio.get_running_loop().call_soon(callback)

    def connection_opened(self, connection: Connection) -> None:
        """Log on."""
        self._connection = connection
        connection.session = self._session
        fields: Fields = [*self._credentials]
        if self._reset_numbers:
            self._sent.restart()
            self._session.restart_numbers()
            fields.insert(0, (141, "Y"))
        now_ns = self.clock_ns()
        self._session.log_on(fields, self._heartbeat_s, now_ns)
        connection.flush(now_ns)

    def connection_lost(self, connection: Connection) -> None:
        """The session waits for another connection."""
        if connection is self._connection:
            self._connection = None
            self._session.disconnected()
            self._logged_on.clear()
            self.disconnects += not self._stopping
            self._closed.set()

    def connection_failed(self, connection: Connection, error: Exception) -> None:
        """The exception may be the caller's own, so the event loop gets it."""
        raise error

    # ---- messages in

    def take(self, connection: Connection, inbox: Inbox) -> None:
        """Give the session all messages that have come."""
        session = self._session
        while inbox and not connection.closing_since_ns:
            message, received_ns = inbox.first(), inbox.received_ns
            inbox.remove_first()
            event = session.receive(message, received_ns, received_ns)
            while event is not None:
                if isinstance(event, Received):
                    self._on_message(event.message, system.monotonic_ns())
                elif isinstance(event, LoggedOn):
                    self._reset_numbers = False
                    connection.is_logged_on = True
                    self._logged_on.set()
                elif isinstance(event, Ended):
                    self._ended(connection, event)
                event = session.next_event(received_ns)
        connection.flush(self.clock_ns())

    def _ended(self, connection: Connection, ended: Ended) -> None:
        """The acceptor has logged us out, or refused us, or its numbers do not fit."""
        if ended.is_by_peer:
            self.last_logout_text = ended.reason
        if not ended.is_by_peer:
            self._failure = FixClientError(f"{self.comp_id}: {ended.reason}")
        elif not self.is_logged_on:
            self._failure = FixClientError(f"{self.comp_id}: refused at Logon: {ended.reason}")
        connection.flush(self.clock_ns())
        connection.close()


def new_order_single(
    cl_ord_id: str,
    symbol: str,
    side: str,
    quantity: int,
    price: str | None,
    *,
    time_in_force: str = "0",
) -> Fields:
    """Fields of NewOrderSingle(D): a limit order, or a market order when `price` is None."""
    now = format_utc_timestamp(system.time_ns())
    fields: Fields = [(11, cl_ord_id), (55, symbol), (54, side), (60, now), (38, quantity)]
    fields += [(40, "1")] if price is None else [(40, "2"), (44, price)]
    return [*fields, (59, time_in_force)]


def order_cancel_request(cl_ord_id: str, orig_cl_ord_id: str, symbol: str, side: str) -> Fields:
    """Fields of OrderCancelRequest(F)."""
    now = format_utc_timestamp(system.time_ns())
    return [(41, orig_cl_ord_id), (11, cl_ord_id), (55, symbol), (54, side), (60, now)]


def order_cancel_replace_request(
    cl_ord_id: str, orig_cl_ord_id: str, symbol: str, side: str, quantity: int, price: str | None
) -> Fields:
    """Fields of OrderCancelReplaceRequest(G) for a limit order; `quantity` is the new total."""
    order = order_cancel_request(cl_ord_id, orig_cl_ord_id, symbol, side)
    return [*order, (38, quantity), (40, "2"), (44, price)]
