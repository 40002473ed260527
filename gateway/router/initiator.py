"""One FIX session of the router at a venue. The owner moves its bytes and supplies the time."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Protocol

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server import bugs
from replicated_exchange.gateway.fix.session_layer.session import (
    HEARTBEAT,
    Ended,
    FixSession,
    LoggedOn,
    MessageStore,
    Received,
    Role,
    SessionState,
    Traffic,
)
from replicated_exchange.gateway.router.dialect import HeaderEncoder, Symbols, header_fields
from replicated_exchange.gateway.router.settings import VenueSettings
from replicated_exchange.protocols.fix import (
    FixDecoder,
    FixMessage,
    encode_body,
    format_utc_timestamp,
)
from replicated_exchange.protocols.fix_dictionary import VERSIONS
from replicated_exchange.protocols.fix_validation import printable

HEARTBEAT_S: Final = 10
PROBE_EVERY_NS: Final = 500 * 10**6
"""A TestRequest shows that the venue is alive, and measures its latency."""
LOGON_WITHIN_NS: Final = 10 * 10**9
INTERNAL_ERROR: Final = "the router has had an internal error"
_NUMBERS: Final = (34, 36, 7, 16, 45)
_DEFAULT_APPL_VER_ID: Final = 1137

logger = system.logger(__name__)


class Application(Protocol):
    """The user of a session."""

    def logged_on(self, now_ns: int) -> None: ...
    def received(self, message: FixMessage, now_ns: int) -> None: ...


class Initiator:
    """`has_ended` asks the owner to send the remaining bytes and to close the connection."""

    def __init__(
        self,
        venue: VenueSettings,
        comp_id: str,
        store: MessageStore,
        next_in: int = 1,
        *,
        is_for_orders: bool = False,
    ) -> None:
        self.name = f"{venue.name} as {comp_id}"
        self.applications: list[Application] = []
        self.traffic = Traffic()
        self.session = FixSession(
            *(Role.INITIATOR, comp_id, venue.comp_id, store, self.traffic),
            dictionary=VERSIONS[venue.version],
            next_in=next_in,
        )
        if is_for_orders and (header := header_fields(venue)):
            begin_string = VERSIONS[venue.version].begin_string
            self.session.use_encoder(HeaderEncoder(begin_string, comp_id, venue.comp_id, header))
        self.has_ended = False
        self.has_wrong_numbers = False
        """Whether the last Logon has failed because one side has started its numbers again."""
        self.heard_ns = self.latency_ns = 0
        self._venue, self._symbols = venue, Symbols(venue)
        self._decoder = FixDecoder()
        self._probed_ns = 0
        self._awaits_probe = False

    @property
    def is_active(self) -> bool:
        return self.session.state is SessionState.ACTIVE

    def log_on(self, now_ns: int) -> None:
        """A connection is open. A session whose next number is 1 asks the venue to restart."""
        venue, fields = self._venue, list[tuple[int, object]]()
        if self.session.next_out == 1:
            self.session.restart_numbers()
            fields.append((141, "Y"))
        fields += [each for each in ((553, venue.username), (554, venue.password)) if each[1]]
        if appl_ver_id := VERSIONS[venue.version].appl_ver_id:
            fields.append((_DEFAULT_APPL_VER_ID, appl_ver_id))
        fields += venue.logon_tags
        self._decoder, self.heard_ns = FixDecoder(), now_ns
        self.has_ended = self.has_wrong_numbers = self._awaits_probe = False
        self.session.log_on(fields, HEARTBEAT_S, now_ns)

    def send(
        self, msg_type: str, fields: Iterable[tuple[int, object]], now_ns: int, child_id: int = 0
    ) -> int:
        """Store a message and return its MsgSeqNum. The store keeps the highest `child_id`."""
        body, sending_time = encode_body(self._symbols.sent(fields)), format_utc_timestamp(now_ns)
        return self.session.send(msg_type, body, sending_time, child_id)

    def receive(self, data: bytes, now_ns: int) -> None:
        """A bug ends the session. The next Logon discards the venue's prices."""
        try:
            self._receive(data, now_ns)
        except Exception as error:
            last = self.session.next_in - 1
            bugs.contain(error, f"the session at {self.name} ends after message {last}")
            self.end(INTERNAL_ERROR, now_ns)

    def _receive(self, data: bytes, now_ns: int) -> None:
        for message in self._decoder.feed(data):
            if self.has_ended:
                return
            numbers = (message.get(tag) or "0" for tag in _NUMBERS)
            if not all(each.isascii() and each.isdigit() and len(each) < 11 for each in numbers):
                self.end("it has sent a sequence number that is not a number", now_ns)
                return
            self.heard_ns, was_active = now_ns, self.is_active
            if message.msg_type == HEARTBEAT and message.get(112) and self._awaits_probe:
                taken_ns, self._awaits_probe = now_ns - self._probed_ns, False
                self.latency_ns = (7 * (self.latency_ns or taken_ns) + taken_ns) // 8
            event = self.session.receive(message, now_ns, now_ns)
            while event is not None:
                self._act(event, was_active, now_ns)
                event = self.session.next_event(now_ns)

    def _act(self, event: object, was_active: bool, now_ns: int) -> None:
        if isinstance(event, Received):
            message = self._symbols.received(event.message)
            for application in self.applications:
                application.received(message, now_ns)
        elif isinstance(event, LoggedOn):
            logger.info("logged on at %s", self.name)
            for application in self.applications:
                application.logged_on(now_ns)
        elif isinstance(event, Ended):
            self.has_ended = True
            self.has_wrong_numbers = not was_active and "MsgSeqNum" in event.reason
            logger.warning("the session at %s has ended: %s", self.name, printable(event.reason))
        else:
            self.end("it asks for resends faster than they can be sent", now_ns)

    def end(self, reason: str, now_ns: int) -> None:
        if not self.has_ended:
            self._act(self.session.logout(reason, now_ns), True, now_ns)

    def on_time(self, now_ns: int) -> None:
        if self.session.state is SessionState.OPENING and now_ns - self.heard_ns > LOGON_WITHIN_NS:
            self._act(self.session.turn_away("the Logon is not answered"), True, now_ns)
        elif (ended := self.session.on_time(now_ns)) is not None:
            self._act(ended, True, now_ns)
        # The answer to a probe may be lost in a gap; later messages show that.
        due_ns = self._probed_ns + PROBE_EVERY_NS
        if self.is_active and (self.heard_ns if self._awaits_probe else now_ns) >= due_ns:
            self._probed_ns, self._awaits_probe = now_ns, True
            self.session.send_test_request(now_ns)

    def data_to_send(self, now_ns: int) -> bytes:
        """The owner flushes the store before it writes these bytes."""
        data = self.session.data_to_send(now_ns)
        while self.session.is_behind:
            data += self.session.data_to_send(now_ns)
        return data
