"""An OUCH client: SoupBinTCP login, heartbeats, replay. For the demo, the bench and tests.

When a connection ends it moves to the next address, requests the messages that it missed and
resends unanswered requests, which UserRefNum makes safe. A new trading day starts with message 1
and resends nothing.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Callable, Sequence
from typing import Any

from replicated_exchange.clients.tasks import cancel, wait_until_set
from replicated_exchange.cluster.settings import Address
from replicated_exchange.protocols import ouch50, soupbintcp
from replicated_exchange.protocols.ouch50_messages import InboundMessage
from replicated_exchange.protocols.soupbintcp import (
    SEQUENCED_DATA,
    Direction,
    PacketReader,
    SoupBinTCPError,
)

_HEARTBEAT_S = 1.0
_SILENCE_S = 15.0
_PAUSE_S = 0.02


class LoginRejected(Exception):
    """The gateway rejected the login; the text has its reason."""


class OuchClient:
    """One user. `on_message(number, message)` gets each sequenced message once, in order."""

    def __init__(
        self,
        addresses: Sequence[Address],
        username: str,
        on_message: Callable[[int, bytes], None],
        *,
        password: str = "password",
        first: int = 1,
        tls: ssl.SSLContext | None = None,
        server_hostname: str | None = None,
        on_login: Callable[[], None] = lambda: None,
        pause_s: float = _PAUSE_S,
    ) -> None:
        """With `tls` the gateway's certificate must carry `server_hostname`; None: its host.
        `on_login` runs after each login, before the first message arrives. `pause_s` lies between
        two connections."""
        self.username = username
        self.session = ""
        self.next_number = first
        """Number of the sequenced message that comes next."""
        self.logins = 0
        self.rejections = 0
        """How often the session was not available."""
        self.days_ended = 0
        self._asks_for_any = False
        self._is_day_over = False
        """A blank login has shown a later session, so the next rejection is final."""
        self.last_debug = ""
        """The gateway's latest Debug packet."""
        self._addresses = list(addresses)
        self._at = 0
        self._password = password
        self._tls: dict[str, Any] = {"ssl": tls, "server_hostname": server_hostname}
        self._on_message = on_message
        self._on_login = on_login
        self._pause_s = pause_s
        self._writer: asyncio.StreamWriter | None = None
        self._unanswered: dict[Any, bytes] = {}
        self._logged_in = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._sent_s = 0.0
        self._stopping = False

    @property
    def address(self) -> Address:
        """The gateway in use."""
        return self._addresses[self._at % len(self._addresses)]

    @property
    def is_logged_in(self) -> bool:
        return self._logged_in.is_set()

    async def start(self, timeout_s: float = 30.0) -> None:
        """Log in; raises LoginRejected, TimeoutError."""
        self._task = asyncio.create_task(self.run(), name=f"ouch-{self.username}")
        if not await wait_until_set(self._logged_in, self._task, timeout_s):
            raise TimeoutError(f"{self.username} is not logged in after {timeout_s} s")

    async def stop(self) -> None:
        """Log out."""
        self._stopping = True
        if self._writer is not None and not self._writer.is_closing():
            with contextlib.suppress(OSError):
                self._writer.write(soupbintcp.LOGOUT_REQUEST_PACKET)
                self._writer.close()
        await cancel(self._task)

    def send(self, message: InboundMessage, *, until: Any = None) -> None:
        """Send a message. `until`: it is sent again after each login, until answered(until)."""
        data = soupbintcp.encode_unsequenced_data(ouch50.encode(message))
        if until is not None:
            self._unanswered[until] = data
        self.send_packets(data)

    def send_packets(self, data: bytes) -> None:
        """Send encoded packets now, if there is a connection."""
        writer = self._writer
        if writer is not None and self._logged_in.is_set() and not writer.is_closing():
            writer.write(data)
            self._sent_s = asyncio.get_running_loop().time()

    def answered(self, key: Any) -> None:
        """Stop resending the message with this key."""
        self._unanswered.pop(key, None)

    @property
    def unanswered(self) -> int:
        """Messages that would be sent again."""
        return len(self._unanswered)

    def move(self) -> None:
        """Cut the connection and continue at the next address."""
        self._at += 1
        if self._writer is not None:
            self._writer.transport.abort()

    # ---- one connection after the other ----

    async def run(self) -> None:
        """Stay logged in; `start` runs this as a task. Raises LoginRejected."""
        while not self._stopping:
            at = self._at
            with contextlib.suppress(OSError, SoupBinTCPError, asyncio.IncompleteReadError):
                reader, self._writer = await asyncio.open_connection(*self.address, **self._tls)
                try:
                    await self._talk(reader, self._writer)
                finally:
                    self._logged_in.clear()
                    self._writer.transport.abort()
                    self._writer = None
            if self._at == at:
                self._at += 1
            await asyncio.tasks.sleep(self._pause_s)

    async def _talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        wanted = ("" if self._asks_for_any else self.session, self.next_number)
        writer.write(soupbintcp.encode_login_request(self.username, self._password, *wanted))
        packets = PacketReader(Direction.SERVER_TO_CLIENT)
        loop = asyncio.get_running_loop()
        self._sent_s = heard_s = loop.time()
        while True:
            data = b""
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_HEARTBEAT_S / 2):
                    data = await reader.read(1 << 16)
                    if not data:
                        return
            now_s = loop.time()
            if data:
                heard_s = now_s
                for kind, payload in packets.feed(data):
                    self._received(kind, payload)
            elif now_s - heard_s > _SILENCE_S:
                return
            if now_s - self._sent_s >= _HEARTBEAT_S and not writer.is_closing():
                writer.write(soupbintcp.CLIENT_HEARTBEAT_PACKET)
                self._sent_s = now_s

    def _begin_day(self) -> None:
        """Start a new session; the previous one is read completely or no longer available."""
        self.session, self.next_number = "", 1
        self._asks_for_any = self._is_day_over = False
        self._unanswered.clear()
        self.days_ended += 1

    def _received(self, kind: bytes, payload: bytes) -> None:
        if kind == SEQUENCED_DATA:
            number = self.next_number
            self.next_number += 1
            self._on_message(number, payload)
        elif kind == soupbintcp.LOGIN_ACCEPTED:
            accepted = soupbintcp.decode_login_accepted(payload)
            was_blank, self._asks_for_any = self._asks_for_any, False
            if self.session not in ("", accepted.session):
                self._is_day_over = True
                if not was_blank:  # else an outage may have caused the rejection: ask once more
                    self._begin_day()
                raise SoupBinTCPError(f"a new day has started: {accepted.session}")
            self.session = accepted.session
            if self.next_number not in (0, accepted.sequence_number):
                raise SoupBinTCPError(
                    f"requested message {self.next_number}, but the gateway starts at "
                    f"{accepted.sequence_number}"
                )
            self.next_number = accepted.sequence_number
            self.logins += 1
            self._logged_in.set()
            for data in self._unanswered.values():
                self.send_packets(data)
            self._on_login()
        elif kind == soupbintcp.LOGIN_REJECTED:
            reason = soupbintcp.decode_login_rejected(payload)
            if reason is soupbintcp.LoginRejectReason.NOT_AUTHORIZED:
                raise LoginRejected(f"{self.username}: reason {reason}; {self.last_debug}")
            self.rejections += 1
            self._asks_for_any = not self._asks_for_any  # the own session may have expired
            if self._is_day_over:
                self._begin_day()
            raise SoupBinTCPError("the session is not available here at the moment")
        elif kind == soupbintcp.END_OF_SESSION:
            self._begin_day()
        elif kind == soupbintcp.DEBUG:
            self.last_debug = soupbintcp.decode_debug(payload)
