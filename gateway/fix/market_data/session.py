"""A session that lasts for one connection and keeps no message."""

from __future__ import annotations

import socket
import sys
from asyncio import BaseTransport
from collections.abc import Callable
from typing import Final

from replicated_exchange.gateway.fix.application.requests import business_reject
from replicated_exchange.gateway.fix.connection import Connection
from replicated_exchange.gateway.fix.session_layer.no_store import NoStore
from replicated_exchange.gateway.fix.session_layer.session import FixSession, Role, Traffic
from replicated_exchange.gateway.fix.session_layer.settings import (
    FixGatewaySettings,
    FixSessionSettings,
)
from replicated_exchange.protocols.fix import FixMessage, format_utc_timestamp
from replicated_exchange.protocols.fix_application import Conversation
from replicated_exchange.protocols.fix_tolerance import CustomTags

_NOTSENT_LOWAT: Final = getattr(
    socket, "TCP_NOTSENT_LOWAT", 0x201 if sys.platform == "darwin" else 25
)
"""A Python that was built with old headers of Linux, such as conda-forge's, lacks the name."""
UNSENT_BYTES: Final = 32 << 10
"""Unsent bytes in the kernel, and again in the process, above which a client has no room. Larger
buffers would only hold older states of the books."""


class Login:
    """A client of the configuration. `fix` is the session of its connection, or of its next one."""

    def __init__(
        self, settings: FixSessionSettings, gateway: FixGatewaySettings, traffic: Traffic
    ) -> None:
        self.settings = settings
        self.connection: Connection | None = None
        self.has_extension_packs = settings.extension_packs
        """A client corrects it by rejecting a message."""
        self._gateway = gateway
        self._traffic = traffic
        self.renew()

    def renew(self) -> None:
        """Prepare for the next connection, whose numbers start at 1."""
        self.connection = None
        self.store = NoStore()
        self.fix = FixSession(
            Role.ACCEPTOR,
            self._gateway.sender_comp_id,
            self.settings.comp_id,
            self.store,
            self._traffic,
            max_messages_per_s=self.settings.max_messages_per_s,
            settings=self._gateway,
        )
        self.fix.custom_tags = CustomTags.of(self.settings.custom_tags)

    def detach_leaving(self) -> None:
        """An earlier connection has a session of its own, so it can stay."""


class UnstoredConnection(Connection):
    """Writes each message at once. Its application stops sending while there is no room."""

    client: Client | None = None

    def connection_made(self, transport: BaseTransport) -> None:
        if (connected := transport.get_extra_info("socket")) is not None:
            connected.setsockopt(socket.IPPROTO_TCP, _NOTSENT_LOWAT, UNSENT_BYTES)
        super().connection_made(transport)

    def pause_writing(self) -> None:
        if self.client is not None:
            self.client.has_room = False

    def resume_writing(self) -> None:
        if (client := self.client) is not None:
            client.has_room = True
            if client.conversation is not None:
                client.conversation.on_room()
        self._read_later()  # requests may have waited, too

    def flush(self, now_ns: int) -> None:
        session, client, transport = self.session, self.client, self.transport
        if session is None or client is None or transport is None or transport.is_closing():
            return
        while data := session.data_to_send(now_ns):
            transport.write(data)
            if self.log is not None:
                self.log.sent(data, now_ns)
            if not session.is_behind:
                break
        store = client.store
        store.unwritten.clear()
        if store.was_asked_again:
            store.was_asked_again = False
            if client.conversation is not None:
                client.conversation.on_loss()


class Client:
    """One connection with its session. Implements protocols.fix_application.Peer."""

    def __init__(
        self,
        login: Login,
        connection: UnstoredConnection,
        clock_ns: Callable[[], int],
        log_out: Callable[[Client, str], None],
    ) -> None:
        self.login = login
        self.connection = connection
        self.fix = login.fix
        self.store = login.store
        self.dictionary = login.fix.dictionary
        self.has_extension_packs = login.has_extension_packs
        self._has_changed_form = False
        self.has_room = True
        self.conversation: Conversation | None = None
        """None before the Logon is answered, and after the end of the session."""
        self.send = login.fix.send
        self._clock_ns = clock_ns
        self._log_out = log_out

    def flush(self) -> None:
        if self.store.unwritten:
            self.connection.flush(self._clock_ns())

    def reject(self, message: FixMessage, seq: int, reason: int, text: str) -> None:
        msg_type, body = business_reject(message, seq, reason, text)
        self.fix.send(msg_type, body, format_utc_timestamp(self._clock_ns()))

    def take_other_form(self) -> None:
        """Follow the client's dictionary, for this and its next connections. Later rejections
        concern messages that were on their way."""
        if self.conversation is not None and not self._has_changed_form:
            self._has_changed_form = True
            self.login.has_extension_packs = self.has_extension_packs = not self.has_extension_packs
            self.conversation.on_other_form()

    def log_out(self, text: str) -> None:
        self._log_out(self, text)
