"""One FIX session for either end of a connection, without I/O: messages in, events and bytes out.

    event = session.receive(message, now_ns, received_ns)
    while event is not None:
        ...                                    # act on it; session.send() answers
        event = session.next_event(now_ns)
    transport.write(session.data_to_send(now_ns))

The session lives as long as its owner; connections come and go. It owns the numbers of both
directions, gaps, resends, heartbeats and the messages that wait for the socket. A message gets its
number when it is sent, so the answer to one event precedes the answer to the next. Source: FIX 4.4,
volume 2 (session protocol), and the FIX session test cases.

    DISCONNECTED --Logon--> OPENING --the acceptor answers it--> ACTIVE
         ^--------- Logout, connection lost, a broken rule ---------|
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum, StrEnum, auto
from itertools import groupby
from operator import attrgetter
from typing import Annotated, Final, NamedTuple, Protocol, TypeAlias

from replicated_exchange.cluster.server import bugs
from replicated_exchange.gateway.fix.session_layer.masking import without_secrets
from replicated_exchange.gateway.fix.session_layer.settings import FixSettings
from replicated_exchange.gateway.fix.session_layer.store import StoredMessage
from replicated_exchange.protocols.fix import (
    NS_PER_SECOND,
    FixEncoder,
    FixMessage,
    encode_body,
    format_utc_timestamp,
    parse_utc_timestamp,
    possible_duplicate,
)
from replicated_exchange.protocols.fix_dictionary import FIX44, VERSIONS
from replicated_exchange.protocols.fix_tolerance import NO_CUSTOM_TAGS
from replicated_exchange.protocols.fix_validation import (
    FixDictionary,
    SessionReject,
    SessionRejectReason,
    printable,
)

HEARTBEAT: Final = "0"
TEST_REQUEST: Final = "1"
RESEND_REQUEST: Final = "2"
REJECT: Final = "3"
SEQUENCE_RESET: Final = "4"
LOGOUT: Final = "5"
LOGON: Final = "A"
CANCEL: Final = "F"
_NEVER_RESENT: Final = frozenset(
    (HEARTBEAT, TEST_REQUEST, RESEND_REQUEST, SEQUENCE_RESET, LOGOUT, LOGON)
)
"""A resend replaces these with a gap fill."""
_ADMIN_MSG_TYPES: Final = _NEVER_RESENT | {REJECT}

_UNSUPPORTED: Final = ("FIX.4.0", "FIX.4.1", "FIX.4.3", "FIX.5.0", "FIX.5.0SP1", "FIX.5.0SP2")
"""The other BeginStrings that engines send. The last three are mistakes for FIXT.1.1."""

_COUNTED_APART: Final = (TEST_REQUEST, CANCEL, "K", "q")
"""MsgTypes with a separate rate limit of the same size. A TestRequest costs a stored answer, like
an order. A client that has sent too many orders must still be able to cancel them, singly
(OrderCancelRequest), by list (ListCancelRequest) or all at once (OrderMassCancelRequest)."""
_NEW_ORDER_LIST: Final = "E"
_TRADE_CAPTURE_REPORT_ACK: Final = "AR"
"""It is not limited, because it gets no answer, and the exchange decides how many are due."""
_IMPLIED_REQUEST_NS: Final = 2 * NS_PER_SECOND
"""Some engines send NextExpectedMsgSeqNum(789) and ignore ours. Their orders wait behind the gap,
so a ResendRequest follows soon."""
_MESSAGES_PER_PIECE: Final = 2_000
"""Messages written in one turn; the rest of a burst or backlog follows when there is room."""
_RESENT_PER_PIECE: Final = 500
"""The same for a resend, whose messages must be encoded again."""
_NO_LIMIT: Final = 1 << 62
_MAX_RESEND_REQUESTS: Final = 16
GAP_TIMEOUT_S: Final = 60
"""An acceptor ends the session when a gap makes no progress for this long. Otherwise the requests
behind it would wait for as long as the client sends heartbeats."""
LOGOUT_GAP_TIMEOUT_S: Final = 2
"""The same when a Logout waits behind the gap."""
_OUT_OF_RANGE: Final = SessionRejectReason.VALUE_OUT_OF_RANGE
_NOT_CHECKED: Final = (
    "An internal error has occurred; the message had no effect. Contact the operator"
)
_DEFAULTS: Final = FixSettings()


class Role(Enum):
    """Which end of the connection a session is."""

    ACCEPTOR = auto()
    INITIATOR = auto()


class SessionState(StrEnum):
    """The state of a session."""

    DISCONNECTED = "disconnected"
    OPENING = "opening"  # the Logon is not answered yet
    ACTIVE = "active"


class Received(NamedTuple):
    """The next application message or Reject(3) in sequence; its number is consumed.
    `is_over_limit`: the message exceeds the rate limit and must be rejected."""

    message: FixMessage
    seq: int
    is_over_limit: bool


class LogonReceived(NamedTuple):
    """For an acceptor, which must then call accept(), logout() or turn_away()."""

    message: FixMessage


class LoggedOn(NamedTuple):
    """For an initiator: the acceptor has answered the Logon."""


class LimitIgnored(NamedTuple):
    """The peer keeps exceeding a limit: end the session with this text. `is_over_resends`: it
    requests resends faster than they can be sent, and no missed message is sent any more."""

    text: str
    is_over_resends: bool


class Ended(NamedTuple):
    """The session is DISCONNECTED: send the remaining data and close the connection.
    `is_logged_out`: a Logout was sent, so the peer closes it. `is_by_peer`: the peer ended the
    session and gave `reason`."""

    reason: str
    is_logged_out: bool = False
    is_by_peer: bool = False


Event: TypeAlias = Received | LogonReceived | LoggedOn | LimitIgnored | Ended

Allowance: TypeAlias = tuple[int, int, int, int, int]
"""The requests that a session accepts without any other effect: the MsgSeqNum of the first, the
earliest and the latest SendingTime in ns, the most orders and replaces, and the most cancels."""


class MessageStore(Protocol):
    """Keeps a session's sent messages: a file in the gateway (store.py), memory in a client.
    `next_out` is the next MsgSeqNum, and `oldest_seq` that of the oldest message kept."""

    next_out: int

    @property
    def oldest_seq(self) -> int: ...
    def append_sent(
        self, seq: int, frame: bytes, *, event_seq: int, answered_seq: int, is_admin: bool
    ) -> None: ...
    def read_sent(self, first_seq: int, last_seq: int) -> Iterator[StoredMessage]: ...
    def read_frames(self, first_seq: int, last_seq: int) -> bytes: ...


@dataclass(slots=True)
class Traffic:
    """Message counters."""

    messages_in: Annotated[int, "FIX messages received, excluding garbled ones"] = 0
    messages_out: Annotated[int, "FIX messages sent for the first time"] = 0
    garbled: Annotated[
        int, "Messages ignored because BodyLength, CheckSum or the first fields were wrong"
    ] = 0
    resent: Annotated[int, "Messages sent again, gap fills included"] = 0


def _weight(message: FixMessage) -> int:
    """Each order of a basket, a list without ContingencyType(1385), counts as a message."""
    is_basket = message.msg_type == _NEW_ORDER_LIST and message.get(1385) is None
    return max(message.tags.count(11), 1) if is_basket else 1


class RateLimit:
    """A token bucket that holds `per_s` messages and refills within a second; 0: no limit.

    It uses only integers: a message takes NS_PER_SECOND from the bucket and each nanosecond adds
    `per_s`, so the result depends only on the arrival times.
    """

    __slots__ = ("_last_ns", "_refused", "_refused_since_ns", "_room", "_room_max", "per_s")

    def __init__(self, per_s: int) -> None:
        self.per_s = per_s
        self._room = self._room_max = per_s * NS_PER_SECOND
        self._last_ns = 0
        self._refused = 0  # within one second from the first refusal
        self._refused_since_ns = 0

    def take(self, now_ns: int, count: int = 1) -> bool:
        """Count a message that arrived at `now_ns`, `count` times. Returns False if it exceeds the
        limit."""
        if self.per_s == 0:
            return True
        self._room, self._last_ns = self._room_at(now_ns), now_ns
        if self._room >= count * NS_PER_SECOND:
            self._room -= count * NS_PER_SECOND
            return True
        if not 0 <= now_ns - self._refused_since_ns < NS_PER_SECOND:
            self._refused_since_ns = now_ns
            self._refused = 0
        self._refused += 1
        return False

    def allowed(self, now_ns: int) -> int:
        """How many messages that arrive at `now_ns` are within the limit."""
        return self._room_at(now_ns) // NS_PER_SECOND

    def take_allowed(self, count: int, now_ns: int) -> None:
        """Count messages that `allowed` has admitted."""
        if count:
            self._room, self._last_ns = self._room_at(now_ns) - count * NS_PER_SECOND, now_ns

    def _room_at(self, now_ns: int) -> int:
        passed_ns = max(0, now_ns - self._last_ns)  # a clock that is set back adds nothing
        return min(self._room_max, self._room + passed_ns * self.per_s)

    @property
    def is_abused(self) -> bool:
        """Whether more than `per_s` messages were refused within one second."""
        return self._refused > self.per_s


class _Early(NamedTuple):
    """A message that arrived out of sequence. `is_answered`: only its number remains to be
    counted."""

    message: FixMessage
    is_answered: bool
    is_over_limit: bool


class _InboundGap:
    """A gap in the peer's numbers, and the messages that arrived after it.

    One ResendRequest(2) asks for exactly the missing range: a peer that is asked for everything may
    answer with a gap fill over all its later messages. At most `max_early` messages are kept;
    others are requested again. `highest` is the highest number received early, `asked_through` the
    last number requested.
    """

    __slots__ = ("__dict__", "asked_through", "has_logout", "highest")

    def __init__(self, max_early: int) -> None:
        self.early: dict[int, _Early] = {}
        self.highest = self.asked_through = 0
        self.has_logout = False
        """Whether a Logout has arrived early."""
        self._max_early = max_early
        self._stalled_at = 0  # the expected number since `_stalled_since_ns`
        self._stalled_since_ns = 0
        self._waits_for = 0  # the expected number when the request last made progress
        self._since_ns = 0
        self._is_only_implied = False  # the request is NextExpectedMsgSeqNum(789) in our Logon

    def forget(self) -> None:
        """Forget the gap after a disconnect or a reset."""
        self.early.clear()
        self.highest = self.asked_through = self._stalled_at = 0
        self.has_logout = False

    def keep(self, seq: int, early: _Early) -> None:
        """Keep a message until its turn; the first one with each number counts."""
        self.highest = max(self.highest, seq)
        if len(self.early) < self._max_early:
            self.early.setdefault(seq, early)

    @property
    def last_missing(self) -> int:
        """The last missing number before the first message kept."""
        return min(self.early, default=self.highest + 1) - 1

    def is_new(self, next_in: int) -> bool:
        """Whether the expected number is missing and not yet requested."""
        return self.asked_through < next_in <= self.last_missing

    def asked(self, next_in: int, now_ns: int, *, is_only_implied: bool = False) -> None:
        """Record a request for next_in .. last_missing."""
        self._is_only_implied = is_only_implied
        self.asked_through = self.last_missing
        self._waits_for = next_in
        self._since_ns = now_ns

    def is_overdue(self, next_in: int, now_ns: int, timeout_ns: int) -> bool:
        """Whether a request has made no progress for `timeout_ns`. Call it periodically."""
        if self._is_only_implied:
            timeout_ns = min(timeout_ns, _IMPLIED_REQUEST_NS)
        if next_in != self._waits_for:
            self._waits_for = next_in
            self._since_ns = now_ns
        return next_in <= self.asked_through and now_ns - self._since_ns >= timeout_ns

    def stalled_s(self, next_in: int, now_ns: int) -> int:
        """The whole seconds for which the expected number has been missing, however often it was
        requested. Call it periodically while there is a gap."""
        if next_in != self._stalled_at:
            self._stalled_at, self._stalled_since_ns = next_in, now_ns
        return (now_ns - self._stalled_since_ns) // NS_PER_SECOND

    def restart_clock(self) -> None:
        """Do not count the time until now against the peer."""
        self._stalled_at = 0


class FixSession:
    """The state of one session. `next_in` and `next_out` are the MsgSeqNums that are due next.

    An acceptor checks every field of what it receives; an initiator trusts the exchange.
    """

    __slots__ = (
        "__dict__", "_cancel_limit", "_frames", "_gap", "_is_logged_on", "_last_received_ns",
        "_last_sent_ns", "_limit", "_new_count", "_piece_count", "_resends", "_sent_through",
        "_test_sent_ns", "_tolerance_ns", "_traffic", "encoder", "heartbeat_ns", "is_behind",
        "next_in", "peer", "state",
    )  # fmt: skip

    def __init__(
        self,
        role: Role,
        comp_id: str,
        peer: str,
        store: MessageStore,
        traffic: Traffic,
        *,
        dictionary: FixDictionary = FIX44,
        next_in: int = 1,
        began_ns: int = 0,
        max_messages_per_s: int = 0,
        settings: FixSettings = _DEFAULTS,
    ) -> None:
        """`comp_id` is the own CompID and `peer` that of the other end. `began_ns` is the start of
        the trading period of the numbers; 0: they have none."""
        self.peer = peer
        self.state = SessionState.DISCONNECTED
        self.next_in = next_in
        self.dictionary = dictionary
        self.custom_tags = NO_CUSTOM_TAGS
        self.logon: FixMessage | None = None  # not yet answered by the acceptor
        self.is_behind = False
        """Whether messages that are in the store must go out before new ones."""
        self.is_silent = False
        """For a test exchange: it sends no heartbeats of its own, and answers no TestRequest."""
        self.lacks_requested = False
        """Set when the peer has requested a message that is no longer kept."""
        self._store = store
        self._is_acceptor = role is Role.ACCEPTOR
        self._comp_id = comp_id
        self._traffic = traffic
        self._began_ns = began_ns
        self._tolerance_ns = settings.sending_time_tolerance_s * NS_PER_SECOND
        self._max_message_bytes = settings.max_message_bytes
        self._encoders = {
            version.begin_string: FixEncoder(version.begin_string, comp_id, peer)
            for version in VERSIONS.values()
        }
        self.encoder = self._encoders[dictionary.begin_string]
        self._gap = _InboundGap(settings.max_early_messages)
        self._limit = RateLimit(max_messages_per_s)
        self._limits = {kind: RateLimit(max_messages_per_s) for kind in _COUNTED_APART}
        self._cancel_limit = self._limits[CANCEL]
        self._ignored: LimitIgnored | None = None
        self.heartbeat_ns = 0
        self._last_sent_ns = 0
        self._last_received_ns = 0
        self._test_sent_ns = 0  # 0: no TestRequest of ours is open
        self._has_said_logout = False
        # Output: new messages come from `_frames`, all others from the store.
        self._frames: list[bytes] = []
        self._new_count = 0  # of new messages; `_frames` has one piece of them at most
        self._piece_count = _MESSAGES_PER_PIECE  # for the compiled core
        self._is_logged_on = False  # new messages go to the peer
        self._sent_through = 0  # the highest number that went out for the first time
        self._last_seq = 0  # of the Logout that ended the session
        self._resends: deque[tuple[int, int]] = deque()
        self._cut_resend_from = 0  # first message of a resend that the end of the session cut off

    @property
    def next_out(self) -> int:
        """The number of our next message."""
        return self._store.next_out

    def speak(self, version: str) -> None:
        """Continue in this FIX version. The version belongs to the numbers, because a resend
        repeats a message unchanged."""
        self.dictionary = VERSIONS[version]
        self.encoder = self._encoders[self.dictionary.begin_string]

    def restart_numbers(self, began_ns: int | None = None) -> None:
        """Restart the peer's numbers at 1, like those in the store. `began_ns` is the start of a
        new trading period."""
        self.next_in = 1
        self._sent_through = 0
        self._gap.forget()
        if began_ns is not None:
            self._began_ns = began_ns

    # ---- sending ----

    def use_encoder(self, encoder: FixEncoder) -> None:
        """Make the messages of the session's FIX version with this encoder."""
        self.encoder = self._encoders[self.dictionary.begin_string] = encoder

    def send(
        self, msg_type: str, body: str, sending_time: str, event_seq: int = 0, answered_seq: int = 0
    ) -> int:
        """Number and store a message and queue it for data_to_send(); returns its MsgSeqNum.
        Without a logged-on peer it is only stored. `event_seq` and `answered_seq` go to the store.
        """
        seq = self._store.next_out
        frame = self.encoder.encode(msg_type, body, seq, sending_time)
        self._store.append_sent(
            seq, frame, event_seq=event_seq, answered_seq=answered_seq, is_admin=False
        )
        if self._is_logged_on:
            self._queue(frame)
        return seq

    @property
    def room(self) -> int:
        """How many more messages data_to_send() can take from memory instead of the store."""
        return _MESSAGES_PER_PIECE - self._new_count if self._is_logged_on else 0

    def send_stored(self, frames: bytes, count: int) -> None:
        """As send(), for `count` messages that are stored already. `frames` has the first `room` of
        them."""
        if self._is_logged_on:
            self._queue(frames, count)

    def _queue(self, frames: bytes, count: int = 1) -> None:
        if self._new_count < _MESSAGES_PER_PIECE:
            self._frames.append(frames)
        self._new_count += count

    def _send(self, msg_type: str, fields: list[tuple[int, object]], now_ns: int) -> None:
        """Send a session-level message. A peer that is logging on gets it in the version of its
        Logon."""
        logon, seq = self.logon, self._store.next_out
        encoder = self.encoder if logon is None else self._encoders[logon.begin_string]
        frame = encoder.encode(msg_type, encode_body(fields), seq, format_utc_timestamp(now_ns))
        is_admin = msg_type in _NEVER_RESENT
        self._store.append_sent(seq, frame, event_seq=0, answered_seq=0, is_admin=is_admin)
        self._queue(frame)
        self._last_sent_ns = now_ns

    def send_heartbeat(self, now_ns: int) -> None:
        """Send a Heartbeat(0)."""
        self._send(HEARTBEAT, [], now_ns)

    def send_test_request(self, now_ns: int) -> None:
        """Send a TestRequest(1). The session ends if the peer then stays silent."""
        self._test_sent_ns = now_ns
        self._send(TEST_REQUEST, [(112, f"TEST-{format_utc_timestamp(now_ns)}")], now_ns)

    def ask_for_receipt(self, request_id: str, now_ns: int) -> None:
        """Send a TestRequest(1) whose answer is not awaited."""
        self._send(TEST_REQUEST, [(112, request_id)], now_ns)

    def send_resend_request(self, first_seq: int, last_seq: int, now_ns: int) -> None:
        """Send a ResendRequest(2)."""
        self._send(RESEND_REQUEST, [(7, first_seq), (16, last_seq)], now_ns)

    def _reject(self, message: FixMessage, reject: SessionReject, now_ns: int) -> None:
        fields: list[tuple[int, object]] = [(45, message.get(34) or 0)]
        if reject.ref_tag is not None:
            fields.append((371, reject.ref_tag))
        msg_type = message.msg_type
        if msg_type and msg_type.isascii() and msg_type.isprintable():
            fields.append((372, msg_type))
        reason = self.dictionary.reject_reason(reject.reason)
        if reason is not None:
            fields.append((373, reason))
        self._send(REJECT, [*fields, (58, without_secrets(reject.text, message))], now_ns)

    def data_to_send(self, now_ns: int, *, has_room: bool = True) -> bytes:
        """The next bytes for the socket, all of which must be in the store by now. While
        `is_behind` there are more.

        Without room on the socket, new messages are taken from the store later: a peer that reads
        slowly costs no memory.
        """
        frames, count, data = self._frames, self._new_count, b""
        if count:
            self._frames, self._new_count = [], 0
            self._last_sent_ns = now_ns
            self._traffic.messages_out += count
            if self.is_behind or not has_room:
                self.is_behind = True
            else:
                data = b"".join(frames)
                self._sent_through += min(count, _MESSAGES_PER_PIECE)
                if count > _MESSAGES_PER_PIECE:
                    self.is_behind = True
                    return data
        if has_room and (self.is_behind or self._resends):
            data += self._catch_up(now_ns)
        return data

    def _catch_up(self, now_ns: int) -> bytes:
        """The next piece of a resend, or else of the backlog in the store."""
        resends, data = self._resends, b""
        # A message that was never on the socket is not resent: its regular transmission would
        # follow as a duplicate without PossDupFlag.
        while resends and resends[0][0] > self._sent_through:
            resends.popleft()
        if resends:
            first, last = resends.popleft()
            last = min(last, self._sent_through)
            # One gap fill covers all that is no longer kept.
            self.lacks_requested |= first < self._store.oldest_seq
            piece_last = min(max(first, self._store.oldest_seq) + _RESENT_PER_PIECE - 1, last)
            if piece_last < last:
                resends.appendleft((piece_last + 1, last))
            data = self._sent_again(first, piece_last, format_utc_timestamp(now_ns))
        elif backlog := self.backlog:
            first = self._sent_through + 1
            self._sent_through += min(backlog, _MESSAGES_PER_PIECE)
            data = self._store.read_frames(first, self._sent_through)
        self.is_behind = bool(resends) or self.backlog > 0
        return data

    def _sent_again(self, first_seq: int, last_seq: int, sending_time: str) -> bytes:
        """Messages as possible duplicates; a gap fill replaces each run of admin messages."""
        frames: list[bytes] = []
        stored = self._store.read_sent(first_seq, last_seq)
        for is_admin, messages in groupby(stored, attrgetter("is_admin")):
            run = list(messages)
            if is_admin:
                body = f"43=Y\x01122={sending_time}\x01123=Y\x0136={run[-1].seq + 1}\x01"
                frames.append(self.encoder.encode(SEQUENCE_RESET, body, run[0].seq, sending_time))
            else:
                frames += [possible_duplicate(message.frame, sending_time) for message in run]
        self._traffic.resent += len(frames)
        return b"".join(frames)

    @property
    def backlog(self) -> int:
        """Number of stored messages that have not gone to the connection."""
        last = self._store.next_out - 1 if self._is_logged_on else self._last_seq
        return max(0, last - self._sent_through)

    @property
    def unsent_from(self) -> int:
        """The first message that the peer still has to get, for the first time or again."""
        unsent_from = self._sent_through + 1
        return min([self._cut_resend_from or unsent_from, unsent_from, *dict(self._resends)])

    @property
    def has_sent_all(self) -> bool:
        """After a Logout: whether it and all earlier messages have gone to the connection."""
        return 0 < self._last_seq < self.unsent_from

    # ---- logging on ----

    def log_on(self, fields: list[tuple[int, object]], heartbeat_s: int, now_ns: int) -> None:
        """Send the Logon of an initiator that has connected. Later messages wait for the answer;
        the acceptor requests earlier ones."""
        self.disconnected()
        self._has_said_logout = False
        self.heartbeat_ns = heartbeat_s * NS_PER_SECOND
        self._send(LOGON, [(98, 0), (108, heartbeat_s), *fields], now_ns)
        self._sent_through = self.next_out - 2
        self.state = SessionState.OPENING

    def _receive_logon(self, message: FixMessage, now_ns: int) -> Event | None:
        """Handle the first message of a connection: for an acceptor a Logon with the right CompIDs,
        for an initiator the answer to its Logon."""
        if self._is_acceptor:
            assert self.state is SessionState.DISCONNECTED, f"{self.peer} is {self.state}"
            assert message.msg_type == LOGON, f"{self.peer} logs on with {message}"
            self._forget_backlog()
            return self._ask(message)
        if message.msg_type == LOGOUT:
            return self._logout_received(message, now_ns)
        if message.msg_type != LOGON:
            return None
        if message.get(141) == "Y":
            self.next_in = 1
        seq = int(message.get(34) or 0)
        if seq < self.next_in and message.get(43) != "Y":
            return self.logout(self._too_low(seq), now_ns)
        self._is_logged_on = self.is_behind = True  # messages since the Logon are in the store
        if self._become_active(message, seq, now_ns):
            self._ask_for_gap(now_ns)
        return LoggedOn()

    def _ask(self, logon: FixMessage) -> Event:
        self.state = SessionState.OPENING
        is_answerable = logon.begin_string in self._encoders or logon.begin_string in _UNSUPPORTED
        self.logon = logon if is_answerable else None
        return LogonReceived(logon)

    def accept(
        self, last_msg_seq_num: int, now_ns: int, *, is_answer_stored: bool = False
    ) -> Ended | None:
        """Answer the Logon and close gaps. `last_msg_seq_num` is the peer's highest number that the
        cluster has applied. `is_answer_stored`: the store starts with the answer to a Logon that
        restarts the numbers, and all its messages are sent."""
        logon = self.logon
        assert self.state is SessionState.OPENING, f"{self.peer} is {self.state}"
        assert logon is not None, f"{self.peer} is opening without a Logon"
        self.next_in = max(self.next_in, last_msg_seq_num + 1)
        answer_seq = 1 if is_answer_stored else self.next_out
        self._resends.clear()
        self._sent_through = answer_seq - 1
        self._is_logged_on = True
        self.is_behind = is_answer_stored
        if problem := self.numbers_problem(logon, last_msg_seq_num, answer_seq):
            return self.logout(problem, now_ns)
        seq, expected_text = int(logon.get(34) or 0), logon.get(789)
        expected = answer_seq if expected_text is None else int(expected_text)
        self.heartbeat_ns = int(logon.get(108) or 0) * NS_PER_SECOND
        has_gap = self._become_active(logon, seq, now_ns)
        if is_answer_stored:
            self._last_sent_ns = now_ns
            self._traffic.messages_out += self.backlog
        else:
            self._send(LOGON, self.logon_answer(logon, self.next_in), now_ns)
        if has_gap and expected_text is None:
            self._ask_for_gap(now_ns)
        elif has_gap:  # the client sees our 789 and sends what is missing by itself
            self._gap.asked(self.next_in, now_ns, is_only_implied=True)
        if expected < answer_seq:
            self._resends.append((expected, answer_seq))
        return None

    def numbers_problem(
        self, logon: FixMessage, last_msg_seq_num: int, answer_seq: int
    ) -> str | None:
        """Text(58) if the numbers of a Logon cannot continue those of the session."""
        seq, next_in = int(logon.get(34) or 0), max(self.next_in, last_msg_seq_num + 1)
        if seq < next_in and logon.get(43) != "Y":
            return self._too_low(seq)
        expected = int(logon.get(789) or answer_seq)
        if not 1 <= expected <= answer_seq:
            text = f"NextExpectedMsgSeqNum(789) {expected} is not between 1 and {answer_seq}"
            return f"{text}, the number of our next message"
        return None

    def _become_active(self, logon: FixMessage, seq: int, now_ns: int) -> bool:
        """Accept the peer's Logon; returns whether earlier messages are missing."""
        self.state = SessionState.ACTIVE
        self.logon = None
        self.heard(now_ns)
        has_gap = seq > self.next_in
        if has_gap:
            self._gap.keep(seq, _Early(logon, is_answered=True, is_over_limit=False))
        elif seq == self.next_in:
            self.next_in += 1
        return has_gap

    def logon_answer(self, logon: FixMessage, next_in: int) -> list[tuple[int, object]]:
        """The fields of the answer to a Logon, after which the peer's next number is `next_in`."""
        fields: list[tuple[int, object]] = [(98, 0), (108, logon.get(108))]
        if self.dictionary.appl_ver_id:
            fields.append((1137, self.dictionary.appl_ver_id))
        if logon.get(141) == "Y":
            fields.append((141, "Y"))
        if logon.get(383) is not None:
            fields.append((383, self._max_message_bytes))
        if logon.get(789) is not None:
            fields.append((789, next_in))
        if logon.get(8013) is not None:
            fields.append((8013, logon.get(8013)))
        return fields

    # ---- ending ----

    def logout(self, text: str, now_ns: int) -> Ended:
        """End the session, or reject a Logon, with a Logout that carries `text` if it is not
        empty."""
        was_logged_on = self._is_logged_on
        self._cut_resend_from = min(dict(self._resends), default=0)
        self._resends.clear()
        if self.logon is not None and self.logon.begin_string in _UNSUPPORTED:
            self._queue(self._foreign_logout(self.logon, text, now_ns))
        else:
            self._send(LOGOUT, [(58, text)] if text else [], now_ns)
        self._last_seq = self.next_out - 1 if was_logged_on else 0
        self._leave()
        return Ended(text, is_logged_out=True)

    def _foreign_logout(self, logon: FixMessage, text: str, now_ns: int) -> bytes:
        """The Logout for a Logon in an unsupported version. An engine drops a message with another
        BeginString(8), and has other numbers for each, so this one uses none of the session's."""
        seq = logon.get(34) or ""
        is_number = seq.isascii() and seq.isdigit() and len(seq) <= 9
        sending_time, _, _ = format_utc_timestamp(now_ns).partition(".")  # as before FIX 4.2
        encoder = FixEncoder(logon.begin_string, self._comp_id, self.peer)
        body = encode_body([(58, text)])
        return encoder.encode(LOGOUT, body, int(seq) if is_number else 1, sending_time)

    def _confirm_logout(self, now_ns: int) -> Ended:
        return self.logout("", now_ns)._replace(reason="the client logged out", is_by_peer=True)

    def turn_away(self, reason: str) -> Ended:
        """Disconnect a client that is logging on, for a temporary reason, without an answer.

        Clients retry every few seconds, and QuickFIX counts a Logout as the next expected message
        whatever its number. Each attempt would make it skip one waiting report.
        """
        self._leave()
        return Ended(reason)

    def ask_for_logout(self, now_ns: int) -> None:
        """Send an initiator's Logout. The session continues until the acceptor answers."""
        self._has_said_logout = True
        self._send(LOGOUT, [], now_ns)

    def disconnected(self) -> None:
        """The connection is gone."""
        self._leave()
        self._frames, self._new_count = [], 0
        self._forget_backlog()

    def _forget_backlog(self) -> None:
        self._resends.clear()
        self.is_behind = False
        self._last_seq = self._cut_resend_from = 0

    def _leave(self) -> None:
        self.state = SessionState.DISCONNECTED
        self.logon = None
        self._is_logged_on = False
        self._gap.forget()
        self._test_sent_ns = 0
        self._ignored = None

    def _logout_received(self, message: FixMessage, now_ns: int) -> Ended:
        """Handle the acceptor's Logout, whatever its number."""
        if message.get(34) == str(self.next_in):
            self.next_in += 1
        if self.state is SessionState.ACTIVE and not self._has_said_logout:
            self._send(LOGOUT, [], now_ns)
        self._leave()
        return Ended(message.get(58) or "", is_by_peer=True)

    def receive_late(self, message: FixMessage) -> None:
        """Handle a message after the Logout. The client may still request missed messages.
        Administrative messages consume their numbers; the others are requested at the next Logon.
        """
        msg_type = message.msg_type
        if msg_type in _ADMIN_MSG_TYPES and message.get(34) == str(self.next_in):
            self.next_in += 1
        if msg_type == RESEND_REQUEST and self._validate(message) is None:
            wanted = self._wanted(message)
            if wanted is not None and len(self._resends) < _MAX_RESEND_REQUESTS:
                self._resends.append(wanted)

    # ---- receiving ----

    def receive(self, message: FixMessage, now_ns: int, received_ns: int) -> Event | None:
        """Process the next message of the connection. `received_ns` is its arrival time, which may
        be earlier than `now_ns`."""
        if self.state is not SessionState.ACTIVE:
            return self._receive_logon(message, now_ns)
        self._last_received_ns = now_ns
        self._test_sent_ns = 0
        get = message.get
        seq_text = get(34)
        if message.begin_string != self.dictionary.begin_string:
            found = printable(message.begin_string)
            text = f"BeginString(8) {found} is not {self.dictionary.begin_string}"
            return self.logout(text, now_ns)
        if seq_text is None or not (seq_text.isascii() and seq_text.isdigit()):
            return self.logout("MsgSeqNum(34) is missing or not a number", now_ns)
        if len(seq_text) > 10:
            return self.logout("MsgSeqNum(34) has more than 10 digits", now_ns)
        seq = int(seq_text)
        msg_type = message.msg_type
        is_over_limit = False
        if self._is_acceptor:
            fatal = self._header_problem(message, received_ns)
            if fatal is not None:
                if seq == self.next_in:
                    self.next_in += 1
                self._reject(message, fatal, now_ns)
                return self.logout(fatal.text, now_ns)
            if msg_type == LOGON and get(141) == "Y" and get(43) != "Y":
                return self._ask(message)
            if self._limit.per_s:
                is_over_limit = self._is_over_limit(message, seq, received_ns)
        elif msg_type == LOGOUT:
            return self._logout_received(message, now_ns)
        if msg_type == SEQUENCE_RESET and get(123) != "Y":
            self._sequence_reset(message, now_ns)
        elif seq == self.next_in:
            event = self._process(message, seq, is_over_limit, now_ns)
            if event is not None:
                return event
        elif seq > self.next_in:
            self._too_high(message, seq, is_over_limit, now_ns)
        elif get(43) != "Y":  # a duplicate was processed when it first arrived
            return self.logout(self._too_low(seq), now_ns)
        return self.next_event(now_ns)

    def allowance(self, received_ns: int) -> Allowance | None:
        """What the compiled core may accept in place of receive(), of the messages that arrived at
        `received_ns`. None before the Logon is answered, and while there is a gap."""
        if self.state is not SessionState.ACTIVE or self.next_in <= self._gap.highest:
            return None
        orders = cancels = _NO_LIMIT
        if self._limit.per_s:
            orders = self._limit.allowed(received_ns)
            cancels = self._cancel_limit.allowed(received_ns)
        tolerance_ns = self._tolerance_ns
        return self.next_in, received_ns - tolerance_ns, received_ns + tolerance_ns, orders, cancels

    def received_allowed(self, count: int, cancels: int, now_ns: int, received_ns: int) -> None:
        """Count the requests that the compiled core has accepted, `cancels` of them cancels."""
        self.next_in += count
        self.heard(now_ns)
        if self._limit.per_s:
            self._limit.take_allowed(count - cancels, received_ns)
            self._cancel_limit.take_allowed(cancels, received_ns)

    def next_event(self, now_ns: int) -> Event | None:
        """Process early messages whose turn has come, and request any further gap. None: receive()
        the next message."""
        while self.next_in <= self._gap.highest and self.state is SessionState.ACTIVE:
            early = self._gap.early.pop(self.next_in, None)
            if early is None:
                if self._gap.is_new(self.next_in):
                    self._ask_for_gap(now_ns)
                break
            if early.is_answered:
                self.next_in += 1
                continue
            event = self._process(early.message, self.next_in, early.is_over_limit, now_ns)
            if event is not None:
                return event
        ignored, self._ignored = self._ignored, None
        return ignored

    def _process(
        self, message: FixMessage, seq: int, is_over_limit: bool, now_ns: int
    ) -> Event | None:
        """Process the next message in sequence and consume its number."""
        self.next_in = seq + 1
        is_again = message.get(43) == "Y"
        if self._is_acceptor:
            try:
                reject = self._validate(message)
                if reject is None and is_again:
                    reject = self._possible_duplicate_problem(message)
            except Exception as error:
                bugs.report(error, f"message {seq} of {self.peer} is rejected")
                reject = SessionReject(None, SessionRejectReason.OTHER, _NOT_CHECKED)
            if reject is not None:
                self._reject(message, reject, now_ns)
                return None
        msg_type = message.msg_type
        if msg_type not in _NEVER_RESENT:
            return Received(message, seq, is_over_limit)
        if msg_type == SEQUENCE_RESET:
            new_seq = int(message.get(36) or 0)
            if new_seq > seq:  # a gap fill skips only messages that are missing
                self.next_in = min((new_seq, *self._gap.early))
            else:
                text = f"NewSeqNo(36) {new_seq} is not above MsgSeqNum(34) {seq}"
                self._reject(message, SessionReject(36, _OUT_OF_RANGE, text), now_ns)
        elif is_again:
            return None  # a resent administrative message only consumes its number
        elif msg_type == TEST_REQUEST and not self.is_silent:
            self._send(HEARTBEAT, [(112, message.get(112))], now_ns)
        elif msg_type == RESEND_REQUEST:
            self._resend(message, now_ns)
        elif msg_type == LOGOUT:
            return self._confirm_logout(now_ns)
        elif msg_type == LOGON and self._is_acceptor:
            text = "The session is already logged on; another Logon requires ResetSeqNumFlag(141)=Y"
            self._reject(message, SessionReject(None, SessionRejectReason.OTHER, text), now_ns)
        return None

    def _validate(self, message: FixMessage) -> SessionReject | None:
        return self.custom_tags.validate(self.dictionary, message)

    def _is_over_limit(self, message: FixMessage, seq: int, received_ns: int) -> bool:
        """Count a message against its rate limit. Requested resends are exempt."""
        msg_type = message.msg_type
        limit = self._limits.get(msg_type, self._limit)
        is_admin = msg_type in _ADMIN_MSG_TYPES and msg_type != TEST_REQUEST
        is_wanted = self.next_in <= seq <= self._gap.asked_through and message.get(43) == "Y"
        if is_admin or is_wanted or msg_type == _TRADE_CAPTURE_REPORT_ACK:
            return False
        if limit.take(received_ns, _weight(message) if msg_type == _NEW_ORDER_LIST else 1):
            return False
        if limit.is_abused:
            self._ignored = LimitIgnored(f"{self.limit_text} and kept exceeding that limit", False)
        return True

    def is_within_limit(self, message: FixMessage, now_ns: int) -> bool:
        """Whether its rate limit has room for a message. Nothing is counted."""
        limit = self._limits.get(message.msg_type, self._limit)
        return not limit.per_s or limit.allowed(now_ns) >= min(_weight(message), limit.per_s)

    @property
    def limit_text(self) -> str:
        """Text(58) for a client that exceeds the rate limit."""
        per_s = self._limit.per_s
        return f"This session may send at most {per_s} application messages per second"

    def _too_low(self, seq: int) -> str:
        return f"MsgSeqNum(34) too low, expecting {self.next_in} but received {seq}"

    def _header_problem(self, message: FixMessage, received_ns: int) -> SessionReject | None:
        """A header error that ends the session. The dictionary checks for missing and malformed
        fields."""
        get = message.get
        if get(49) != self.peer or get(56) != self._comp_id:
            for tag, expected in ((49, self.peer), (56, self._comp_id)):
                found = get(tag)
                if found != expected and found:
                    text = f"{FIX44.field_name(tag)} {printable(found)} is not {expected}"
                    return SessionReject(tag, SessionRejectReason.COMP_ID_PROBLEM, text)
        sent_ns = parse_utc_timestamp(get(52) or "")
        if sent_ns is not None and abs(received_ns - sent_ns) > self._tolerance_ns:
            text = inaccurate(message, self._tolerance_ns, received_ns)
            return SessionReject(52, SessionRejectReason.SENDING_TIME_ACCURACY, text)
        return None

    def _possible_duplicate_problem(self, message: FixMessage) -> SessionReject | None:
        """Check the OrigSendingTime(122) of a message with PossDupFlag(43)=Y.

        No message may be older than the trading period of its numbers. Otherwise a client that did
        not restart at 1 would fill the gap with yesterday's orders.
        """
        if message.msg_type == SEQUENCE_RESET:
            return None
        original, sent = message.get(122), message.get(52)
        if original is None:
            text = "OrigSendingTime(122) is required with PossDupFlag(43)=Y"
            return SessionReject(122, SessionRejectReason.REQUIRED_TAG_MISSING, text)
        first_sent_ns = parse_utc_timestamp(original)
        if first_sent_ns is None:  # in a message type without a dictionary entry
            text = f"OrigSendingTime(122) {printable(original)} is not YYYYMMDD-HH:MM:SS[.sss]"
            return SessionReject(122, SessionRejectReason.INCORRECT_DATA_FORMAT, text)
        sent_ns = parse_utc_timestamp(sent or "")
        if first_sent_ns < self._began_ns:
            text = (
                f"OrigSendingTime(122) {original} is before the current trading day, which "
                f"started at {format_utc_timestamp(self._began_ns)}"
            )
        elif sent_ns is not None and first_sent_ns > sent_ns:
            text = f"OrigSendingTime(122) {original} is later than SendingTime(52) {sent}"
        else:
            return None
        return SessionReject(122, SessionRejectReason.SENDING_TIME_ACCURACY, text)

    # ---- gaps ----

    def _too_high(self, message: FixMessage, seq: int, is_over_limit: bool, now_ns: int) -> None:
        """Keep a message that arrived early and request the missing ones.

        A ResendRequest is answered at once, or two sides with gaps would wait for each other.
        """
        is_urgent = (
            message.msg_type in (RESEND_REQUEST, LOGOUT)
            and message.get(43) != "Y"
            and self._validate(message) is None
        )
        is_answered = is_urgent and message.msg_type == RESEND_REQUEST
        if is_answered:
            self._resend(message, now_ns)
        elif is_urgent:
            self._gap.has_logout = True
        self._gap.keep(seq, _Early(message, is_answered, is_over_limit))
        if self._gap.is_new(self.next_in):
            self._ask_for_gap(now_ns)

    def _ask_for_gap(self, now_ns: int) -> None:
        self._gap.asked(self.next_in, now_ns)
        self.send_resend_request(self.next_in, self._gap.last_missing, now_ns)

    def _sequence_reset(self, message: FixMessage, now_ns: int) -> None:
        """SequenceReset in reset mode: its own number does not matter."""
        if reject := self._validate(message):
            self._reject(message, reject, now_ns)
        elif (new_seq := int(message.get(36) or 0)) < self.next_in:
            text = f"NewSeqNo(36) {new_seq} is below the expected number {self.next_in}"
            self._reject(message, SessionReject(36, _OUT_OF_RANGE, text), now_ns)
        else:
            self.next_in = new_seq
            self._gap.early = {seq: each for seq, each in self._gap.early.items() if seq >= new_seq}

    def _resend(self, message: FixMessage, now_ns: int) -> None:
        wanted = self._wanted(message)
        if wanted is None:
            text = (
                f"BeginSeqNo(7) {message.get(7)} to EndSeqNo(16) {message.get(16)} is not within 1"
                f" to {self.next_out - 1}"
            )
            self._reject(message, SessionReject(7, _OUT_OF_RANGE, text), now_ns)
        elif len(self._resends) < _MAX_RESEND_REQUESTS:
            self._resends.append(wanted)
        else:
            # End the session later: early orders have consumed their numbers and must not be lost.
            text = "ResendRequests arrive faster than they can be answered"
            self._ignored = LimitIgnored(text, is_over_resends=True)

    def _wanted(self, message: FixMessage) -> tuple[int, int] | None:
        """The range of a ResendRequest; None if no such messages were sent."""
        first, last = int(message.get(7) or 0), int(message.get(16) or 0)
        sent = self.next_out - 1
        if not 1 <= first <= sent or (last != 0 and last < first):
            return None
        return first, min(last or sent, sent)

    # ---- time ----

    def heard(self, now_ns: int) -> None:
        """Treat the peer as alive."""
        self._last_received_ns = now_ns
        self._test_sent_ns = 0

    def not_reading(self, now_ns: int) -> None:
        """The connection is not being read, so neither silence nor a gap is the peer's fault."""
        self.heard(now_ns)
        self._gap.restart_clock()

    def on_time(self, now_ns: int) -> Ended | None:
        """Heartbeats, test requests, dead connections. To be called several times a second."""
        if self.state is not SessionState.ACTIVE or self.is_silent:
            return None
        if self._is_acceptor and (ended := self._end_for_gap(now_ns)):
            return ended
        timeout_ns = self.heartbeat_ns * 6 // 5
        if self._test_sent_ns:
            if now_ns - self._test_sent_ns >= timeout_ns:
                return self.turn_away("the client did not answer a TestRequest")
        elif now_ns - self._last_received_ns >= timeout_ns:
            self.send_test_request(now_ns)
        if self._gap.is_overdue(self.next_in, now_ns, self.heartbeat_ns):
            self._ask_for_gap(now_ns)
        if now_ns - self._last_sent_ns >= self.heartbeat_ns:
            self.send_heartbeat(now_ns)
        return None

    def _end_for_gap(self, now_ns: int) -> Ended | None:
        """End a session whose gap is not being filled. The next Logon requests it again."""
        gap = self._gap
        if self.next_in > gap.highest:  # a SequenceReset may have skipped the Logout
            return self._confirm_logout(now_ns) if gap.has_logout else None
        stalled_s = gap.stalled_s(self.next_in, now_ns)
        if gap.has_logout and stalled_s >= LOGOUT_GAP_TIMEOUT_S:
            return self._confirm_logout(now_ns)
        if stalled_s < GAP_TIMEOUT_S:
            return None
        text = (
            f"MsgSeqNum(34) {self.next_in} has been missing for {GAP_TIMEOUT_S} s, so later "
            "messages were not processed. Resend it or send a gap fill after the next Logon"
        )
        return self.logout(text, now_ns)


def inaccurate(message: FixMessage, tolerance_ns: int, now_ns: int) -> str:
    """Text(58) for a SendingTime(52) outside the tolerance."""
    return (
        f"SendingTime(52) {message.get(52)} is more than {tolerance_ns // NS_PER_SECOND} s away"
        f" from our time {format_utc_timestamp(now_ns)}"
    )
