"""SoupBinTCP 3.00: packets of a TCP session in both directions, and the login of 4.10. Pure.

    u16 length (of type and payload) | type | payload        big-endian

    client to server   L login request   U unsequenced data   R heartbeat   O logout    + debug
    server to client   A login accepted  J login rejected     S sequenced data
                       H heartbeat       Z end of session     U unsequenced data        + debug

Sequenced data carries no number: the receiver counts from the one in Login Accepted. Lengths and
types are strict. Numbers and names are accepted with blanks on either side, because implementations
differ; session and number are sent padded on the left, user name and password on the right. Source:
SoupBinTCP 3.00; `U` from the server (4.00) and the heartbeat timeout of the login request (4.10)
are accepted too.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from enum import Enum, StrEnum
from functools import cache
from itertools import chain
from typing import NamedTuple, TypeAlias

from replicated_exchange import native

Packet: TypeAlias = tuple[bytes, bytes]
"""Type (one byte) and payload."""

LOGIN_REQUEST = b"L"
UNSEQUENCED_DATA = b"U"
CLIENT_HEARTBEAT = b"R"
LOGOUT_REQUEST = b"O"
LOGIN_ACCEPTED = b"A"
LOGIN_REJECTED = b"J"
SEQUENCED_DATA = b"S"
SERVER_HEARTBEAT = b"H"
END_OF_SESSION = b"Z"
DEBUG = b"+"

HEADER_LENGTH = 3
MAX_PACKET_BYTES = 2 + 0xFFFF
"""Size of the longest possible packet, including the length field."""
MAX_MESSAGE_LENGTH = 0xFFFE

NEXT_MESSAGE = 0
"""Requested sequence number: start with the next message that is generated."""
FIRST_MESSAGE = 1
"""Requested sequence number: start with the first message of the session."""
MAX_SEQUENCE_NUMBER = (1 << 64) - 1

_USERNAME_LENGTH = 6
_PASSWORD_LENGTH = 10
_SESSION_LENGTH = 10
_NUMBER_LENGTH = 20
_TIMEOUT_LENGTH = 5
_LOGIN_LENGTH = 46  # payload of 3.00
_LOGIN_WITH_TIMEOUT_LENGTH = 51  # payload of 4.10

_LENGTH = struct.Struct(">H")


class SoupBinTCPError(ValueError):
    """Bytes that are not a SoupBinTCP packet, or values that do not fit into one.

    `packets` are those that a PacketReader completed earlier in the same call.
    """

    def __init__(self, reason: str, packets: list[Packet] | None = None) -> None:
        super().__init__(reason)
        self.packets = packets or []


class Direction(Enum):
    """The sending side."""

    CLIENT_TO_SERVER = "client"
    SERVER_TO_CLIENT = "server"


class LoginRejectReason(StrEnum):
    """Why a login is refused."""

    NOT_AUTHORIZED = "A"
    SESSION_NOT_AVAILABLE = "S"


class LoginRequest(NamedTuple):
    """`session` "" is the current one. `sequence_number` 0 (or blank) starts with the next message,
    n with message n. `heartbeat_timeout_ms` is None in a 3.00 login, or if blank."""

    username: str
    password: str
    session: str
    sequence_number: int
    heartbeat_timeout_ms: int | None


class LoginAccepted(NamedTuple):
    """`sequence_number` is that of the next packet of sequenced data."""

    session: str
    sequence_number: int


# --- packets out --------------------------------------------------------------------------------


def _packet(packet_type: bytes, payload: bytes) -> bytes:
    if len(payload) > MAX_MESSAGE_LENGTH:
        raise SoupBinTCPError(
            f"message of {len(payload)} bytes: at most {MAX_MESSAGE_LENGTH} are allowed"
        )
    return _LENGTH.pack(1 + len(payload)) + packet_type + payload


CLIENT_HEARTBEAT_PACKET = _packet(CLIENT_HEARTBEAT, b"")
LOGOUT_REQUEST_PACKET = _packet(LOGOUT_REQUEST, b"")
SERVER_HEARTBEAT_PACKET = _packet(SERVER_HEARTBEAT, b"")
END_OF_SESSION_PACKET = _packet(END_OF_SESSION, b"")
# Length and type before a message, by its length; nearly all messages are that short.
_SEQUENCED_PREFIXES = [_LENGTH.pack(1 + length) + SEQUENCED_DATA for length in range(256)]


def encode_sequenced_data(message: bytes) -> bytes:
    """S. Raises SoupBinTCPError for a message beyond 65,534 bytes."""
    return _packet(SEQUENCED_DATA, message)


def encode_sequenced(messages: Sequence[bytes]) -> bytes:
    """A packet of sequenced data per message, one after the other. O(bytes).

    Raises SoupBinTCPError for a message beyond 65,534 bytes.
    """
    if native.IS_COMPILED and (packets := native.core.frame_blocks(messages, SEQUENCED_DATA)):
        return packets
    try:
        prefixes = [*map(_SEQUENCED_PREFIXES.__getitem__, map(len, messages))]
    except IndexError:  # one of them is long
        return b"".join(map(encode_sequenced_data, messages))
    return b"".join(chain.from_iterable(zip(prefixes, messages, strict=True)))


def encode_unsequenced_data(message: bytes) -> bytes:
    """U. Raises SoupBinTCPError for a message beyond 65,534 bytes."""
    return _packet(UNSEQUENCED_DATA, message)


def encode_debug(text: str) -> bytes:
    """+. Raises SoupBinTCPError unless `text` is ASCII and at most 65,534 characters."""
    if not text.isascii():
        raise SoupBinTCPError(f"debug text {text!r}: only ASCII is allowed")
    return _packet(DEBUG, text.encode("ascii"))


def encode_login_request(
    username: str,
    password: str,
    session: str = "",
    sequence_number: int = NEXT_MESSAGE,
    heartbeat_timeout_ms: int | None = None,
) -> bytes:
    """L: 49 bytes, or the 54 of 4.10 with a heartbeat timeout. Raises SoupBinTCPError if a value
    does not fit."""
    payload = (
        _name("user name", username, _USERNAME_LENGTH)
        + _name("password", password, _PASSWORD_LENGTH)
        + _session_field(session)
        + _number("sequence number", sequence_number, _NUMBER_LENGTH, MAX_SEQUENCE_NUMBER)
    )
    if heartbeat_timeout_ms is not None:
        payload += _number("heartbeat timeout", heartbeat_timeout_ms, _TIMEOUT_LENGTH, 99_999)
    return _packet(LOGIN_REQUEST, payload)


def encode_login_accepted(session: str, sequence_number: int) -> bytes:
    """A. Raises SoupBinTCPError if a value does not fit."""
    if not session:
        raise SoupBinTCPError("session '': must be 1 to 10 ASCII letters and digits")
    number = _number("sequence number", sequence_number, _NUMBER_LENGTH, MAX_SEQUENCE_NUMBER)
    return _packet(LOGIN_ACCEPTED, _session_field(session) + number)


def encode_login_rejected(reason: LoginRejectReason) -> bytes:
    """J."""
    return _packet(LOGIN_REJECTED, reason.encode("ascii"))


def _name(field: str, text: str, width: int) -> bytes:
    if len(text) > width or not text.isascii() or not text.isprintable():
        raise SoupBinTCPError(f"{field}: at most {width} printable ASCII characters are allowed")
    return text.encode("ascii").ljust(width)


def _session_field(session: str) -> bytes:
    if len(session) > _SESSION_LENGTH or not session.isascii() or not (session + "0").isalnum():
        raise SoupBinTCPError(
            f"session {session!r}: at most {_SESSION_LENGTH} ASCII letters and digits are allowed"
        )
    return session.encode("ascii").rjust(_SESSION_LENGTH)


def _number(field: str, value: int, width: int, largest: int) -> bytes:
    if not 0 <= value <= largest:
        raise SoupBinTCPError(f"{field} {value}: must be 0 to {largest}")
    return b"%*d" % (width, value)


# --- payloads in --------------------------------------------------------------------------------


def normalized_credential(text: str) -> str:
    """Normalize a user name or password for comparison, which ignores case and surrounding
    blanks."""
    return text.strip(" ").upper()


def decode_login_request(payload: bytes) -> LoginRequest:
    """L, of 3.00 or 4.10. Raises SoupBinTCPError; the error never shows a password."""
    if len(payload) not in (_LOGIN_LENGTH, _LOGIN_WITH_TIMEOUT_LENGTH):
        raise SoupBinTCPError(
            f"login request of {len(payload)} bytes:"
            f" must be {_LOGIN_LENGTH} or {_LOGIN_WITH_TIMEOUT_LENGTH}"
        )
    return LoginRequest(
        _decode_name("user name", payload[:6]),
        _decode_name("password", payload[6:16]),
        _decode_session(payload[16:26]),
        _decode_number("sequence number", payload[26:46], MAX_SEQUENCE_NUMBER) or NEXT_MESSAGE,
        _decode_number("heartbeat timeout", payload[46:], 99_999),
    )


def decode_login_accepted(payload: bytes) -> LoginAccepted:
    """A. Raises SoupBinTCPError, also for a session or number that is blank."""
    if len(payload) != 30:
        raise SoupBinTCPError(f"login accepted of {len(payload)} bytes: must be 30")
    session = _decode_session(payload[:10])
    number = _decode_number("sequence number", payload[10:], MAX_SEQUENCE_NUMBER)
    if not session or number is None:
        raise SoupBinTCPError(f"login accepted {payload!r}: session and number must not be blank")
    return LoginAccepted(session, number)


def decode_login_rejected(payload: bytes) -> LoginRejectReason:
    """J. Raises SoupBinTCPError for a reason other than A and S."""
    for reason in LoginRejectReason:
        if payload == reason.encode("ascii"):
            return reason
    raise SoupBinTCPError(f"login rejected with reason {payload!r}: must be A or S")


def decode_debug(payload: bytes) -> str:
    """Return the text of a debug packet, escaping bytes that are not printable ASCII."""
    return "".join([chr(byte) if 0x20 <= byte < 0x7F else f"\\x{byte:02x}" for byte in payload])


def _decode_name(field: str, raw: bytes) -> str:
    if not raw.isascii() or not (text := raw.decode("ascii")).isprintable():
        raise SoupBinTCPError(f"{field}: only printable ASCII is allowed")
    return text.strip(" ")


def _decode_session(raw: bytes) -> str:
    session = raw.strip(b" ")
    if session and not session.isalnum():  # of bytes: ASCII letters and digits only
        raise SoupBinTCPError(f"session {raw!r}: only ASCII letters and digits are allowed")
    return session.decode("ascii")


def _decode_number(field: str, raw: bytes, largest: int) -> int | None:
    """Digits with blanks on either side; None when there are only blanks."""
    digits = raw.strip(b" ")
    if not digits:
        return None
    if not digits.isdigit() or (value := int(digits)) > largest:  # of bytes: 0 to 9 only
        raise SoupBinTCPError(f"{field} {raw!r}: must be digits, 0 to {largest}")
    return value


# --- bytes in -----------------------------------------------------------------------------------

# Allowed lengths of type and payload by type; () means any.
_LENGTHS: dict[Direction, dict[bytes, tuple[int, ...]]] = {
    Direction.CLIENT_TO_SERVER: {
        LOGIN_REQUEST: (1 + _LOGIN_LENGTH, 1 + _LOGIN_WITH_TIMEOUT_LENGTH),
        UNSEQUENCED_DATA: (),
        CLIENT_HEARTBEAT: (1,),
        LOGOUT_REQUEST: (1,),
        DEBUG: (),
    },
    Direction.SERVER_TO_CLIENT: {
        LOGIN_ACCEPTED: (31,),
        LOGIN_REJECTED: (2,),
        SEQUENCED_DATA: (),
        UNSEQUENCED_DATA: (),
        SERVER_HEARTBEAT: (1,),
        END_OF_SESSION: (1,),
        DEBUG: (),
    },
}


@cache
def _short_packets(direction: Direction, longest: int) -> dict[bytes, tuple[bytes, int]]:
    """Map the header of every valid short packet to its type and size (header included). Nearly all
    packets are short, and one lookup replaces the separate checks."""
    return {
        _LENGTH.pack(length) + packet_type: (packet_type, 2 + length)
        for packet_type, lengths in _LENGTHS[direction].items()
        for length in lengths or range(1, 256)
        if length <= longest
    }


def end_of_packet(data: bytes, start: int) -> int:
    """Where the packet at `start` ends according to its length, which may be beyond `data`."""
    return start + _LENGTH.size + int.from_bytes(data[start : start + _LENGTH.size], "big")


class PacketReader:
    """Takes one side's byte stream in pieces and returns whole packets.

    `max_packet_bytes` limits a packet, including its length field, and thus the buffer, which holds
    at most one incomplete packet. An invalid packet is refused as soon as its header shows it;
    nothing is read after that.
    """

    def __init__(self, direction: Direction, max_packet_bytes: int = MAX_PACKET_BYTES) -> None:
        assert HEADER_LENGTH <= max_packet_bytes <= MAX_PACKET_BYTES, max_packet_bytes
        by_client = direction is Direction.CLIENT_TO_SERVER
        self._direction = direction
        self._data_type = UNSEQUENCED_DATA if by_client else SEQUENCED_DATA
        self._longest = max_packet_bytes - 2
        self._short = _short_packets(direction, self._longest)
        self._buffer = bytearray()
        self._needed = 2  # bytes required before parsing can continue
        self._error: str | None = None

    @property
    def pending(self) -> int:
        """Size of an incomplete packet: more than 0 at the end means that it was truncated."""
        return len(self._buffer)

    def take_back(self) -> bytes:
        """Remove and return the incomplete packet, so that it can be read in another way."""
        started = bytes(self._buffer)
        self._buffer.clear()
        return started

    def feed(self, data: bytes) -> list[Packet]:
        """Return the packets completed by `data`. O(bytes), however the stream is split.

        Raises SoupBinTCPError at the first invalid packet, with the preceding ones in its
        `packets`, and on every later call.
        """
        if self._error is not None:
            raise SoupBinTCPError(self._error)
        if self._buffer:
            self._buffer += data
            if len(self._buffer) < self._needed:
                return []
            data = bytes(self._buffer)
            self._buffer.clear()
        packets: list[Packet] = []
        short = self._short
        offset, end = 0, len(data)
        if native.IS_COMPILED:
            offset = native.core.split_packets(data, self._data_type, self._longest, packets)
        self._needed = 2
        while (start := offset + HEADER_LENGTH) <= end:
            known = short.get(data[offset:start])
            if known is None:
                if self._refusal(data[offset:start]) is not None:
                    break
                known = data[start - 1 : start], 2 + (data[offset] << 8 | data[offset + 1])
            packet_type, size = known
            after = offset + size
            if after > end:
                self._needed = size
                break
            packets.append((packet_type, data[start:after]))
            offset = after
        rest = data[offset:]
        self._error = self._refusal(rest)
        if self._error is not None:
            raise SoupBinTCPError(self._error, packets)
        self._buffer += rest
        return packets

    def _refusal(self, rest: bytes) -> str | None:
        """Return the error in the packet at the start of `rest`; None if it is valid so far."""
        if len(rest) < 2:
            return None
        length = rest[0] << 8 | rest[1]
        if length == 0:
            return "packet of length 0: must be at least 1, the type"
        if length > self._longest:
            return f"packet of {length + 2} bytes: at most {self._longest + 2} are allowed"
        if len(rest) < HEADER_LENGTH:
            return None
        types = _LENGTHS[self._direction]
        lengths = types.get(rest[2:3])
        if lengths is None:
            known = b" ".join(types).decode()
            return f"packet type {rest[2:3]!r}: a {self._direction.value} sends {known}"
        if not lengths or length in lengths:
            return None
        wanted = " or ".join(map(str, lengths))
        return f"packet type {chr(rest[2])}: length {length}, must be {wanted}"
